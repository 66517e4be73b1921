//! Tests with random messages that a message that is shown and entered again has the same bytes.

mod avro;
mod protobuf;

use std::collections::BTreeSet;

use serde_json::json;
use strom_datadriven::Random;
use strom_records::put_varlong;

use super::*;

/// Most of these look like a value of another type, or like the name of a union's branch.
const TEXTS: [&str; 12] = [
    "",
    "a",
    "b",
    "0x41",
    "NaN",
    "1.5",
    "2024-02-29",
    "long",
    "map",
    "@type",
    "value",
    "ä\n\"",
];

fn schema(kind: SchemaKind, text: &str) -> Schema {
    let sources = vec![Source {
        name: String::new(),
        text: text.to_owned(),
    }];
    Schema::of(&Definition { kind, sources }).unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn assert_round_trip(schema: &Schema, payload: &[u8], seed: u64) {
    let decoded = schema
        .decode(payload, &[])
        .unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    let shown = match decoded.json {
        Some(json) => json.to_string(),
        None => String::from_utf8(payload.to_vec()).unwrap(),
    };
    let entered = schema
        .encode(&shown, None)
        .unwrap_or_else(|error| panic!("seed {seed}: {error}: {shown}"));
    assert_eq!(entered.bytes, payload, "seed {seed}: {shown}");
    assert_eq!(entered.warning, None, "seed {seed}: {shown}");
}

fn pick<'a>(random: &mut Random, all: &[&'a str]) -> &'a str {
    all[random.index(all.len())]
}

/// Each width up to `bits` is equally likely. Sometimes returns a limit.
fn integer(random: &mut Random, bits: u64) -> i64 {
    match random.one_in(8) {
        true => [0, i64::MIN, i64::MAX][random.index(3)] >> (64 - bits),
        false => random.next_u64().cast_signed() >> (63 - random.below(bits)),
    }
}

/// Never a NaN with a payload, which JSON cannot express.
fn double(random: &mut Random) -> f64 {
    let special = [
        0.0,
        -0.0,
        1.5,
        0.1,
        5.0,
        f64::INFINITY,
        f64::NEG_INFINITY,
        f64::NAN,
    ];
    let number = f64::from_bits(random.next_u64());
    if number.is_nan() || random.one_in(2) {
        special[random.index(special.len())]
    } else {
        number
    }
}

fn float(random: &mut Random) -> f32 {
    let number = f32::from_bits(u32::try_from(random.below(1 << 32)).unwrap());
    let special = [0.0, -0.0, 1.5, 0.1, f32::MAX, f32::NEG_INFINITY, f32::NAN];
    if number.is_nan() || random.one_in(2) {
        special[random.index(special.len())]
    } else {
        number
    }
}

fn bytes(random: &mut Random, len: u64) -> Vec<u8> {
    (0..len).map(|_| random.next_u64().to_le_bytes()[0]).collect()
}

fn text_or_bytes(random: &mut Random) -> Vec<u8> {
    if random.one_in(2) {
        pick(random, &TEXTS).into()
    } else {
        bytes(random, 3)
    }
}

fn long(number: i64) -> Vec<u8> {
    let mut encoded = Vec::new();
    put_varlong(&mut encoded, number);
    encoded
}

/// A JSON Schema, and a text that matches it exactly.
fn json_schema(random: &mut Random, depth: u32) -> (String, String) {
    let digits = format!("{}{}", random.range(1, 10), random.next_u64());
    match random.below(if depth == 0 { 6 } else { 8 }) {
        0 => (r#"{"type": "null"}"#.to_owned(), "null".to_owned()),
        1 => (r#"{"type": "boolean"}"#.to_owned(), random.one_in(2).to_string()),
        2 => (
            format!(r#"{{"type": "integer", "exclusiveMaximum": {digits}1}}"#),
            format!("{digits}0"),
        ),
        3 => (
            r#"{"multipleOf": 0.01}"#.to_owned(),
            format!("-{digits}.{:02}0", random.below(100)),
        ),
        4 => (
            format!(r#"{{"type": "number", "enum": [0.{digits}]}}"#),
            format!("{digits}E-{}", digits.len()),
        ),
        5 => (
            r#"{"type": "string", "pattern": "^(?!x)"}"#.to_owned(),
            json!(pick(random, &TEXTS)).to_string(),
        ),
        6 => {
            let (items, item) = json_schema(random, depth - 1);
            (
                format!(r#"{{"type": "array", "items": {items}}}"#),
                format!("[ {item},\r\n{item}]"),
            )
        }
        _ => {
            let (rule, value) = json_schema(random, depth - 1);
            (
                format!(r#"{{"properties": {{"a": {rule}}}, "required": ["a"]}}"#),
                format!(r#"{{"z": 1.0, "\u0061" : {value}}}"#),
            )
        }
    }
}

#[test]
fn json_messages_keep_their_bytes() {
    for seed in 0..200 {
        let (text, message) = json_schema(&mut Random(seed), 3);
        assert_round_trip(&schema(SchemaKind::Json, &text), message.as_bytes(), seed);
    }
}
