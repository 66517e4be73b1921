//! Lets a source that is Strom refuse a batch of a reverse copy that would get a wrong offset.
//!
//! A gateway passes the later batches of a connection to a new leader, although earlier ones have failed. So each batch
//! names its offset in the field for the leader epoch, which producers do not use and leaders overwrite. The first byte of
//! this stamp is a tag that makes it negative. The others are the last three bytes of the offset.

use strom_types::{ErrorCode, LeaderEpoch, Offset};

use super::ReverseStep;
use crate::write_gate::WriteAdmission;

const TAG: u8 = 0xb7;

fn stamp_of(offset: Offset) -> LeaderEpoch {
    let [.., high, middle, low] = offset.to_be_bytes();
    LeaderEpoch(i32::from_be_bytes([TAG, high, middle, low]))
}

impl<B> ReverseStep<B> {
    /// The leader epoch for the header of its batch. Strom checks it from feature level 10.
    pub fn offset_stamp(&self) -> LeaderEpoch {
        stamp_of(self.offsets.start)
    }
}

impl WriteAdmission {
    /// Fails if the leader epoch in a client's batch is the stamp of another offset than the batch would get.
    pub fn check_offset_stamp(
        self,
        stamp: LeaderEpoch,
        log_end: impl FnOnce() -> Offset,
    ) -> Result<(), ErrorCode> {
        let [tag, ..] = stamp.get().to_be_bytes();
        match self == WriteAdmission::Append && tag == TAG && stamp != stamp_of(log_end()) {
            true => Err(ErrorCode::OutOfOrderSequenceNumber),
            false => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_stamp_of_another_offset_is_refused() {
        let end = 5_000_000_555;
        let passes = |stamp| WriteAdmission::Append.check_offset_stamp(stamp, || end).is_ok();
        assert_eq!(
            [end - 1, end, end + 17].map(stamp_of).map(passes),
            [false, true, false]
        );
        assert_eq!(
            [-1, 0, i32::MIN, i32::MAX].map(LeaderEpoch).map(passes),
            [true; 4]
        );
    }
}
