//! The client's side of a SCRAM exchange, for Strom's own tools.

use std::fmt;

use super::messages::{Attributes, base64, encode, escape, text};
use super::{ITERATIONS, ScramError, ScramMechanism};
use crate::secrets;

/// A higher limit would let a server keep clients busy for seconds.
const ITERATIONS_MAX: u32 = 1_000_000;

/// No channel binding, no authorization id.
const HEADER: &str = "n,,";

pub struct ClientExchange {
    mechanism: ScramMechanism,
    password: String,
    nonce: String,
    bare: String,
}

/// The signature that the server must send at the end. It proves that the server knows the password.
pub struct ServerSignature(Vec<u8>);

impl ClientExchange {
    /// Starts an exchange, and returns the first message. `nonce` must be new random printable characters without
    /// commas.
    pub fn begin(mechanism: ScramMechanism, username: &str, password: &str, nonce: &str) -> (Self, Vec<u8>) {
        let bare = format!("n={},r={nonce}", escape(username));
        let first = format!("{HEADER}{bare}").into_bytes();
        let exchange = ClientExchange {
            mechanism,
            password: password.to_owned(),
            nonce: nonce.to_owned(),
            bare,
        };
        (exchange, first)
    }

    /// Computes the second message. Takes milliseconds.
    pub fn prove(self, server_first: &[u8]) -> Result<(ServerSignature, Vec<u8>), ScramError> {
        let server_first = text(server_first)?;
        let mut attributes = Attributes::new(server_first);
        let nonce = attributes.value_of("r")?;
        if nonce.len() <= self.nonce.len() || !nonce.starts_with(&self.nonce) {
            return Err(ScramError::Nonce);
        }
        let salt = base64(attributes.value_of("s")?)?;
        let iterations: u32 = attributes
            .value_of("i")?
            .parse()
            .map_err(|_| ScramError::Malformed("iterations"))?;
        if !(*ITERATIONS.start()..=ITERATIONS_MAX).contains(&iterations) {
            return Err(ScramError::Iterations(iterations));
        }

        let salted = self.mechanism.salted_password(&self.password, &salt, iterations);
        let client_key = self.mechanism.hmac(&salted, b"Client Key");
        let without_proof = format!("c={},r={nonce}", encode(HEADER.as_bytes()));
        let covered = format!("{},{server_first},{without_proof}", self.bare);
        let signature = self
            .mechanism
            .hmac(&self.mechanism.hash(&client_key), covered.as_bytes());
        let proof: Vec<u8> = client_key.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
        let server_key = self.mechanism.hmac(&salted, b"Server Key");
        let expected = ServerSignature(self.mechanism.hmac(&server_key, covered.as_bytes()));
        Ok((
            expected,
            format!("{without_proof},p={}", encode(&proof)).into_bytes(),
        ))
    }
}

impl ServerSignature {
    pub fn verify(&self, server_final: &[u8]) -> Result<(), ScramError> {
        match Attributes::new(text(server_final)?).next() {
            Some(("v", signature)) if secrets::equal(&base64(signature)?, &self.0) => Ok(()),
            Some(("v", _)) => Err(ScramError::Server),
            Some(("e", reason)) => Err(ScramError::Refused(reason.to_owned())),
            _ => Err(ScramError::Malformed("signature")),
        }
    }
}

impl fmt::Debug for ClientExchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("ClientExchange");
        shown.field("mechanism", &self.mechanism).finish_non_exhaustive()
    }
}
