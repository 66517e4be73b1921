//! Tests decoding Protobuf, and its limits.

use prost_reflect::prost::Message;
use prost_reflect::prost::encoding::encode_varint;
use serde_json::json;

use super::*;
use crate::Strictness;

pub(super) fn schema(text: &str) -> Result<ProtobufSchema, String> {
    ProtobufSchema::parse(&[Source {
        name: String::new(),
        text: text.to_owned(),
    }])
}

fn decode(text: &str, payload: &[u8], masked: &[&str]) -> Result<Value, DecodeError> {
    let masked: Vec<String> = masked.iter().map(|name| (*name).to_owned()).collect();
    let decoded = schema(text).unwrap().decode(payload, &masked);
    decoded.map(|(_, json)| json)
}

fn encode(text: &str, json: &str) -> Result<Vec<u8>, String> {
    let encoded = schema(text)
        .unwrap()
        .encode(&ExactJson::parse(json).unwrap(), None);
    encoded.map_err(|error| error.to_string())
}

#[test]
fn explicit_map_entries_are_supported() {
    let text = r#"syntax = "proto3"; package p;
        message A {
            message NotesEntry { option map_entry = true; string key = 1; int32 value = 2; }
            repeated .p.A.NotesEntry notes = 1;
            message B { bool on = 1; }
        }"#;
    // The message with index 0, with notes: {"x": 7}.
    let payload = [0, 0x0a, 5, 0x0a, 1, b'x', 0x10, 7];
    assert_eq!(decode(text, &payload, &[]), Ok(json!({"notes": {"x": 7}})));
    // The message with index 1 inside the one with index 0. Explicit map entries count.
    assert_eq!(decode(text, &[4, 0, 2, 8, 1], &[]), Ok(json!({"on": true})));
    assert_eq!(decode(text, &[4, 0, 4, 8, 1], &[]), Err(DecodeError::Mismatch));
    assert_eq!(
        decode(text, &[0xfe, 0xff, 0xff, 0xff, 0x0f], &[]),
        Err(DecodeError::Mismatch)
    );
    // An invalid map entry is treated as an ordinary message.
    let odd = "syntax = \"proto3\"; message A { option map_entry = true; A key = 1; repeated A a = 2; }";
    assert_eq!(decode(odd, &[0, 0x12, 0], &[]), Ok(json!({"a": [{}]})));
}

#[test]
fn common_types_are_built_in() {
    let text = r#"syntax = "proto3";
        import "google/type/date.proto";
        import "confluent/types/decimal.proto";
        import "confluent/type/variant.proto";
        message A { google.type.Date day = 1; confluent.type.Decimal price = 2; confluent.type.Variant more = 3; }"#;
    let date = [0x0a, 7, 0x08, 0xea, 0x0f, 0x10, 1, 0x18, 31];
    let price = [0x12, 7, 0x0a, 1, 5, 0x10, 9, 0x18, 2];
    assert_eq!(
        decode(text, &[&[0][..], &date, &price].concat(), &[]),
        Ok(
            json!({"day": {"year": 2026, "month": 1, "day": 31}, "price": {"value": "BQ==", "precision": 9, "scale": 2}})
        )
    );
}

#[test]
fn masked_fields_keep_their_schema_name() {
    let text = "syntax = \"proto3\"; message A { string card_number = 1; int32 card_year = 2; }";
    assert_eq!(
        decode(text, &[0, 0x0a, 1, b'7'], &["card_number"]),
        Ok(json!({"card_number": "7", "cardYear": 0}))
    );
}

#[test]
fn decoding_is_limited_in_size() {
    // Each message of two bytes has a thousand fields with default values.
    let fields: String = (2..1000)
        .map(|number| format!("int32 a{number} = {number};"))
        .collect();
    let text = format!("syntax = \"proto3\"; message A {{ repeated A a = 1; {fields} }}");
    let payload = [&[0][..], &[0x0a, 0].repeat(10_000)].concat();
    assert_eq!(decode(&text, &payload, &[]), Err(DecodeError::TooLarge));
    // Nested Any messages, which do not count towards the decoder's nesting limit.
    let any = "syntax = \"proto3\"; import \"google/protobuf/any.proto\"; message A { google.protobuf.Any any = 1; }";
    let mut inner = Vec::new();
    for _ in 0..2_000 {
        let outer = prost_reflect::prost_types::Any {
            type_url: "/google.protobuf.Any".to_owned(),
            value: inner,
        };
        inner = outer.encode_to_vec();
    }
    let mut payload = vec![0, 0x0a];
    encode_varint(u64::try_from(inner.len()).unwrap(), &mut payload);
    payload.extend(inner);
    assert_eq!(decode(any, &payload, &[]), Err(DecodeError::TooLarge));
}

#[test]
fn nesting_is_limited() {
    let text = "syntax = \"proto3\"; message A { A a = 1; }";
    let nested = |depth| {
        let inner = (0..depth).fold(Vec::new(), |inner: Vec<u8>, _| {
            let mut outer = vec![0x0a];
            encode_varint(u64::try_from(inner.len()).unwrap(), &mut outer);
            [outer, inner].concat()
        });
        [vec![0], inner].concat()
    };
    assert!(decode(text, &nested(20), &[]).is_ok());
    assert_eq!(decode(text, &nested(90), &[]), Err(DecodeError::TooLarge));
    assert_eq!(decode(text, &nested(10_000), &[]), Err(DecodeError::Mismatch));
}

#[test]
fn invalid_schemas_are_rejected() {
    let deep = format!("syntax = \"proto3\"; {}", "message A {".repeat(50_000));
    let imports: String = (0..300).map(|file| format!("import \"{file}.proto\";")).collect();
    for text in ["<html>", "message A { B b = 1; }", &deep, &imports] {
        assert!(schema(text).is_err(), "{text:.50}");
    }
    assert_eq!(decode("", &[0], &[]), Err(DecodeError::Mismatch));
}

#[test]
fn schemas_that_only_other_registries_accept_can_be_used() {
    for text in [
        r#"syntax = "proto3"; import "validate.proto"; message A { int32 a = 1 [(validate.rules).int32.gt = 0]; }"#,
        r#"syntax = "proto3"; message A { int32 a = 1; extend Missing { int32 b = 9; } }"#,
        r#"syntax = "proto3"; message A { int32 a = 1; } service S { rpc Get(Missing) returns (A); }"#,
        r#"syntax = "proto3"; message A { int32 a = 1; } enum E { X = 0; Y = 0; }"#,
        r#"edition = "2023"; message A { optional int32 a = 1; }"#,
        r#"edition = "2099"; message A { int32 a = 1; }"#,
    ] {
        let sources = [Source {
            name: String::new(),
            text: text.to_owned(),
        }];
        assert!(
            ValidProtobuf::parse(&sources, Strictness::Strict).is_err(),
            "{text}"
        );
        let stored = ValidProtobuf::parse(&sources, Strictness::Lenient);
        assert_eq!(stored.is_err(), text.contains("2099"), "{text}");
        assert_eq!(encode(text, r#"{"a": 7}"#).unwrap(), [8, 7], "{text}");
        assert_eq!(decode(text, &[0, 8, 7], &[]), Ok(json!({"a": 7})), "{text}");
    }
}

#[test]
fn a_public_import_provides_the_message_types() {
    let sources = [
        (
            "a.proto",
            r#"syntax = "proto3"; package p; message A { int32 a = 1; }"#,
        ),
        ("", r#"syntax = "proto3"; import public "a.proto";"#),
    ];
    let sources = sources.map(|(name, text)| Source {
        name: name.to_owned(),
        text: text.to_owned(),
    });
    let decoded = ProtobufSchema::parse(&sources).unwrap().decode(&[0, 8, 7], &[]);
    assert_eq!(decoded, Ok(("p.A".to_owned(), json!({"a": 7}))));
}

const ORDER: &str = r#"syntax = "proto3"; import "google/protobuf/field_mask.proto";
    message Order { int64 order_id = 1; float weight = 2; map<bool, int32> counts = 3; bytes raw = 4;
        oneof payment { string card = 5; bool cash = 6; } repeated Order parts = 7; google.protobuf.FieldMask mask = 8; }"#;

#[test]
fn all_forms_of_the_mapping_are_accepted() {
    for (json, expected) in [
        (r#"{"order_id": 1e2, "weight": null}"#, &b"\x08\x64"[..]),
        (
            r#"{"orderId": 9007199254740993.0}"#,
            b"\x08\x81\x80\x80\x80\x80\x80\x80\x10",
        ),
        (r#"{"weight": "-0.0", "orderId": "0"}"#, b"\x15\0\0\0\x80"),
        (
            r#"{"counts": {"true": 1, "false": 0}}"#,
            b"\x1a\x04\x08\x01\x10\x01\x1a\x04\x08\0\x10\0",
        ),
        (r#"{"cash": false, "raw": "_w"}"#, b"\x22\x01\xff\x30\0"),
        (r#"{"raw": "/x=="}"#, b"\x22\x01\xff"),
        (r#"{"mask": "a.bC"}"#, b"\x42\x07\x0a\x05a.b_c"),
    ] {
        assert_eq!(encode(ORDER, json).unwrap(), expected, "{json}");
    }
}

#[test]
fn mistakes_in_new_messages_name_the_field() {
    for (json, reason) in [
        (
            r#"{"orderId": 9223372036854775808}"#,
            "orderId: 9223372036854775808 is outside the range of this type",
        ),
        (
            r#"{"parts": [{"weight": "1e39"}]}"#,
            r#"parts[0].weight: "1e39" is outside the range of this type"#,
        ),
        (
            r#"{"counts": {"true": 1.5}}"#,
            "counts.true: expected a whole number, not 1.5",
        ),
        (
            r#"{"card": "7", "cash": true}"#,
            "cash: only one field of payment can be set",
        ),
        (r#"{"totl": 5}"#, "totl: the schema does not have this field"),
    ] {
        assert_eq!(encode(ORDER, json).unwrap_err(), reason);
    }
    let endless = "syntax = \"proto3\"; package google.protobuf; message Struct { Struct a = 1; }";
    assert_eq!(
        encode(endless, "{}").unwrap_err(),
        "the message is nested too deeply"
    );
}

const EDITION: &str = r#"// Orders. edition = "1";
    edition = '2024'; package shop; import option "rules.proto";
    option features = { field_presence: IMPLICIT };
    export message Order {
        int32 implicit = 1;
        double explicit = 2 [features.field_presence = EXPLICIT, default = -inf];
        repeated int32 packed = 3;
        repeated int32 expanded = 4 [features.repeated_field_encoding = EXPANDED];
        Order delimited = 5 [features.message_encoding = DELIMITED];
        map<int32, State> states = 6;
        reserved old, older; reserved 10 to max; /* local enum */
        local enum State { option features.enum_type = CLOSED; SENT = 1; }
    }"#;
/// The same fields as in `EDITION`, compiled by protoc for edition 2023.
const COMPILED_EDITION: &str = "CgdvLnByb3RvEgRzaG9wIo8CCgVPcmRlchIQCghpbXBsaWNpdBgBIAEoBRIdCghleHBsaWNpdBgCIAEoAToELWluZkIFqgECCAESDgoGcGFja2VkGAMgAygFEhcKCGV4cGFuZGVkGAQgAygFQgWqAQIYAhIlCglkZWxpbWl0ZWQYBSABKAsyCy5zaG9wLk9yZGVyQgWqAQIoAhInCgZzdGF0ZXMYBiADKAsyFy5zaG9wLk9yZGVyLlN0YXRlc0VudHJ5GkAKC1N0YXRlc0VudHJ5EgsKA2tleRgBIAEoBRIgCgV2YWx1ZRgCIAEoDjIRLnNob3AuT3JkZXIuU3RhdGU6AjgBIhoKBVN0YXRlEgcKA05FVxAAEggKBFNFTlQQAUIFkgMCCAJiCGVkaXRpb25zcOgH";

#[test]
fn features_of_editions_select_the_encoding() {
    for text in [EDITION, COMPILED_EDITION] {
        for (json, bytes) in [
            (json!({"implicit": 0}), &b""[..]),
            (json!({"implicit": 0, "explicit": 0.0}), b"\x11\0\0\0\0\0\0\0\0"),
            (
                json!({"implicit": 0, "packed": [1, 2], "expanded": [1, 2]}),
                b"\x1a\x02\x01\x02\x20\x01\x20\x02",
            ),
            (
                json!({"implicit": 0, "delimited": {"implicit": 7}}),
                b"\x2b\x08\x07\x2c",
            ),
            (
                json!({"implicit": 0, "states": {"0": "SENT"}}),
                b"\x32\x04\x08\0\x10\x01",
            ),
        ] {
            assert_eq!(encode(text, &json.to_string()).unwrap(), bytes, "{json}");
            assert_eq!(decode(text, &[&[0][..], bytes].concat(), &[]), Ok(json));
        }
    }
}
