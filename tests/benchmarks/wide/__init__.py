"""The parts of `cargo benchmark wide`."""
