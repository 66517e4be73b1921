//! A comparison of one field with a value, such as `total > 490`.

use std::cmp::Ordering;

use super::text_pattern::TextPattern;

/// Where a field is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FieldSource {
    Key,
    Value,
    Header,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operator {
    Equal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Contains,
    /// The field exists and is not null.
    Exists,
}

/// A number in a message or filter. Integers keep all their digits.
#[derive(Clone, Copy, Debug)]
pub(super) enum Number {
    Integer(i128),
    Float(f64),
}

impl Number {
    pub(super) fn parse(text: &str) -> Option<Self> {
        if let Ok(integer) = text.parse() {
            return Some(Number::Integer(integer));
        }
        let is_numeric = text.starts_with(|first: char| first.is_ascii_digit() || "-+.".contains(first));
        let float = text.parse().ok().filter(|_| is_numeric);
        float.map(Number::Float)
    }

    /// Large integers lose digits, which does not matter in a comparison with a fraction.
    fn to_float(self) -> f64 {
        match self {
            Number::Integer(integer) => integer as f64,
            Number::Float(float) => float,
        }
    }

    fn compare(self, other: Self) -> Option<Ordering> {
        match (self, other) {
            (Number::Integer(one), Number::Integer(other)) => Some(one.cmp(&other)),
            _ => self.to_float().partial_cmp(&other.to_float()),
        }
    }
}

/// The value that a field is compared with.
#[derive(Clone, Debug)]
pub(super) struct Operand {
    pub(super) text: String,
    /// Whether the text was in quotes, so that texts are compared letter by letter.
    pub(super) is_quoted: bool,
    number: Option<Number>,
    pattern: TextPattern,
}

impl Operand {
    pub(super) fn new(text: &str, is_quoted: bool) -> Self {
        Operand {
            number: Number::parse(text),
            pattern: TextPattern::new(text),
            text: text.to_owned(),
            is_quoted,
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum FieldValue<'a> {
    Text(&'a str),
    Number(Number),
    Boolean(bool),
    /// A list or an object. Only its fields and items can be compared.
    Composite,
}

#[derive(Clone, Debug)]
pub(super) struct Comparison {
    pub(super) source: FieldSource,
    /// Names of the field and the objects around it. For headers, the name of the header. Empty for the whole content.
    pub(super) path: Vec<String>,
    pub(super) operator: Operator,
    pub(super) operand: Operand,
}

impl Comparison {
    pub(super) fn holds(&self, value: FieldValue<'_>) -> bool {
        let is = |wanted: fn(Ordering) -> bool| self.compare(value).is_some_and(wanted);
        match self.operator {
            Operator::Exists => true,
            Operator::Contains => match value {
                FieldValue::Text(text) => self.operand.pattern.is_in(text.as_bytes()),
                FieldValue::Number(Number::Integer(integer)) => {
                    self.operand.pattern.is_in(integer.to_string().as_bytes())
                }
                FieldValue::Number(Number::Float(float)) => {
                    self.operand.pattern.is_in(float.to_string().as_bytes())
                }
                FieldValue::Boolean(_) | FieldValue::Composite => false,
            },
            Operator::Equal => is(Ordering::is_eq),
            Operator::Less => is(Ordering::is_lt),
            Operator::LessOrEqual => is(Ordering::is_le),
            Operator::Greater => is(Ordering::is_gt),
            Operator::GreaterOrEqual => is(Ordering::is_ge),
        }
    }

    /// `None` if the values cannot be compared.
    fn compare(&self, value: FieldValue<'_>) -> Option<Ordering> {
        match (value, self.operand.number) {
            (FieldValue::Number(number), Some(wanted)) => number.compare(wanted),
            (FieldValue::Number(_), None) | (FieldValue::Composite, _) => None,
            // Decimals of Avro and 64-bit integers of Protobuf are texts in JSON.
            (FieldValue::Text(text), Some(wanted)) if !self.operand.is_quoted => {
                Number::parse(text)?.compare(wanted)
            }
            (FieldValue::Text(text), _) => Some(text.cmp(&self.operand.text)),
            (FieldValue::Boolean(value), _) => {
                let name = if value { "true" } else { "false" };
                (self.operand.text == name).then_some(Ordering::Equal)
            }
        }
    }
}
