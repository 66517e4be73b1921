//! Tests the texts, descriptors and fingerprints of schemas. `tests/data/protobuf/compile.py` makes the descriptors.

use super::*;

macro_rules! text_and_descriptor {
    ($($name:literal),*) => {[$([
        include_str!(concat!("../../../../tests/data/protobuf/", $name, ".proto")),
        include_str!(concat!("../../../../tests/data/protobuf/", $name, ".base64")),
    ]),*]};
}

const FILES: [[&str; 2]; 4] = text_and_descriptor!("rules", "proto2", "proto3", "editions");

fn parse_with_rules(text: &str) -> Result<ValidProtobuf, String> {
    let sources = [("rules.proto", FILES[0][0]), ("", text)];
    let sources = sources.map(|(name, text)| Source {
        name: name.to_owned(),
        text: text.to_owned(),
    });
    ValidProtobuf::parse(&sources, Strictness::Strict)
}

#[test]
fn all_forms_of_a_file_have_one_fingerprint() {
    for [text, descriptor] in FILES {
        let [written, compiled] = [text, descriptor].map(|form| parse_with_rules(form).unwrap());
        assert_eq!(written.text(true), compiled.text(true));
        let normalized = written.text(true);
        assert_eq!(parse_with_rules(&normalized).unwrap().text(true), normalized);
        for form in [
            written.text(false),
            written.serialized(),
            compiled.text(false),
            compiled.serialized(),
        ] {
            assert_eq!(
                parse_with_rules(&form).unwrap().fingerprint(),
                written.fingerprint(),
                "{form}"
            );
        }
    }
}

#[test]
fn damaged_descriptors_are_refused_or_can_be_stored() {
    let bytes = BASE64_STANDARD.decode(FILES[1][1].trim()).unwrap();
    for at in (0..bytes.len()).step_by(7) {
        let mut damaged = bytes.clone();
        damaged[at] ^= 1 << (at % 8);
        if let Ok(schema) = parse_with_rules(&BASE64_STANDARD.encode(damaged)) {
            assert_eq!(
                parse_with_rules(&schema.text(false)).unwrap().fingerprint(),
                schema.fingerprint()
            );
        }
    }
}

#[test]
fn fingerprints_ignore_only_the_spelling() {
    let field = |options: &str| format!("message A {{ optional int32 a_b = 1 [{options}]; }}");
    let meta = |value: &str| field(&format!("(confluent.field_meta) = {{ {value} }}"));
    for (left, right, is_same) in [
        (
            field("(x) = 1, (y) = 2"),
            field("(y) = 2, (x) = 1, json_name = 'aB'"),
            true,
        ),
        (field("default = 16"), field("default = 0x10"), true),
        (
            meta("tags: ['a'] doc: ''"),
            field("(confluent.field_meta).tags = 'a'"),
            true,
        ),
        (
            meta("params [{key: 'a'}, {key: 'b'}]"),
            meta("params {key: 'b'} params {key: 'a'}"),
            true,
        ),
        (meta("tags: ['a', 'b']"), meta("tags: ['b', 'a']"), false),
        (field("(x) = 1"), field("(x) = 2"), false),
        (field("default = 1"), field("default = 2"), false),
        (field("json_name = 'ab'"), field(""), false),
        (
            "message A {} message B {}".into(),
            "message B {} message A {}".into(),
            false,
        ),
        ("message A {}".into(), proto3("message A {}"), false),
    ] {
        assert_eq!(
            parse(&left).fingerprint() == parse(&right).fingerprint(),
            is_same,
            "{left} {right}"
        );
    }
}

#[test]
fn message_indexes_survive_printing_with_maps() {
    let written = parse(&proto3("message A { map<string, B> b = 1; message B {} }"));
    // The descriptor that protoc makes of this text. The entry type comes first.
    let compiled = parse(
        "CgdhLnByb3RvIl0KAUESFwoBYhgBIAMoCzIJLkEuQkVudHJ5UgFiGjoKBkJFbnRyeRIQCgNrZXkYASABKAlSA2tleRIaCgV2YWx1ZRgCIAEoCzIELkEuQlIFdmFsdWU6AjgBGgMKAUJiBnByb3RvMw==",
    );
    for (schema, path) in [(&written, [4, 0, 0]), (&compiled, [4, 0, 2])] {
        for form in [schema.text(false), schema.serialized()] {
            assert_eq!(parse(&form).record_name(&path), Some("A.B"), "{form}");
        }
    }
    assert_ne!(written.fingerprint(), compiled.fingerprint());
    assert_eq!(written.text(true), compiled.text(true));
}

const UNSORTED: &str = r#"syntax = "proto3"; option java_package = "p"; package p; option (b).c = 'it\'s';
    import "google/type/date.proto"; import "confluent/meta.proto";
    enum E { Z = 0; B = 2; A = 1; } // A comment.
    message M { enum F { X = 0; } oneof o { E e = 4; M m = 3; } map<int32,M> b = 2 [json_name="B", deprecated=true];
    reserved 9, 6 to 7; string a = 1 [(confluent.field_meta) = { tags: ["x", "y"] doc: "d" }]; }
    service S { rpc Get(M) returns (stream M) {} }"#;

#[test]
fn text_has_confluents_layout() {
    let expected = r#"syntax = "proto3";
package p;

import "google/type/date.proto";
import "confluent/meta.proto";

option java_package = "p";
option (b).c = "it\'s";

message M {
  reserved 9, 6 to 7;

  map<int32, M> b = 2 [
    deprecated = true,
    json_name = "B"
  ];
  string a = 1 [(confluent.field_meta) = {
    tags: [
      "x",
      "y"
    ],
    doc: "d"
  }];

  oneof o {
    E e = 4;
    M m = 3;
  }

  enum F {
    X = 0;
  }
}
enum E {
  Z = 0;
  B = 2;
  A = 1;
}

service S {
  rpc Get (M) returns (stream M);
}
"#;
    assert_eq!(parse(UNSORTED).text(false), expected);
}

#[test]
fn normalized_text_is_sorted_and_has_full_names() {
    let expected = r#"syntax = "proto3"; package p; import "confluent/meta.proto"; import "google/type/date.proto";
        option (b).c = "it\'s"; option java_package = "p";
        message M { reserved 6 to 7; reserved 9; string a = 1 [(confluent.field_meta) = { doc: "d", tags: [ "x", "y" ] }];
        map<int32, .p.M> b = 2 [ deprecated = true, json_name = "B" ]; oneof o { .p.M m = 3; .p.E e = 4; } enum F { X = 0; } }
        enum E { Z = 0; A = 1; B = 2; } service S { rpc Get (.p.M) returns (stream .p.M); }"#;
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    assert_eq!(words(&parse(UNSORTED).text(true)), words(expected));
}
