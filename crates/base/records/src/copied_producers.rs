//! The producers of a topic that is a copy from a backup. They get ids of their own in the copy: the same producers may
//! still run, and their next batches must not be taken for old ones.

use bytes::{Bytes, BytesMut};
use strom_types::ProducerId;

use crate::batches::BatchIter;
use crate::crc::compute_crc;
use crate::header::{BatchHeader, HEADER_LEN};

/// All ids that are assigned to producers are below.
const COPIES_BEGIN: i64 = 1 << 62;

/// The producer's id in a copy of its topic.
pub fn copied_producer_id(id: ProducerId) -> ProducerId {
    match id.get() {
        original @ 0..COPIES_BEGIN => ProducerId(original + COPIES_BEGIN),
        _ => id,
    }
}

/// The producer's id in the original topic. `None` if the id does not belong to a copy.
pub fn original_producer_id(id: ProducerId) -> Option<ProducerId> {
    let original = id.get().checked_sub(COPIES_BEGIN)?;
    (original >= 0).then_some(ProducerId(original))
}

/// Whole batches as they appear in a copy of their topic.
pub fn with_copied_producers(records: &Bytes) -> Bytes {
    let mut copy = BytesMut::with_capacity(records.len());
    let mut batches = BatchIter::new(records.clone());
    for batch in batches.by_ref().map_while(Result::ok) {
        let begins = copy.len();
        copy.extend_from_slice(&batch.bytes);
        let producer_id = copied_producer_id(batch.header.producer_id);
        if producer_id == batch.header.producer_id {
            continue;
        }
        let header = BatchHeader {
            producer_id,
            ..batch.header
        };
        if let Some(copied) = copy.get_mut(begins..) {
            set_header(copied, &header);
            let crc = compute_crc(copied).unwrap_or_default();
            set_header(copied, &BatchHeader { crc, ..header });
        }
    }
    copy.extend_from_slice(batches.tail());
    copy.freeze()
}

fn set_header(batch: &mut [u8], header: &BatchHeader) {
    if let Some(head) = batch.first_chunk_mut::<HEADER_LEN>() {
        *head = header.encode();
    }
}

#[cfg(test)]
mod tests {
    use strom_types::ProducerEpoch;

    use super::*;
    use crate::{BatchBuilder, NewRecord};

    fn batch(producer: Option<i64>) -> Bytes {
        let mut builder = match producer {
            Some(id) => BatchBuilder::new().producer(ProducerId(id), ProducerEpoch(2), 5),
            None => BatchBuilder::new(),
        };
        builder.push(&NewRecord::default()).unwrap();
        builder.build().unwrap()
    }

    #[test]
    fn producers_of_a_copy_have_other_ids() {
        let records: Bytes = [batch(Some(7)), batch(None), batch(Some(0))].concat().into();
        let copy = with_copied_producers(&records);
        let ids: Vec<Option<i64>> = BatchIter::new(copy.clone())
            .map(|batch| {
                let batch = batch.unwrap();
                batch.verify_crc().unwrap();
                assert_eq!(batch.records(1_000).unwrap().count(), 1);
                original_producer_id(batch.header.producer_id).map(ProducerId::get)
            })
            .collect();
        assert_eq!(ids, [Some(7), None, Some(0)]);
        assert_eq!(with_copied_producers(&copy), copy, "a copy of a copy");
        assert_eq!(original_producer_id(ProducerId(7)), None);
    }
}
