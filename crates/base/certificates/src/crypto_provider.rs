//! The cryptography of all TLS connections.

use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::kx_group::{SECP256R1, SECP384R1, X25519};

/// The algorithms of `ring`, which Strom also uses outside of TLS. They include no post-quantum key exchange.
#[expect(deprecated, reason = "the alternative is aws-lc, a second large C library")]
pub fn crypto_provider() -> CryptoProvider {
    CryptoProvider {
        // A client offers a key for the first group. By default that is P-384, the slowest one.
        kx_groups: vec![X25519, SECP256R1, SECP384R1],
        ..rustls::crypto::ring::default_provider()
    }
}
