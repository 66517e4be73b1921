//! TLS certificates, keys and keystores, compatible with Java.

mod client_check;
mod client_config;
mod common_name;
mod crypto_provider;
mod der;
mod elliptic_key;
mod handshake;
mod identity;
mod jks;
mod keystore;
mod path;
mod pem;
mod server_check;
mod subject;
mod trust;
mod unsupported;

pub use client_check::{ClientAuth, ClientCheck};
pub use client_config::{client_config, without_authorities};
pub use crypto_provider::crypto_provider;
pub use identity::identity;
pub use keystore::{KeyChain, authorities, key_chain};
pub use path::Refusal;
pub use server_check::ServerCheck;
pub use subject::{former_subject, subject};
pub use trust::Trust;
