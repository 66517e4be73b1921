//! Tracks whether a connection's consumer has a backlog or reads the newest records.

use strom_locks::Mutex;

use crate::fetch_sessions::{NamedPartition, RequestedPartition};

/// The partition with the longest backlog at the last fetch, and its end offset for the consumer.
#[derive(Default, Debug)]
pub(crate) struct ReadPosition(Mutex<Option<(NamedPartition, i64)>>);

impl ReadPosition {
    /// Whether the consumer has not read all records that existed at its last fetch.
    pub(crate) fn is_behind(&self, requested: &[RequestedPartition]) -> bool {
        let longest = self.0.lock();
        longest.as_ref().is_some_and(|(key, end)| {
            let mut requested = requested.iter();
            requested.any(|wanted| wanted.fetch.fetch_offset < *end && wanted.key == *key)
        })
    }

    /// Records the end offsets that a fetch returned, each with its requested partition. `is_complete` = for all
    /// partitions.
    pub(crate) fn record<'a>(
        &self,
        ends: impl Iterator<Item = (&'a RequestedPartition, i64)>,
        is_complete: bool,
    ) {
        let backlog =
            |(wanted, end): &(&RequestedPartition, i64)| end.saturating_sub(wanted.fetch.fetch_offset);
        let longest = ends.filter(|one| backlog(one) > 0).max_by_key(backlog);
        let mut known = self.0.lock();
        match (&mut *known, longest) {
            (known, None) if is_complete => *known = None,
            (_, None) => {}
            (Some((key, known)), Some((wanted, end))) if *key == wanted.key => *known = end,
            (known, Some((wanted, end))) => *known = Some((wanted.key.detached(), end)),
        }
    }
}

#[cfg(test)]
mod tests {
    use strom_kafka_codec::messages::fetch_request::FetchPartition;
    use strom_types::TopicId;

    use super::*;

    fn requested(offsets: &[i64]) -> Vec<RequestedPartition> {
        let wanted = |(partition, offset): (i32, &i64)| RequestedPartition {
            key: NamedPartition {
                topic_id: TopicId::ZERO,
                topic: "t".into(),
                partition,
            },
            fetch: FetchPartition {
                partition,
                fetch_offset: *offset,
                ..Default::default()
            },
        };
        (0..).zip(offsets).map(wanted).collect()
    }

    #[test]
    fn a_consumer_that_has_read_all_earlier_records_has_no_backlog() {
        let position = ReadPosition::default();
        let fetched = |offsets: &[i64], ends: &[i64]| {
            position.record(requested(offsets).iter().zip(ends.iter().copied()), true);
        };
        assert!(
            !position.is_behind(&requested(&[0, 0])),
            "nothing has been fetched yet"
        );
        fetched(&[0, 90], &[100, 100]);
        assert!(position.is_behind(&requested(&[50, 90])));
        assert!(
            !position.is_behind(&requested(&[100, 100])),
            "newer records do not count"
        );
        assert!(
            !position.is_behind(&requested(&[])),
            "it reads other partitions now"
        );
        position.record(std::iter::empty(), false);
        assert!(
            position.is_behind(&requested(&[50, 90])),
            "an empty fetch changes nothing"
        );
        fetched(&[100, 100], &[100, 100]);
        assert!(!position.is_behind(&requested(&[0, 0])));
    }
}
