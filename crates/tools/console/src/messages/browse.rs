//! Reads a page of messages, starting at the newest or oldest one, until the page is full or its time is over.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use strom_kafka_client::consume::fetch::{FetchSettings, FetchedPartition, Fetcher};
use strom_kafka_client::consume::offsets::{EARLIEST, LATEST, OffsetSpecs, Offsets};
use strom_kafka_client::{Client, Deadline, TopicPartition};
use strom_records::{BatchHeader, Record};
use strom_types::{ErrorCode, Offset};
use tokio::time::timeout;

use super::DECOMPRESSED_BYTES_MAX;
use super::deserializer::Deserializer;
use super::message::{LIST_LIMITS, Message};
use super::outcome::find_outcomes;
use super::partition_reader::{Order, PartitionReader, Window};
use super::search::Search;
use crate::error::{ApiError, ErrorKind};

/// Maximum time for one page. The next page continues where this one stopped.
const TIME_MAX: Duration = Duration::from_secs(2);
const BYTES_MAX: u64 = 64 << 20;
/// Target size of one round over all partitions, estimated from the average size of the records so far.
const ROUND_BYTES: u64 = 8 << 20;
const PARTITIONS_MAX: usize = 1000;

/// Where to start.
#[derive(Clone, Debug)]
pub(crate) enum Start {
    /// At the newest or oldest message, depending on the order.
    Edge,
    Offset(Offset),
    /// In milliseconds.
    Time(i64),
    /// Where the previous page ended, by partition.
    Cursor(BTreeMap<i32, Offset>),
}

/// Limits for the time of a record, in milliseconds.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TimeRange {
    pub(crate) since: Option<i64>,
    /// Records of this time are not included.
    pub(crate) until: Option<i64>,
}

impl TimeRange {
    fn contains(self, time: i64) -> bool {
        self.since.is_none_or(|since| time >= since) && self.until.is_none_or(|until| time < until)
    }
}

pub(crate) struct BrowseRequest<'a> {
    pub(crate) client: &'a Client,
    pub(crate) topic: &'a str,
    /// All partitions if this is empty.
    pub(crate) partitions: Vec<i32>,
    pub(crate) order: Order,
    pub(crate) read_committed: bool,
    pub(crate) start: Start,
    pub(crate) times: TimeRange,
    pub(crate) limit: usize,
    pub(crate) search: Search,
    pub(crate) deserializer: Deserializer,
}

#[derive(Debug, Serialize)]
pub(crate) struct MessagePage {
    pub(crate) messages: Vec<Message>,
    /// Where the next page starts.
    pub(crate) cursor: Option<String>,
    pub(crate) end: bool,
    scanned: ScanProgress,
    /// Partitions without a leader.
    unavailable: Vec<i32>,
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
struct ScanProgress {
    records: u64,
    bytes: u64,
}

/// Parses `partition:offset,…`.
pub(crate) fn cursor_of(text: &str) -> Result<BTreeMap<i32, Offset>, ApiError> {
    let pair = |pair: &str| {
        let (partition, offset) = pair.split_once(':')?;
        Some((partition.parse().ok()?, offset.parse().ok()?))
    };
    let pairs = text.split(',').map(pair);
    pairs
        .collect::<Option<_>>()
        .ok_or_else(|| ApiError::bad_request("invalid cursor"))
}

pub(crate) async fn browse(request: &BrowseRequest<'_>) -> Result<MessagePage, ApiError> {
    let (mut readers, unavailable) = request.readers().await?;
    let deadline = Deadline::after(TIME_MAX);
    let mut scanned = ScanProgress::default();
    // Start with a small window, because the first messages are often enough.
    let mut window = i64::try_from((2 * request.limit).div_ceil(readers.len().max(1))).unwrap_or(i64::MAX);
    while !deadline.has_passed() && scanned.bytes < BYTES_MAX {
        let before = deadline.remaining();
        let open = request.open_readers(&readers);
        if open.is_empty()
            || !request
                .round(&mut readers, &open, window, deadline, &mut scanned)
                .await?
        {
            break;
        }
        let record_bytes = (scanned.bytes / scanned.records.max(1)).max(1);
        let room = ROUND_BYTES / record_bytes / u64::try_from(open.len()).unwrap_or(u64::MAX);
        // Only read more at once if there is enough time to search it.
        let took = before.saturating_sub(deadline.remaining());
        let growth = if took * 4 < deadline.remaining() { 4 } else { 1 };
        window = window
            .saturating_mul(growth)
            .min(i64::try_from(room).unwrap_or(i64::MAX))
            .max(1);
    }
    if scanned.records == 0 && deadline.has_passed() {
        let message = format!("the partition leaders of {} do not respond", request.topic);
        return Err(ApiError::new(ErrorKind::Timeout, message));
    }
    let mut messages = merge(&mut readers, request.limit);
    if !request.read_committed {
        let transactions = messages
            .iter_mut()
            .flat_map(|message| &mut message.transaction)
            .collect();
        find_outcomes(request.client, request.topic, transactions).await;
    }
    let left = readers
        .iter()
        .filter_map(|(partition, reader)| Some(format!("{partition}:{}", reader.cursor()?)));
    let left: Vec<String> = left.collect();
    Ok(MessagePage {
        messages,
        end: left.is_empty(),
        cursor: (!left.is_empty()).then(|| left.join(",")),
        scanned,
        unavailable,
    })
}

/// Merges the messages of all readers, and returns the first ones.
fn merge(readers: &mut BTreeMap<i32, PartitionReader>, limit: usize) -> Vec<Message> {
    let mut messages = Vec::new();
    while messages.len() < limit {
        let next = readers
            .values_mut()
            .filter(|reader| reader.first().is_some())
            .min_by_key(|reader| reader.first());
        match next.and_then(PartitionReader::take_first) {
            Some(message) => messages.push(message),
            None => break,
        }
    }
    messages
}

impl BrowseRequest<'_> {
    /// A reader for each requested partition, and the partitions without a leader.
    async fn readers(&self) -> Result<(BTreeMap<i32, PartitionReader>, Vec<i32>), ApiError> {
        let topic = self.client.topic(self.topic).await?;
        if let Some(missing) = self
            .partitions
            .iter()
            .find(|id| !topic.partitions.contains_key(id))
        {
            let message = format!("{} has no partition {missing}", self.topic);
            return Err(ApiError::new(ErrorKind::NotFound, message));
        }
        let is_wanted = |id: &i32| match &self.start {
            Start::Cursor(cursor) => cursor.contains_key(id),
            _ => self.partitions.is_empty() || self.partitions.contains(id),
        };
        let wanted: Vec<TopicPartition> = topic.led_keys().filter(|key| is_wanted(&key.partition)).collect();
        if wanted.len() > PARTITIONS_MAX {
            return Err(ApiError::bad_request(format!(
                "select at most {PARTITIONS_MAX} partitions"
            )));
        }
        let leaderless = topic
            .partitions
            .iter()
            .filter(|(id, view)| view.leader < 0 && is_wanted(id));
        let unavailable = leaderless.map(|(id, _)| *id).collect();
        let (starts, ends) = self.bounds(&wanted).await?;
        let by_time = match self.start {
            Start::Time(ms) => self.offsets_at(&wanted, ms, &ends).await?,
            _ => Offsets::new(),
        };
        let reader = |key: &TopicPartition| {
            let start = starts.get(key).copied().unwrap_or(0);
            let end = ends.get(key).copied().unwrap_or(0).max(start);
            let from = match &self.start {
                Start::Edge => None,
                Start::Offset(offset) => Some(*offset),
                Start::Time(_) => by_time.get(key).copied(),
                Start::Cursor(cursor) => cursor.get(&key.partition).copied(),
            };
            let from = from.map(|offset| offset.clamp(start, end));
            let unread = match self.order {
                Order::Newest => start..from.unwrap_or(end),
                Order::Oldest => from.unwrap_or(start)..end,
            };
            (key.partition, PartitionReader::new(self.order, unread))
        };
        Ok((wanted.iter().map(reader).collect(), unavailable))
    }

    /// The offsets between which records of the requested times are.
    async fn bounds(&self, of: &[TopicPartition]) -> Result<(Offsets, Offsets), ApiError> {
        let mut ends = self.offsets(of, LATEST).await?;
        let starts = match self.times.since {
            Some(since) => self.offsets_at(of, since, &ends).await?,
            None => self.offsets(of, EARLIEST).await?,
        };
        if let Some(until) = self.times.until {
            ends = self.offsets_at(of, until, &ends).await?;
        }
        Ok((starts, ends))
    }

    /// The first offsets at or after a time, or those in `ends` if all records are older.
    async fn offsets_at(&self, of: &[TopicPartition], ms: i64, ends: &Offsets) -> Result<Offsets, ApiError> {
        let mut found = self.offsets(of, ms).await?;
        for (key, offset) in &mut found {
            if *offset < 0 {
                *offset = ends.get(key).copied().unwrap_or(0);
            }
        }
        Ok(found)
    }

    async fn offsets(&self, of: &[TopicPartition], timestamp: i64) -> Result<Offsets, ApiError> {
        let specs: OffsetSpecs = of.iter().map(|key| (key.clone(), timestamp)).collect();
        Ok(self.client.list_offsets(&specs, self.read_committed).await?)
    }

    /// The partitions whose unread messages may still belong on this page.
    fn open_readers(&self, readers: &BTreeMap<i32, PartitionReader>) -> Vec<i32> {
        let mut ranks: Vec<i64> = readers.values().flat_map(PartitionReader::ranks).collect();
        let last = match self.limit.checked_sub(1) {
            Some(at) if at < ranks.len() => *ranks.select_nth_unstable(at).1,
            _ => i64::MAX,
        };
        let is_open = |reader: &PartitionReader| reader.has_unread() && reader.reached < last;
        readers
            .iter()
            .filter(|(_, reader)| is_open(reader))
            .map(|(id, _)| *id)
            .collect()
    }

    /// Reads the next window of each partition in `open`. Returns false if there was not enough time.
    async fn round(
        &self,
        readers: &mut BTreeMap<i32, PartitionReader>,
        open: &[i32],
        len: i64,
        deadline: Deadline,
        scanned: &mut ScanProgress,
    ) -> Result<bool, ApiError> {
        let mut windows: BTreeMap<i32, Window> = BTreeMap::new();
        for id in open {
            windows.extend(
                readers
                    .get(id)
                    .map(|reader| (*id, reader.window(len, self.limit))),
            );
        }
        let mut fetcher = Fetcher::new(self.client, settings(len, scanned, self.read_committed));
        let key = |id: &i32| TopicPartition::new(self.topic, *id);
        fetcher.assign(
            windows
                .iter()
                .map(|(id, window)| (key(id), window.range.start))
                .collect(),
        );
        'reading: while !fetcher.positions().is_empty() {
            let fetched = match timeout(deadline.remaining(), fetcher.next()).await {
                Err(_) => break,
                // Retention has deleted these messages. The next request starts at the oldest one that is left.
                Ok(Err(error)) if error.code() == Some(ErrorCode::OffsetOutOfRange) => break,
                Ok(fetched) => fetched?,
            };
            for part in fetched {
                let Some(window) = windows.get_mut(&part.key.partition) else {
                    continue;
                };
                if !self.scan(&part, window, deadline, scanned).await? {
                    break 'reading;
                }
                let next = fetcher.positions().get(&part.key).copied();
                window.skip_to(next.unwrap_or(part.from));
                if window.is_done() {
                    fetcher.remove(&part.key);
                }
            }
        }
        let is_complete = windows.values().all(Window::is_done);
        for (id, window) in windows {
            if let Some(reader) = readers.get_mut(&id) {
                reader.close(window);
            }
        }
        Ok(is_complete)
    }

    /// Searches the fetched records. Returns false if there was not enough time.
    async fn scan(
        &self,
        part: &FetchedPartition,
        window: &mut Window,
        deadline: Deadline,
        scanned: &mut ScanProgress,
    ) -> Result<bool, ApiError> {
        let unreadable = |error: strom_records::RecordError| {
            ApiError::new(
                ErrorKind::Refused,
                format!("{}: cannot read records: {error}", part.key),
            )
        };
        for batch in &part.batches {
            if window.is_done() || batch.header.base_offset >= window.range.end {
                break;
            }
            if deadline.has_passed() && scanned.records > 0 {
                return Ok(false);
            }
            scanned.bytes += u64::try_from(batch.header.total_len()).unwrap_or(0);
            for record in batch.records(DECOMPRESSED_BYTES_MAX).map_err(unreadable)? {
                let record = record.map_err(unreadable)?;
                if !window.range.contains(&record.offset) {
                    continue;
                }
                scanned.records += 1;
                // Times do not always increase with the offsets, because producers can set them.
                let is_wanted = self.times.contains(record.timestamp)
                    && self.search.matches(&record, &self.deserializer).await;
                let message = match is_wanted {
                    true => Some(self.message(part.key.partition, &record, &batch.header).await),
                    false => None,
                };
                window.add(record.offset, record.timestamp, message);
            }
        }
        Ok(true)
    }

    async fn message(&self, partition: i32, record: &Record, batch: &BatchHeader) -> Message {
        let message = Message::of(partition, record, batch, &self.deserializer, LIST_LIMITS).await;
        message.read_with(self.read_committed)
    }
}

/// Limits each fetch to the expected size of a window, because records after the window are discarded.
fn settings(window: i64, scanned: &ScanProgress, read_committed: bool) -> FetchSettings {
    let record_bytes = scanned.bytes.checked_div(scanned.records).unwrap_or(1 << 10);
    let expected = u64::try_from(window).unwrap_or(0).saturating_mul(record_bytes);
    FetchSettings {
        read_committed,
        max_wait: Duration::from_millis(100),
        max_bytes: 8 << 20,
        partition_max_bytes: i32::try_from(expected.clamp(64 << 10, 1 << 20)).unwrap_or(1 << 20),
    }
}
