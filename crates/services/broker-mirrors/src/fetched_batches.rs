//! Checks the records that a source returns, before they are appended.

use bytes::Bytes;
use strom_broker_core::partition::{OFFSET_MAX, batch_identity};
use strom_mirror::{BatchIdentity, MirrorFailure};
use strom_records::{BatchHeader, BatchIter, HeaderError};
use strom_types::Offset;

/// Whole batches in ascending order, with valid CRCs.
pub(crate) struct FetchedBatches {
    records: Bytes,
    /// Where each batch begins.
    batches: Vec<(usize, BatchHeader)>,
}

/// Why records cannot be used.
#[derive(Debug)]
pub(crate) enum FetchFault {
    /// Another attempt would return the same.
    Permanent(MirrorFailure),
    /// For example, they may have been damaged on the way.
    Passing(String),
}

impl FetchedBatches {
    /// Leaves out an incomplete batch at the end.
    pub(crate) fn check(records: &Bytes) -> Result<Self, FetchFault> {
        let damaged =
            |error: &dyn std::fmt::Display| FetchFault::Passing(format!("damaged records: {error}"));
        let (mut batches, mut expected) = (Vec::new(), 0);
        let mut walk = BatchIter::new(records.clone());
        loop {
            let position = walk.position();
            let batch = match walk.next() {
                None => break,
                Some(Err(HeaderError::Magic(magic @ 0..=1))) => {
                    return Err(FetchFault::Permanent(MirrorFailure::OldFormat(magic)));
                }
                Some(batch) => batch.map_err(|error| damaged(&error))?,
            };
            batch.verify_crc().map_err(|error| damaged(&error))?;
            let header = batch.header;
            if header.last_offset_delta < 0 || !(expected..=OFFSET_MAX).contains(&header.base_offset) {
                return Err(damaged(&format!("unexpected offset {}", header.base_offset)));
            }
            expected = header.next_offset();
            batches.push((position, header));
        }
        Ok(FetchedBatches {
            records: records.slice(..walk.position()),
            batches,
        })
    }

    pub(crate) fn first(&self) -> Option<BatchIdentity> {
        self.batches.first().map(|(_, header)| batch_identity(header))
    }

    pub(crate) fn last(&self) -> Option<BatchIdentity> {
        self.batches.last().map(|(_, header)| batch_identity(header))
    }

    pub(crate) fn identities(&self) -> impl Iterator<Item = BatchIdentity> {
        self.batches.iter().map(|(_, header)| batch_identity(header))
    }

    /// The batches that begin at or after `offset`. `None` if there are none.
    pub(crate) fn since(&self, offset: Offset) -> Option<Bytes> {
        let mut batches = self.batches.iter();
        let (position, _) = batches.find(|(_, header)| header.base_offset >= offset)?;
        Some(self.records.slice(*position..))
    }
}

#[cfg(test)]
mod tests {
    use strom_records::{BatchBuilder, NewRecord};

    use super::*;

    fn batch(offset: Offset) -> Vec<u8> {
        let mut batch = BatchBuilder::new().base_offset(offset);
        batch.push(&NewRecord::default()).unwrap();
        batch.push(&NewRecord::default()).unwrap();
        batch.build().unwrap().to_vec()
    }

    #[test]
    fn an_incomplete_batch_is_left_out() {
        let all = [batch(4), batch(9), batch(11)].concat();
        let cut = Bytes::from(all[..all.len() - 1].to_vec());
        let found = FetchedBatches::check(&cut).unwrap();
        assert_eq!(found.first().unwrap().base_offset, 4);
        assert_eq!(found.last().unwrap().last_offset, 10);
        assert_eq!(found.since(5).unwrap(), batch(9));
        assert_eq!(found.since(11), None);
    }

    #[test]
    fn damaged_and_old_batches_are_refused() {
        let overlap = [batch(4), batch(5)].concat().into();
        assert!(matches!(
            FetchedBatches::check(&overlap),
            Err(FetchFault::Passing(_))
        ));
        let mut flipped = batch(4);
        flipped[62] ^= 1;
        assert!(matches!(
            FetchedBatches::check(&flipped.into()),
            Err(FetchFault::Passing(_))
        ));
        let mut old = batch(4);
        old[16] = 1;
        let refused = FetchedBatches::check(&old.into());
        assert!(matches!(
            refused,
            Err(FetchFault::Permanent(MirrorFailure::OldFormat(1)))
        ));
    }
}
