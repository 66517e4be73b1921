//! The fetch streams to one broker.
//!
//! A stream sends its replies one after the other. So consumers that have caught up share some streams, and lagging
//! consumers take turns on others, which use separate connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use strom_locks::Mutex;
use strom_proto::splice::SplicedMessage;
use strom_proto::v1::{FetchHead, FetchQuery};
use strom_types::BrokerId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{FetchClient, StreamCounts, StreamFailure, StreamLimits};
use crate::Peers;
use crate::connections::Purpose;

/// Number of concurrent queries on each stream, so that the broker reads the next reply while it sends one.
const QUERIES_PER_STREAM: usize = 2;

/// Cheap to clone.
#[derive(Clone)]
pub struct FetchStreams {
    tailing: Arc<TailStreams>,
    catching_up: Arc<CatchUpStreams>,
}

struct TailStreams {
    first: FetchClient,
    more: Vec<FetchClient>,
    queries: AtomicUsize,
}

struct CatchUpStreams {
    streams: Vec<FetchClient>,
    /// Number of running queries on each stream.
    running: Mutex<Vec<usize>>,
    turns: Arc<Semaphore>,
}

/// Permit for a lagging consumer to send one query.
pub struct CatchUpQuery {
    all: Arc<CatchUpStreams>,
    stream: usize,
    _turn: OwnedSemaphorePermit,
}

impl FetchStreams {
    pub fn new(
        peers: &Peers,
        broker: BrokerId,
        endpoint: &str,
        limits: StreamLimits,
        counts: StreamCounts,
    ) -> Self {
        let backlog = counts.bulk().len();
        let stream = |connection| {
            FetchClient::on(
                connection,
                peers.clone(),
                broker,
                endpoint.to_owned(),
                limits,
                counts.tail + backlog,
            )
        };
        FetchStreams {
            tailing: Arc::new(TailStreams {
                first: stream(Purpose::Tail(0)),
                more: (1..counts.tail).map(Purpose::Tail).map(stream).collect(),
                queries: AtomicUsize::new(0),
            }),
            catching_up: Arc::new(CatchUpStreams {
                streams: counts.bulk().map(Purpose::Backlog).map(stream).collect(),
                running: Mutex::new(vec![0; backlog]),
                turns: Arc::new(Semaphore::new(backlog * QUERIES_PER_STREAM)),
            }),
        }
    }

    /// The stream for the next query of a consumer that has caught up. Such queries wait at the broker for new records.
    pub fn tailing(&self) -> &FetchClient {
        let TailStreams { first, more, queries } = &*self.tailing;
        let number = queries.fetch_add(1, Ordering::Relaxed) % (more.len() + 1);
        more.get(number).unwrap_or(first)
    }

    /// Waits for the turn of a lagging consumer, in order of arrival.
    pub async fn catch_up(&self) -> Result<CatchUpQuery, StreamFailure> {
        let all = self.catching_up.clone();
        let turn = all.turns.clone().acquire_owned().await;
        let turn = turn.map_err(|_| StreamFailure::Broken)?;
        let mut running = all.running.lock();
        let least = running
            .iter_mut()
            .enumerate()
            .min_by_key(|(_, queries)| **queries);
        let stream = least.map_or(0, |(stream, queries)| {
            *queries += 1;
            stream
        });
        drop(running);
        Ok(CatchUpQuery {
            all,
            stream,
            _turn: turn,
        })
    }
}

impl CatchUpQuery {
    /// Sends the query and waits for its reply.
    pub async fn send(self, query: FetchQuery) -> Result<SplicedMessage<FetchHead>, StreamFailure> {
        let stream = self.all.streams.get(self.stream).ok_or(StreamFailure::Broken)?;
        let mut call = stream.query(query).await?;
        call.reply().await
    }
}

impl Drop for CatchUpQuery {
    fn drop(&mut self) {
        if let Some(queries) = self.all.running.lock().get_mut(self.stream) {
            *queries -= 1;
        }
    }
}
