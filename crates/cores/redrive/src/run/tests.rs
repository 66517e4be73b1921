//! Runs with letters for one partition of the topic `jobs`.

use strom_records::{Batch, BatchBuilder, Codec, MAX_DECOMPRESSED_BYTES, NewRecord};

use super::*;
use crate::group::GroupPosition;
use crate::topic_ids::TopicIds;

const LETTERS_ID: Uuid = Uuid::from_u128(9);
const JOBS_ID: Uuid = Uuid::from_u128(1);
const JOBS: OriginalTopic = OriginalTopic {
    ids: TopicIds {
        current: JOBS_ID,
        former: Vec::new(),
    },
    partitions: 1,
    message_bytes_max: 1 << 20,
    is_compacted: Some(false),
    age_ms_max: None,
};

fn options() -> RedriveOptions {
    RedriveOptions {
        group: "workers".to_owned(),
        dead_letter_topic: None,
        execute: true,
        skip_unsendable: false,
        until: None,
    }
}

fn start(options: &RedriveOptions, reads_aborted: bool, last: Option<Checkpoint>) -> Run {
    // The group reads `jobs`, but has no start offset in partition 0.
    let position = GroupPosition {
        topic_id: JOBS_ID,
        start_offset: 0,
    };
    let group = ReceivingGroup {
        reads_aborted,
        starts_at_earliest: true,
        positions: BTreeMap::from([(TopicPartition::new("jobs", 1), position)]),
    };
    let mut progress = RedriveProgress::default();
    if let Some(checkpoint) = last {
        let topic = TopicIds::new(LETTERS_ID, "");
        progress.apply(checkpoint, WallMs(0), &topic, &topic);
    }
    Run::new(options, "letters", LETTERS_ID, group, progress)
}

/// A letter with a copy of the record at this offset.
fn letter(group: &str, original: Offset) -> StoredRecord {
    let (offset, id) = (original.to_string(), JOBS_ID.to_string());
    let headers = [
        ("__dlq.errors.topic", "jobs"),
        ("__dlq.errors.partition", "0"),
        ("__dlq.errors.offset", offset.as_str()),
        ("__dlq.errors.group", group),
        ("__dlq.strom.topic.id", id.as_str()),
        ("__dlq.strom.record", "copied"),
    ];
    let headers = headers.map(|(key, value)| (key.as_bytes(), Some(value.as_bytes())));
    let record = NewRecord {
        headers: &headers,
        ..NewRecord::default()
    };
    let mut builder = BatchBuilder::new();
    builder.push(&record).unwrap();
    let batch = Batch::whole(builder.build().unwrap()).unwrap();
    let mut records = batch.records(MAX_DECOMPRESSED_BYTES).unwrap();
    StoredRecord {
        record: records.next().unwrap().unwrap(),
        codec: Codec::None,
    }
}

fn at(offset: Offset) -> LetterOffset {
    LetterOffset { partition: 0, offset }
}

/// Adds the letter at `offset`, whose record has the offset `original`.
fn add(run: &mut Run, step: &mut Step, offset: Offset, original: Offset) -> Result<(), Obstacle> {
    let letter = run.parse_letter(at(offset), Some(letter("workers", original)))?;
    run.add_letter(step, at(offset), letter.unwrap(), Some(&JOBS), None)
}

fn records_of(mut step: Step) -> i32 {
    let mut records = 0;
    while let Some((_, batch)) = step.next_batch() {
        records += batch.count();
        step.accept_batch();
    }
    records
}

/// `jobs` ends at offset 20.
fn ends() -> BTreeMap<TopicPartition, Offset> {
    BTreeMap::from([(TopicPartition::new("jobs", 0), 20)])
}

/// The last checkpoint of a run that has announced the records 7 and 8, and has not committed them.
fn interrupted(reads_aborted: bool) -> Checkpoint {
    let mut run = start(&options(), reads_aborted, None);
    run.open_partition(0, &(0..2));
    let mut step = run.begin_step(WallMs(1));
    add(&mut run, &mut step, 0, 7).unwrap();
    add(&mut run, &mut step, 1, 8).unwrap();
    let stored = serde_json::to_string(step.announcement(&ends(), 5, 2).unwrap()).unwrap();
    serde_json::from_str(&stored).unwrap()
}

#[test]
fn a_record_with_two_letters_is_sent_once_even_by_two_runs() {
    let mut first = start(&options(), true, None);
    let mut step = first.begin_step(WallMs(1));
    add(&mut first, &mut step, 0, 7).unwrap();
    add(&mut first, &mut step, 1, 7).unwrap();
    assert_eq!(records_of(step), 1);
    let mut second = start(&options(), true, Some(first.checkpoint()));
    assert_eq!(second.open_partition(0, &(0..3)), 2..3);
    let mut step = second.begin_step(WallMs(2));
    add(&mut second, &mut step, 2, 7).unwrap();
    assert_eq!((records_of(step), second.into_report(true).duplicates), (0, 1));
}

#[test]
fn letters_of_other_groups_are_passed() {
    let mut run = start(&options(), true, None);
    assert!(
        run.parse_letter(at(0), Some(letter("others", 7)))
            .unwrap()
            .is_none()
    );
    let report = run.into_report(true);
    assert_eq!((report.other_records, report.until[&0]), (1, 1));
}

#[test]
fn an_unsendable_letter_stops_only_a_run_that_may_not_skip_it() {
    for (execute, skip_unsendable, stops) in [(true, false, true), (true, true, false), (false, false, false)]
    {
        let options = RedriveOptions {
            execute,
            skip_unsendable,
            ..options()
        };
        let mut run = start(&options, true, None);
        run.open_partition(0, &(4..9));
        let obstacle = run.parse_letter(at(4), None).err();
        assert_eq!(obstacle, stops.then_some(Obstacle::LetterUnreadable));
        let report = run.into_report(false);
        let expected = if stops { (4, 0) } else { (5, 1) };
        assert_eq!((report.until[&0], report.unsendable_count()), expected);
    }
}

#[test]
fn a_record_that_the_group_could_miss_is_not_sent() {
    let mut run = start(&options(), true, None);
    run.group.starts_at_earliest = false;
    let mut step = run.begin_step(WallMs(1));
    let obstacle = add(&mut run, &mut step, 0, 7).unwrap_err();
    assert_eq!((obstacle, records_of(step)), (Obstacle::StartOffsetMissing, 0));
}

#[test]
fn a_run_reads_from_its_position_to_the_requested_end_and_counts_expired_letters() {
    let mut first = start(&options(), true, None);
    first.close_partition(0, 3);
    let limited = RedriveOptions {
        until: Some(BTreeMap::from([(0, 8)])),
        ..options()
    };
    let mut second = start(&limited, true, Some(first.checkpoint()));
    assert_eq!(second.open_partition(0, &(5..10)), 5..8);
    assert!(second.open_partition(1, &(0..10)).is_empty());
    assert_eq!(second.into_report(true).expired, 2);
}

#[test]
fn records_are_announced_once_for_each_producer_id() {
    for reads_aborted in [true, false] {
        let mut run = start(&options(), reads_aborted, None);
        let mut step = run.begin_step(WallMs(1));
        assert!(step.announcement(&BTreeMap::new(), 5, 2).is_none());
        add(&mut run, &mut step, 0, 7).unwrap();
        let epochs = [(5, 2), (6, 0), (6, 1)].map(|(id, epoch)| {
            let announcement = step.announcement(&ends(), id, epoch);
            announcement.map(|checkpoint| checkpoint.pending[0].producer_epoch)
        });
        assert_eq!(epochs, [Some(3), Some(1), None]);
    }
}

#[test]
fn after_an_interruption_only_the_records_that_have_not_arrived_are_sent() {
    let mut run = start(&options(), true, Some(interrupted(true)));
    let writes = run.take_interrupted_writes();
    assert_eq!(run.delivered_range(&writes[0], &JOBS, &(0..21)), 20..21);
    run.add_delivered(&writes[0], &JOBS, &(0..21), writes[0].origins[..1].to_vec());
    assert_eq!(run.open_partition(0, &(0..2)), 0..2);
    let mut step = run.begin_step(WallMs(2));
    add(&mut run, &mut step, 0, 7).unwrap();
    add(&mut run, &mut step, 1, 8).unwrap();
    assert_eq!((records_of(step), run.into_report(true).duplicates), (1, 1));
}

#[test]
fn a_group_with_read_committed_gets_nothing_of_an_interrupted_step() {
    let mut run = start(&options(), false, Some(interrupted(false)));
    assert!(run.take_interrupted_writes().is_empty());
    assert_eq!(run.into_report(true).uncertain, 0);
}

#[test]
fn a_step_ends_when_its_checkpoint_is_full() {
    let mut run = start(&options(), true, None);
    let mut step = run.begin_step(WallMs(1));
    let mut offset = 0;
    while run.begin_read(&mut step) {
        add(&mut run, &mut step, offset, offset).unwrap();
        offset += 1;
    }
    assert_eq!(records_of(step), 1000);
    let mut next = run.begin_step(WallMs(2));
    assert!(run.begin_read(&mut next));
}

#[test]
fn a_topic_with_another_id_is_replaced() {
    let mut run = start(&options(), true, None);
    let mut step = run.begin_step(WallMs(1));
    add(&mut run, &mut step, 0, 7).unwrap();
    assert_eq!(run.topic_names(), ["jobs", "letters"]);
    assert!(!run.is_replaced("jobs", JOBS_ID) && run.is_replaced("jobs", LETTERS_ID));
}

#[test]
fn records_that_the_group_may_have_got_are_reported() {
    let compacted = OriginalTopic {
        is_compacted: Some(true),
        ..JOBS
    };
    for (topic, stored, is_foreign, uncertain) in [
        (JOBS, 0..30, false, 0),
        (JOBS, 0..30, true, 2),
        (JOBS, 21..30, false, 2),
        (compacted.clone(), 0..30, false, 2),
        (compacted, 0..20, false, 0),
    ] {
        let mut run = start(&options(), true, Some(interrupted(true)));
        run.progress.is_foreign = is_foreign;
        let writes = run.take_interrupted_writes();
        run.add_delivered(&writes[0], &topic, &stored, Vec::new());
        assert_eq!(run.into_report(true).uncertain, uncertain);
    }
    for reads_aborted in [true, false] {
        let mut run = start(&options(), reads_aborted, Some(interrupted(!reads_aborted)));
        assert!(run.take_interrupted_writes().is_empty());
        assert_eq!(run.into_report(true).uncertain, 2);
    }
}

#[test]
fn a_topic_that_the_group_does_not_read_gets_nothing() {
    let mut run = start(&options(), true, None);
    let (_, position) = run.group.positions.pop_first().unwrap();
    run.group
        .positions
        .insert(TopicPartition::new("jobs2", 0), position);
    let obstacle = run.parse_letter(at(0), Some(letter("workers", 7))).err();
    assert_eq!(obstacle, Some(Obstacle::TopicNotRead));
    // Without a remedy, users would skip the letters of a topic that was created again.
    assert!(Obstacle::TopicNotRead.to_string().contains("start a consumer"));
}

/// Sends the records 0 to 20 to a topic that refuses 10 and 11. Returns the written ones, and the last checkpoint.
fn send_with_refusals(run: &mut Run) -> (Vec<Offset>, Checkpoint) {
    let mut step = run.begin_step(WallMs(1));
    run.open_partition(0, &(0..21));
    for offset in 0..21 {
        add(run, &mut step, offset, offset).unwrap();
    }
    let (mut written, mut announced) = (Vec::new(), Vec::new());
    loop {
        if let Some(checkpoint) = step.announcement(&ends(), 5, 2) {
            assert!(checkpoint.origins.iter().map(|origin| &origin.2).eq(&written));
            announced = Vec::from_iter(checkpoint.pending[0].origins.iter().map(|origin| origin.2));
        }
        let Some((_, batch)) = step.next_batch() else {
            return (written, run.checkpoint());
        };
        let count = usize::try_from(batch.count()).unwrap();
        if announced[..count].iter().all(|offset| ![10, 11].contains(offset)) {
            written.extend(announced.drain(..count));
            step.accept_batch();
        } else if let Err(letter) = run.refuse_batch(&mut step, "invalid") {
            assert_eq!(letter.offset, 10);
            return (written, step.into_partial_checkpoint());
        }
    }
}

#[test]
fn only_the_refused_records_of_a_batch_are_skipped() {
    let options = RedriveOptions {
        skip_unsendable: true,
        ..options()
    };
    let mut run = start(&options, true, None);
    let (written, last) = send_with_refusals(&mut run);
    assert_eq!(written, Vec::from_iter((0..10).chain(12..21)));
    assert_eq!((last.origins.len(), last.pending.len()), (19, 0));
    let report = run.into_report(true);
    assert_eq!(
        (report.records, report.topics[0].records, report.until[&0]),
        (19, 19, 21)
    );
    let skipped = report.unsendable[0].examples.iter().map(|letter| letter.offset);
    assert_eq!(Vec::from_iter(skipped), [10, 11]);
}

#[test]
fn a_run_that_stops_at_a_refused_record_keeps_its_letter_and_repeats_nothing() {
    let (written, last) = send_with_refusals(&mut start(&options(), true, None));
    assert_eq!(written, Vec::from_iter(0..10));
    let mut next = start(&options(), true, Some(last));
    assert!(next.take_interrupted_writes().is_empty());
    assert_eq!(next.open_partition(0, &(0..21)), 0..21);
    let mut step = next.begin_step(WallMs(2));
    for offset in 0..21 {
        add(&mut next, &mut step, offset, offset).unwrap();
    }
    assert_eq!(records_of(step), 11);
}
