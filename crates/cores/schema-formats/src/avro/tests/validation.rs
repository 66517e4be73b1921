//! Tests which payloads are messages of a schema.

use serde_json::{Value, json};
use strom_records::put_varlong;

use super::{ENCODED, ORDER, valid};

/// The error, or `ok`.
fn verdict(schema: &(impl ToString + ?Sized), payload: &[u8]) -> String {
    let result = valid(&[&schema.to_string()]).unwrap().validate(payload);
    result.map_or_else(|error| error.to_string(), |()| "ok".to_owned())
}

fn longs(numbers: &[i64]) -> Vec<u8> {
    let mut bytes = Vec::new();
    numbers.iter().for_each(|number| put_varlong(&mut bytes, *number));
    bytes
}

fn record(name: &str, types: impl IntoIterator<Item = Value>) -> Value {
    let field = |(n, kind)| json!({"name": format!("f{n}"), "type": kind});
    json!({"type": "record", "name": name, "fields": Vec::from_iter(types.into_iter().enumerate().map(field))})
}

fn array(items: &Value) -> Value {
    json!({"type": "array", "items": items})
}

#[test]
fn a_payload_is_exactly_one_message() {
    assert_eq!(verdict(ORDER, ENCODED), "ok");
    for len in 0..ENCODED.len() {
        assert!(
            verdict(ORDER, &ENCODED[..len]).ends_with(": the message ends here"),
            "{len}"
        );
    }
    assert_eq!(
        verdict(ORDER, &[ENCODED, &[0, 0]].concat()),
        "2 bytes follow the end of the message"
    );
}

#[test]
fn the_error_names_the_field() {
    assert_eq!(
        verdict(ORDER, &ENCODED[..9]),
        "to.friend.name: the message ends here"
    );
    let lines = record("Order", [array(&record("Line", [json!("int"), json!("int")]))]);
    assert_eq!(
        verdict(&lines, &longs(&[2, 1, 1, 2, 2, 1, 3])),
        "f0[2].f1: the message ends here"
    );
    let map = json!({"type": "map", "values": "int"});
    assert_eq!(verdict(&map, b"\x02\x04a\n"), "a\\n: the message ends here");
    assert_eq!(verdict(&map, b"\x02\x04a\n\x02\x00"), "ok");
}

#[test]
fn malformed_values_are_refused() {
    let date = json!({"type": "int", "logicalType": "date"});
    let state = json!({"type": "enum", "name": "State", "symbols": ["A"]});
    for (schema, payload, expected) in [
        (json!("boolean"), vec![2], "a boolean must be 0 or 1, not 2"),
        (
            json!("int"),
            longs(&[1 << 31]),
            "the number has more than 32 bits",
        ),
        (
            json!("int"),
            vec![128, 128, 128, 128, 128, 0],
            "the number has more than 32 bits",
        ),
        (date, longs(&[1 << 31]), "the number has more than 32 bits"),
        (json!("long"), vec![255; 11], "the number has more than 64 bits"),
        (json!("string"), vec![2, 255], "the string is not valid UTF-8"),
        (
            json!("string"),
            longs(&[-1]),
            "expected a length or an index, not -1",
        ),
        (json!("string"), longs(&[i64::MAX]), "the message ends here"),
        (state, longs(&[1]), "the enum has no symbol with the index 1"),
        (
            json!(["null", "int"]),
            longs(&[2]),
            "the union has no branch with the index 2",
        ),
        (
            array(&json!("int")),
            longs(&[-1, 2, 7, 0]),
            "the size of a block is 1, but its header has 2",
        ),
    ] {
        assert_eq!(verdict(&schema, &payload), expected, "{schema}");
    }
}

#[test]
fn each_type_has_its_size() {
    let fixed = |size, logical| json!({"type": "fixed", "name": "F", "size": size, "logicalType": logical});
    for (schema, payload) in [
        (json!("null"), vec![]),
        (json!("boolean"), vec![1]),
        (json!("int"), longs(&[i32::MIN.into()])),
        (
            json!({"type": "long", "logicalType": "timestamp-millis"}),
            longs(&[i64::MIN]),
        ),
        (json!("float"), vec![255; 4]),
        (json!(["bytes"]), vec![0, 2, 255]),
        (fixed(3, "other"), vec![255; 3]),
        (fixed(5, "decimal"), vec![255; 5]),
        (fixed(16, "uuid"), vec![255; 16]),
    ] {
        assert_eq!(verdict(&schema, &payload), "ok", "{schema}");
    }
}

#[test]
fn a_message_of_the_type_bytes_has_no_length_prefix() {
    for schema in [
        json!("bytes"),
        json!({"type": "bytes", "logicalType": "decimal", "precision": 4}),
    ] {
        assert_eq!(
            [verdict(&schema, b""), verdict(&schema, b"\xFFraw")],
            ["ok", "ok"]
        );
    }
}

/// This test would never end if the values were visited.
#[test]
fn values_without_bytes_take_no_time() {
    let nothing = json!({"type": "fixed", "name": "F", "size": 0, "logicalType": "decimal"});
    for items in [
        json!("null"),
        record("Empty", []),
        record("R", [json!("null"), nothing]),
    ] {
        assert_eq!(verdict(&array(&items), &longs(&[i64::MAX, i64::MIN, 0, 0])), "ok");
    }
    assert_eq!(
        verdict(&array(&json!("int")), &longs(&[i64::MAX, 1])),
        "[1]: the message ends here"
    );
    // Each record contains the one before it twice.
    let doubled = (1..5_000).map(|n| record(&format!("R{n}"), vec![json!(format!("R{}", n - 1)); 2]));
    let union = Value::from_iter([record("R0", [])].into_iter().chain(doubled));
    assert_eq!(verdict(&union, &longs(&[4_999])), "ok");
}

#[test]
fn the_depth_of_recursive_types_is_limited() {
    let too_deep = ": the message has more than 128 levels of nesting";
    let list = record("List", [json!(["null", "List"])]);
    let links = |records: usize| [vec![2; records - 1], vec![0]].concat();
    assert_eq!(verdict(&list, &links(128)), "ok");
    assert!(verdict(&list, &links(129)).ends_with(too_deep));
    let tree = record("Tree", [json!([array(&json!(["Tree"]))])]);
    assert!(verdict(&tree, &[0, 2, 0].repeat(100_000)).ends_with(too_deep));
    assert!(verdict(&record("Endless", [json!("Endless")]), b"").ends_with(too_deep));
}

#[test]
fn a_schema_with_few_levels_and_no_recursion_is_shallow() {
    let is_shallow = |schema: &Value| valid(&[&schema.to_string()]).unwrap().is_shallow();
    let arrays = |levels| (0..levels).fold(json!("int"), |items, _| array(&items));
    assert!(is_shallow(&record("R", [json!("int"), arrays(11)])));
    assert!(!is_shallow(&record("R", [json!("int"), arrays(12)])));
    assert!(!is_shallow(&record("List", [json!(["null", "List"])])));
}

#[test]
fn strings_and_keys_may_have_any_character() {
    let map = json!({"type": "map", "values": "string"});
    assert_eq!(verdict(&map, "\x02\x04é\x06aé\x00".as_bytes()), "ok");
    assert_eq!(
        verdict(&map, b"\x02\x04\xC3\xA9\x04a\xC3\x00"),
        "é: the string is not valid UTF-8"
    );
}
