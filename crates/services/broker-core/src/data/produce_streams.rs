//! Fences a gateway's older produce streams, so that remaining batches of a broken stream are never appended after
//! newer ones.

use std::collections::HashMap;

use http::HeaderMap;
use strom_locks::Mutex;
use strom_proto::splice::PRODUCE_STREAM_HEADER;
use strom_tasks::Shutdown;
use uuid::Uuid;

/// Number of senders to remember. Each gateway that was ever connected leaves one.
const SENDERS_MAX: usize = 10_000;

/// Identifies a sender and one of its streams.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct StreamId {
    sender: Uuid,
    generation: u64,
}

impl StreamId {
    /// Parses `<uuid>/<generation>`. `None` if the peer sends no valid id.
    pub(super) fn of(headers: &HeaderMap) -> Option<Self> {
        let (sender, generation) = headers
            .get(PRODUCE_STREAM_HEADER)?
            .to_str()
            .ok()?
            .split_once('/')?;
        Some(StreamId {
            sender: Uuid::try_parse(sender).ok()?,
            generation: generation.parse().ok()?,
        })
    }
}

/// The newest stream of each sender.
#[derive(Default)]
pub(super) struct ProduceStreams {
    open: Mutex<HashMap<Uuid, (u64, Shutdown)>>,
}

impl ProduceStreams {
    /// Opens a stream and ends the sender's older one. `None` if a newer one is already open.
    pub(super) fn open(&self, id: StreamId) -> Option<Shutdown> {
        let mut open = self.open.lock();
        if let Some((generation, older)) = open.get(&id.sender) {
            if *generation >= id.generation {
                return None;
            }
            older.trigger("a newer stream of the same sender is open");
        }
        if open.len() >= SENDERS_MAX {
            open.retain(|_, (_, stream)| !stream.is_triggered());
        }
        let stream = Shutdown::new();
        open.insert(id.sender, (id.generation, stream.clone()));
        Some(stream)
    }

    /// Number of senders, for tests.
    #[cfg(any(test, feature = "test-hooks"))]
    pub(super) fn senders(&self) -> usize {
        self.open.lock().len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newer_stream_ends_the_older_one_and_a_late_stream_is_rejected() {
        let streams = ProduceStreams::default();
        let sender = Uuid::from_u128(1);
        let first = streams
            .open(StreamId {
                sender,
                generation: 1,
            })
            .unwrap();
        let second = streams
            .open(StreamId {
                sender,
                generation: 2,
            })
            .unwrap();
        assert!(first.is_triggered() && !second.is_triggered());
        assert!(
            streams
                .open(StreamId {
                    sender,
                    generation: 1
                })
                .is_none()
        );
        assert!(
            streams
                .open(StreamId {
                    sender: Uuid::from_u128(2),
                    generation: 1
                })
                .is_some()
        );
    }

    #[test]
    fn malformed_ids_are_ignored() {
        for text in [
            "",
            "x/1",
            "00000000-0000-0000-0000-000000000001",
            "00000000-0000-0000-0000-000000000001/-1",
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(PRODUCE_STREAM_HEADER, text.parse().unwrap());
            assert_eq!(StreamId::of(&headers), None, "{text}");
        }
    }
}
