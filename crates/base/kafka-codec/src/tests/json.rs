//! Messages in the form of Kafka's `JsonConverter`.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use bytes::Bytes;
use serde_json::Value;
use uuid::Uuid;

use crate::ByteStr;

pub(super) trait ToJson {
    fn json(&self, v: i16) -> Value;
}

macro_rules! numbers {
    ($($ty:ty)*) => {$(
        impl ToJson for $ty {
            fn json(&self, _: i16) -> Value {
                Value::from(*self)
            }
        }
    )*};
}

numbers!(bool i8 i16 u16 i32 i64 f64);

impl ToJson for ByteStr {
    fn json(&self, _: i16) -> Value {
        Value::from(self.as_str())
    }
}

impl ToJson for Bytes {
    fn json(&self, _: i16) -> Value {
        Value::from(STANDARD.encode(self))
    }
}

impl ToJson for Uuid {
    fn json(&self, _: i16) -> Value {
        Value::from(URL_SAFE_NO_PAD.encode(self))
    }
}

impl<T: ToJson> ToJson for Vec<T> {
    fn json(&self, v: i16) -> Value {
        self.iter().map(|element| element.json(v)).collect()
    }
}

impl<T: ToJson> ToJson for Option<T> {
    fn json(&self, v: i16) -> Value {
        self.as_ref().map_or(Value::Null, |value| value.json(v))
    }
}

/// Kafka does not print record data, only whether it exists.
pub(super) fn records(value: Option<&Bytes>) -> Value {
    value.map_or(Value::Null, |_| Value::from(""))
}
