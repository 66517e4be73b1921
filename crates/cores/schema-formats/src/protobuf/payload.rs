//! Checks that bytes are a well-formed message of a type, without building the message.

use std::collections::BTreeSet;

use prost_reflect::prost::encoding::WireType;
use prost_reflect::prost_types::field_descriptor_proto::Type;

use super::types::{FieldType, MessageType, TypeTable};
use super::wire::{WireValue, take_key, take_value, wire_type};
use crate::encode_error::EncodeError;

/// The default limit of Protobuf's libraries for C++, Java and Python.
const DEPTH_MAX: usize = 100;
const TRUNCATED: &str = "the value is truncated or malformed";

pub(super) fn validate(
    types: &TypeTable,
    message: &MessageType,
    mut payload: &[u8],
) -> Result<(), EncodeError> {
    Validator { types }.message(Some(message), &mut payload, None, 0)
}

struct Validator<'a> {
    types: &'a TypeTable,
}

impl Validator<'_> {
    /// Reads up to the end of `rest`, or of the group with the number `group`. An unknown group has no type.
    fn message(
        &self,
        of: Option<&MessageType>,
        rest: &mut &[u8],
        group: Option<i64>,
        depth: usize,
    ) -> Result<(), EncodeError> {
        if depth > DEPTH_MAX {
            return Err(EncodeError::new(format!(
                "the message has more than {DEPTH_MAX} levels of nesting"
            )));
        }
        let mut present = PresentFields::default();
        while !rest.is_empty() || group.is_some() {
            let (number, found) =
                take_key(rest).ok_or_else(|| EncodeError::new("a field's tag is truncated or malformed"))?;
            if found == WireType::EndGroup && group == Some(number) {
                break;
            }
            let field = of.and_then(|of| of.fields.get(&number));
            self.field(field, (number, found), rest, depth)
                .map_err(|error| match field {
                    Some(field) => error.inside(&field.name),
                    None => error.inside(&number.to_string()),
                })?;
            if let Some(Ok(index)) = of.map(|of| of.required.binary_search(&number)) {
                present.insert(index);
            }
        }
        let Some(of) = of else { return Ok(()) };
        let missing = of
            .required
            .iter()
            .enumerate()
            .find(|(index, _)| !present.contains(*index));
        match missing.and_then(|(_, number)| of.fields.get(number)) {
            Some(field) => Err(EncodeError::new("this required field is missing").inside(&field.name)),
            None => Ok(()),
        }
    }

    fn field(
        &self,
        field: Option<&FieldType>,
        key: (i64, WireType),
        rest: &mut &[u8],
        depth: usize,
    ) -> Result<(), EncodeError> {
        let (number, found) = key;
        let value = take_value(rest, found).ok_or_else(|| EncodeError::new(TRUNCATED))?;
        let Some(field) = field else {
            return match value {
                WireValue::StartGroup => self.message(None, rest, Some(number), depth + 1),
                WireValue::EndGroup => Err(EncodeError::new("a group ends that has not started")),
                _ => Ok(()),
            };
        };
        let (expected, nested) = (wire_type(field.kind), || {
            self.types.messages.get(&field.type_name)
        });
        match (value, field.kind) {
            (WireValue::StartGroup, Type::Group) => self.message(nested(), rest, Some(number), depth + 1),
            (WireValue::Bytes(mut bytes), Type::Message) => {
                self.message(nested(), &mut bytes, None, depth + 1)
            }
            (WireValue::Bytes(bytes), Type::String)
                if field.features.checks_utf8 && !bytes.is_ascii() && str::from_utf8(bytes).is_err() =>
            {
                Err(EncodeError::new("the string is not valid UTF-8"))
            }
            _ if found == expected => Ok(()),
            (WireValue::Bytes(mut packed), _) if field.is_repeated() && !field.is_message() => {
                while !packed.is_empty() {
                    take_value(&mut packed, expected).ok_or_else(|| EncodeError::new(TRUNCATED))?;
                }
                Ok(())
            }
            _ => Err(EncodeError::new(format!(
                "expected the wire type {}, not {}",
                name(expected),
                name(found)
            ))),
        }
    }
}

fn name(wire_type: WireType) -> &'static str {
    match wire_type {
        WireType::Varint => "VARINT",
        WireType::SixtyFourBit => "I64",
        WireType::LengthDelimited => "LEN",
        WireType::StartGroup => "SGROUP",
        WireType::EndGroup => "EGROUP",
        WireType::ThirtyTwoBit => "I32",
    }
}

/// Indexes into a message's required fields. Allocates only if there are more than 128.
#[derive(Default)]
struct PresentFields {
    first: u128,
    others: BTreeSet<usize>,
}

impl PresentFields {
    fn insert(&mut self, index: usize) {
        if index < 128 {
            self.first |= 1 << index;
        } else {
            self.others.insert(index);
        }
    }

    fn contains(&self, index: usize) -> bool {
        match index < 128 {
            true => self.first >> index & 1 == 1,
            false => self.others.contains(&index),
        }
    }
}
