//! The scenarios that the program contains.

use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context, Result, bail};
use fastrand::Rng;
use meridian_model::Region;
use meridian_system::text_file;

use crate::scenario::{DEFAULT_REGIONS, Scenario};

const FILES: [(&str, &str); 8] = [
    ("aws-outage", include_str!("../built_in/aws-outage.toml")),
    ("leader-lost", include_str!("../built_in/leader-lost.toml")),
    ("region-lost", include_str!("../built_in/region-lost.toml")),
    ("region-hangs", include_str!("../built_in/region-hangs.toml")),
    ("region-isolated", include_str!("../built_in/region-isolated.toml")),
    ("partial-partition", include_str!("../built_in/partial-partition.toml")),
    ("slow-links", include_str!("../built_in/slow-links.toml")),
    ("throttled", include_str!("../built_in/throttled.toml")),
];
/// The forms for a cluster with automatic failover.
const AUTOMATIC: [(&str, &str); 2] = [
    ("region-lost", include_str!("../built_in/region-lost-automatic.toml")),
    ("region-hangs", include_str!("../built_in/region-hangs-automatic.toml")),
];
const RANDOM: &str = "random";
const FILE_MEBIBYTES_MAX: u64 = 1;

/// The settings of the faults that `random` chooses from. `A` and `B` stand for two Regions.
const RANDOM_FAULTS: [&str; 11] = [
    r#"kind = "stop", target = "A/leader""#,
    r#"kind = "freeze", target = "A/leader""#,
    r#"kind = "stop", target = "A""#,
    r#"kind = "freeze", target = "A""#,
    r#"kind = "partition", between = ["A"]"#,
    r#"kind = "partition", between = ["A/leader"]"#,
    r#"kind = "partition", between = ["A", "B"], one_way = true"#,
    r#"kind = "delay", between = ["A", "B"], time = "200ms", jitter = "100ms""#,
    r#"kind = "error", region = "A", share = "40%""#,
    r#"kind = "hang", region = "A", share = "30%", time = "1s""#,
    r#"kind = "lose-response", region = "A", share = "30%""#,
];

const RANDOM_LIMITS: &str = r#"
[limits]
application = "10s"
lost_changes = 0
any_region = { cryptography = "2s" }
"#;

/// Returns the name and the description of each built-in scenario.
#[must_use]
pub fn built_in_scenarios() -> Vec<(&'static str, String)> {
    let describe = |name| Some((name, Scenario::parse(&built_in(name, 0)?).ok()?.description));
    names().filter_map(describe).collect()
}

/// Returns the text of a built-in scenario, or of a file.
///
/// # Errors
/// If there is neither, or the file is no text.
pub fn scenario_text(name: &str, seed: u64) -> Result<String> {
    if let Some(text) = built_in(&name.to_ascii_lowercase(), seed) {
        return Ok(text);
    }
    if !Path::new(name).exists() {
        bail!(
            "{name:?} is neither a file nor a built-in scenario ({})",
            names().collect::<Vec<_>>().join(", ")
        );
    }
    text_file::read(Path::new(name), FILE_MEBIBYTES_MAX).with_context(|| format!("reading {name}"))
}

/// Returns the form of a built-in scenario that leaves the promotion to automatic failover.
#[must_use]
pub fn automatic_text(name: &str) -> Option<&'static str> {
    AUTOMATIC.iter().find(|(known, _)| name.eq_ignore_ascii_case(known)).map(|(_, text)| *text)
}

pub(crate) fn is_built_in(name: &str) -> bool {
    names().any(|known| known.eq_ignore_ascii_case(name))
}

/// Returns a built-in scenario for other Regions. `lost` takes the place of us-east-1.
pub(crate) fn relocated(text: &str, regions: &[Region], lost: &Region) -> String {
    let [usual_lost, usual_bystander, usual_standby] = DEFAULT_REGIONS;
    let mut others: Vec<&str> =
        regions.iter().filter(|it| *it != lost).map(Region::as_str).collect();
    others.sort_by_key(|name| (*name == usual_standby, *name != usual_bystander));
    // With a single Region, the names that remain cause the error about an unknown one.
    let bystander = others.first().copied().unwrap_or(usual_bystander);
    let standby = others.last().copied().unwrap_or(usual_standby);
    // Splitting first keeps a new name from being replaced again.
    let with_bystander = |piece: &str| piece.replace(usual_bystander, bystander);
    let with_standby = |piece: &str| {
        piece.split(usual_standby).map(with_bystander).collect::<Vec<_>>().join(standby)
    };
    text.split(usual_lost).map(with_standby).collect::<Vec<_>>().join(lost.as_str())
}

fn names() -> impl Iterator<Item = &'static str> {
    FILES.iter().map(|(name, _)| *name).chain([RANDOM])
}

fn built_in(name: &str, seed: u64) -> Option<String> {
    let file = FILES.iter().find(|(known, _)| *known == name).map(|(_, text)| (*text).to_owned());
    file.or_else(|| (name == RANDOM).then(|| random(seed)))
}

fn random(seed: u64) -> String {
    let mut draws = Rng::with_seed(seed);
    let mut regions = DEFAULT_REGIONS;
    let mut text = "description = \"Six faults in a row, chosen by the random seed.\"\n".to_owned();
    for at in (3..).step_by(7).take(6) {
        let fault = RANDOM_FAULTS[draws.usize(..RANDOM_FAULTS.len())];
        let fault = fault.replace('A', regions[0]).replace('B', regions[1]);
        let seconds = draws.u8(3..=4);
        draws.shuffle(&mut regions); // the first fault is in the Region where applications begin
        let _ = write!(
            text,
            "\n[[steps]]\nat = \"{at}s\"\nfault = {{ {fault}, for = \"{seconds}s\" }}\n"
        );
    }
    text + RANDOM_LIMITS
}

#[cfg(test)]
mod tests {
    use meridian_fuzz_support::Campaign;

    use super::*;
    use crate::scenario::tests::check;

    #[test]
    fn built_in_scenarios_are_valid_and_short() {
        assert_eq!(built_in_scenarios().len(), names().count());
        assert!(AUTOMATIC.iter().all(|(_, text)| check(text).unwrap().duration.as_secs() <= 50));
        for (name, seed) in names().flat_map(|name| (0..50).map(move |seed| (name, seed))) {
            let scenario = check(&scenario_text(name, seed).unwrap()).expect(name);
            assert!(scenario.duration.as_secs() <= 50, "{name}");
        }
    }

    #[test]
    fn hostile_scenarios_have_a_mistake_within_their_lines() {
        let texts = names().filter_map(|name| built_in(name, 1));
        let words =
            ["[[steps]]\n", "36500d", "/leader", "/0", "[", "{", "\"", "%", "é", "-1", "\r"];
        Campaign::new("scenarios").inputs(texts).words(&words).run(|bytes| {
            let text = String::from_utf8_lossy(bytes);
            if let Err(mistake) = check(&text) {
                assert!(mistake.line <= text.split('\n').count(), "{mistake}");
            }
        });
    }

    #[test]
    fn the_regions_of_a_scenario_can_be_replaced() {
        for (regions, lost, expected) in [
            ("us-east-1 us-west-2 eu-west-1 ap-south-1", 0, "us-east-1 us-west-2 eu-west-1"),
            ("us-east-1 us-west-2 eu-west-1", 2, "eu-west-1 us-west-2 us-east-1"),
            ("eu-west-1 eu-central-1", 0, "eu-west-1 eu-central-1 eu-central-1"),
        ] {
            let regions: Vec<Region> = regions.split(' ').map(|it| it.parse().unwrap()).collect();
            assert_eq!(relocated(&DEFAULT_REGIONS.join(" "), &regions, &regions[lost]), expected);
        }
    }

    #[test]
    fn the_seed_chooses_the_random_faults() {
        assert_eq!(random(1), random(1));
        assert_ne!(random(1), random(2));
    }
}
