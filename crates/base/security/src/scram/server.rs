//! The server's side of a SCRAM exchange.

use super::messages::{Attributes, base64, encode, text};
use super::{ClientFirst, ScramCredential, ScramError, ScramMechanism};
use crate::secrets;

/// The state between the two messages of a client. Can only be used once.
#[derive(Debug)]
pub struct ServerExchange {
    mechanism: ScramMechanism,
    credential: ScramCredential,
    is_known: bool,
    header: String,
    client_nonce: String,
    /// The client's nonce followed by the server's.
    nonce: String,
    /// The first messages of both sides, which are part of the proof.
    transcript: String,
}

impl ServerExchange {
    /// Starts an exchange, and returns the response to the client's first message.
    ///
    /// `nonce` must be new random printable characters without commas. `decoy_secret` can be any secret bytes, but has
    /// to be the same on all gateways and must not change. The salts of unknown users are derived from it.
    pub fn begin(
        mechanism: ScramMechanism,
        first: &ClientFirst,
        credential: Option<ScramCredential>,
        nonce: &str,
        decoy_secret: &[u8],
    ) -> (Self, Vec<u8>) {
        // Always computed, so that known and unknown users take the same time.
        let decoy = ScramCredential::decoy(mechanism, decoy_secret, &first.username);
        let is_known = credential.is_some();
        let credential = credential.unwrap_or(decoy);
        let nonce = format!("{}{nonce}", first.nonce);
        let answer = format!(
            "r={nonce},s={},i={}",
            encode(&credential.salt),
            credential.iterations
        );
        let exchange = ServerExchange {
            mechanism,
            credential,
            is_known,
            header: first.header.clone(),
            client_nonce: first.nonce.clone(),
            nonce,
            transcript: format!("{},{answer}", first.bare),
        };
        (exchange, answer.into_bytes())
    }

    /// Verifies the client's proof that it knows the password. Returns the server's signature for the client.
    pub fn finish(self, client_final: &[u8]) -> Result<Vec<u8>, ScramError> {
        let message = text(client_final)?;
        let (without_proof, proof) = message.rsplit_once(",p=").ok_or(ScramError::Malformed("proof"))?;
        let mut attributes = Attributes::new(without_proof);
        if base64(attributes.value_of("c")?)? != self.header.as_bytes() {
            return Err(ScramError::ChannelBinding);
        }
        let nonce = attributes.value_of("r")?;
        // librdkafka before 2.6.1 repeats the client's nonce. This is safe, since the server's nonce is complete and
        // the proof covers both.
        if nonce != self.nonce && nonce.strip_prefix(&self.client_nonce) != Some(self.nonce.as_str()) {
            return Err(ScramError::Nonce);
        }
        attributes.extensions()?;

        let covered = format!("{},{without_proof}", self.transcript);
        let signature = self
            .mechanism
            .hmac(&self.credential.stored_key, covered.as_bytes());
        let proof = base64(proof)?;
        if proof.len() != signature.len() {
            return Err(ScramError::Malformed("proof"));
        }
        let client_key: Vec<u8> = proof.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
        let is_proven = secrets::equal(&self.mechanism.hash(&client_key), &self.credential.stored_key);
        let own = self
            .mechanism
            .hmac(&self.credential.server_key, covered.as_bytes());
        if is_proven && self.is_known {
            Ok(format!("v={}", encode(&own)).into_bytes())
        } else {
            Err(ScramError::Credentials)
        }
    }
}
