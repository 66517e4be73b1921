//! Letters for offset 7 of partition 3 of the topic `jobs`.

use strom_records::{Batch, BatchBuilder, MAX_DECOMPRESSED_BYTES, NewRecord};

use super::*;

type TextHeader = (&'static str, &'static str);

const OWN: &[TextHeader] = &[("trace", "t")];
const KAFKA: &[TextHeader] = &[
    ("__dlq.errors.topic", "jobs"),
    ("__dlq.errors.partition", "3"),
    ("__dlq.errors.offset", "7"),
    ("__dlq.errors.group", "workers"),
];
const WITH_ID: TextHeader = ("__dlq.strom.topic.id", "00000000-0000-0000-0000-000000000001");
const COPIED: &[TextHeader] = &[WITH_ID, ("__dlq.strom.record", "copied")];
const DISABLED: &[TextHeader] = &[WITH_ID, ("__dlq.strom.record", "disabled")];

fn stored(timestamp: i64, value: Option<&str>, headers: &[TextHeader]) -> StoredRecord {
    let headers = headers
        .iter()
        .map(|(key, value)| (key.as_bytes(), Some(value.as_bytes())));
    let headers: Vec<_> = headers.collect();
    let record = NewRecord {
        timestamp,
        key: None,
        value: value.map(str::as_bytes),
        headers: &headers,
    };
    let mut builder = BatchBuilder::new();
    builder.push(&record).unwrap();
    let batch = Batch::whole(builder.build().unwrap()).unwrap();
    StoredRecord {
        record: batch
            .records(MAX_DECOMPRESSED_BYTES)
            .unwrap()
            .next()
            .unwrap()
            .unwrap(),
        codec: Codec::None,
    }
}

/// A letter with the timestamp 100.
fn letter(value: Option<&str>, headers: &[&[TextHeader]]) -> Letter {
    Letter::parse(stored(100, value, &headers.concat()), "workers")
        .unwrap()
        .unwrap()
}

fn content(value: Option<&str>, headers: &[TextHeader]) -> Result<RecordContent, Obstacle> {
    Ok(stored(0, value, headers).into())
}

#[test]
fn an_offset_behind_the_end_belongs_to_an_earlier_topic() {
    assert_eq!(check_stored(4, &(5..7)), Err(Obstacle::RecordDeleted));
    assert_eq!(check_stored(5, &(5..7)), Ok(()));
    assert_eq!(check_stored(7, &(5..7)), Err(Obstacle::TopicRecreated));
}

#[test]
fn only_valid_letters_of_the_group_are_parsed() {
    assert!(Letter::parse(stored(0, None, KAFKA), "others").is_none());
    assert!(Letter::parse(stored(0, Some("v"), OWN), "workers").is_none());
    for (index, wrong) in [(0, "a b"), (1, "-1"), (2, "seven")] {
        let mut headers = KAFKA.to_vec();
        headers[index].1 = wrong;
        let parsed = Letter::parse(stored(0, None, &headers), "workers").unwrap();
        assert_eq!(parsed.unwrap_err(), Obstacle::InvalidHeaders);
    }
}

#[test]
fn a_copy_keeps_its_own_headers_even_if_they_are_those_of_a_dead_letter() {
    let own = [&[("__dlq.errors.topic", "other")][..], COPIED].concat();
    let letter = letter(Some("v"), &[own.as_slice(), KAFKA]);
    assert_eq!(
        (&*letter.source.topic, letter.topic_ids.is_some()),
        ("jobs", false)
    );
    let resolution = letter.resolve(&TopicIds::of(1, &[]), Err(Obstacle::RecordDeleted));
    assert_eq!(resolution.content, content(Some("v"), &own));
}

#[test]
fn an_empty_copy_differs_from_a_missing_one() {
    assert!(!letter(None, &[KAFKA, COPIED]).needs_original(&TopicIds::of(1, &[])));
    assert!(letter(None, &[KAFKA, DISABLED]).needs_original(&TopicIds::of(1, &[])));
    let resolve =
        |added| letter(None, &[KAFKA, added]).resolve(&TopicIds::of(1, &[]), Err(Obstacle::RecordDeleted));
    assert_eq!(resolve(COPIED).content, content(None, &[]));
    assert_eq!(resolve(DISABLED).content, Err(Obstacle::RecordDeleted));
}

#[test]
fn all_forms_of_a_letter_have_the_same_origin_and_content() {
    for letter in [
        letter(None, &[KAFKA]),
        letter(Some("v"), &[KAFKA]),
        letter(None, &[KAFKA, DISABLED]),
        letter(Some("v"), &[OWN, KAFKA, COPIED]),
    ] {
        let original = match letter.needs_original(&TopicIds::of(1, &[])) {
            true => Ok(stored(100, Some("v"), OWN)),
            false => Err(Obstacle::RecordDeleted),
        };
        let resolution = letter.resolve(&TopicIds::of(1, &[]), original);
        assert_eq!(resolution.origin, Origin(1, 3, 7));
        assert_eq!(resolution.content, content(Some("v"), OWN));
    }
}

#[test]
fn a_copy_that_lands_on_its_own_offset_keeps_its_origin() {
    let origin = |original| {
        letter(Some("v"), &[KAFKA])
            .resolve(&TopicIds::of(2, &[]), original)
            .origin
    };
    assert_eq!(
        origin(Err(Obstacle::TopicRecreated)),
        origin(Ok(stored(101, Some("v"), &[])))
    );
}

#[test]
fn a_record_of_a_newer_topic_is_never_sent() {
    for (letter, expected) in [
        (letter(None, &[KAFKA]), Err(Obstacle::TopicRecreated)),
        (letter(None, &[KAFKA, DISABLED]), Err(Obstacle::TopicRecreated)),
        (letter(Some("v"), &[KAFKA]), content(Some("v"), &[])),
        (letter(Some("v"), &[KAFKA, COPIED]), content(Some("v"), &[])),
    ] {
        let resolution = letter.resolve(&TopicIds::of(2, &[]), Ok(stored(101, Some("new"), &[])));
        assert_ne!(resolution.origin, Origin(2, 3, 7));
        assert_eq!(resolution.content, expected);
    }
}

#[test]
fn the_original_is_read_after_a_move_and_after_the_way_back() {
    let from_copy: &[TextHeader] = &[
        (
            "__dlq.strom.former.topic.ids",
            "00000000-0000-0000-0000-000000000002",
        ),
        WITH_ID,
    ];
    for (added, topic) in [
        (DISABLED, TopicIds::of(2, &[1])),
        (from_copy, TopicIds::of(2, &[])),
    ] {
        let letter = letter(None, &[KAFKA, added]);
        assert!(letter.needs_original(&topic));
        let resolution = letter.resolve(&topic, Ok(stored(101, Some("v"), OWN)));
        assert_eq!(
            (resolution.origin, resolution.is_recreated),
            (Origin(1, 3, 7), false)
        );
        assert_eq!(resolution.content, content(Some("v"), OWN));
    }
}

#[test]
fn a_record_from_after_a_failover_is_not_taken_for_the_original() {
    for original in [Ok(stored(5000, Some("new"), &[])), Err(Obstacle::TopicRecreated)] {
        let resolution = letter(None, &[KAFKA, DISABLED]).resolve(&TopicIds::of(2, &[1]), original);
        assert_eq!(resolution.content, Err(Obstacle::RecordNotMirrored));
    }
}

#[test]
fn a_letter_without_an_id_has_an_origin_for_each_cluster() {
    let resolution = letter(None, &[KAFKA]).resolve(&TopicIds::of(2, &[1]), Ok(stored(100, Some("v"), &[])));
    assert_eq!(resolution.origin, Origin(2, 3, 7));
    assert_eq!(resolution.former_origins, [Origin(1, 3, 7)]);
}
