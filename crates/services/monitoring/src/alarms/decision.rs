//! The state of an alarm for given values (Amazon CloudWatch User Guide, "Configuring how alarms
//! treat missing data").

use meridian_state::records::monitoring::AlarmValue;

/// Earlier periods whose values replace missing ones.
const EARLIER_PERIODS: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    AtLeast,
    Above,
    Below,
    AtMost,
}

impl Comparison {
    pub(super) fn parse(name: &str) -> Option<Self> {
        Some(match name {
            "GreaterThanOrEqualToThreshold" => Self::AtLeast,
            "GreaterThanThreshold" => Self::Above,
            "LessThanThreshold" => Self::Below,
            "LessThanOrEqualToThreshold" => Self::AtMost,
            _ => return None,
        })
    }

    pub(super) const fn words(self) -> &'static str {
        match self {
            Self::AtLeast => "greater than or equal to",
            Self::Above => "greater than",
            Self::Below => "less than",
            Self::AtMost => "less than or equal to",
        }
    }
}

/// The meaning of a period without a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Missing {
    Unknown,
    Ignored,
    Breaching,
    NotBreaching,
}

impl Missing {
    pub(super) fn parse(name: &str) -> Option<Self> {
        Some(match name {
            "missing" => Self::Unknown,
            "ignore" => Self::Ignored,
            "breaching" => Self::Breaching,
            "notBreaching" => Self::NotBreaching,
            _ => return None,
        })
    }
}

/// `needed` of the last `periods` values must be beyond the threshold.
#[derive(Clone, Copy, Debug)]
pub(super) struct Condition {
    pub(super) comparison: Comparison,
    pub(super) threshold: f64,
    pub(super) needed: usize,
    pub(super) periods: usize,
    pub(super) missing: Missing,
}

impl Condition {
    /// Returns the number of periods that are read.
    pub(super) const fn range(&self) -> usize {
        self.periods + EARLIER_PERIODS
    }

    pub(super) fn is_breached_by(&self, value: f64) -> bool {
        match self.comparison {
            Comparison::AtLeast => value >= self.threshold,
            Comparison::Above => value > self.threshold,
            Comparison::Below => value < self.threshold,
            Comparison::AtMost => value <= self.threshold,
        }
    }

    /// Returns the state for the values of the range, newest first; `None` keeps the present one.
    pub(super) fn decide(&self, values: &[Option<f64>]) -> Option<AlarmValue> {
        let real = values.iter().flatten().take(self.periods);
        let breaching = real.clone().filter(|value| self.is_breached_by(**value)).count();
        let count = real.count();
        let state = |is_alarm| Some(if is_alarm { AlarmValue::Alarm } else { AlarmValue::Ok });
        if count == self.periods || breaching >= self.needed {
            return state(breaching >= self.needed);
        }
        match self.missing {
            Missing::Breaching => state(breaching + self.periods - count >= self.needed),
            Missing::NotBreaching => state(false),
            Missing::Unknown | Missing::Ignored if breaching < count => state(false),
            // A breach counts once as many periods have passed as would have to breach.
            Missing::Unknown if values.iter().skip(self.needed - 1).any(Option::is_some) => {
                state(true)
            }
            Missing::Unknown if count == 0 => Some(AlarmValue::InsufficientData),
            Missing::Unknown | Missing::Ignored => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The two tables of the guide: oldest value first, then the state for each treatment.
    #[test]
    fn missing_values_are_treated_as_in_the_guide() {
        for (needed, values, expected) in [
            (3, "0-X-X", "OOOO"),
            (3, "0----", "OOOO"),
            (3, "-----", "I=AO"),
            (3, "0XX-X", "AAAA"),
            (3, "--X--", "A=AO"),
            (3, "----X", "==AO"),
            (2, "0-X-X", "AAAA"),
            (2, "00X0X", "AAAA"),
            (2, "0-X--", "OOAO"),
            (2, "----0", "OOAO"),
            (2, "---X-", "A=AO"),
        ] {
            let value = |letter| (letter != '-').then_some(f64::from(letter == 'X'));
            let points: Vec<_> = values.chars().rev().map(value).collect();
            let treatments =
                [Missing::Unknown, Missing::Ignored, Missing::Breaching, Missing::NotBreaching];
            let states = treatments.map(|missing| {
                let comparison = Comparison::Above;
                match (Condition { comparison, threshold: 0.5, needed, periods: 3, missing })
                    .decide(&points)
                {
                    Some(AlarmValue::Ok) => 'O',
                    Some(AlarmValue::Alarm) => 'A',
                    Some(AlarmValue::InsufficientData) => 'I',
                    None => '=',
                }
            });
            assert_eq!(String::from_iter(states), expected, "{needed} of 3: {values}");
        }
    }
}
