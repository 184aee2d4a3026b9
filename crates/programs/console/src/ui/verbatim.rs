//! The only markup that is not escaped. It is all from files of this crate.

use maud::{Markup, PreEscaped};

/// Returns the icons that the parts of a page refer to.
pub(crate) fn icons() -> Markup {
    PreEscaped(include_str!("../../assets/icons.svg").to_owned())
}
