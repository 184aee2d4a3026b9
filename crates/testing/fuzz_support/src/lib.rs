//! Fuzz tests without coverage feedback, for all code that reads bytes from outside. The inputs are
//! saved valid ones and random changes of them, which follow from one seed.
//!
//! A test creates a [`Campaign`] from valid inputs and gives it a function that reads an input and
//! checks the result. The campaign tries each saved input unchanged, truncated, and with random
//! changes ([`mutate`]), under a memory limit.
//!
//! Coverage feedback is left out because it needs a nightly compiler. Good saved inputs replace it:
//! one of each form, and every input that has found a bug.
//!
//! Always true: the inputs of a run follow from the seed that it prints, and a run that tries too
//! few inputs fails.

mod campaign;
pub mod mutate;
mod seed;
mod seeds;

pub use campaign::Campaign;
pub use seed::Seed;
pub use seeds::{Reached, SeedFailure, Seeds};
