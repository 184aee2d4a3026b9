//! The continuous backup of a Region: a *base*, which is an ordinary backup, followed by *logs*,
//! whose *segments* have the rows that later log entries changed.
//!
//! A *chain* is what one destination has received without a gap. It gets a new base from time to
//! time, so that old files can expire. All chains of one Raft group have the same *lineage*, and a
//! restore can combine them.
//!
//! | module | contents |
//! |---|---|
//! | `names`, `catalog` | the names of files, and what follows from a list of them |
//! | `log` | the format of a log |
//! | `shelf` | one Region's files in a directory |
//! | `place` | a shelf on this node or in another Region, or a bucket |
//! | `origin`, `appender`, `stream` | writing to one place |
//! | `streams` | all streams of a node, and the changes that wait for them |
//! | `route`, `replay` | a state from the files in all places |
//!
//! Always true: a file only grows, and only the clock of the place that holds it makes it expire.
//! No row is used before its tag has been verified.

mod appender;
mod catalog;
mod log;
mod names;
mod origin;
mod place;
mod replay;
mod route;
mod shelf;
mod stream;
mod streams;
#[cfg(test)]
mod tests;

pub use catalog::End;
pub use names::Lineage;
pub use origin::Origin;
pub use place::{Keeper, Message, Place, PlaceError, survey};
pub use replay::{Reach, ReplayError, Replayed, Search, Wanted};
pub use shelf::{Shelf, Shelves};
pub use streams::{Assignment, Health, Report, Shelter, Streams};
