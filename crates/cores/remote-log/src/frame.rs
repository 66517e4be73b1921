//! The frame around each stored message: magic, format version, length and CRC-32C.
//!
//! ```text
//! magic (4 bytes) | version (4) | length of the message (8) | CRC-32C of all other bytes (4) | message
//! ```
//!
//! Numbers are big-endian. New fields of a message do not need a new version.

use bytes::{Buf, BufMut, Bytes};
use prost::Message;
use thiserror::Error;

/// No valid manifest is larger. One with a million segments has about 80 MB.
pub const MANIFEST_BYTES_MAX: u64 = 128 << 20;
/// No valid footer is larger. The producer snapshot of a log with 100,000 producers has about 17 MB.
pub const FOOTER_BYTES_MAX: u64 = 64 << 20;

const VERSION: u32 = 1;
const HEAD_LEN: usize = 4 + 4 + 8 + 4;
const CRC_AT: usize = HEAD_LEN - 4;
/// No valid message has more fields, counting each element of a list.
const FIELDS_MAX: usize = 2_000_000;

/// Why stored bytes cannot be used.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum FormatError {
    #[error("this is not a {0}")]
    OtherObject(&'static str),
    #[error("it belongs to another segment")]
    OtherSegment,
    #[error(
        "format {version} was written by a newer version of Strom. This version reads formats up to {VERSION}"
    )]
    NewerVersion { version: u32 },
    #[error("{bytes} bytes are more than the limit of {max}")]
    TooLarge { bytes: u64, max: u64 },
    #[error("damaged data: {0}")]
    Damaged(&'static str),
}

/// A kind of stored message.
#[derive(Clone, Copy, Debug)]
pub struct Format {
    pub name: &'static str,
    pub magic: [u8; 4],
    pub bytes_max: u64,
}

pub(crate) const MANIFEST: Format = Format {
    name: "manifest",
    magic: *b"SRMF",
    bytes_max: MANIFEST_BYTES_MAX,
};
pub(crate) const FOOTER: Format = Format {
    name: "segment footer",
    magic: *b"SRSF",
    bytes_max: FOOTER_BYTES_MAX,
};

impl Format {
    pub fn encode(&self, message: &impl Message) -> Vec<u8> {
        let length = message.encoded_len();
        let mut out = Vec::with_capacity(HEAD_LEN + length);
        out.put_slice(&self.magic);
        out.put_u32(VERSION);
        out.put_u64(length as u64);
        out.put_u32(0);
        message.encode(&mut out).expect("a Vec grows as needed");
        let crc = crc_of(&out).to_be_bytes();
        if let Some(field) = out.get_mut(CRC_AT..HEAD_LEN) {
            field.copy_from_slice(&crc);
        }
        out
    }

    /// Byte fields of the message share the memory of `bytes`.
    pub fn decode<M: Message + Default>(&self, bytes: &Bytes) -> Result<M, FormatError> {
        let mut head = bytes.get(..HEAD_LEN).ok_or(FormatError::OtherObject(self.name))?;
        if head.get(..4) != Some(&self.magic) {
            return Err(FormatError::OtherObject(self.name));
        }
        head.advance(4);
        let version = head.get_u32();
        if version > VERSION {
            return Err(FormatError::NewerVersion { version });
        }
        let size = bytes.len() as u64;
        if size > self.bytes_max {
            return Err(FormatError::TooLarge {
                bytes: size,
                max: self.bytes_max,
            });
        }
        if head.get_u64().checked_add(HEAD_LEN as u64) != Some(size) {
            return Err(FormatError::Damaged("the length is wrong"));
        }
        if head.get_u32() != crc_of(bytes) {
            return Err(FormatError::Damaged("the CRC is wrong"));
        }
        let message = bytes.slice(HEAD_LEN..);
        match count_fields(&message) {
            Some(count) if count <= FIELDS_MAX => {}
            Some(_) => return Err(FormatError::Damaged("the message has too many fields")),
            None => return Err(FormatError::Damaged("a field is incomplete")),
        }
        M::decode(message).map_err(|_| FormatError::Damaged("a field is invalid"))
    }
}

fn crc_of(bytes: &[u8]) -> u32 {
    let head = crc32c::crc32c(bytes.get(..CRC_AT).unwrap_or_default());
    crc32c::crc32c_append(head, bytes.get(HEAD_LEN..).unwrap_or_default())
}

/// Counts the fields of the outermost message before memory is allocated for them. An empty element of a list takes two
/// bytes, but up to a hundred in memory.
fn count_fields(mut bytes: &[u8]) -> Option<usize> {
    let mut count = 0;
    while !bytes.is_empty() {
        let key = prost::decode_length_delimiter(&mut bytes).ok()?;
        let skipped = match key & 7 {
            0 => {
                prost::decode_length_delimiter(&mut bytes).ok()?;
                0
            }
            1 => 8,
            2 => prost::decode_length_delimiter(&mut bytes).ok()?,
            5 => 4,
            _ => return None,
        };
        bytes = bytes.get(skipped..)?;
        count += 1;
    }
    Some(count)
}

#[cfg(test)]
mod tests {
    use strom_datadriven::Random;
    use strom_proto::v1;

    use super::*;
    use crate::{Manifest, SegmentFooter};

    fn manifest(segments: usize) -> v1::RemoteManifest {
        v1::RemoteManifest {
            topic_id: vec![7; 16].into(),
            segments: vec![v1::RemoteSegment::default(); segments],
            ..Default::default()
        }
    }

    fn decode(bytes: Vec<u8>) -> Result<v1::RemoteManifest, FormatError> {
        MANIFEST.decode(&Bytes::from(bytes))
    }

    fn update_crc(bytes: &mut [u8]) {
        let crc = crc_of(bytes).to_be_bytes();
        bytes[CRC_AT..HEAD_LEN].copy_from_slice(&crc);
    }

    /// Changes some bytes of the message, and returns what is accepted.
    fn accepted<T>(
        valid: &[u8],
        decode: impl Fn(&Bytes) -> Result<T, FormatError>,
    ) -> impl Iterator<Item = T> {
        let mut random = Random(1);
        let changed = (0..20_000).map(move |_| {
            let mut bytes = valid.to_vec();
            for _ in 0..=random.below(3) {
                let at = HEAD_LEN + random.index(valid.len() - HEAD_LEN);
                bytes[at] = random.next_u64().to_be_bytes()[0];
            }
            update_crc(&mut bytes);
            Bytes::from(bytes)
        });
        changed.filter_map(move |bytes| decode(&bytes).ok())
    }

    #[test]
    fn whatever_is_accepted_can_be_written_again() {
        let valid = MANIFEST.encode(&v1::RemoteManifest {
            segments: vec![
                v1::RemoteSegment {
                    end_offset: 300,
                    ..Default::default()
                },
                v1::RemoteSegment {
                    base_offset: 300,
                    end_offset: 700,
                    ..Default::default()
                },
            ],
            ..manifest(0)
        });
        let mut count = 0;
        for manifest in accepted(&valid, Manifest::decode) {
            assert_eq!(Manifest::decode(&Bytes::from(manifest.encode())), Ok(manifest));
            count += 1;
        }
        assert!(count > 1_000, "only {count} accepted");

        let index = [0, 5, 9].map(|at| v1::RemoteIndexEntry {
            base_offset: at,
            position: at.unsigned_abs() * 100,
            newest_before_ms: at - 1,
        });
        let valid = FOOTER.encode(&v1::RemoteSegmentFooter {
            index: index.to_vec(),
            ..Default::default()
        });
        for footer in accepted(&valid, SegmentFooter::decode) {
            footer.position(7);
            assert_eq!(SegmentFooter::decode(&Bytes::from(footer.encode())), Ok(footer));
        }
    }

    #[test]
    fn messages_read_back() {
        assert_eq!(decode(MANIFEST.encode(&manifest(3))), Ok(manifest(3)));
        assert_eq!(decode(MANIFEST.encode(&manifest(0))), Ok(manifest(0)));
    }

    #[test]
    fn each_damaged_bit_is_found() {
        let valid = MANIFEST.encode(&manifest(2));
        for bit in 0..valid.len() * 8 {
            let mut damaged = valid.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(damaged).is_err(), "bit {bit}");
        }
        for len in 0..valid.len() {
            assert!(decode(valid[..len].to_vec()).is_err(), "{len} bytes");
        }
        assert!(decode([valid, vec![0]].concat()).is_err());
    }

    #[test]
    fn newer_versions_and_other_objects_are_named() {
        let mut newer = MANIFEST.encode(&manifest(1));
        newer[7] = 2;
        let error = decode(newer).unwrap_err();
        assert_eq!(error, FormatError::NewerVersion { version: 2 });
        let footer = FOOTER.encode(&v1::RemoteSegmentFooter::default());
        assert_eq!(decode(footer).unwrap_err().to_string(), "this is not a manifest");
    }

    #[test]
    fn many_empty_elements_are_refused_before_they_take_memory() {
        let message = [0x3a, 0].repeat(FIELDS_MAX + 1);
        assert_eq!(count_fields(&message), Some(FIELDS_MAX + 1));
        let mut bytes = MANIFEST.magic.to_vec();
        bytes.put_u32(VERSION);
        bytes.put_u64(message.len() as u64);
        bytes.put_u32(0);
        bytes.extend(message);
        update_crc(&mut bytes);
        assert_eq!(
            decode(bytes),
            Err(FormatError::Damaged("the message has too many fields"))
        );
    }
}
