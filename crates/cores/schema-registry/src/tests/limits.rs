//! Requests at and beyond the limits.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use serde_json::{Value, json};
use strom_config::{SchemaValidation, SubjectNameStrategy};
use strom_records::{Batch, BatchBuilder, NewRecord, RecordIter};

use super::scenario::avro_record;
use super::topic::Topic;
use crate::{BatchIds, MemoryEstimate, Record, Validator};

pub(super) fn register(topic: &mut Topic, subject: &str, request: &Value) -> u16 {
    let registered = topic.call(
        "POST",
        &format!("/subjects/{subject}/versions"),
        &request.to_string(),
    );
    registered.map_or_else(|error| error.code(), |_| 200)
}

fn fixed(name: &str, doc_bytes: usize) -> Value {
    json!({ "type": "fixed", "name": name, "size": 1, "doc": "x".repeat(doc_bytes) })
}

fn reference(name: &str) -> Value {
    json!({ "name": name, "subject": name, "version": 1 })
}

pub(super) fn stored(subject: &str, version: u32, id: u32, schema: &Value) -> Record {
    let key = json!({ "keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1 });
    let value = json!({ "subject": subject, "version": version, "id": id, "schema": schema.to_string() });
    Record {
        key: key.to_string().into_bytes(),
        value: Some(value.to_string().into_bytes()),
    }
}

const PAYLOADS: SchemaValidation = SchemaValidation {
    key: None,
    value: Some(SubjectNameStrategy::Topic),
    context: None,
    checks_payload: true,
    rejects: true,
};

/// Each value has one of these ids and a zero byte.
fn records_with(ids: impl IntoIterator<Item = u32>) -> RecordIter {
    let mut batch = BatchBuilder::new();
    for id in ids {
        let value = [[0].as_slice(), &id.to_be_bytes(), &[0]].concat();
        let record = NewRecord {
            value: Some(&value),
            ..NewRecord::default()
        };
        batch.push(&record).unwrap();
    }
    let batch = Batch::whole(batch.build().unwrap()).unwrap();
    batch.records(1 << 20).unwrap()
}

/// Validates a batch for the topic `t` whose values have these ids. Returns the reasons.
fn violations(topic: &Topic, ids: impl IntoIterator<Item = u32>) -> Vec<String> {
    let (mut records, mut reasons) = (records_with(ids), Vec::new());
    let (settings, cache) = (PAYLOADS, RefCell::new(BTreeMap::new()));
    let mut ids = BatchIds::default();
    // A gateway can pause the check after any record.
    while let Some(record) = records.next_borrowed() {
        let mut validator = Validator::new(&topic.registry, &cache, "t", &settings).after(ids);
        let violation = validator.validate(&record.unwrap()).err();
        reasons.extend(violation.map(|violation| violation.reason));
        ids = validator.into_ids();
    }
    reasons
}

#[test]
fn only_cached_and_shallow_schemas_are_used_without_a_reservation() {
    let list =
        json!({ "type": "record", "name": "L", "fields": [{ "name": "next", "type": ["null", "L"] }] });
    let mut topic = Topic::new();
    topic.append(stored("t-value", 1, 1, &fixed("F", 0)));
    topic.append(stored("t-value", 2, 2, &list));
    let (settings, cache) = (PAYLOADS, RefCell::new(BTreeMap::new()));
    let reserves = |id: u32| {
        let has_reserved = Cell::new(false);
        let reserve = |_: MemoryEstimate| {
            has_reserved.set(true);
            true
        };
        let mut validator = Validator::new(&topic.registry, &cache, "t", &settings).within(&reserve);
        let mut records = records_with([id]);
        assert_eq!(
            validator.validate(&records.next_borrowed().unwrap().unwrap()),
            Ok(())
        );
        has_reserved.get()
    };
    assert_eq!([1, 1, 2, 2].map(reserves), [true, false, true, true]);
}

#[test]
fn the_ids_in_a_batch_are_limited() {
    let mut topic = Topic::new();
    for id in 1..=1001 {
        topic.append(stored("t-value", id, id, &fixed(&format!("F{id}"), 0)));
    }
    assert_eq!(
        violations(&topic, (1..=1001).chain([1])),
        ["the value has one schema id too many. A batch may use 1000"]
    );
}

#[test]
fn an_old_version_is_found_among_many_subjects_with_its_id() {
    for (sharers, versions) in [(50, 5), (5, 50)] {
        let mut topic = Topic::new();
        for number in 0..sharers {
            topic.append(stored(&format!("s{number}"), 1, 1, &fixed("F1", 0)));
        }
        assert_eq!(violations(&topic, [1]).len(), 1);
        for id in 1..=versions {
            topic.append(stored("t-value", id, id, &fixed(&format!("F{id}"), 0)));
        }
        assert_eq!(violations(&topic, [1]), [""; 0]);
    }
}

#[test]
fn the_size_of_a_schema_includes_its_references() {
    let mut topic = Topic::new();
    assert_eq!(
        register(&mut topic, "A", &json!({ "schema": fixed("A", 1 << 20) })),
        42209
    );
    assert_eq!(
        register(&mut topic, "A", &json!({ "schema": fixed("A", 600_000) })),
        200
    );
    let request = json!({ "schema": fixed("B", 600_000), "references": [reference("A")] });
    assert_eq!(register(&mut topic, "B", &request), 42209);
}

#[test]
fn a_stored_schema_beyond_the_limits_of_a_new_one_is_found_and_enforced() {
    let (mut topic, large) = (Topic::new(), fixed("A", 1 << 20));
    topic.append(stored("t-value", 1, 1, &large));
    assert_eq!(register(&mut topic, "t-value", &json!({ "schema": large })), 200);
    assert_eq!(violations(&topic, [1]), [""; 0]);
}

#[test]
fn indirect_references_count() {
    let mut topic = Topic::new();
    let mut references = Vec::new();
    let codes = (0..202).map(|number| {
        let name = format!("T{number}");
        let code = register(
            &mut topic,
            &name,
            &json!({ "schema": fixed(&name, 0), "references": references }),
        );
        references = vec![reference(&name)];
        code
    });
    assert_eq!(
        codes.collect::<Vec<_>>(),
        [[200; 201].as_slice(), &[42209]].concat()
    );
}

#[test]
fn a_full_registry_accepts_only_known_schemas_and_deletions() {
    let mut topic = Topic::new();
    let [known, new] = ["a", "b"].map(|field| json!({ "schema": avro_record(field) }));
    assert_eq!(register(&mut topic, "known", &known), 200);
    // With this schema, the registry is just full.
    topic.registry.bytes = 128 << 20;
    assert_eq!(
        [
            register(&mut topic, "known", &known),
            register(&mut topic, "new", &new)
        ],
        [200, 42205]
    );
    topic.call("DELETE", "/subjects/known", "").unwrap();
    topic
        .call("DELETE", "/subjects/known?permanent=true", "")
        .unwrap();
    assert_eq!(register(&mut topic, "new", &new), 200);
}

#[test]
fn the_number_of_contexts_is_limited() {
    let mut topic = Topic::new();
    let ids: serde_json::Map<_, _> = (0..1000)
        .map(|number| (format!(".c{number}"), json!(1)))
        .collect();
    let counter = json!({ "origin": "first", "highestIds": ids, "floor": 0 });
    topic.append(Record {
        key: br#"{"keytype":"NOOP","magic":0}"#.into(),
        value: Some(counter.to_string().into_bytes()),
    });
    let request = json!({ "schema": avro_record("a") });
    assert_eq!(
        [":.c7:a", ":.new:a"].map(|subject| register(&mut topic, subject, &request)),
        [200, 42205]
    );
}

#[test]
fn no_key_lifts_the_limit_of_nesting() {
    let mut topic = Topic::new();
    let rules = json!({ "x": { "$serde_json::private::RawValue": "[[1]]" } });
    let request = json!({ "schema": avro_record("a"), "ruleSet": rules });
    assert_eq!(register(&mut topic, "a", &request), 200);
    let stored = topic.registry.versions.all().next().unwrap();
    let stored = serde_json::to_string(&stored.schema.contract).unwrap();
    assert!(stored.contains(r#"RawValue":"[[1]]""#), "{stored}");
}

#[test]
fn rules_count_with_their_memory_and_cannot_grow_beyond_what_is_read_back() {
    let mut topic = Topic::new();
    let rules = |name: &str, values| json!({ name: vec![0; values] });
    let request = |values| json!({ "schema": avro_record("a"), "ruleSet": rules("own", values) });
    assert_eq!(register(&mut topic, "a", &request(60_000)), 400);
    assert_eq!(register(&mut topic, "a", &request(30_000)), 200);
    assert!(topic.registry.bytes() > 30_000 * 100);
    let config = json!({ "defaultRuleSet": rules("default", 30_000) });
    topic.call("PUT", "/config/b", &config.to_string()).unwrap();
    assert_eq!(register(&mut topic, "b", &request(30_000)), 42205);
}

#[test]
fn a_search_that_runs_out_of_time_registers_nothing() {
    let mut topic = Topic::new();
    let request = json!({ "schema": avro_record("a") });
    assert_eq!(register(&mut topic, "a", &request), 200);
    topic.is_late = true;
    assert_eq!(register(&mut topic, "a", &request), 42205);
    assert_eq!(topic.registry.version_count(), 1);
}

#[test]
fn a_page_of_schemas_is_limited_in_bytes() {
    let mut topic = Topic::new();
    for id in 1..=34 {
        topic.append(stored("a", id, id, &fixed("A", 1_000_000)));
    }
    assert_eq!(topic.call("GET", "/schemas", "").unwrap_err().code(), 42205);
    topic.call("GET", "/schemas?offset=33", "").unwrap();
}
