//! Requests, responses, headers, consumer-protocol payloads and markers, generated from `proto/kafka/wire`.
//!
//! Each message has a module with its nested structs (`messages::produce_request`). The message itself is re-exported
//! here. Fields that do not exist in a version are decoded as their defaults. Encoding a value that the version does
//! not support is an error, unless Kafka marks the field as ignorable.

#![allow(unused_imports, unused_variables, clippy::all)]

include!(concat!(env!("OUT_DIR"), "/wire.rs"));
