//! Real names for the models' three Regions.

use std::sync::LazyLock;

use meridian_model::Region;

static NAMES: LazyLock<[Region; 3]> = LazyLock::new(|| {
    [0, 1, 2].map(|number| format!("us-east-{number}").parse().expect("the name is valid"))
});

pub(crate) fn name(number: u8) -> &'static Region {
    &NAMES[usize::from(number)]
}

pub(crate) fn number_of(region: &Region) -> u8 {
    (0..3).find(|number| name(*number) == region).expect("the name comes from `name`")
}
