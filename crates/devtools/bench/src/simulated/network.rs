//! The simulated network between the Regions of one cluster.

use std::fmt;
use std::str::FromStr;

use meridian_dev::simulated_links::SimulatedLinks;
use meridian_faults::Percent;
use meridian_faults::links::{LOSS_MAX, LinkConditions};
use meridian_model::Region;
use meridian_system::time_text::DurationArgument;
use serde::Serialize;

/// What `--link` says about one pair of Regions.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Pair {
    pub(super) regions: [Region; 2],
    delay: Option<DurationArgument>,
    jitter: Option<DurationArgument>,
    loss: Option<Percent>,
}

impl FromStr for Pair {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let hint = "must be two Regions and at least one of delay, jitter and loss, such as \
                    us-east-1,eu-west-1,delay=40ms,jitter=5ms,loss=1%";
        let parts: Vec<&str> = text.split(',').map(str::trim).collect();
        let [first, second, settings @ ..] = &parts[..] else { return Err(hint.to_owned()) };
        let regions = [first.parse().or(Err(hint))?, second.parse().or(Err(hint))?];
        if settings.is_empty() || first == second {
            return Err(hint.to_owned());
        }
        let mut pair = Self { regions, delay: None, jitter: None, loss: None };
        for setting in settings {
            match setting.split_once('=') {
                Some(("delay", time)) => pair.delay = Some(time.parse()?),
                Some(("jitter", time)) => pair.jitter = Some(time.parse()?),
                Some(("loss", share)) => pair.loss = Some(parse_loss(share)?),
                _ => return Err(hint.to_owned()),
            }
        }
        Ok(pair)
    }
}

pub(super) fn parse_loss(text: &str) -> Result<Percent, String> {
    let loss = text.parse().ok().filter(|loss| *loss <= LOSS_MAX);
    loss.ok_or_else(|| format!("'{text}' is not a percentage from 0% to {LOSS_MAX}"))
}

/// The conditions between all Regions.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Network<'a> {
    pub(super) usual: LinkConditions,
    pub(super) pairs: &'a [Pair],
}

impl Network<'_> {
    pub(super) fn links(&self, seed: u64) -> SimulatedLinks {
        let mut links = SimulatedLinks::new(self.usual, seed);
        for pair in self.pairs {
            links.set_pair(pair.regions.clone(), self.conditions_of(pair));
        }
        links
    }

    /// Returns the usual conditions, and those of each pair.
    pub(super) fn all_conditions(&self) -> impl Iterator<Item = LinkConditions> {
        std::iter::once(self.usual).chain(self.pairs.iter().map(|pair| self.conditions_of(pair)))
    }

    fn conditions_of(&self, pair: &Pair) -> LinkConditions {
        LinkConditions {
            delay: pair.delay.map_or(self.usual.delay, |given| given.0),
            jitter: pair.jitter.map_or(self.usual.jitter, |given| given.0),
            loss: pair.loss.unwrap_or(self.usual.loss),
        }
    }
}

impl fmt::Display for Network<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&in_words(self.usual))?;
        for pair in self.pairs {
            let [first, second] = &pair.regions;
            write!(f, "; between {first} and {second}, {}", in_words(self.conditions_of(pair)))?;
        }
        Ok(())
    }
}

fn in_words(LinkConditions { delay, jitter, loss }: LinkConditions) -> String {
    let mut parts = vec![format!("{} ms one way", delay.as_millis())];
    parts.extend((!jitter.is_zero()).then(|| format!("up to {} ms of jitter", jitter.as_millis())));
    parts.extend((loss != Percent::default()).then(|| format!("{loss} lost")));
    parts.join(", ")
}
