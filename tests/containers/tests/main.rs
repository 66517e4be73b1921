//! Tests the image `strom-test:latest` in Docker, with the binary in `STROM_BIN` as the client. `make containers` builds both.

mod client;
mod cluster;
mod faults;
mod image;
mod load;
mod schema_registry;
