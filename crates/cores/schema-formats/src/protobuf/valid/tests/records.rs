//! Tests the validation of records.

use super::*;

fn check(schema: &str, cases: &[(&[u8], &str)]) {
    let schema = parse(schema);
    for (payload, expected) in cases {
        let error = schema
            .validate(Some(&[0]), payload)
            .err()
            .map(|error| error.to_string());
        assert_eq!(error.unwrap_or_default(), *expected, "{payload:?}");
    }
}

#[test]
fn index_paths_select_the_message_type() {
    let text = "package p; message A {} enum E { X = 0; } message B { message C { required bool c = 1; } }";
    let schema = parse(text);
    for (path, expected) in [
        (&[0][..], Some("p.A")),
        (&[2, 2], Some("p.B")),
        (&[4, 2, 0, 8], Some("p.B.C")),
        (&[2, 4], None),
        (&[2, 1], None),
        (&[4, 2], None),
        (&[], None),
    ] {
        assert_eq!(schema.record_name(path), expected, "{path:?}");
    }
    assert_eq!(schema.validate(None, &[4, 2, 0, 8, 1]), Ok(()));
    assert_eq!(schema.validate(Some(&[4, 2, 0]), &[8, 1]), Ok(()));
    assert!(schema.validate(None, &[4, 2, 0]).is_err());
    assert!(schema.validate(None, &[2, 4]).is_err());
    let wrapper = parse_all(&[text, "import public '1.proto';"]).unwrap();
    assert_eq!(wrapper.record_name(&[2, 2]), Some("p.B"));
}

#[test]
fn an_index_may_or_may_not_count_the_entry_types_of_maps() {
    let line = "message Line { required int32 id = 1; }";
    let entry =
        "message MEntry { option map_entry = true; optional string key = 1; optional string value = 2; }";
    for members in [
        format!("map<string, string> m = 1; {line}"),
        format!("repeated MEntry m = 1; {entry} {line}"),
    ] {
        let schema = parse(&format!("message Cart {{ {members} }}"));
        for (path, is_line) in [([4, 0, 0], true), ([4, 0, 2], true), ([4, 0, 4], false)] {
            assert_eq!(
                schema.validate(Some(&path), &[8, 1]).is_ok(),
                is_line,
                "{members} {path:?}"
            );
            assert_eq!(
                schema.has_record_name(&path, |name| name == "Cart.Line"),
                is_line,
                "{members} {path:?}"
            );
        }
        assert!(schema.validate(Some(&[4, 0, 2]), &[]).is_err());
    }
}

#[test]
fn proto3_messages_must_be_well_formed() {
    check(
        &proto3(
            "message A { string s = 1; A a = 2; repeated fixed32 f = 3; map<string, bool> m = 4; int32 i = 5; }",
        ),
        &[
            (b"", ""),
            (b"\x0a\x01x\x12\x02\x28\x01\x1d1234\x1a\x0812345678", ""),
            (b"\x48\x01\x52\x01\xff\x5b\x08\x01\x5c", ""),
            (b"\x12\x03\x0a\x01\xff", "a.s: the string is not valid UTF-8"),
            (b"\x22\x03\x0a\x01\xff", "m.key: the string is not valid UTF-8"),
            (b"\x0a\x02x", "s: the value is truncated or malformed"),
            (b"\x1a\x03123", "f: the value is truncated or malformed"),
            (b"\x48\x80", "9: the value is truncated or malformed"),
            (b"\x2a\x01\x01", "i: expected the wire type VARINT, not LEN"),
            (b"\x5b\x64", "11.12: a group ends that has not started"),
            (b"\x5b", "11: a field's tag is truncated or malformed"),
            (b"\x00\x00", "a field's tag is truncated or malformed"),
        ],
    );
}

#[test]
fn proto2_has_required_fields_and_groups() {
    check(
        "message A { required string s = 1; optional group G = 2 { required bool b = 1; } }",
        &[
            (b"\x0a\x01\xff\x13\x08\x01\x14", ""),
            (b"", "s: this required field is missing"),
            (b"\x0a\x00\x13\x14", "g.b: this required field is missing"),
            (b"\x0a\x00\x12\x00", "g: expected the wire type SGROUP, not LEN"),
        ],
    );
}

#[test]
fn features_of_editions_apply() {
    check(
        include_str!("../../../../tests/data/protobuf/editions.proto"),
        &[
            (
                b"\x08\x01\x13\x08\x02\x14\x1a\x01\xff\x2a\x04\x12\x02\x08\x03",
                "",
            ),
            (b"\x08\x01\x13\x14", "cause.id: this required field is missing"),
            (b"\x22\x01\xff", "name: the string is not valid UTF-8"),
            (
                b"\x2a\x03\x0a\x01\xff",
                "related.key: the string is not valid UTF-8",
            ),
        ],
    );
}

#[test]
fn each_of_many_required_fields_is_checked() {
    let fields: String = (1..=200).map(|n| format!("required bool f{n} = {n};")).collect();
    let payload = |missing| {
        let mut message = wire::WireMessage::default();
        (1..=200)
            .filter(|n| *n != missing)
            .for_each(|n| message.integers(n, [1, 1]));
        message.0
    };
    check(
        &format!("message A {{ {fields} }}"),
        &[
            (&payload(0), ""),
            (&payload(150), "f150: this required field is missing"),
        ],
    );
}

#[test]
fn nesting_of_records_is_limited() {
    let schema = parse("message A {}");
    let groups = |depth| [vec![0], vec![0x0b; depth], vec![0x0c; depth]].concat();
    assert_eq!(schema.validate(None, &groups(100)), Ok(()));
    let error = schema.validate(None, &groups(100_000)).unwrap_err();
    assert!(error.to_string().ends_with("more than 100 levels of nesting"));
}
