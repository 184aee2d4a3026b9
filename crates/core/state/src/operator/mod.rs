//! The decisions in operator commands that involve several Regions. The command line, the service
//! and the simulation all call these, and add only the requests and the waiting.

pub mod admission;
pub mod advice;
pub mod key_records;
pub mod promotion;
