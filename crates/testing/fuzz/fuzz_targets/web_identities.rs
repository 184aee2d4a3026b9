//! `meridian_fuzz::web_identities` for cargo-fuzz.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| meridian_fuzz::web_identities(input));
