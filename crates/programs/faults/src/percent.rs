//! Shares as percentages.

use std::fmt;
use std::str::FromStr;

use meridian_system::time_text::from_text;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A share from 0% to 100%.
#[derive(Clone, Copy, Debug, Default, PartialEq, PartialOrd)]
pub struct Percent(pub(crate) f64);

impl Percent {
    /// Returns the share that `part` is of `whole`, to a tenth of a percent.
    #[must_use]
    pub fn of(part: u64, whole: u64) -> Self {
        let tenths = (1_000 * part.min(whole)).checked_div(whole).unwrap_or(0);
        Self(f64::from(u32::try_from(tenths).unwrap_or(1_000)) / 10.0)
    }

    /// Returns true with this probability.
    pub(crate) fn occurs(self, draws: &mut fastrand::Rng) -> bool {
        draws.f64() * 100.0 < self.0
    }
}

impl FromStr for Percent {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number = text.strip_suffix('%').and_then(|number| number.trim().parse().ok());
        let share = number.filter(|number| (0.0..=100.0).contains(number)).map(Self);
        share.ok_or_else(|| "must be a percentage from 0% to 100%".to_owned())
    }
}

impl fmt::Display for Percent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}%", self.0)
    }
}

impl Serialize for Percent {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Percent {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        from_text(deserializer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_are_percentages() {
        assert_eq!("1%".parse(), Ok(Percent(1.0)));
        assert_eq!("0.5 %".parse::<Percent>().map(|it| it.to_string()).as_deref(), Ok("0.5%"));
        for wrong in ["", "1", "%", "-1%", "101%", "NaN%", "inf%"] {
            assert!(wrong.parse::<Percent>().is_err(), "{wrong}");
        }
    }
}
