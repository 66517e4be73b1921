//! `Debug` for messages with secrets, so that these never appear in logs and errors.

use std::fmt;

use crate::v1::ScramCredentialRecord;

impl fmt::Debug for ScramCredentialRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramCredentialRecord")
            .field("user", &self.user)
            .field("mechanism", &self.mechanism)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_not_shown() {
        let record = ScramCredentialRecord {
            user: "alice".into(),
            stored_key: (&b"stored"[..]).into(),
            server_key: (&b"server"[..]).into(),
            ..Default::default()
        };
        assert_eq!(
            format!("{record:?}"),
            "ScramCredentialRecord { user: \"alice\", mechanism: 0, .. }"
        );
    }
}
