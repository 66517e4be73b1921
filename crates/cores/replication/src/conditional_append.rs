//! Conditional appends, which make the writes of the schema registry serial.

use strom_types::{ErrorCode, Offset};

/// A partition as its leader sees it. It must not change between the decision and the append.
#[derive(Clone, Copy, Debug)]
pub struct AppendTarget {
    /// The topic has `strom.schema.registry`.
    pub is_schema_registry: bool,
    /// A mirror fills the partition, or is about to do so again.
    pub is_mirrored: bool,
    pub log_end: Offset,
}

impl AppendTarget {
    /// Decides about a client's batch. The topic of the schema registry accepts only batches with an expected offset,
    /// and no other topic accepts those. Only [`ErrorCode::OffsetOutOfRange`] means that the log has changed.
    pub fn admit(self, expected_offset: Option<Offset>) -> Result<(), ErrorCode> {
        match expected_offset {
            None if self.is_schema_registry => Err(ErrorCode::InvalidTopicException),
            Some(_) if !self.is_schema_registry || self.is_mirrored => Err(ErrorCode::PolicyViolation),
            Some(offset) if offset != self.log_end => Err(ErrorCode::OffsetOutOfRange),
            None | Some(_) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use strom_types::ErrorCode::{InvalidTopicException, OffsetOutOfRange, PolicyViolation};

    use super::*;

    #[test]
    fn the_registry_appends_only_at_the_end_of_its_own_topic() {
        for (is_schema_registry, is_mirrored, expected_offset, outcome) in [
            (true, false, Some(7), Ok(())),
            (true, false, Some(6), Err(OffsetOutOfRange)),
            (true, false, Some(8), Err(OffsetOutOfRange)),
            (true, true, Some(7), Err(PolicyViolation)),
            (true, true, Some(6), Err(PolicyViolation)),
            (false, false, Some(7), Err(PolicyViolation)),
            (true, false, None, Err(InvalidTopicException)),
            (true, true, None, Err(InvalidTopicException)),
            (false, true, None, Ok(())),
        ] {
            let target = AppendTarget {
                is_schema_registry,
                is_mirrored,
                log_end: 7,
            };
            assert_eq!(
                target.admit(expected_offset),
                outcome,
                "{target:?} {expected_offset:?}"
            );
        }
    }
}
