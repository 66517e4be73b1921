//! The stored credential of a password.

use std::fmt;
use std::ops::RangeInclusive;

use thiserror::Error;

use super::ScramMechanism;

/// Number of SCRAM iterations that are allowed, as in Kafka. Fewer are insecure, and more slow down clients.
pub const ITERATIONS: RangeInclusive<u32> = 4096..=16_384;

const LETTERS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";

/// It is enough to verify a client's proof, but not to create one.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramCredential {
    pub salt: Vec<u8>,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
    pub iterations: u32,
}

/// The error code is UNACCEPTABLE_CREDENTIAL.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("{} SCRAM iterations: expected {} to {}", .0, ITERATIONS.start(), ITERATIONS.end())]
pub struct UnacceptableIterations(pub u32);

/// A salt in the format of Kafka's tools, so that the salts of unknown users look the same.
pub fn salt(random: &[u8; 25]) -> Vec<u8> {
    let letter = |byte: &u8| LETTERS.get(usize::from(*byte) % LETTERS.len()).copied();
    random.iter().filter_map(letter).collect()
}

impl ScramCredential {
    /// Takes milliseconds.
    pub fn from_password(
        mechanism: ScramMechanism,
        password: &str,
        salt: &[u8],
        iterations: u32,
    ) -> Result<Self, UnacceptableIterations> {
        check(iterations)?;
        Ok(Self::derive(mechanism, password, salt, iterations))
    }

    /// Creates a credential from the fields of AlterUserScramCredentials.
    pub fn from_salted_password(
        mechanism: ScramMechanism,
        salted_password: &[u8],
        salt: &[u8],
        iterations: u32,
    ) -> Result<Self, UnacceptableIterations> {
        check(iterations)?;
        Ok(Self::of_salted(mechanism, salted_password, salt, iterations))
    }

    pub(crate) fn derive(mechanism: ScramMechanism, password: &str, salt: &[u8], iterations: u32) -> Self {
        let salted = mechanism.salted_password(password, salt, iterations);
        Self::of_salted(mechanism, &salted, salt, iterations)
    }

    fn of_salted(mechanism: ScramMechanism, salted_password: &[u8], salt: &[u8], iterations: u32) -> Self {
        let client_key = mechanism.hmac(salted_password, b"Client Key");
        ScramCredential {
            salt: salt.to_vec(),
            stored_key: mechanism.hash(&client_key),
            server_key: mechanism.hmac(salted_password, b"Server Key"),
            iterations,
        }
    }

    /// The credential of an unknown user. It is always the same, looks like a real one, and no password matches it.
    pub(super) fn decoy(mechanism: ScramMechanism, secret: &[u8], username: &str) -> Self {
        let derived = ScramMechanism::Sha512.hmac(secret, username.as_bytes());
        let key = mechanism.hash(&derived);
        ScramCredential {
            salt: derived.first_chunk().map(salt).unwrap_or_default(),
            stored_key: key.clone(),
            server_key: key,
            iterations: *ITERATIONS.start(),
        }
    }
}

fn check(iterations: u32) -> Result<(), UnacceptableIterations> {
    if ITERATIONS.contains(&iterations) {
        Ok(())
    } else {
        Err(UnacceptableIterations(iterations))
    }
}

impl fmt::Debug for ScramCredential {
    /// Without the keys, which must not get into logs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("ScramCredential");
        shown
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}
