//! `meridian_fuzz::snapshots` for cargo-fuzz.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| meridian_fuzz::snapshots(input));
