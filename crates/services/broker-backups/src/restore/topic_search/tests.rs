//! Tests of the search for the last restore point with a topic.

use std::ops::Range;
use std::time::Duration;

use strom_backup::PartitionEnd;
use strom_types::MetadataOffset;
use uuid::Uuid;

use super::*;

const POINTS: u64 = 10_000;

/// A restore point every 10 s.
struct History {
    /// The restore points that have each of the topics with the name.
    topics: Vec<Range<u64>>,
    /// Those in which the topic is being restored.
    restoring: Range<u64>,
    /// Those in which its finished partitions have new records.
    grown: Range<u64>,
    damaged: Range<u64>,
    /// How wrong the clock was at the deletions.
    clock_error_ms: i64,
}

fn topic(number: usize) -> TopicId {
    TopicId(Uuid::from_u128(number as u128 + 1))
}

fn point(index: u64) -> RestorePointId {
    RestorePointId {
        index: MetadataOffset(index),
        time: WallMs(index as i64 * 10_000),
        previous_until: None,
    }
}

impl History {
    fn of(topics: &[(u64, u64)]) -> History {
        History {
            topics: topics.iter().map(|(first, end)| *first..*end).collect(),
            restoring: 0..0,
            grown: 0..0,
            damaged: 0..0,
            clock_error_ms: 0,
        }
    }

    fn read(&self, index: u64) -> Option<NamedTopics> {
        let deleted = self
            .topics
            .iter()
            .enumerate()
            .filter(|(_, points)| points.end <= index);
        let deleted = deleted.map(|(number, points)| {
            let time = point(points.end).time.0 - 1 + self.clock_error_ms;
            (topic(number), WallMs(time))
        });
        let topics = NamedTopics {
            live: self
                .topics
                .iter()
                .position(|points| points.contains(&index))
                .map(topic),
            is_restoring: self.restoring.contains(&index),
            has_grown: self.grown.contains(&index),
            deleted: deleted.collect(),
        };
        (!self.damaged.contains(&index)).then_some(topics)
    }

    /// The outcome, and the number of restore points that were read.
    fn search(&self, wanted: Option<TopicId>) -> (Option<LastPoint>, usize) {
        self.finish(TopicSearch::new((0..POINTS).map(point).collect(), wanted))
    }

    fn finish(&self, mut search: TopicSearch) -> (Option<LastPoint>, usize) {
        let mut reads = 0;
        loop {
            match search.outcome() {
                Ok(found) => return (found, reads),
                Err(UnreadPoint(id)) => search.add(id, self.read(id.index.get())),
            }
            reads += 1;
        }
    }

    fn last(&self, wanted: Option<TopicId>) -> Option<u64> {
        self.search(wanted).0.map(|found| found.id.index.get())
    }
}

#[test]
fn the_last_topic_with_the_name_is_found() {
    for (topics, last) in [
        (&[][..], None),
        (&[(5, POINTS)], Some(POINTS - 1)),
        (&[(5, POINTS - 1)], Some(POINTS - 2)),
        (&[(0, 1)], Some(0)),
        (&[(5, 70), (70, 900)], Some(899)),
        (&[(5, 70), (900, POINTS)], Some(POINTS - 1)),
        // No restore point has the second topic.
        (&[(5, 70), (900, 900)], Some(69)),
        (&[(0, 0)], None),
    ] {
        assert_eq!(History::of(topics).last(None), last, "{topics:?}");
    }
}

#[test]
fn an_earlier_topic_with_the_name_is_found_by_its_id() {
    let history = History::of(&[(5, 70), (70, 900), (900, POINTS)]);
    assert_eq!(history.last(Some(topic(0))), Some(69));
    assert_eq!(history.last(Some(topic(7))), None);
}

#[test]
fn a_wrong_clock_costs_only_a_few_requests() {
    for (clock_error_ms, reads_max) in [(0, 3), (-30_000_000, 18), (900_000_000, 18)] {
        let history = History {
            clock_error_ms,
            ..History::of(&[(4_000, 4_003)])
        };
        assert_eq!(history.last(None), Some(4_002));
        let (_, reads) = history.search(None);
        assert!(reads <= reads_max, "{clock_error_ms}: {reads}");
    }
}

#[test]
fn a_damaged_restore_point_matters_only_if_it_may_have_more_records() {
    for (damaged, last, doubt) in [
        (POINTS - 3..POINTS, 899, None),
        (901..905, 899, None),
        (898..900, 897, Some(899)),
    ] {
        let history = History {
            damaged,
            ..History::of(&[(5, 900)])
        };
        let expected = LastPoint {
            id: point(last),
            topic: topic(0),
            damaged: doubt.map(point),
            unfinished_copy: None,
        };
        assert_eq!(history.search(None).0, Some(expected));
    }
}

#[test]
fn a_topic_whose_restore_was_not_finished_is_skipped() {
    for (end, restoring, last) in [(900, 80..900, 69), (POINTS, 80..POINTS, 69), (900, 80..90, 899)] {
        let history = History {
            restoring,
            ..History::of(&[(5, 70), (80, end)])
        };
        assert_eq!(history.last(None), Some(last));
        assert_eq!(history.last(Some(topic(1))), Some(end - 1));
    }
}

#[test]
fn an_unfinished_copy_with_new_records_is_not_skipped_silently() {
    for (topics, grown, damaged, last, copy) in [
        (&[(5, 70), (80, 900)][..], 0..0, 0..0, 69, None),
        (&[(5, 70), (80, 900)], 85..900, 0..0, 69, Some(899)),
        (&[(5, 70), (80, 900)], 0..0, 899..900, 69, Some(898)),
        (&[(5, 70), (80, POINTS)], 85..POINTS, 0..0, 69, Some(POINTS - 1)),
        // Nobody has written to the second copy.
        (&[(5, 70), (80, 900), (910, 950)], 85..900, 0..0, 69, Some(899)),
        (&[(80, 900)], 85..900, 0..0, 899, None),
    ] {
        let history = History {
            restoring: 80..POINTS,
            grown,
            damaged,
            ..History::of(topics)
        };
        let found = history.search(None).0.unwrap();
        assert_eq!(
            (found.id, found.unfinished_copy),
            (point(last), copy.map(point)),
            "{topics:?}"
        );
    }
}

#[test]
fn a_copy_has_grown_if_a_partition_ends_later_than_its_source() {
    let with_ends = |id: TopicId, ends: &[i64]| RestorePoint {
        position: None,
        id: point(1),
        metadata: MetadataOffset(1),
        interval: Duration::from_secs(10),
        partitions: (0..)
            .zip(ends)
            .map(|(number, end)| (TopicIdPartition::new(id, number), PartitionEnd::empty(*end)))
            .collect(),
        kept_increments: Vec::new(),
        incomplete_times: strom_backup::IncompleteTimes::default(),
        earlier_intervals: strom_backup::EarlierIntervals::default(),
        previous: None,
    };
    let origin = with_ends(topic(0), &[5, 9]);
    for (ends, is_source_known, expected) in [
        (&[0, 0][..], true, false),
        (&[5, 0], true, false),
        (&[6, 0], true, true),
        (&[5, 0, 1], true, true),
        (&[0, 0], false, false),
        (&[5, 0], false, true),
    ] {
        let source = is_source_known.then_some((&origin, topic(0)));
        assert_eq!(
            has_grown(&with_ends(topic(1), ends), topic(1), source),
            expected,
            "{ends:?}"
        );
    }
    assert!(!has_grown(&origin, topic(1), None), "other topics do not count");
}

#[test]
fn a_listing_without_the_final_restore_point_is_not_believed() {
    for (unlisted, damaged, wanted, last, doubt) in [
        (890..900, 0..0, None, 899, None),
        (890..900, 890..900, None, 889, Some(899)),
        (890..POINTS, 890..POINTS, None, 889, Some(899)),
        // The older topic does not replace the newer one, but can still be chosen.
        (80..900, 80..900, None, 69, Some(899)),
        (80..900, 80..900, Some(topic(0)), 69, None),
        // The older topic has expired.
        (0..75, 0..75, None, 899, None),
    ] {
        let history = History {
            damaged,
            ..History::of(&[(5, 70), (80, 900)])
        };
        let listed = (0..POINTS).filter(|index| !unlisted.contains(index));
        let mut search = TopicSearch::new(listed.map(point).collect(), wanted);
        search.expect_final_point(topic(0), point(69));
        search.expect_final_point(topic(1), point(899));
        let found = history.finish(search).0.unwrap();
        assert_eq!(
            (found.id, found.damaged),
            (point(last), doubt.map(point)),
            "{unlisted:?}"
        );
    }
}
