//! Decodes MessagePack and CBOR to JSON. These formats contain the names of their fields, so they need no schema.

use std::fmt;
use std::io::Cursor;

use prost_reflect::prost_types::Timestamp;
use serde::de::{
    Deserialize, Deserializer, EnumAccess, Error, IgnoredAny, MapAccess, SeqAccess, VariantAccess, Visitor,
};
use serde_json::{Map, Value, json};

use super::decode_budget::{double, single};
use super::message::DecodeError;
use crate::format_bytes::{hex, printable_or_hex};

/// Each byte can become a value of 80 bytes, so this limits the memory to 20 MiB.
const ENCODED_MAX: usize = 256 << 10;
const DEPTH_MAX: usize = 64;
/// MessagePack's extension type for points in time.
const TIMESTAMP: i8 = -1;

pub fn decode_message_pack(bytes: &[u8]) -> Result<Value, DecodeError> {
    check_size(bytes)?;
    let mut reader = rmp_serde::Deserializer::new(Cursor::new(bytes));
    reader.set_max_depth(DEPTH_MAX);
    let decoded = JsonValue::deserialize(&mut reader).map_err(|_| DecodeError::Mismatch)?;
    let is_complete = usize::try_from(reader.position()) == Ok(bytes.len());
    is_complete.then_some(decoded.0).ok_or(DecodeError::Mismatch)
}

pub fn decode_cbor(bytes: &[u8]) -> Result<Value, DecodeError> {
    check_size(bytes)?;
    let mut rest = bytes;
    let decoded: Result<JsonValue, _> = ciborium::de::from_reader_with_recursion_limit(&mut rest, DEPTH_MAX);
    let decoded = decoded.map_err(|_| DecodeError::Mismatch)?;
    rest.is_empty().then_some(decoded.0).ok_or(DecodeError::Mismatch)
}

fn check_size(bytes: &[u8]) -> Result<(), DecodeError> {
    match bytes.len() {
        0..=ENCODED_MAX => Ok(()),
        _ => Err(DecodeError::TooLarge),
    }
}

struct JsonValue(Value);

impl<'de> Deserialize<'de> for JsonValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(JsonVisitor).map(JsonValue)
    }
}

struct JsonVisitor;

impl<'de> Visitor<'de> for JsonVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Value, E> {
        Ok(Value::from(value))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Value, E> {
        Ok(Value::from(number))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Value, E> {
        Ok(Value::from(number))
    }

    /// Numbers that are too large for JSON in most languages become texts.
    fn visit_i128<E: Error>(self, number: i128) -> Result<Value, E> {
        Ok(i64::try_from(number).map_or_else(|_| Value::from(number.to_string()), Value::from))
    }

    fn visit_u128<E: Error>(self, number: u128) -> Result<Value, E> {
        Ok(u64::try_from(number).map_or_else(|_| Value::from(number.to_string()), Value::from))
    }

    fn visit_f32<E: Error>(self, number: f32) -> Result<Value, E> {
        Ok(single(number))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Value, E> {
        Ok(double(number))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Value, E> {
        Ok(Value::from(text))
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Value, E> {
        Ok(Value::from(printable_or_hex(bytes)))
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_none<E: Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut array = Vec::new();
        while let Some(JsonValue(item)) = items.next_element()? {
            array.push(item);
        }
        Ok(Value::Array(array))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Value, A::Error> {
        let mut object = Map::new();
        while let Some((JsonValue(key), JsonValue(value))) = fields.next_entry()? {
            let name = match key {
                Value::String(name) => name,
                other => other.to_string(),
            };
            object.insert(name, value);
        }
        Ok(Value::Object(object))
    }

    /// CBOR passes a value with a tag as an enum. The tag is left out.
    fn visit_enum<A: EnumAccess<'de>>(self, tagged: A) -> Result<Value, A::Error> {
        let (_, value): (IgnoredAny, _) = tagged.variant()?;
        value.newtype_variant().map(|JsonValue(value)| value)
    }

    /// MessagePack passes an extension as its type and bytes.
    fn visit_newtype_struct<D: Deserializer<'de>>(self, extension: D) -> Result<Value, D::Error> {
        let (kind, RawBytes(data)): (i8, RawBytes) = Deserialize::deserialize(extension)?;
        let time = (kind == TIMESTAMP).then(|| timestamp(&data)).flatten();
        Ok(time.unwrap_or_else(|| json!({"extension": kind, "data": format!("0x{}", hex(&data))})))
    }
}

struct RawBytes(Vec<u8>);

impl<'de> Deserialize<'de> for RawBytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct BytesVisitor;
        impl Visitor<'_> for BytesVisitor {
            type Value = RawBytes;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }

            fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<RawBytes, E> {
                Ok(RawBytes(bytes.to_vec()))
            }
        }
        deserializer.deserialize_bytes(BytesVisitor)
    }
}

/// Seconds in 4 bytes, nanoseconds and seconds in 30 and 34 bits, or nanoseconds and seconds in 4 and 8 bytes.
fn timestamp(data: &[u8]) -> Option<Value> {
    let (nanos, seconds) = match data.len() {
        4 => (0, i64::from(u32::from_be_bytes(data.try_into().ok()?))),
        8 => {
            let both = u64::from_be_bytes(data.try_into().ok()?);
            (
                u32::try_from(both >> 34).ok()?,
                i64::try_from(both & ((1 << 34) - 1)).ok()?,
            )
        }
        _ => {
            let (nanos, seconds) = data.split_first_chunk::<4>()?;
            (
                u32::from_be_bytes(*nanos),
                i64::from_be_bytes(seconds.try_into().ok()?),
            )
        }
    };
    let nanos = i32::try_from(nanos).ok()?;
    Some(Value::from(Timestamp { seconds, nanos }.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_pack_is_decoded() {
        // {"id": 7, "price": 1.1 (single), "raw": bin, "at": timestamp, "tags": [nil, true, -1], 5: "five"}
        let encoded = [
            &b"\x86\xa2id\x07\xa5price\xca\x3f\x8c\xcc\xcd\xa3raw\xc4\x02\x00\xff\xa2at\xd6\xff"[..],
            &1_709_211_907_u32.to_be_bytes(),
            b"\xa4tags\x93\xc0\xc3\xff\x05\xa4five",
        ]
        .concat();
        assert_eq!(
            decode_message_pack(&encoded).unwrap(),
            json!({"id": 7, "price": 1.1, "raw": "0x00ff", "at": "2024-02-29T13:05:07Z", "tags": [null, true, -1], "5": "five"})
        );
        for len in 0..encoded.len() {
            assert_eq!(
                decode_message_pack(&encoded[..len]),
                Err(DecodeError::Mismatch),
                "{len}"
            );
        }
        let extension = decode_message_pack(b"\xd4\x05\x01").unwrap();
        assert_eq!(extension, json!({"extension": 5, "data": "0x01"}));
    }

    #[test]
    fn cbor_is_decoded() {
        // {"id": 7, "at": 0("2024-02-29"), "raw": h'00ff', "more": [_ null, 1.5, -1], 5: 2(h'0100…')}
        let encoded = b"\xa5\x62id\x07\x62at\xc0\x6a2024-02-29\x63raw\x42\x00\xff\x64more\x9f\xf6\xf9\x3e\x00\x20\xff\x05\xc2\x49\x01\0\0\0\0\0\0\0\0";
        assert_eq!(
            decode_cbor(encoded).unwrap(),
            json!({"id": 7, "at": "2024-02-29", "raw": "0x00ff", "more": [null, 1.5, -1], "5": "18446744073709551616"})
        );
        for len in 0..encoded.len() {
            assert_eq!(decode_cbor(&encoded[..len]), Err(DecodeError::Mismatch), "{len}");
        }
    }

    #[test]
    fn size_and_nesting_are_limited() {
        for decode in [decode_message_pack, decode_cbor] {
            assert_eq!(decode(&[0; ENCODED_MAX + 1]), Err(DecodeError::TooLarge));
        }
        // Arrays with one item, which is another array.
        assert_eq!(decode_message_pack(&[0x91; 10_000]), Err(DecodeError::Mismatch));
        assert_eq!(decode_cbor(&[0x81; 10_000]), Err(DecodeError::Mismatch));
        // Lengths of 4 GiB.
        assert_eq!(
            decode_message_pack(b"\xdd\xff\xff\xff\xff"),
            Err(DecodeError::Mismatch)
        );
        assert_eq!(
            decode_message_pack(b"\xdb\xff\xff\xff\xff"),
            Err(DecodeError::Mismatch)
        );
        assert_eq!(decode_cbor(b"\x9a\xff\xff\xff\xff"), Err(DecodeError::Mismatch));
        assert_eq!(decode_cbor(b"\x7a\xff\xff\xff\xff"), Err(DecodeError::Mismatch));
    }
}
