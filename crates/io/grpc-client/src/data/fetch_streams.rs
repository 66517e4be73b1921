//! The fetch streams to one broker.
//!
//! A stream sends its replies one after the other. So consumers that have caught up share one stream, and lagging
//! consumers take turns on others, which use a separate connection.

use std::sync::Arc;

use strom_locks::Mutex;
use strom_proto::splice::SplicedMessage;
use strom_proto::v1::{FetchHead, FetchQuery};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::stream::Connection;
use super::{FetchClient, StreamFailure, StreamLimits};
use crate::Peers;

/// Number of streams for lagging consumers. A small reply waits only for large ones on its own stream.
const CATCH_UP_STREAMS: usize = 4;
/// Number of concurrent queries on each stream, so that the broker reads the next reply while it sends one.
const QUERIES_PER_STREAM: usize = 2;

/// Cheap to clone.
#[derive(Clone)]
pub struct FetchStreams {
    tailing: FetchClient,
    catching_up: Arc<CatchUpStreams>,
}

struct CatchUpStreams {
    streams: [FetchClient; CATCH_UP_STREAMS],
    /// Number of running queries on each stream.
    running: Mutex<[usize; CATCH_UP_STREAMS]>,
    turns: Arc<Semaphore>,
}

/// Permit for a lagging consumer to send one query.
pub struct CatchUpQuery {
    all: Arc<CatchUpStreams>,
    stream: usize,
    _turn: OwnedSemaphorePermit,
}

impl FetchStreams {
    pub fn new(peers: &Peers, endpoint: &str, limits: StreamLimits) -> Self {
        let stream =
            |connection: Connection| FetchClient::on(connection, peers.clone(), endpoint.to_owned(), limits);
        FetchStreams {
            tailing: stream(Peers::data),
            catching_up: Arc::new(CatchUpStreams {
                streams: std::array::from_fn(|_| stream(Peers::backlog)),
                running: Mutex::default(),
                turns: Arc::new(Semaphore::new(CATCH_UP_STREAMS * QUERIES_PER_STREAM)),
            }),
        }
    }

    /// The stream for consumers that have caught up. Their queries wait at the broker for new records.
    pub fn tailing(&self) -> &FetchClient {
        &self.tailing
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
