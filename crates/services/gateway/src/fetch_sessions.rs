//! Incremental fetch sessions (KIP-227): the gateway remembers which partitions a client reads, so later requests only
//! name changes.
//!
//! A session exists on one gateway. On another gateway, the client gets FETCH_SESSION_ID_NOT_FOUND and starts with a
//! full fetch, as after a change of brokers in Kafka.

mod cache;

use std::collections::BTreeMap;

use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::FetchRequest;
use strom_kafka_codec::messages::fetch_request::FetchPartition;
use strom_kafka_codec::messages::fetch_response::PartitionData;
use strom_types::{ErrorCode, Mono, TopicId};

use cache::SessionCache;

const NO_SESSION: i32 = 0;
const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;
/// The nodes of a B-tree may be half empty.
const ENTRY_BYTES: usize = 2 * size_of::<(NamedPartition, Entry)>();
/// The first node has room for eleven entries.
const SESSION_BYTES: usize = 2 * size_of::<Session>() + 6 * ENTRY_BYTES;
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
    /// An estimate of its memory.
    bytes: usize,
}

/// The sessions of this gateway.
pub(crate) struct FetchSessions {
    slots_per_broker: usize,
    cache: SessionCache<Session>,
}

impl FetchSessions {
    pub(crate) fn new(slots_per_broker: usize, bytes_max: usize) -> Self {
        FetchSessions {
            slots_per_broker,
            cache: SessionCache::new(bytes_max),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.cache.len()
    }

    /// Updates the session, and returns the partitions to fetch. A consumer has a session for each broker, and any gateway
    /// may get all of them. So the slots depend on the number of `brokers`.
    pub(crate) fn begin(
        &self,
        now: Mono,
        version: i16,
        request: FetchRequest,
        brokers: impl FnOnce() -> usize,
    ) -> Result<SessionFetch, ErrorCode> {
        let (id, epoch) = (request.session_id, request.session_epoch);
        let uses_topic_ids = version >= TOPIC_IDS_SINCE_VERSION;
        if epoch == INITIAL_EPOCH || epoch == FINAL_EPOCH {
            self.cache.remove(id);
            let requested = requested(request);
            if epoch == FINAL_EPOCH || requested.is_empty() {
                return Ok(SessionFetch::without_session(requested));
            }
            let slots_max = self.slots_per_broker.saturating_mul(brokers().max(1));
            let bytes = SESSION_BYTES
                + requested
                    .iter()
                    .map(|wanted| wanted.key.entry_bytes())
                    .sum::<usize>();
            let create = || Session::new(uses_topic_ids, &requested);
            let session_id = self
                .cache
                .insert(now, slots_max, bytes, create)
                .unwrap_or(NO_SESSION);
            return Ok(SessionFetch {
                session_id,
                requested,
                incremental: false,
            });
        }
        let advanced = self.cache.with(id, |session| {
            session
                .advance(uses_topic_ids, request)
                .map(|()| (session.requested(), session.bytes))
        });
        let (requested, bytes) = advanced.ok_or(ErrorCode::FetchSessionIdNotFound)??;
        if requested.is_empty() {
            self.cache.remove(id);
            return Ok(SessionFetch::without_session(requested));
        }
        match self.cache.renew(id, now, bytes) {
            true => Ok(SessionFetch {
                session_id: id,
                requested,
                incremental: true,
            }),
            false => Err(ErrorCode::FetchSessionIdNotFound),
        }
    }

    /// Removes unchanged partitions from an incremental reply. `replies` are in the order of the requested partitions.
    pub(crate) fn filter(
        &self,
        fetch: &SessionFetch,
        mut replies: Vec<(NamedPartition, PartitionData)>,
    ) -> Vec<(NamedPartition, PartitionData)> {
        if fetch.session_id != NO_SESSION {
            self.cache.with(fetch.session_id, |session| {
                replies.retain(|(key, data)| session.record_reply(key, data) || !fetch.incremental);
            });
        }
        replies
    }
}

impl Session {
    fn new(uses_topic_ids: bool, requested: &[RequestedPartition]) -> Self {
        let mut session = Session {
            uses_topic_ids,
            epoch: 1,
            entries: BTreeMap::new(),
            served: None,
            bytes: SESSION_BYTES,
        };
        for wanted in requested {
            session.set(&wanted.key, wanted.fetch.clone());
        }
        session
    }

    /// Applies an incremental request.
    fn advance(&mut self, uses_topic_ids: bool, request: FetchRequest) -> Result<(), ErrorCode> {
        if self.epoch != request.session_epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if self.uses_topic_ids != uses_topic_ids {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        for topic in &request.forgotten_topics_data {
            for partition in &topic.partitions {
                let key = NamedPartition {
                    topic_id: TopicId(topic.topic_id),
                    topic: topic.topic.clone(),
                    partition: *partition,
                };
                if self.entries.remove(&key).is_some() {
                    self.bytes -= key.entry_bytes();
                }
            }
        }
        for RequestedPartition { key, fetch } in requested(request) {
            self.set(&key, fetch);
        }
        Ok(())
    }

    fn set(&mut self, key: &NamedPartition, fetch: FetchPartition) {
        match self.entries.get_mut(key) {
            Some(entry) => entry.fetch = fetch,
            None => {
                self.bytes += key.entry_bytes();
                self.entries.insert(
                    key.detached(),
                    Entry {
                        fetch,
                        last_sent: None,
                    },
                );
            }
        }
    }

    /// Returns whether an incremental reply must contain this partition.
    fn record_reply(&mut self, key: &NamedPartition, data: &PartitionData) -> bool {
        let has_data = data.records.as_ref().is_some_and(|records| !records.is_empty());
        if has_data {
            self.served = Some(key.detached());
        }
        let sent = LastSent {
            high_watermark: data.high_watermark,
            last_stable_offset: data.last_stable_offset,
            log_start_offset: data.log_start_offset,
        };
        let is_news = match self.entries.get_mut(key) {
            None => true,
            Some(entry) if data.error_code != 0 => {
                // Errors are returned until they are resolved. The partition is then returned once more.
                entry.last_sent = None;
                true
            }
            Some(entry) => entry.last_sent.replace(sent) != Some(sent),
        };
        has_data || is_news || data.preferred_read_replica >= 0 || data.diverging_epoch.epoch >= 0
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
    fn entry_bytes(&self) -> usize {
        ENTRY_BYTES + self.topic.len()
    }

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
mod tests;
