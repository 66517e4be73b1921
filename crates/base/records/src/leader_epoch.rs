//! Replaces the leader epochs of batches that come from another cluster.

use bytes::{Bytes, BytesMut};
use strom_types::LeaderEpoch;

use crate::assign::body_of;
use crate::batches::{Batch, BatchIter};
use crate::header::HeaderError;

/// Copies whole batches and sets their leader epoch. The CRCs stay valid. An incomplete batch at the end is left out.
pub fn with_leader_epoch(records: &Bytes, leader_epoch: LeaderEpoch) -> Result<Bytes, HeaderError> {
    let mut copy = BytesMut::with_capacity(records.len());
    for batch in BatchIter::new(records.clone()) {
        let Batch { header, bytes } = batch?;
        copy.extend_from_slice(&header.at(header.base_offset, leader_epoch).encode());
        copy.extend_from_slice(&body_of(&bytes));
    }
    Ok(copy.freeze())
}

#[cfg(test)]
mod tests {
    use strom_types::Offset;

    use super::*;
    use crate::{BatchBuilder, NewRecord};

    fn batch(offset: Offset, epoch: i32) -> Bytes {
        let mut batch = BatchBuilder::new()
            .base_offset(offset)
            .leader_epoch(LeaderEpoch(epoch));
        batch.push(&NewRecord::default()).unwrap();
        batch.build().unwrap()
    }

    #[test]
    fn only_the_epoch_changes() {
        let theirs = [batch(5_000_000_000, 7), batch(5_000_000_009, 8)].concat();
        let ours = [batch(5_000_000_000, 2), batch(5_000_000_009, 2)].concat();
        for cut in 0..30 {
            let records = [theirs.as_slice(), &theirs[..cut]].concat().into();
            assert_eq!(
                with_leader_epoch(&records, LeaderEpoch(2)).unwrap(),
                ours,
                "{cut}"
            );
        }
        let mut old = theirs;
        old[16] = 1;
        assert_eq!(
            with_leader_epoch(&old.into(), LeaderEpoch(2)),
            Err(HeaderError::Magic(1))
        );
    }
}
