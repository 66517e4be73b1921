//! The layout of a slot in `flushed-ends`: topic id, partition, a value, and the CRC-32C of these.
//!
//! A first batch is stored as a negative value. Releases before 0.5 empty such slots, so none is outdated after a rollback.

use strom_types::{Offset, TopicId, TopicIdPartition};

/// A power of two, so that no slot spans two sectors.
pub(super) const SLOT_BYTES: usize = 32;
/// Only 30 bits of a segment's base offset fit beside a CRC. The modulus is a prime, because a restore skips offsets in
/// powers of two. The segments before and after that gap must not look alike.
const BASE_OFFSET_MODULUS: Offset = (1 << 30) - 35;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum SlotKey {
    /// The value is the log's mark.
    End(TopicIdPartition),
    /// The value is a [`FirstBatch`].
    FirstBatch(TopicIdPartition),
}

#[derive(Clone, Copy, Default)]
pub(super) struct Slot {
    pub(super) key: Option<SlotKey>,
    /// 0 in an empty slot.
    pub(super) value: i64,
    pub(super) free: bool,
}

/// The batch with which a segment begins. The number is positive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FirstBatch(pub(super) i64);

impl FirstBatch {
    pub(crate) fn new(segment_base: Offset, crc: u32) -> Self {
        FirstBatch(((segment_base.rem_euclid(BASE_OFFSET_MODULUS) + 1) << 32) | i64::from(crc))
    }

    /// `None` if the batch is in another segment.
    pub(crate) fn crc_in(self, segment_base: Offset) -> Option<u32> {
        u32::try_from(self.0 ^ Self::new(segment_base, 0).0).ok()
    }
}

impl Slot {
    pub(super) fn encode(&self) -> [u8; SLOT_BYTES] {
        let mut bytes = [0; SLOT_BYTES];
        let (id, value) = match self.key.filter(|_| self.value > 0) {
            Some(SlotKey::End(id)) => (id, self.value),
            Some(SlotKey::FirstBatch(id)) => (id, -self.value),
            None => return bytes,
        };
        let fields = [
            &id.topic_id.as_bytes()[..],
            &id.partition.to_be_bytes(),
            &value.to_be_bytes(),
        ]
        .concat();
        let crc = crc32c::crc32c(&fields).to_be_bytes();
        let all = fields.into_iter().chain(crc);
        bytes.iter_mut().zip(all).for_each(|(to, from)| *to = from);
        bytes
    }

    /// `None` for an empty slot or a damaged one.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (fields, crc) = bytes.split_at_checked(SLOT_BYTES - 4)?;
        if crc32c::crc32c(fields).to_be_bytes() != crc {
            return None;
        }
        let (topic, fields) = fields.split_first_chunk()?;
        let (partition, value) = fields.split_first_chunk()?;
        let id = TopicIdPartition::new(TopicId::from_bytes(*topic), i32::from_be_bytes(*partition));
        let value = i64::from_be_bytes(value.try_into().ok()?);
        let key = match value {
            0 => return None,
            1.. => SlotKey::End(id),
            ..0 => SlotKey::FirstBatch(id),
        };
        Some(Slot {
            key: Some(key),
            value: value.checked_abs()?,
            free: false,
        })
    }
}
