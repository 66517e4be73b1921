//! The integration tests of the codec of Kafka's protocol.
//! They share one binary, because each binary takes time to build.

mod api_keys;
mod coordinator_records;
mod frame_reader;
mod frames;
