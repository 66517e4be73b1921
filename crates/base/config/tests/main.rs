//! The integration tests of the table of configuration keys.
//! They share one binary, because each binary takes time to build.

mod describe;
mod docs;
mod reads;
mod registry;
mod schemas;
mod tiered_storage;
mod values;
mod votes;
