//! Reads and writes Protobuf's wire format (<https://protobuf.dev/programming-guides/encoding/>).

use prost_reflect::prost::encoding::{WireType, decode_key, decode_varint, encode_varint};
use prost_reflect::prost_types::field_descriptor_proto::Type;

#[derive(Clone, Copy)]
pub(super) enum WireValue<'a> {
    Varint(u64),
    Fixed64([u8; 8]),
    Bytes(&'a [u8]),
    StartGroup,
    EndGroup,
    Fixed32([u8; 4]),
}

/// How a single value of this type is encoded.
pub(super) fn wire_type(kind: Type) -> WireType {
    match kind {
        Type::Double | Type::Fixed64 | Type::Sfixed64 => WireType::SixtyFourBit,
        Type::Float | Type::Fixed32 | Type::Sfixed32 => WireType::ThirtyTwoBit,
        Type::String | Type::Bytes | Type::Message => WireType::LengthDelimited,
        Type::Group => WireType::StartGroup,
        _ => WireType::Varint,
    }
}

/// Takes the number and the wire type of a field.
pub(super) fn take_key(rest: &mut &[u8]) -> Option<(i64, WireType)> {
    let (number, wire_type) = decode_key(rest).ok()?;
    Some((number.into(), wire_type))
}

pub(super) fn take_value<'a>(rest: &mut &'a [u8], wire_type: WireType) -> Option<WireValue<'a>> {
    Some(match wire_type {
        WireType::Varint => WireValue::Varint(decode_varint(rest).ok()?),
        WireType::SixtyFourBit => WireValue::Fixed64(rest.split_off(..8)?.try_into().ok()?),
        WireType::ThirtyTwoBit => WireValue::Fixed32(rest.split_off(..4)?.try_into().ok()?),
        WireType::StartGroup => WireValue::StartGroup,
        WireType::EndGroup => WireValue::EndGroup,
        WireType::LengthDelimited => {
            let len = usize::try_from(decode_varint(rest).ok()?).ok()?;
            WireValue::Bytes(rest.split_off(..len)?)
        }
    })
}

pub(super) fn take_field<'a>(rest: &mut &'a [u8]) -> Option<(i64, WireValue<'a>)> {
    let (number, wire_type) = take_key(rest)?;
    Some((number, take_value(rest, wire_type)?))
}

/// An encoded message.
#[derive(Default)]
pub(super) struct WireMessage(pub(super) Vec<u8>);

impl WireMessage {
    pub(super) fn put(&mut self, number: i64, value: WireValue<'_>) {
        let (wire_type, varint, bytes): (u64, _, &[u8]) = match &value {
            WireValue::Varint(varint) => (0, Some(*varint), &[]),
            WireValue::Fixed64(bytes) => (1, None, bytes),
            WireValue::Bytes(bytes) => (2, u64::try_from(bytes.len()).ok(), bytes),
            WireValue::StartGroup => (3, None, &[]),
            WireValue::EndGroup => (4, None, &[]),
            WireValue::Fixed32(bytes) => (5, None, bytes),
        };
        encode_varint(number.cast_unsigned() << 3 | wire_type, &mut self.0);
        varint
            .into_iter()
            .for_each(|varint| encode_varint(varint, &mut self.0));
        self.0.extend(bytes);
    }

    pub(super) fn integers(&mut self, number: i64, values: impl IntoIterator<Item = i64>) {
        for value in values {
            self.put(number, WireValue::Varint(value.cast_unsigned()));
        }
    }

    /// Also for strings and messages.
    pub(super) fn bytes(&mut self, number: i64, values: impl IntoIterator<Item = impl AsRef<[u8]>>) {
        for value in values {
            self.put(number, WireValue::Bytes(value.as_ref()));
        }
    }
}

impl AsRef<[u8]> for WireMessage {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}
