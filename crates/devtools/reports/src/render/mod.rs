//! The parts of reports: one HTML file without external resources, and JUnit XML.
//!
//! Always true: text stays text. Only [`maud::Markup`], which templates build, is not escaped.

pub mod chart;
pub mod junit;
mod page;
mod text;

pub use page::{Cell, Page, Tone, badge, card, part, stat, table};
pub use text::{duration, printable};
