//! Lets the library check numbers with all their digits, although it only knows those of `serde_json::Value`.
//!
//! Each number that a `Value` would round gets a placeholder of its own, which is an integer if the number is one. That
//! is enough for `type`, `const`, `enum` and `uniqueItems`. [`NumberLimit`] replaces the keywords that calculate.

use std::collections::HashMap;
use std::sync::Arc;

use jsonschema::{Keyword, ValidationError, ValidationOptions};
use serde_json::Value;

use crate::decimal::Decimal;
use crate::exact_json::ExactJson;

#[derive(Default)]
pub(super) struct Numbers {
    placeholders: HashMap<Option<Decimal>, Value>,
    /// The number that each placeholder stands for, both as texts.
    originals: HashMap<String, String>,
}

impl Numbers {
    pub(super) fn convert(&mut self, json: &ExactJson) -> Value {
        match json {
            ExactJson::Null => Value::Null,
            ExactJson::Boolean(value) => Value::from(*value),
            ExactJson::Number(text) => self.number(text),
            ExactJson::Text(text) => Value::from(text.as_str()),
            ExactJson::Array(items) => Value::Array(items.iter().map(|item| self.convert(item)).collect()),
            ExactJson::Object(fields) => {
                let fields = fields
                    .iter()
                    .map(|(name, value)| (name.clone(), self.convert(value)));
                Value::Object(fields.collect())
            }
        }
    }

    /// Placeholders are integers above `i64::MAX` and subnormal floats. No other number is converted to these.
    fn number(&mut self, text: &str) -> Value {
        let exact = Decimal::parse(text);
        let index = u64::try_from(self.placeholders.len()).unwrap_or_default();
        let (own, placeholder) = match exact.as_ref().filter(|exact| exact.is_integer()) {
            Some(integer) => {
                let own = integer
                    .scaled(0, 19)
                    .and_then(|integer| i64::try_from(integer).ok());
                (own.map(Value::from), Value::from(u64::MAX - index))
            }
            None => {
                let is_exact = |float: &f64| float.is_normal() && Decimal::parse(&float.to_string()) == exact;
                let own = text.parse::<f64>().ok().filter(is_exact);
                (own.map(Value::from), Value::from(f64::from_bits(index + 1)))
            }
        };
        own.unwrap_or_else(|| {
            let placeholder = self.placeholders.entry(exact).or_insert(placeholder);
            self.originals.insert(placeholder.to_string(), text.to_owned());
            placeholder.clone()
        })
    }

    /// Replaces the placeholders in a text.
    pub(super) fn restore(&self, text: &str) -> String {
        let is_separator = |c: char| !c.is_ascii_digit() && !".e-".contains(c);
        let mut restored = String::new();
        for piece in text.split_inclusive(is_separator) {
            let (word, separator) = piece.split_at(piece.find(is_separator).unwrap_or(piece.len()));
            restored.extend([self.originals.get(word).map_or(word, String::as_str), separator]);
        }
        restored
    }

    fn exact(&self, value: &Value) -> Option<Decimal> {
        let text = value.as_number()?.to_string();
        Decimal::parse(self.originals.get(&text).unwrap_or(&text))
    }
}

/// Replaces the library's keywords that compare or divide numbers.
pub(super) fn with_limits<'a>(
    mut options: ValidationOptions<'a>,
    numbers: &Arc<Numbers>,
) -> ValidationOptions<'a> {
    for keyword in [
        "minimum",
        "maximum",
        "exclusiveMinimum",
        "exclusiveMaximum",
        "multipleOf",
    ] {
        let numbers = Arc::clone(numbers);
        options = options.with_keyword(keyword, move |schema, limit, _| {
            // In draft 4, these keywords are flags.
            let is_set = |flag: &str| schema.get(flag) == Some(&Value::Bool(true));
            let kind = match keyword {
                "minimum" if !is_set("exclusiveMinimum") => LimitKind::AtLeast,
                "maximum" if !is_set("exclusiveMaximum") => LimitKind::AtMost,
                "minimum" | "exclusiveMinimum" => LimitKind::MoreThan,
                "maximum" | "exclusiveMaximum" => LimitKind::LessThan,
                _ => LimitKind::MultipleOf,
            };
            Ok(Box::new(NumberLimit {
                kind,
                limit: limit.clone(),
                numbers: Arc::clone(&numbers),
            }))
        });
    }
    options
}

enum LimitKind {
    AtLeast,
    AtMost,
    MoreThan,
    LessThan,
    MultipleOf,
}

struct NumberLimit {
    kind: LimitKind,
    limit: Value,
    numbers: Arc<Numbers>,
}

impl NumberLimit {
    /// The words for the limit, if `value` is a number that violates it.
    fn violation(&self, value: &Value) -> Option<&'static str> {
        let (number, limit) = (self.numbers.exact(value)?, self.numbers.exact(&self.limit)?);
        let order = number.compare(&limit);
        let (holds, words) = match self.kind {
            LimitKind::AtLeast => (order.is_ge(), "at least"),
            LimitKind::AtMost => (order.is_le(), "at most"),
            LimitKind::MoreThan => (order.is_gt(), "more than"),
            LimitKind::LessThan => (order.is_lt(), "less than"),
            LimitKind::MultipleOf => (number.is_multiple_of(&limit)?, "a multiple of"),
        };
        (!holds).then_some(words)
    }
}

impl<'i> Keyword<'i> for NumberLimit {
    fn validate(&self, value: &'i Value) -> Result<(), ValidationError<'i>> {
        match self.violation(value) {
            Some(words) => Err(ValidationError::custom(format!(
                "expected {words} {}, not {value}",
                self.limit
            ))),
            None => Ok(()),
        }
    }

    fn is_valid(&self, value: &'i Value) -> bool {
        self.violation(value).is_none()
    }
}
