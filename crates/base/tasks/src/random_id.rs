//! Generates random ids for users.

use uuid::Uuid;

/// The value of the digit `-` in URL-safe base64.
const HYPHEN: u8 = 62;

/// Like Kafka's `Uuid.randomUuid`, this never returns an id whose text starts with `-`, which tools would interpret as
/// an option.
pub fn random_id() -> Uuid {
    loop {
        let id = Uuid::new_v4();
        if id.as_bytes()[0] >> 2 != HYPHEN {
            return id;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_id_starts_with_a_hyphen() {
        // One in 64 random ids would.
        assert!((0..10_000).all(|_| random_id().as_bytes()[0] >> 2 != HYPHEN));
    }
}
