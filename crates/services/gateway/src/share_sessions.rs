//! Share sessions (KIP-932): the partitions that a consumer of a share group reads from one broker.
//!
//! As in Kafka, a session ends with its connection. The brokers then release the records that the consumer holds.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use strom_grpc_client::ShareClient;
use strom_kafka_codec::ByteStr;
use strom_locks::Mutex;
use strom_proto::v1::ShareSessionEnd;
use strom_types::{BrokerId, ErrorCode, TopicIdPartition};
use tokio::task::JoinHandle;
use tokio::time::timeout;

const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;
/// Consumers have one session on a connection. Proxies may have several.
const SESSIONS_PER_CONNECTION_MAX: usize = 100;
/// A session keeps this many partitions that the gateway does not know. They may be new, and consumers do not add a
/// partition again after an error.
const UNKNOWN_PARTITIONS_MAX: usize = 1_000;
/// How long a stopping gateway waits until the brokers have ended a connection's sessions.
const END_WAIT_MAX: Duration = Duration::from_secs(1);

/// The sessions of one connection.
#[derive(Default)]
pub(crate) struct ShareSessions {
    open: Mutex<HashMap<ShareConsumer, SessionEntry>>,
}

/// Group id and member id.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ShareConsumer {
    pub(crate) group_id: ByteStr,
    pub(crate) member_id: ByteStr,
}

struct SessionEntry {
    /// The epoch of the next request.
    epoch: i32,
    partitions: BTreeSet<TopicIdPartition>,
    /// Selects the first partition of a fetch, and grows with each one. The epoch cannot do that, because
    /// acknowledgements change it too.
    rotation: u64,
    session: Arc<ShareSession>,
}

/// How a request changes its session.
#[derive(Default)]
pub(crate) struct SessionChange {
    pub(crate) epoch: i32,
    /// ShareFetch begins sessions. ShareAcknowledge needs one.
    pub(crate) is_fetch: bool,
    /// A ShareFetch may also be sent only to acknowledge records or to renew their locks.
    pub(crate) wants_records: bool,
    pub(crate) has_acknowledgements: bool,
    pub(crate) added: Vec<TopicIdPartition>,
    pub(crate) forgotten: Vec<TopicIdPartition>,
}

/// One request of a session.
pub(crate) struct SessionTurn {
    pub(crate) session: Arc<ShareSession>,
    pub(crate) is_first: bool,
    /// The partitions to fetch. Each fetch begins with another one, so that none starves.
    pub(crate) partitions: Vec<TopicIdPartition>,
}

/// A session as the brokers know it. When it is dropped, they release its records.
pub(crate) struct ShareSession {
    number: u64,
    brokers: Mutex<BTreeMap<BrokerId, ShareClient>>,
    /// More records were ready than the last reply could contain.
    pub(crate) is_behind: AtomicBool,
}

impl ShareSessions {
    /// Updates the session of a consumer. `number` returns the number of a new one.
    pub(crate) fn begin(
        &self,
        consumer: &ShareConsumer,
        change: SessionChange,
        number: impl FnOnce() -> u64,
    ) -> Result<SessionTurn, ErrorCode> {
        let mut open = self.open.lock();
        match change.epoch {
            INITIAL_EPOCH if !change.is_fetch => Err(ErrorCode::InvalidShareSessionEpoch),
            INITIAL_EPOCH if change.has_acknowledgements => Err(ErrorCode::InvalidRequest),
            INITIAL_EPOCH => {
                // As in Kafka, the consumer keeps its records if it begins a new session on the same connection.
                let (rotation, session) = match open.remove(consumer) {
                    Some(entry) => (entry.rotation, entry.session),
                    None if open.len() >= SESSIONS_PER_CONNECTION_MAX => {
                        return Err(ErrorCode::ShareSessionLimitReached);
                    }
                    None => {
                        // Consumers that fetch only once must not all begin with the same partition.
                        let number = number();
                        (number, Arc::new(ShareSession::new(number)))
                    }
                };
                let mut entry = SessionEntry {
                    epoch: INITIAL_EPOCH,
                    partitions: BTreeSet::new(),
                    rotation,
                    session,
                };
                entry.update(change);
                let turn = entry.turn(true);
                open.insert(consumer.detached(), entry);
                Ok(turn)
            }
            FINAL_EPOCH => {
                let entry = open.remove(consumer).ok_or(ErrorCode::ShareSessionNotFound)?;
                Ok(SessionTurn {
                    session: entry.session,
                    is_first: false,
                    partitions: Vec::new(),
                })
            }
            epoch => {
                let entry = open.get_mut(consumer).ok_or(ErrorCode::ShareSessionNotFound)?;
                if entry.epoch != epoch {
                    return Err(ErrorCode::InvalidShareSessionEpoch);
                }
                entry.update(change);
                Ok(entry.turn(false))
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.open.lock().is_empty()
    }

    /// Call this after a request has added partitions. Otherwise the session could grow without limit.
    pub(crate) fn limit_unknown_partitions(
        &self,
        consumer: &ShareConsumer,
        exists: impl Fn(TopicIdPartition) -> bool,
    ) {
        if let Some(entry) = self.open.lock().get_mut(consumer)
            && entry.partitions.len() > UNKNOWN_PARTITIONS_MAX
        {
            let mut unknown = 0;
            entry.partitions.retain(|partition| {
                let is_known = exists(*partition);
                unknown += usize::from(!is_known);
                is_known || unknown <= UNKNOWN_PARTITIONS_MAX
            });
        }
    }

    /// Releases the records of a consumer, which may not know all of them. Its requests continue.
    pub(crate) fn release_records(&self, consumer: &ShareConsumer, number: u64) {
        if let Some(entry) = self.open.lock().get_mut(consumer) {
            // The brokers see the end of one session and the beginning of another.
            entry.session.end(ShareSessionEnd::Failure);
            entry.session = Arc::new(ShareSession::new(number));
        }
    }

    /// Ends a session that a broker does not know any more, or has refused.
    pub(crate) fn end(&self, consumer: &ShareConsumer) {
        if let Some(entry) = self.open.lock().remove(consumer) {
            entry.session.end(ShareSessionEnd::Failure);
        }
    }

    /// Ends all sessions when the gateway stops, so that the brokers do not count the deliveries of their records.
    pub(crate) async fn end_for_restart(&self) {
        let open = std::mem::take(&mut *self.open.lock());
        let mut replies = Vec::new();
        for entry in open.into_values() {
            replies.extend(entry.session.end(ShareSessionEnd::Restart));
        }
        let _ = timeout(END_WAIT_MAX, join_all(replies)).await;
    }
}

impl ShareConsumer {
    /// Returns a copy that does not keep the request's frame in memory.
    fn detached(&self) -> Self {
        ShareConsumer {
            group_id: self.group_id.detached(),
            member_id: self.member_id.detached(),
        }
    }
}

impl SessionEntry {
    fn update(&mut self, change: SessionChange) {
        if change.is_fetch {
            self.partitions.extend(change.added);
            for partition in &change.forgotten {
                self.partitions.remove(partition);
            }
        }
        self.rotation = self.rotation.wrapping_add(u64::from(change.wants_records));
        self.epoch = if self.epoch == i32::MAX { 1 } else { self.epoch + 1 };
    }

    fn turn(&self, is_first: bool) -> SessionTurn {
        let mut partitions: Vec<_> = self.partitions.iter().copied().collect();
        if let Some(first) = usize::try_from(self.rotation)
            .unwrap_or(0)
            .checked_rem(partitions.len())
        {
            partitions.rotate_left(first);
        }
        SessionTurn {
            session: self.session.clone(),
            is_first,
            partitions,
        }
    }
}

impl ShareSession {
    fn new(number: u64) -> Self {
        ShareSession {
            number,
            brokers: Mutex::default(),
            is_behind: AtomicBool::new(false),
        }
    }

    /// Identifies the session at the brokers.
    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// Returns whether this is the session's first request to a broker.
    pub(crate) fn is_new_to(&self, broker: BrokerId, client: &ShareClient) -> bool {
        let known = self.brokers.lock().insert(broker, client.clone());
        known.is_none()
    }

    pub(crate) fn is_behind(&self) -> bool {
        self.is_behind.load(Ordering::Relaxed)
    }

    /// Returns the tasks that wait for the brokers' replies.
    fn end(&self, reason: ShareSessionEnd) -> Vec<JoinHandle<()>> {
        let brokers = std::mem::take(&mut *self.brokers.lock());
        let ends = brokers
            .values()
            .map(|broker| broker.end_session(self.number, reason));
        ends.collect()
    }
}

impl Drop for ShareSession {
    fn drop(&mut self) {
        self.end(ShareSessionEnd::Consumer);
    }
}

#[cfg(test)]
mod tests {
    use strom_types::TopicId;

    use super::*;

    fn consumer(member: &'static str) -> ShareConsumer {
        ShareConsumer {
            group_id: "g".into(),
            member_id: member.into(),
        }
    }

    fn keys(partitions: &[i32]) -> Vec<TopicIdPartition> {
        let key = |partition| TopicIdPartition::new(TopicId::from_bytes([7; 16]), partition);
        partitions.iter().copied().map(key).collect()
    }

    fn fetch(epoch: i32, added: &[i32], forgotten: &[i32]) -> SessionChange {
        SessionChange {
            epoch,
            is_fetch: true,
            wants_records: true,
            added: keys(added),
            forgotten: keys(forgotten),
            ..Default::default()
        }
    }

    fn begin(
        sessions: &ShareSessions,
        member: &'static str,
        change: SessionChange,
    ) -> Result<SessionTurn, ErrorCode> {
        sessions.begin(&consumer(member), change, || 0)
    }

    #[test]
    fn each_request_begins_with_another_partition() {
        let sessions = ShareSessions::default();
        let partitions = |change| begin(&sessions, "m", change).ok().unwrap().partitions;
        assert_eq!(partitions(fetch(0, &[0, 1, 2], &[])), keys(&[1, 2, 0]));
        assert_eq!(partitions(fetch(1, &[], &[])), keys(&[2, 0, 1]));
        assert_eq!(partitions(fetch(2, &[3], &[0])), keys(&[1, 2, 3]));
        assert_eq!(
            partitions(fetch(3, &[0], &[0])),
            keys(&[2, 3, 1]),
            "acknowledged and forgotten"
        );
        assert_eq!(partitions(fetch(0, &[], &[])), [], "a new session");
        assert_eq!(partitions(fetch(1, &[], &[1])), []);
    }

    #[test]
    fn other_requests_do_not_change_the_first_partition_of_the_next_fetch() {
        for (count, is_fetch) in [(2, false), (4, false), (2, true), (4, true)] {
            let sessions = ShareSessions::default();
            let all: Vec<i32> = (0..count).collect();
            let mut firsts = BTreeSet::new();
            for round in 0..count {
                let turn = begin(&sessions, "m", fetch(2 * round, &all, &[])).ok().unwrap();
                firsts.insert(turn.partitions[0]);
                let acknowledge = SessionChange {
                    epoch: 2 * round + 1,
                    is_fetch,
                    has_acknowledgements: true,
                    ..Default::default()
                };
                assert!(begin(&sessions, "m", acknowledge).is_ok());
            }
            assert_eq!(Vec::from_iter(firsts), keys(&all));
        }
    }

    #[test]
    fn a_new_session_continues_with_the_next_partition() {
        let sessions = ShareSessions::default();
        let first = || {
            begin(&sessions, "m", fetch(0, &[0, 1], &[]))
                .ok()
                .unwrap()
                .partitions[0]
        };
        assert_ne!(first(), first());
    }

    #[test]
    fn both_requests_share_the_epoch() {
        let sessions = ShareSessions::default();
        let refused = |change| begin(&sessions, "m", change).err();
        let acknowledge = |epoch| SessionChange {
            epoch,
            has_acknowledgements: true,
            added: keys(&[0]),
            ..Default::default()
        };
        assert_eq!(refused(acknowledge(0)), Some(ErrorCode::InvalidShareSessionEpoch));
        assert_eq!(refused(acknowledge(1)), Some(ErrorCode::ShareSessionNotFound));
        assert_eq!(
            refused(fetch(-1, &[], &[])),
            Some(ErrorCode::ShareSessionNotFound)
        );
        let with_acknowledgements = SessionChange {
            has_acknowledgements: true,
            ..fetch(0, &[0], &[])
        };
        assert_eq!(refused(with_acknowledgements), Some(ErrorCode::InvalidRequest));
        assert_eq!(refused(fetch(0, &[1], &[])), None);
        assert_eq!(refused(acknowledge(1)), None);
        for epoch in [1, 3] {
            assert_eq!(
                refused(fetch(epoch, &[], &[])),
                Some(ErrorCode::InvalidShareSessionEpoch)
            );
        }
        let next = begin(&sessions, "m", fetch(2, &[], &[])).ok().unwrap();
        assert_eq!(
            next.partitions,
            keys(&[1]),
            "acknowledged partitions are not fetched"
        );
        assert_eq!(refused(acknowledge(-1)), None);
        assert_eq!(refused(fetch(3, &[], &[])), Some(ErrorCode::ShareSessionNotFound));
    }

    #[test]
    fn a_connection_has_a_limited_number_of_sessions() {
        let sessions = ShareSessions::default();
        for n in 0..SESSIONS_PER_CONNECTION_MAX {
            let consumer = ShareConsumer {
                group_id: "g".into(),
                member_id: ByteStr::from(n.to_string()),
            };
            assert!(sessions.begin(&consumer, fetch(0, &[], &[]), || 1).is_ok());
        }
        let one_more = || begin(&sessions, "m", fetch(0, &[], &[])).err();
        assert_eq!(one_more(), Some(ErrorCode::ShareSessionLimitReached));
        sessions.end(&consumer("7"));
        assert_eq!(one_more(), None);
    }
}
