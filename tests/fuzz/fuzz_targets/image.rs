//! See `cairn_fuzz_targets::image`.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| cairn_fuzz_targets::image::run(bytes));
