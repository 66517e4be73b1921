//! Incremental fetch sessions (KIP-227): the gateway remembers which partitions a client reads, so later requests only
//! name changes.
//!
//! A session exists on one gateway. On another gateway, the client gets FETCH_SESSION_ID_NOT_FOUND and starts with a
//! full fetch, as after a change of brokers in Kafka.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::FetchRequest;
use strom_kafka_codec::messages::fetch_request::FetchPartition;
use strom_kafka_codec::messages::fetch_response::PartitionData;
use strom_locks::Mutex;
use strom_types::{ErrorCode, Mono, TopicId};
use uuid::Uuid;

const NO_SESSION: i32 = 0;
const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;
/// A new session may evict one that has been idle for this long (`min.incremental.fetch.session.eviction.ms`).
const EVICTABLE_AFTER: Duration = Duration::from_secs(120);
/// From this version on, Fetch uses topic ids (KIP-516).
pub(crate) const TOPIC_IDS_SINCE_VERSION: i16 = 13;

/// A partition as the client names it: by topic id from version 13 on, by topic name before.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct NamedPartition {
    pub topic_id: TopicId,
    pub topic: ByteStr,
    pub partition: i32,
}

/// One requested partition.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct RequestedPartition {
    pub key: NamedPartition,
    pub fetch: FetchPartition,
}

/// The partitions and the session of one fetch.
#[derive(Debug)]
pub(crate) struct SessionFetch {
    pub session_id: i32,
    pub requested: Vec<RequestedPartition>,
    /// The reply only lists partitions that have changed.
    incremental: bool,
}

impl SessionFetch {
    pub(crate) fn without_session(requested: Vec<RequestedPartition>) -> Self {
        SessionFetch {
            session_id: NO_SESSION,
            requested,
            incremental: false,
        }
    }

    pub(crate) fn is_incremental(&self) -> bool {
        self.incremental
    }
}

/// The offsets that the client last got for a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct LastSent {
    high_watermark: i64,
    last_stable_offset: i64,
    log_start_offset: i64,
}

#[derive(Debug)]
struct Entry {
    fetch: FetchPartition,
    last_sent: Option<LastSent>,
}

#[derive(Debug)]
struct Session {
    uses_topic_ids: bool,
    /// The epoch of the next request.
    epoch: i32,
    entries: BTreeMap<NamedPartition, Entry>,
    /// The last partition that returned records. The next fetch starts after it, so that no partition starves.
    served: Option<NamedPartition>,
    last_used: Mono,
}

/// The sessions of this gateway, up to a maximum number.
pub(crate) struct FetchSessions {
    slots_max: usize,
    sessions: Mutex<HashMap<i32, Session>>,
}

impl FetchSessions {
    pub(crate) fn new(slots_max: usize) -> Self {
        FetchSessions {
            slots_max,
            sessions: Mutex::default(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.sessions.lock().len()
    }

    /// Updates the session, and returns the partitions to fetch.
    pub(crate) fn begin(
        &self,
        now: Mono,
        version: i16,
        request: FetchRequest,
    ) -> Result<SessionFetch, ErrorCode> {
        let (id, epoch) = (request.session_id, request.session_epoch);
        let uses_topic_ids = version >= TOPIC_IDS_SINCE_VERSION;
        let mut sessions = self.sessions.lock();
        if epoch == INITIAL_EPOCH || epoch == FINAL_EPOCH {
            sessions.remove(&id);
            let requested = requested(request);
            if epoch == FINAL_EPOCH || requested.is_empty() {
                return Ok(SessionFetch::without_session(requested));
            }
            let session_id = self.create(&mut sessions, now, uses_topic_ids, &requested);
            return Ok(SessionFetch {
                session_id,
                requested,
                incremental: false,
            });
        }
        let session = sessions.get_mut(&id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.epoch != epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.uses_topic_ids != uses_topic_ids {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        session.update(request);
        session.last_used = now;
        session.epoch = if epoch == i32::MAX { 1 } else { epoch + 1 };
        if session.entries.is_empty() {
            sessions.remove(&id);
            return Ok(SessionFetch::without_session(Vec::new()));
        }
        Ok(SessionFetch {
            session_id: id,
            requested: session.requested(),
            incremental: true,
        })
    }

    /// Removes unchanged partitions from an incremental reply. `replies` are in the order of the requested partitions.
    pub(crate) fn filter(
        &self,
        fetch: &SessionFetch,
        replies: Vec<(NamedPartition, PartitionData)>,
    ) -> Vec<(NamedPartition, PartitionData)> {
        if fetch.session_id == NO_SESSION {
            return replies;
        }
        let mut sessions = self.sessions.lock();
        let Some(session) = sessions.get_mut(&fetch.session_id) else {
            return replies;
        };
        let mut news = Vec::with_capacity(replies.len());
        for (key, data) in replies {
            let has_data = data.records.as_ref().is_some_and(|records| !records.is_empty());
            if has_data {
                session.served = Some(key.clone());
            }
            let sent = LastSent {
                high_watermark: data.high_watermark,
                last_stable_offset: data.last_stable_offset,
                log_start_offset: data.log_start_offset,
            };
            let is_news = match session.entries.get_mut(&key) {
                None => true,
                Some(entry) if data.error_code != 0 => {
                    // Errors are returned until they are resolved. The partition is then returned once more.
                    entry.last_sent = None;
                    true
                }
                Some(entry) => entry.last_sent.replace(sent) != Some(sent),
            };
            let special = data.preferred_read_replica >= 0 || data.diverging_epoch.epoch >= 0;
            if !fetch.incremental || has_data || is_news || special {
                news.push((key, data));
            }
        }
        news
    }

    /// Creates a session and returns its id, or [`NO_SESSION`] if all slots are in use.
    fn create(
        &self,
        sessions: &mut HashMap<i32, Session>,
        now: Mono,
        uses_topic_ids: bool,
        requested: &[RequestedPartition],
    ) -> i32 {
        if sessions.len() >= self.slots_max {
            let oldest = sessions.iter().min_by_key(|(_, session)| session.last_used);
            match oldest.map(|(id, session)| (*id, now.since(session.last_used))) {
                Some((id, rest)) if rest >= EVICTABLE_AFTER => drop(sessions.remove(&id)),
                _ => return NO_SESSION,
            }
        }
        let id = loop {
            let [a, b, c, d, ..] = Uuid::new_v4().into_bytes();
            let id = i32::from_be_bytes([a & 0x7f, b, c, d]);
            if id != NO_SESSION && !sessions.contains_key(&id) {
                break id;
            }
        };
        let entry = |wanted: &RequestedPartition| {
            (
                wanted.key.detached(),
                Entry {
                    fetch: wanted.fetch.clone(),
                    last_sent: None,
                },
            )
        };
        let session = Session {
            uses_topic_ids,
            epoch: 1,
            entries: requested.iter().map(entry).collect(),
            served: None,
            last_used: now,
        };
        sessions.insert(id, session);
        id
    }
}

impl Session {
    fn update(&mut self, request: FetchRequest) {
        for topic in &request.forgotten_topics_data {
            for partition in &topic.partitions {
                self.entries.remove(&NamedPartition {
                    topic_id: TopicId(topic.topic_id),
                    topic: topic.topic.clone(),
                    partition: *partition,
                });
            }
        }
        for RequestedPartition { key, fetch } in requested(request) {
            match self.entries.get_mut(&key) {
                Some(entry) => entry.fetch = fetch,
                None => drop(self.entries.insert(
                    key.detached(),
                    Entry {
                        fetch,
                        last_sent: None,
                    },
                )),
            }
        }
    }

    /// Returns all partitions, starting after the last one that returned records.
    fn requested(&self) -> Vec<RequestedPartition> {
        let wanted = |(key, entry): (&NamedPartition, &Entry)| RequestedPartition {
            key: key.clone(),
            fetch: entry.fetch.clone(),
        };
        match &self.served {
            None => self.entries.iter().map(wanted).collect(),
            Some(served) => {
                use std::ops::Bound::{Excluded, Unbounded};
                let behind = self.entries.range((Excluded(served), Unbounded));
                behind.chain(self.entries.range(..=served)).map(wanted).collect()
            }
        }
    }
}

impl NamedPartition {
    /// Returns a copy that does not keep the request's frame in memory.
    pub(crate) fn detached(&self) -> NamedPartition {
        NamedPartition {
            topic_id: self.topic_id,
            topic: self.topic.detached(),
            partition: self.partition,
        }
    }
}

fn requested(request: FetchRequest) -> Vec<RequestedPartition> {
    let mut requested = Vec::new();
    for topic in request.topics {
        for fetch in topic.partitions {
            let key = NamedPartition {
                topic_id: TopicId(topic.topic_id),
                topic: topic.topic.clone(),
                partition: fetch.partition,
            };
            requested.push(RequestedPartition { key, fetch });
        }
    }
    requested
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use strom_kafka_codec::messages::fetch_request::{FetchTopic, ForgottenTopic};

    use super::*;

    fn request(id: i32, epoch: i32, partitions: &[i32]) -> FetchRequest {
        let fetch = |&partition: &i32| FetchPartition {
            partition,
            ..Default::default()
        };
        let topics = vec![FetchTopic {
            topic: "t".into(),
            partitions: partitions.iter().map(fetch).collect(),
            ..Default::default()
        }];
        FetchRequest {
            session_id: id,
            session_epoch: epoch,
            topics: if partitions.is_empty() { vec![] } else { topics },
            ..Default::default()
        }
    }

    fn partitions(fetch: &SessionFetch) -> Vec<i32> {
        fetch
            .requested
            .iter()
            .map(|wanted| wanted.key.partition)
            .collect()
    }

    fn reply(fetch: &SessionFetch, with_data: &[i32]) -> Vec<(NamedPartition, PartitionData)> {
        let data = |wanted: &RequestedPartition| PartitionData {
            partition_index: wanted.key.partition,
            records: Some(if with_data.contains(&wanted.key.partition) {
                Bytes::from_static(b"x")
            } else {
                Bytes::new()
            }),
            ..Default::default()
        };
        fetch
            .requested
            .iter()
            .map(|wanted| (wanted.key.clone(), data(wanted)))
            .collect()
    }

    #[test]
    fn incremental_replies_list_changes_and_rotate_partitions() {
        let sessions = FetchSessions::new(10);
        let full = sessions.begin(Mono(0), 12, request(0, 0, &[0, 1, 2])).unwrap();
        assert!(full.session_id > 0);
        assert_eq!(
            sessions.filter(&full, reply(&full, &[])).len(),
            3,
            "a full reply lists all partitions"
        );
        let next = sessions
            .begin(Mono(0), 12, request(full.session_id, 1, &[]))
            .unwrap();
        assert_eq!(partitions(&next), [0, 1, 2]);
        let news = sessions.filter(&next, reply(&next, &[1]));
        assert_eq!(news.iter().map(|(key, _)| key.partition).collect::<Vec<_>>(), [1]);
        let mut forget = request(full.session_id, 2, &[]);
        forget.forgotten_topics_data = vec![ForgottenTopic {
            topic: "t".into(),
            partitions: vec![0],
            ..Default::default()
        }];
        let next = sessions.begin(Mono(0), 12, forget).unwrap();
        assert_eq!(
            partitions(&next),
            [2, 1],
            "it starts after the partition that last returned records"
        );
    }

    /// With read_committed, the last stable offset limits a consumer, not the high watermark.
    #[test]
    fn a_new_last_stable_offset_is_a_change() {
        let sessions = FetchSessions::new(10);
        let full = sessions.begin(Mono(0), 12, request(0, 0, &[0, 1])).unwrap();
        sessions.filter(&full, reply(&full, &[]));
        let next = sessions
            .begin(Mono(0), 12, request(full.session_id, 1, &[]))
            .unwrap();
        let mut replies = reply(&next, &[]);
        replies[1].1.last_stable_offset = 5;
        let news = sessions.filter(&next, replies);
        assert_eq!(news.iter().map(|(key, _)| key.partition).collect::<Vec<_>>(), [1]);
    }

    #[test]
    fn wrong_session_ids_epochs_and_topic_keys_are_refused() {
        let sessions = FetchSessions::new(10);
        let id = sessions
            .begin(Mono(0), 12, request(0, 0, &[0]))
            .unwrap()
            .session_id;
        let refused = |version, id, epoch| {
            sessions
                .begin(Mono(0), version, request(id, epoch, &[]))
                .unwrap_err()
        };
        assert_eq!(refused(12, id ^ 1, 1), ErrorCode::FetchSessionIdNotFound);
        assert_eq!(refused(12, id, 5), ErrorCode::InvalidFetchSessionEpoch);
        assert_eq!(refused(13, id, 1), ErrorCode::FetchSessionTopicIdError);
        let closed = sessions
            .begin(Mono(0), 12, request(id, FINAL_EPOCH, &[0]))
            .unwrap();
        assert_eq!(closed.session_id, NO_SESSION);
        assert_eq!(sessions.len(), 0);
    }

    #[test]
    fn new_sessions_replace_idle_ones() {
        let sessions = FetchSessions::new(1);
        let first = sessions.begin(Mono(0), 12, request(0, 0, &[0])).unwrap();
        assert_ne!(first.session_id, NO_SESSION);
        let second = sessions.begin(Mono(1), 12, request(0, 0, &[0])).unwrap();
        assert_eq!(second.session_id, NO_SESSION, "the only slot is in use");
        let later = Mono(0) + EVICTABLE_AFTER;
        assert_ne!(
            sessions.begin(later, 12, request(0, 0, &[0])).unwrap().session_id,
            NO_SESSION
        );
        assert_eq!(sessions.len(), 1);
    }
}
