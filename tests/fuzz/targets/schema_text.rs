//! Feeds libFuzzer's inputs to the parsers of schemas, and to the checks of their compatibility and their messages.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    strom_fuzz::schema_text(data);
});
