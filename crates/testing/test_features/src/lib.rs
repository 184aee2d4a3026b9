//! Turns on the features of dependencies that otherwise only tests turn on. It has no code.
//!
//! Cargo compiles a dependency once for each set of features, and with it everything that uses it.
//! `cargo dev` includes this crate, so that it shares its build with `cargo verify`. Optimized
//! builds leave it out. The step `targets` names any feature that is missing from the manifest.
