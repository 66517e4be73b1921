//! Tests that the tools' encoder and the gateway's validator judge a record alike.

use super::*;
use crate::ValidSchema;

fn parse_both(kind: SchemaKind, text: &str) -> (Schema, ValidSchema) {
    let sources = vec![Source {
        name: String::new(),
        text: text.to_owned(),
    }];
    let definition = Definition { kind, sources };
    (
        Schema::of(&definition).expect(text),
        ValidSchema::parse(&definition).expect(text),
    )
}

/// `payload` is the encoding of `json`. `expected` is the error of both, or `ok`.
fn assert_verdict((tools, gateway): &(Schema, ValidSchema), json: &str, payload: &[u8], expected: &str) {
    let encoded = tools
        .encode(json, None)
        .map(|encoded| assert_eq!(encoded.bytes, payload, "{json}"));
    assert_eq!(encoded, gateway.validate(None, payload, &|| false), "{json}");
    let verdict = encoded.map_or_else(|error| error.to_string(), |()| "ok".to_owned());
    assert_eq!(verdict, expected, "{json}");
}

#[test]
fn json_records_get_the_same_verdict() {
    let table = r##"
        {"properties": {"id": {"type": "integer"}}} | {"id": 1.0} | ok
        {"properties": {"id": {"type": "integer"}}} | {"id": "1"} | id: expected the type integer
        {"items": {"multipleOf": 0.01}} | [19.99, 19.995] | [1]: expected a multiple of 0.01
        {"required": ["id"]} | {} | id: this field is missing
        {"required": ["id"], "properties": {"id": {"default": 1}}} | {} | ok
        {"additionalProperties": false} | {"a": 1} | a: the schema does not permit a value here
        {"pattern": "^a+$"} | "b" | the value does not match ^a+$
        {"pattern": "("} | "b" | ok
        {"oneOf": [{"format": "date"}, {"format": "time"}]} | "13:05:07Z" | ok
        {"not": {"format": "date"}} | "today" | ok
        {"$schema": "https://json-schema.org/draft/2020-12/schema", "dependencies": {"a": ["b"]}} | {"a": 1} | ok
        {"$ref": "#/$defs/a", "definitions": {"a": {"const": 1}}} | 2 | expected 1
        {"$ref": "http://json-schema.org/draft-07/schema#"} | {"type": 1} | ok
        {"maximum": 1 /* A comment. */} | 2 | the value must be at most 1
        {"$ref": "#"} | 1 | the record or the references of its schema are nested too deeply to check
        true | 1 2 | this is not valid JSON: trailing characters at line 1 column 3"##;
    for line in table.trim().lines() {
        let [text, json, expected] = line.trim().split(" | ").collect::<Vec<_>>().try_into().unwrap();
        assert_verdict(
            &parse_both(SchemaKind::Json, text),
            json,
            json.as_bytes(),
            expected,
        );
    }
}

#[test]
fn protobuf_records_get_the_same_verdict() {
    for text in [
        r#"syntax = "proto2"; message A { required int32 id = 1; optional A part = 2; repeated int32 n = 3 [packed = true]; }"#,
        "message A { required int32 id = 1; A part = 2; repeated int32 n = 3 [packed = true]; }",
        r#"edition = "2023";
        message A { int32 id = 1 [features.field_presence = LEGACY_REQUIRED]; A part = 2; repeated int32 n = 3; }"#,
    ] {
        let schemas = parse_both(SchemaKind::Protobuf, text);
        for (json, payload, expected) in [
            (r#"{"id": 0}"#, &b"\0\x08\0"[..], "ok"),
            (r#"{"id": 1, "n": [1, 2]}"#, b"\0\x08\x01\x1a\x02\x01\x02", "ok"),
            ("{}", b"\0", "id: this required field is missing"),
            (
                r#"{"id": 1, "part": {}}"#,
                b"\0\x08\x01\x12\0",
                "part.id: this required field is missing",
            ),
        ] {
            assert_verdict(&schemas, json, payload, expected);
        }
    }
}
