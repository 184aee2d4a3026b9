//! `meridian_fuzz::query_protocol` for cargo-fuzz.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| meridian_fuzz::query_protocol(input));
