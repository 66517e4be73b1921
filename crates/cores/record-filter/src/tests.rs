//! Tests which records a filter matches, and how it reports mistakes.

use strom_records::{Batch, BatchBuilder, MAX_DECOMPRESSED_BYTES, NewRecord, Record};

use super::*;

const ORDER: &str = r#"{"id": 9007199254740993, "total": 490.5, "customer": "frank", "paid": true, "note": null,
    "address": {"city": "Oslo", "zip": "0150"}, "items": [{"sku": "A-1", "count": 2}, {"sku": "B-7", "count": 5}],
    "tags": ["new", "Gift"], "price": "12.30", "a.b": 1, "empty": {}}"#;

fn record(key: &[u8], value: &[u8]) -> Record {
    let mut builder = BatchBuilder::new();
    let headers: &[(&[u8], Option<&[u8]>)] = &[
        (b"trace-id", Some(b"4711")),
        (b"__connect.errors.topic", Some(b"orders")),
        (b"raw", Some(b"\xff")),
    ];
    let record = NewRecord {
        timestamp: 1,
        key: Some(key),
        value: Some(value),
        headers,
    };
    builder.push(&record).unwrap();
    let batch = Batch::first_of(&builder.build().unwrap()).unwrap().unwrap();
    let mut records = batch.records(MAX_DECOMPRESSED_BYTES).unwrap();
    records.next().unwrap().unwrap()
}

fn matches(filter: &str, record: &Record) -> bool {
    let filter = Filter::parse(filter).unwrap_or_else(|error| panic!("{filter}: {error:?}"));
    let [key, value] = [&record.key, &record.value].map(|bytes| bytes.as_deref().map(Content::Shown));
    filter.matches(key, value, &record.headers)
}

#[test]
fn fields_are_compared() {
    let order = record(b"alice", ORDER.as_bytes());
    for filter in [
        "total > 490",
        "total >= 490.5 and total<491",
        "customer = \"frank\"",
        "customer = frank",
        "customer != 'bob' AND not customer = \"Frank\"",
        "address.city = \"Oslo\"",
        "value.address.city = \"Oslo\"",
        "items.sku = \"B-7\"",
        "items.count > 4 && items.count < 3",
        "tags contains \"gift\"",
        "paid = true",
        "id = 9007199254740993",
        "id contains \"0993\"",
        "price > 12.2 and price < 12.4",
        "address.zip = 150 and address.zip = \"0150\"",
        "\"a.b\" = 1",
        "note = null and missing = null and empty != null and total != null",
        "missing != 5",
        "(total < 5 or customer contains \"RAN\") and !(paid = false)",
        "key = \"alice\" and key contains \"LIC\"",
        "value contains \"oslo\"",
        "header.trace-id = 4711 and header.__connect.errors.topic = \"orders\"",
        "header.raw != null and header.other = null",
    ] {
        assert!(matches(filter, &order), "{filter}");
        assert!(!matches(&format!("not ({filter})"), &order), "not ({filter})");
    }
    for filter in [
        "total > 490.5",
        "id = 9007199254740992",
        "city = \"Oslo\"",
        "customer.name = \"frank\"",
        "customer > 5",
        "paid > 0",
        "address = \"Oslo\"",
        "address.zip = \"150\"",
        "header.raw = \"x\"",
    ] {
        assert!(!matches(filter, &order), "{filter}");
    }
}

#[test]
fn keys_and_values_in_other_formats_are_compared() {
    let number = record(b"4999", b"refund {broken");
    assert!(matches(
        "key = 4999 and key < 5000 and value contains \"refund\"",
        &number
    ));
    assert!(matches("refund = null", &number));
    let ids = record(br#"{"id": 7}"#, br#""text""#);
    assert!(matches("key.id = 7 and value = \"text\"", &ids));
    let binary = record(b"\xff\xfe\xfd", b"\x00\x01");
    assert!(matches(
        "key != null and value != null and not key = \"x\"",
        &binary
    ));
}

#[test]
fn mistakes_are_reported_with_their_place() {
    for (filter, position, message) in [
        ("", 0, "expected the name of a field"),
        ("total >", 7, "expected a number or a \"text\""),
        (
            "total > and x = 1",
            8,
            "expected a number or a \"text\", not \"and\"",
        ),
        (
            "refund",
            6,
            "expected =, !=, <, <=, >, >= or \"contains\" after \"refund\"",
        ),
        (
            "customer = frank smith",
            17,
            "expected \"and\", \"or\" or the end, not \"smith\"",
        ),
        ("ä = 1 and name = \"x", 17, "this text has no closing \""),
        ("(a = 1", 6, "expected \"and\", \"or\" or \")\""),
        ("a = 1)", 5, "expected \"and\", \"or\" or the end, not \")\""),
        ("a > null", 4, "expected a number or a \"text\", not \"null\""),
        ("header = 1", 0, "name a header, such as header.trace-id"),
        ("a..b = 1", 0, "\"a..b\" is not the name of a field"),
        ("= 5", 0, "expected the name of a field, not \"=\""),
    ] {
        let error = Filter::parse(filter).unwrap_err();
        assert_eq!(error.position, position, "{filter}: {error:?}");
        assert!(error.message.starts_with(message), "{filter}: {error:?}");
    }
    let nested = format!("{}a = 1", "(".repeat(10_000));
    assert!(Filter::parse(&nested).is_err());
    assert!(Filter::parse(&"not ".repeat(900)).is_err());
    assert!(Filter::parse(&["a = 1"; 65].join(" or ")).is_err());
    assert!(Filter::parse(&"a ".repeat(5000)).is_err());
}
