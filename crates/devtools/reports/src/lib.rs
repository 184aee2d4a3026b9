//! The observations of a test with faults, their checks, and its report. `meridian chaos run` and
//! `cargo chaos` both use them.
//!
//! A [`history`] has single requests, and a [`timeline`] has [`tally`]s of many. [`checks`] judges
//! a history. [`application`] measures the requests of the user's application, and [`probe`] its
//! own answers. A [`report`] shows the result as text, HTML, JSON and JUnit XML, with the parts in
//! [`render`], which benchmark reports use too.
//!
//! Always true: no report contains the body of a request or of a response.

pub mod application;
pub mod checks;
pub mod history;
pub mod probe;
pub mod render;
pub mod report;
pub mod tally;
pub mod timeline;
