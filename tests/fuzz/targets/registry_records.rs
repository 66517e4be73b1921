//! Feeds libFuzzer's inputs to the schema registry, as the records of its topic.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    strom_fuzz::registry_records(data);
});
