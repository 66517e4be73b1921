//! Tests decoding Avro, and its limits.

mod evolution;
mod text;
mod validation;

use serde_json::json;

use super::*;
use crate::Strictness;

const ORDER: &str = r#"{"type": "record", "name": "Order", "namespace": "shop", "fields": [
    {"name": "id", "type": "long"},
    {"name": "to", "type": ["null", {"type": "record", "name": "Person", "fields": [
        {"name": "name", "type": "string"}, {"name": "friend", "type": ["null", "Person"]}]}]},
    {"name": "lines", "type": {"type": "array", "items": "double"}},
    {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}}]}"#;

const ENCODED: &[u8] = &[
    0x83, 0x01, // -66
    2, 6, b'A', b'n', b'n', 2, 2, b'B', 0, // Ann, whose friend is B, who has none
    1, 16, 0, 0, 0, 0, 0, 0, 0xF8, 0x3F, 0, // 1.5, in a block with its size
    4, 0xFB, 0x2E, // -12.34
];

fn schema(text: &str) -> Result<AvroSchema, String> {
    AvroSchema::parse(&[Source {
        name: String::new(),
        text: text.to_owned(),
    }])
}

/// The last text is the schema, and the others are its references.
fn valid(texts: &[&str]) -> Result<ValidAvro, String> {
    let source = |text: &&str| Source {
        name: String::new(),
        text: (*text).to_owned(),
    };
    ValidAvro::parse(&Vec::from_iter(texts.iter().map(source)), Strictness::Strict)
}

fn encode(schema: &AvroSchema, json: &Value) -> Result<Vec<u8>, EncodeError> {
    Ok(schema
        .encode(&ExactJson::parse(&json.to_string()).unwrap())?
        .bytes)
}

/// Enters a message, and returns how it is shown.
fn shown(text: &str, json: &str) -> Result<String, EncodeError> {
    let schema = schema(text).unwrap();
    let encoded = schema.encode(&ExactJson::parse(json).unwrap())?.bytes;
    Ok(schema.decode(&encoded).unwrap().to_string())
}

fn refused(text: &str, payload: &[u8]) -> DecodeError {
    schema(text).unwrap().decode(payload).unwrap_err()
}

#[test]
fn a_record_is_decoded_with_its_schema() {
    let schema = schema(ORDER).unwrap();
    assert_eq!(schema.name(), Some("shop.Order"));
    assert_eq!(
        schema.decode(ENCODED).unwrap(),
        json!({"id": -66, "to": {"name": "Ann", "friend": {"name": "B", "friend": null}}, "lines": [1.5], "price": "-12.34"})
    );
    for len in 0..ENCODED.len() {
        assert_eq!(
            schema.decode(&ENCODED[..len]),
            Err(DecodeError::Mismatch),
            "{len}"
        );
    }
    assert_eq!(
        schema.decode(&[ENCODED, &[0]].concat()),
        Err(DecodeError::Mismatch)
    );
}

#[test]
fn messages_of_type_bytes_have_no_length_prefix() {
    let read = |text: &str, payload: &[u8]| schema(text).unwrap().decode(payload).unwrap();
    assert_eq!(read(r#""bytes""#, b"abc"), json!("abc"));
    assert_eq!(read(r#""bytes""#, &[2, 0xff]), json!("0x02ff"));
    assert_eq!(read(r#""bytes""#, b""), json!(""));
    let price = r#"{"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}"#;
    assert_eq!(read(price, &[0xFB, 0x2E]), json!("-12.34"));
    assert_eq!(read(r#"["null", "bytes"]"#, &[2, 4, b'a', b'b']), json!("ab"));
}

#[test]
fn decoding_is_limited_in_size() {
    // An array with the maximum number of nulls, which take no bytes.
    let many = [0xFE, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0x01, 0];
    assert_eq!(
        refused(r#"{"type": "array", "items": "null"}"#, &many),
        DecodeError::TooLarge
    );
    let name = "n".repeat(100_000);
    let long = format!(
        r#"{{"type": "array", "items": {{"type": "record", "name": "R", "fields": [{{"name": "{name}", "type": "null"}}]}}}}"#
    );
    assert_eq!(refused(&long, &many), DecodeError::TooLarge);
    // A record that contains itself without end.
    let endless = r#"{"type": "record", "name": "R", "fields": [{"name": "r", "type": "R"}]}"#;
    assert_eq!(refused(endless, &[]), DecodeError::TooLarge);
    assert_eq!(
        refused(
            r#"{"type": "array", "items": "bytes"}"#,
            &[&[2][..], &many].concat()
        ),
        DecodeError::Mismatch
    );
}

#[test]
fn invalid_schemas_are_rejected() {
    let deep = "[".repeat(100_000);
    for (text, reason) in [
        ("<html>", "unknown type <html>"),
        ("{}", "a type has no type"),
        (r#"{"type": "record", "name": "R"}"#, "no fields"),
        (
            r#"{"type": "enum", "name": "E"}"#,
            "E has no valid list of symbols",
        ),
        (r#"["null", "Person"]"#, "unknown type Person"),
        (&deep, "not valid JSON"),
    ] {
        let error = schema(text).unwrap_err();
        assert!(error.contains(reason), "{error:.100}");
    }
}

#[test]
fn times_out_of_range_stay_numbers() {
    let read = |logical: &str, number: &[u8]| {
        let text = format!(r#"{{"type": "long", "logicalType": "{logical}"}}"#);
        schema(&text).unwrap().decode(number).unwrap()
    };
    assert_eq!(read("time-micros", &[1]), json!(-1));
    assert_eq!(
        read("local-timestamp-micros", &[2]),
        json!("1970-01-01T00:00:00.000001")
    );
    assert_eq!(read("fortnight", &[2]), json!(1));
    let longest = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01];
    assert_eq!(
        read("timestamp-nanos", &longest),
        json!("1677-09-21T00:12:43.145224192Z")
    );
    assert!(read("timestamp-millis", &longest).is_string());
}

#[test]
fn json_is_encoded_like_it_is_shown() {
    let schema = schema(ORDER).unwrap();
    let json = schema.decode(ENCODED).unwrap();
    let encoded = encode(&schema, &json).unwrap();
    assert_eq!(schema.decode(&encoded).unwrap(), json);
    for price in [
        json!("0.00"),
        json!("-327.68"),
        json!("0.5"),
        json!(327.68),
        json!(-3),
    ] {
        let order = json!({"id": 1, "to": null, "lines": [], "price": price});
        let decoded = schema.decode(&encode(&schema, &order).unwrap()).unwrap();
        let number = |value: &Value| value.to_string().trim_matches('"').parse::<f64>().unwrap();
        assert_eq!(number(&decoded["price"]), number(&price));
    }
}

#[test]
fn mistakes_in_new_messages_name_the_field() {
    let schema = schema(ORDER).unwrap();
    for (field, value, reason) in [
        (
            "id",
            json!("x"),
            "id: expected a whole number with 64 bits, not \"x\"",
        ),
        ("lines", json!([1, null]), "lines[1]: expected a number, not null"),
        ("to", json!({"name": 5}), "to.name: expected a text, not 5"),
        (
            "to",
            json!({"name": "A", "friend": {}}),
            "to.friend.name: this field is missing",
        ),
        (
            "price",
            json!("1.234"),
            "price: expected a number with at most 2 digits after the point and 7 before it, not \"1.234\"",
        ),
        ("totl", json!(5), "totl: the schema does not have this field"),
    ] {
        let mut order = json!({"id": 1, "to": null, "lines": [], "price": "1.00"});
        order[field] = value;
        assert_eq!(encode(&schema, &order).unwrap_err().to_string(), reason);
    }
    assert_eq!(
        encode(&schema, &json!([])).unwrap_err().to_string(),
        "expected an object, not a list"
    );
}

#[test]
fn missing_fields_get_their_default() {
    let text = r#"{"type": "record", "name": "R", "fields": [
        {"name": "count", "type": "int", "default": 3},
        {"name": "day", "type": {"type": "int", "logicalType": "date"}, "default": 1},
        {"name": "raw", "type": "bytes", "default": "\u00ff"},
        {"name": "note", "type": ["null", "string"]}]}"#;
    let schema = schema(text).unwrap();
    let decode = |json| schema.decode(&encode(&schema, &json).unwrap()).unwrap();
    assert_eq!(
        decode(json!({})),
        json!({"count": 3, "day": "1970-01-02", "raw": "0xff", "note": null})
    );
    assert_eq!(decode(json!({"day": "2024-02-29"}))["day"], "2024-02-29");
    let endless = r#"{"type": "record", "name": "R", "fields": [{"name": "r", "type": "R", "default": {}}]}"#;
    let endless = AvroSchema::parse(&[Source {
        name: String::new(),
        text: endless.to_owned(),
    }]);
    let refused = encode(&endless.unwrap(), &json!({})).unwrap_err().to_string();
    assert!(refused.ends_with("the message is too complex for this schema"));
}

const EVENT: &str = r#"["null",
    {"type": "record", "name": "shop.Placed", "fields": [{"name": "order", "type": "string"}]},
    {"type": "record", "name": "shop.Cancelled", "fields": [{"name": "order", "type": "string"}]},
    {"type": "record", "name": "shop.Paid", "fields": [{"name": "cents", "type": "long"}]}]"#;

#[test]
fn similar_records_in_a_union_show_their_type() {
    let cancelled = r#"{"@type":"shop.Cancelled","order":"A"}"#;
    for (entered, expected) in [
        (cancelled, cancelled),
        (r#"{"shop.Cancelled": {"order": "A"}}"#, cancelled),
        (r#"{"order": "A"}"#, r#"{"@type":"shop.Placed","order":"A"}"#),
        (r#"{"shop.Paid": {"cents": 5}}"#, r#"{"cents":5}"#),
    ] {
        assert_eq!(shown(EVENT, entered).unwrap(), expected);
    }
    let wrong = shown(EVENT, r#"{"shop.Cancelled": {"order": 5}}"#).unwrap_err();
    assert_eq!(wrong.to_string(), "order: expected a text, not 5");
    assert!(shown(EVENT, r#"{"@type": "shop.Canceled", "order": "A"}"#).is_err());
    assert!(shown(EVENT, r#"{"@type": "shop.Paid", "order": "A"}"#).is_err());
}

#[test]
fn an_ambiguous_record_causes_a_warning() {
    let schema = schema(EVENT).unwrap();
    let warning = |json: &str| schema.encode(&ExactJson::parse(json).unwrap()).unwrap().warning;
    let ambiguous = warning(r#"{"order": "A"}"#).unwrap();
    assert!(
        ambiguous.contains("both shop.Placed and shop.Cancelled"),
        "{ambiguous}"
    );
    assert_eq!(warning(r#"{"@type": "shop.Placed", "order": "A"}"#), None);
    assert_eq!(warning(r#"{"cents": 5}"#), None);
}

#[test]
fn other_values_name_their_branch_only_if_they_are_ambiguous() {
    let map = r#"["null", {"type": "map", "values": "string"}, "string"]"#;
    for (text, entered, expected) in [
        (r#"["null", "string"]"#, r#"{"string": "a"}"#, r#""a""#),
        (r#"["int", "long"]"#, "5", "5"),
        (r#"["int", "long"]"#, r#"{"long": 5}"#, r#"{"long":5}"#),
        (r#"["int", "long"]"#, r#"{"long": 5000000000}"#, "5000000000"),
        (r#"["string", "bytes"]"#, r#"{"bytes": "a"}"#, r#"{"bytes":"a"}"#),
        // A branch that would round the number is the last choice.
        (r#"["float", "double"]"#, "0.123456789012", "0.123456789012"),
        (r#"["double", "long"]"#, "9007199254740993", "9007199254740993"),
        (map, r#"{"string": "a"}"#, r#""a""#),
        (map, r#"{"map": {"string": "a"}}"#, r#"{"map":{"string":"a"}}"#),
        (map, r#"{"@type": "a"}"#, r#"{"@type":"a"}"#),
    ] {
        assert_eq!(shown(text, entered).unwrap(), expected, "{text}");
    }
}

#[test]
fn numbers_keep_all_digits_or_are_refused() {
    let wide = r#"{"type": "bytes", "logicalType": "decimal", "precision": 76, "scale": 40}"#;
    let number = format!("-{}.{}", "9".repeat(36), "1234567890".repeat(4));
    assert_eq!(shown(wide, &number).unwrap(), format!("\"{number}\""));
    let price =
        r#"{"type": "fixed", "name": "P", "size": 8, "logicalType": "decimal", "precision": 4, "scale": 2}"#;
    assert_eq!(shown(price, "1.99e1").unwrap(), r#""19.90""#);
    for (text, entered) in [
        (price, "100"),
        (price, "1.0000000000000000000001"),
        (r#""float""#, "1e39"),
        (r#""double""#, "1e-999"),
        (r#""long""#, "9223372036854775808"),
        (r#"{"type": "int", "logicalType": "date"}"#, "2147483648"),
    ] {
        assert!(shown(text, entered).is_err(), "{entered}");
    }
}

#[test]
fn a_time_that_loses_digits_causes_a_warning() {
    let schema = schema(r#"["null", {"type": "long", "logicalType": "timestamp-millis"}]"#).unwrap();
    for (json, bytes, has_warning) in [
        (r#""1970-01-01T00:00:00.001000Z""#, [2, 2], false),
        (r#""1970-01-01T00:00:00.0019Z""#, [2, 2], true),
        (r#""1969-12-31T23:59:59.9999Z""#, [2, 1], true),
    ] {
        let encoded = schema.encode(&ExactJson::parse(json).unwrap()).unwrap();
        assert_eq!(encoded.bytes, bytes, "{json}");
        assert_eq!(encoded.warning.is_some(), has_warning, "{json}");
    }
}

#[test]
fn a_record_can_have_its_own_type_field() {
    let text = r#"{"type": "record", "name": "A", "fields": [{"name": "@type", "type": "string"}]}"#;
    assert_eq!(shown(text, r#"{"@type": "B"}"#).unwrap(), r#"{"@type":"B"}"#);
}

#[test]
fn a_schema_can_have_comments() {
    let commented = schema(&format!("/* License */ {ORDER} // The end")).unwrap();
    assert_eq!(commented.decode(ENCODED).unwrap()["id"], json!(-66));
}

#[test]
fn a_decimal_above_its_precision_can_be_entered_as_it_is_shown() {
    let price = r#"{"type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 2}"#;
    assert_eq!(shown(price, r#""0x01e240""#).unwrap(), r#""0x01e240""#);
    assert_eq!(shown(price, "0.05").unwrap(), r#""0.05""#);
}
