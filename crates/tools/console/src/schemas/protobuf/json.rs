//! Protobuf's JSON mapping. 64-bit integers become strings, and bytes become base64. Fields with default values are
//! included.

use std::collections::HashMap;
use std::ops::RangeInclusive;

use base64::prelude::{BASE64_STANDARD, Engine};
use prost_reflect::prost_types::{Duration, Timestamp};
use prost_reflect::{DynamicMessage, Kind, MapKey, ReflectMessage, Value as Protobuf};
use serde_json::{Map, Value};

use crate::schemas::decode_budget::{DecodeBudget, double, single};

/// The mapping supports times in the years 1 to 9999, and durations of the same length.
const TIME_SECONDS: RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;
const DURATION_SECONDS: RangeInclusive<i64> = -315_576_000_000..=315_576_000_000;

pub(super) struct Writer<'a> {
    masked: &'a [String],
    pub(super) budget: DecodeBudget,
}

impl<'a> Writer<'a> {
    pub(super) fn new(masked: &'a [String]) -> Self {
        Writer {
            masked,
            budget: DecodeBudget::new(),
        }
    }

    /// Returns `None` if the budget is exceeded.
    pub(super) fn message(&mut self, message: &DynamicMessage, depth: usize) -> Option<Value> {
        self.budget.take(0, depth)?;
        if let Some(known) = self.well_known(message, depth) {
            return Some(known);
        }
        let mut object = Map::new();
        for field in message.descriptor().fields() {
            let is_optional = field.supports_presence() || field.is_list() || field.is_map();
            if is_optional && !message.has_field(&field) {
                continue;
            }
            // Masks can use the name from the schema, so masked fields keep it.
            let is_masked = self.masked.iter().any(|name| name == field.name());
            let name = if is_masked {
                field.name()
            } else {
                field.json_name()
            };
            self.budget.take(name.len(), depth)?;
            let value = self.value(&message.get_field(&field), &field.kind(), depth + 1)?;
            object.insert(name.to_owned(), value);
        }
        Some(Value::Object(object))
    }

    fn value(&mut self, value: &Protobuf, kind: &Kind, depth: usize) -> Option<Value> {
        self.budget.take(0, depth)?;
        Some(match value {
            Protobuf::Bool(value) => Value::from(*value),
            Protobuf::I32(number) => Value::from(*number),
            Protobuf::U32(number) => Value::from(*number),
            Protobuf::I64(number) => Value::from(number.to_string()),
            Protobuf::U64(number) => Value::from(number.to_string()),
            Protobuf::F32(number) => single(*number),
            Protobuf::F64(number) => double(*number),
            Protobuf::String(text) => Value::from(text.as_str()),
            Protobuf::Bytes(bytes) => Value::from(BASE64_STANDARD.encode(bytes)),
            Protobuf::EnumNumber(number) => self.symbol(*number, kind, depth)?,
            Protobuf::Message(message) => self.message(message, depth)?,
            Protobuf::List(values) => {
                let values = values.iter().map(|value| self.value(value, kind, depth + 1));
                Value::Array(values.collect::<Option<_>>()?)
            }
            Protobuf::Map(values) => self.map(values, kind, depth + 1)?,
        })
    }

    fn symbol(&mut self, number: i32, kind: &Kind, depth: usize) -> Option<Value> {
        let kind = kind.as_enum()?;
        if kind.full_name() == "google.protobuf.NullValue" {
            return Some(Value::Null);
        }
        let Some(symbol) = kind.get_value(number) else {
            return Some(Value::from(number));
        };
        self.budget.take(symbol.name().len(), depth)?;
        Some(Value::from(symbol.name()))
    }

    /// Sorts the entries, because the encoding has no defined order.
    fn map(&mut self, values: &HashMap<MapKey, Protobuf>, kind: &Kind, depth: usize) -> Option<Value> {
        let kind = kind.as_message()?.map_entry_value_field().kind();
        let mut values: Vec<_> = values.iter().collect();
        values.sort_unstable_by_key(|(key, _)| *key);
        let pairs = values.into_iter().map(|(key, value)| {
            let key = match key {
                MapKey::Bool(key) => key.to_string(),
                MapKey::I32(key) => key.to_string(),
                MapKey::I64(key) => key.to_string(),
                MapKey::U32(key) => key.to_string(),
                MapKey::U64(key) => key.to_string(),
                MapKey::String(key) => key.clone(),
            };
            Some((key, self.value(value, &kind, depth)?))
        });
        pairs.collect::<Option<Map<_, _>>>().map(Value::Object)
    }

    /// Google's well-known types, which have a special form in JSON.
    fn well_known(&mut self, message: &DynamicMessage, depth: usize) -> Option<Value> {
        let descriptor = message.descriptor();
        let name = descriptor.full_name().strip_prefix("google.protobuf.")?;
        let field = |number| message.get_field_by_number(number);
        match name {
            "Timestamp" => {
                let (seconds, nanos) = (field(1)?.as_i64()?, field(2)?.as_i32()?);
                let is_known = TIME_SECONDS.contains(&seconds);
                is_known.then(|| Value::from(Timestamp { seconds, nanos }.to_string()))
            }
            "Duration" => {
                let (seconds, nanos) = (field(1)?.as_i64()?, field(2)?.as_i32()?);
                let is_known = DURATION_SECONDS.contains(&seconds);
                is_known.then(|| Value::from(Duration { seconds, nanos }.to_string()))
            }
            "Any" => self.any(message, depth),
            "Value" => {
                let set = descriptor.fields().find(|field| message.has_field(field));
                match set {
                    Some(field) => self.value(&message.get_field(&field), &field.kind(), depth + 1),
                    None => Some(Value::Null),
                }
            }
            "Struct" | "ListValue" | "DoubleValue" | "FloatValue" | "Int64Value" | "UInt64Value"
            | "Int32Value" | "UInt32Value" | "BoolValue" | "StringValue" | "BytesValue" => {
                let kind = descriptor.get_field(1)?.kind();
                self.value(field(1)?.as_ref(), &kind, depth + 1)
            }
            _ => None,
        }
    }

    /// An `Any` whose type is in the schema.
    fn any(&mut self, message: &DynamicMessage, depth: usize) -> Option<Value> {
        let (url, bytes) = (message.get_field_by_number(1)?, message.get_field_by_number(2)?);
        let (url, bytes) = (url.as_str()?, bytes.as_bytes()?);
        let name = url.rsplit('/').next().unwrap_or_default();
        let descriptor = message.descriptor().parent_pool().get_message_by_name(name)?;
        let inner = DynamicMessage::decode(descriptor, bytes.clone()).ok()?;
        let mut object = Map::from_iter([("@type".to_owned(), Value::from(url))]);
        match self.message(&inner, depth + 1)? {
            Value::Object(fields) => object.extend(fields),
            value => object.extend([("value".to_owned(), value)]),
        }
        Some(Value::Object(object))
    }
}
