//! Metrics in the form of CloudWatch, with one value for each series and minute.
//!
//! Each node counts its own requests. The nodes of a Region exchange their values, so that any of
//! them can answer for all. The values are outside of Raft and of backups.

pub(crate) mod api;
pub(crate) mod catalog;
pub(crate) mod cell;
pub(crate) mod data;
pub(crate) mod expression;
mod files;
pub(crate) mod queries;
pub(crate) mod reader;
mod requests;
mod retention;
mod search;
mod sections;
pub mod series;
mod steady_clock;
mod store;

pub use cell::Cell;
pub use requests::{KeyEvent, Request, RequestCounts};
pub use retention::Watched;
pub use series::{Sample, Series, minute_of};
pub use store::{Cursors, Exchange, MetricStore};
