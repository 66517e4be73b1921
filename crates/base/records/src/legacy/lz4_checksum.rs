//! The LZ4 frame header in messages of magic 0. Its checksum also covers the magic number, which is wrong (KAFKA-3160).

use crate::error::RecordError;
use crate::varint::{ByteSource, Reader};

const MAGIC_BYTES: usize = 4;
const CONTENT_SIZE_BYTES: usize = 8;
const HAS_CONTENT_SIZE: u8 = 1 << 3;

/// Position of the checksum. Frames with a dictionary are refused elsewhere.
fn checksum_at(frame: &[u8]) -> Result<usize, RecordError> {
    let mut reader = Reader::new(frame);
    reader.skip(MAGIC_BYTES)?;
    let content_size = if reader.byte()? & HAS_CONTENT_SIZE == 0 {
        0
    } else {
        CONTENT_SIZE_BYTES
    };
    reader.skip(content_size.saturating_add(1))?;
    Ok(reader.position())
}

fn checksum(covered: &[u8]) -> u8 {
    let [_, _, checksum, _] = twox_hash::XxHash32::oneshot(0, covered).to_be_bytes();
    checksum
}

/// Replaces the checksum, which covers the header from `covered_from` on.
fn set_checksum(frame: &mut [u8], covered_from: usize) {
    let at = checksum_at(frame).unwrap_or(usize::MAX);
    if let Some(sum) = frame.get(covered_from..at).map(checksum)
        && let Some(stored) = frame.get_mut(at)
    {
        *stored = sum;
    }
}

/// Corrects the checksum of a frame from a message of magic 0. As in Kafka, the old one is not checked.
pub(super) fn correct(frame: &mut [u8]) {
    set_checksum(frame, MAGIC_BYTES);
}

/// Gives a frame the checksum that clients expect in a message of magic 0.
pub(super) fn make_old(frame: &mut [u8]) {
    set_checksum(frame, 0);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::Codec;
    use crate::compression::{compress, decompress};

    #[test]
    fn old_checksums_are_wrong_and_can_be_corrected() {
        // The header that Kafka 0.9 writes for blocks of 64 KiB: 0x82 is the correct checksum.
        let mut frame = vec![0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82];
        make_old(&mut frame);
        assert_eq!(frame, [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x1a]);
        correct(&mut frame);
        assert_eq!(frame, [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82]);

        let mut frame = compress(Codec::Lz4, None, b"text").unwrap();
        make_old(&mut frame);
        assert!(decompress(Codec::Lz4, &frame, 100).is_err());
        correct(&mut frame);
        assert_eq!(decompress(Codec::Lz4, &frame, 100).unwrap(), b"text");
        for cut in 0..7 {
            correct(&mut frame[..cut]);
        }
    }
}
