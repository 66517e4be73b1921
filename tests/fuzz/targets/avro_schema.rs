//! Feeds libFuzzer's inputs to the parser of Avro schemas, and to the check of their compatibility.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    strom_fuzz::avro_schema(data);
});
