//! Follows new messages of a topic. Skips messages if there are more than a user can read.

use std::time::Duration;

use serde::Serialize;
use strom_kafka_client::consume::fetch::{FetchSettings, FetchedPartition, Fetcher};
use strom_kafka_client::consume::offsets::{LATEST, OffsetSpecs, Offsets};
use strom_kafka_client::{Client, Deadline, TopicPartition};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::DECOMPRESSED_BYTES_MAX;
use super::deserializer::Deserializer;
use super::message::{LIST_LIMITS, Message};
use super::search::Search;
use crate::error::{ApiError, ErrorKind};

/// Interval of events. Each event contains the messages since the last one.
const INTERVAL: Duration = Duration::from_millis(500);
/// Limits for each event. Further messages are skipped.
const MESSAGES_MAX: usize = 50;
const BYTES_MAX: usize = 8 << 20;

#[derive(Debug)]
pub(crate) enum TailEvent {
    Messages(TailMessages),
    Failed(ApiError),
}

#[derive(Debug, Default, Serialize)]
pub(crate) struct TailMessages {
    messages: Vec<Message>,
    /// Number of skipped offsets.
    skipped: i64,
}

pub(crate) struct Tail {
    /// Has its own connections, because a fetch blocks a connection while it waits for messages.
    pub(crate) client: Client,
    pub(crate) keys: Vec<TopicPartition>,
    pub(crate) read_committed: bool,
    pub(crate) search: Search,
    pub(crate) deserializer: Deserializer,
}

/// Sends events until the receiver is dropped or an error occurs.
pub(crate) async fn tail(tail: &Tail, events: &mpsc::Sender<TailEvent>) {
    let failure = tokio::select! {
        result = tail.run(events) => result.err(),
        () = events.closed() => None,
    };
    if let Some(failure) = failure {
        // The receiver may be gone already.
        let _ = events.send(TailEvent::Failed(failure)).await;
    }
}

impl Tail {
    async fn run(&self, events: &mpsc::Sender<TailEvent>) -> Result<(), ApiError> {
        let settings = FetchSettings {
            read_committed: self.read_committed,
            max_bytes: 4 << 20,
            partition_max_bytes: 256 << 10,
            ..FetchSettings::default()
        };
        let mut fetcher = Fetcher::new(&self.client, settings);
        fetcher.assign(self.ends().await?);
        loop {
            let deadline = Deadline::after(INTERVAL);
            self.deserializer.reset_wait();
            let (mut event, mut bytes, mut is_full) = (TailMessages::default(), 0, false);
            while !deadline.has_passed() && !is_full {
                let Ok(fetched) = timeout(deadline.remaining(), fetcher.next()).await else {
                    break;
                };
                for part in fetched? {
                    bytes += self.scan(&part, &mut event).await?;
                }
                is_full = event.messages.len() >= MESSAGES_MAX || bytes > BYTES_MAX;
            }
            if is_full {
                sleep(deadline.remaining()).await;
                let ends = self.ends().await?;
                event.skipped += skipped_offsets(fetcher.positions(), &ends);
                fetcher.assign(ends);
            }
            let has_content = !event.messages.is_empty() || event.skipped > 0;
            if has_content && events.send(TailEvent::Messages(event)).await.is_err() {
                return Ok(());
            }
        }
    }

    async fn ends(&self) -> Result<Offsets, ApiError> {
        let specs: OffsetSpecs = self.keys.iter().map(|key| (key.clone(), LATEST)).collect();
        Ok(self.client.list_offsets(&specs, self.read_committed).await?)
    }

    /// Adds the matching messages to `event`, and returns the size of the batches.
    async fn scan(&self, part: &FetchedPartition, event: &mut TailMessages) -> Result<usize, ApiError> {
        let unreadable = |error: strom_records::RecordError| {
            ApiError::new(
                ErrorKind::Refused,
                format!("{}: cannot read records: {error}", part.key),
            )
        };
        for batch in &part.batches {
            for record in batch.records(DECOMPRESSED_BYTES_MAX).map_err(unreadable)? {
                let record = record.map_err(unreadable)?;
                if record.offset < part.from || !self.search.matches(&record, &self.deserializer).await {
                    continue;
                }
                if event.messages.len() >= MESSAGES_MAX {
                    event.skipped += 1;
                    continue;
                }
                let partition = part.key.partition;
                let message = Message::of(partition, &record, &batch.header, &self.deserializer, LIST_LIMITS);
                event.messages.push(message.await.read_with(self.read_committed));
            }
        }
        Ok(part.batches.iter().map(|batch| batch.header.total_len()).sum())
    }
}

/// Number of offsets between `positions` and `ends`.
fn skipped_offsets(positions: &Offsets, ends: &Offsets) -> i64 {
    let passed = positions.iter().filter_map(|(key, at)| Some(ends.get(key)? - at));
    passed.filter(|offsets| *offsets > 0).sum()
}
