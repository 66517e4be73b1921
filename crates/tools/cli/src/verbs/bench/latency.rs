//! `strom bench latency`: measures the time from when a record is due until it is acknowledged, and until it is
//! consumed.

use std::time::Duration;

use clap::Args;
use serde::Serialize;
use strom_records::{MAX_DECOMPRESSED_BYTES, NewRecord};
use tokio::time::{Instant, sleep_until};
use uuid::Uuid;

use super::BenchTopic;
use super::payload::Payload;
use super::produce::ProducerFlags;
use super::report::{Latencies, Report, Throughput};
use crate::args::{ByteSize, ConnectionArgs, TimeSpan};
use crate::datetime::Timestamp;
use crate::exit::Error;
use crate::interrupt::Interrupts;
use crate::kafka::consume::fetch::{FetchSettings, FetchedPartition, Fetcher};
use crate::kafka::consume::offsets::{LATEST, OffsetSpecs};
use crate::kafka::produce::producer::{DeliveredBatch, Producer};
use crate::kafka::{Client, KafkaError};
use crate::output::Output;
use crate::progress::Progress;

/// Size of the id of the run and the number of the record, with which each value starts.
const MARK_BYTES: usize = 24;

/// Measure the latency at a steady rate, until records are acknowledged and until they are consumed. The latency
/// starts when a record is due, even if it is sent late
#[derive(Args, Clone, Debug)]
pub(crate) struct LatencyArgs {
    #[command(flatten)]
    pub(super) topic: BenchTopic,
    /// Records per second
    #[arg(long, visible_alias = "throughput", value_name = "N", default_value_t = 1000,
        value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    rate: u64,
    /// Duration of the measurement, after the warm-up
    #[arg(long, short, value_name = "TIME", default_value = "10s")]
    duration: TimeSpan,
    /// Duration of the warm-up
    #[arg(long, value_name = "TIME", default_value = "2s")]
    warmup: TimeSpan,
    /// Size of each value in bytes, at least 24
    #[arg(long, short = 's', value_name = "BYTES", default_value = "1k", value_parser = record_size)]
    record_size: ByteSize,
    #[command(flatten)]
    how: ProducerFlags,
}

fn record_size(text: &str) -> Result<ByteSize, String> {
    let size: ByteSize = text.parse()?;
    match size.0 < MARK_BYTES {
        true => Err(format!("expected at least {MARK_BYTES} bytes")),
        false => Ok(size),
    }
}

#[derive(Serialize)]
struct Settings {
    rate: u64,
    acks: i16,
    compression: &'static str,
    record_size: usize,
    linger_ms: u64,
    warmup_ms: u64,
    partitions: usize,
}

/// The state of a run.
struct LatencyRun {
    id: Uuid,
    begun: Instant,
    warm_from: Instant,
    rate: u64,
    total: u64,
    sent: u64,
    consumed: u64,
    measured: u64,
    measured_bytes: u64,
    acks: Latencies,
    end_to_end: Latencies,
}

impl LatencyRun {
    fn due(&self, number: u64) -> Instant {
        let nanos = u128::from(number) * 1_000_000_000 / u128::from(self.rate);
        self.begun + Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    fn is_complete(&self) -> bool {
        self.consumed >= self.total
    }

    fn acknowledged(&mut self, batch: &DeliveredBatch) {
        for stamp in batch.stamps.iter().filter(|&&stamp| stamp >= self.warm_from) {
            self.acks.record(batch.acked.saturating_duration_since(*stamp));
        }
    }

    /// Counts the fetched records that belong to this run.
    fn received(&mut self, fetched: &FetchedPartition, now: Instant) -> Result<u64, KafkaError> {
        let before = self.consumed;
        let unreadable = |error: strom_records::RecordError| {
            KafkaError::Records(fetched.key.to_string(), error.to_string())
        };
        for batch in &fetched.batches {
            for record in batch.records(MAX_DECOMPRESSED_BYTES).map_err(unreadable)? {
                let value = record.map_err(unreadable)?.value.unwrap_or_default();
                let Some(number) = self.number_of(&value) else {
                    continue;
                };
                self.consumed += 1;
                let due = self.due(number);
                if due >= self.warm_from {
                    self.measured += 1;
                    self.measured_bytes += value.len() as u64;
                    self.end_to_end.record(now.saturating_duration_since(due));
                }
            }
        }
        Ok(self.consumed - before)
    }

    fn number_of(&self, value: &[u8]) -> Option<u64> {
        let rest = value.strip_prefix(self.id.as_bytes().as_slice())?;
        rest.first_chunk().map(|bytes| u64::from_be_bytes(*bytes))
    }
}

pub(super) async fn run(
    args: &LatencyArgs,
    connect: &ConnectionArgs,
    output: &mut Output,
) -> Result<(), Error> {
    let client = connect.client();
    let settings = args.how.settings(connect.timeout());
    let mut producer = Producer::start(&client, &args.topic.topic, settings.clone()).await?;
    let mut fetcher = tail(&args.topic.topic, &client).await?;
    let millis = |span: TimeSpan| u64::try_from(span.0.as_millis()).unwrap_or(u64::MAX);
    let total = args
        .rate
        .saturating_mul(millis(args.duration).saturating_add(millis(args.warmup)))
        / 1000;
    let begun = Instant::now();
    let mut run_state = LatencyRun {
        id: Uuid::new_v4(),
        begun,
        warm_from: begun + args.warmup.0,
        rate: args.rate,
        total,
        sent: 0,
        consumed: 0,
        measured: 0,
        measured_bytes: 0,
        acks: Latencies::new()?,
        end_to_end: Latencies::new()?,
    };
    follow(
        &mut run_state,
        &mut producer,
        &mut fetcher,
        args,
        connect.timeout(),
        output,
    )
    .await?;
    let shown = Settings {
        rate: args.rate,
        acks: settings.acks,
        compression: settings.compression.codec.name(),
        record_size: args.record_size.0,
        linger_ms: u64::try_from(settings.linger.as_millis()).unwrap_or(u64::MAX),
        warmup_ms: millis(args.warmup),
        partitions: producer.partition_count(),
    };
    let elapsed = Instant::now().saturating_duration_since(run_state.warm_from);
    let throughput = Throughput::of(run_state.measured, run_state.measured_bytes, elapsed);
    let mut report = Report::new("latency", connect.servers(), &args.topic.topic, shown, throughput);
    report.ack_latency_ms = if settings.acks == 0 {
        None
    } else {
        run_state.acks.percentiles()
    };
    report.end_to_end_latency_ms = run_state.end_to_end.percentiles();
    output.show(&report)
}

/// A fetcher that starts at the current end of the topic.
async fn tail<'a>(topic: &str, client: &'a Client) -> Result<Fetcher<'a>, KafkaError> {
    let keys = client.topic(topic).await?;
    let wanted: OffsetSpecs = keys.keys().map(|key| (key, LATEST)).collect();
    let mut fetcher = Fetcher::new(client, FetchSettings::default());
    fetcher.assign(client.list_offsets(&wanted, false).await?);
    Ok(fetcher)
}

async fn follow(
    run_state: &mut LatencyRun,
    producer: &mut Producer<'_>,
    fetcher: &mut Fetcher<'_>,
    args: &LatencyArgs,
    time_limit: Duration,
    output: &mut Output,
) -> Result<(), Error> {
    let mut payload = Payload::new(args.record_size.0 - MARK_BYTES);
    let mut progress = Progress::new("carried", Some(run_state.total), output);
    let mut interrupts = Interrupts::listen()?;
    let give_up = run_state.due(run_state.total) + time_limit;
    while !run_state.is_complete() {
        let due = run_state.due(run_state.sent);
        tokio::select! {
            fetched = fetcher.next() => {
                let now = Instant::now();
                for part in &fetched? {
                    let count = run_state.received(part, now)?;
                    progress.add(count, count * args.record_size.0 as u64, output);
                }
            }
            batches = producer.poll() => batches?.iter().for_each(|batch| run_state.acknowledged(batch)),
            () = sleep_until(due), if run_state.sent < run_state.total => {
                send_due(run_state, producer, &mut payload)?;
            }
            () = sleep_until(give_up) => {
                let missing = run_state.total - run_state.consumed;
                progress.finish();
                return Err(Error::failed(
                    format!("{missing} of {} records did not arrive within {time_limit:?}", run_state.total),
                    "reduce --rate, or check the logs of the servers",
                ));
            }
            () = interrupts.recv() => break,
        }
    }
    // The last acknowledgements may arrive after the records are consumed.
    producer.flush(|batch| run_state.acknowledged(&batch)).await?;
    progress.finish();
    Ok(())
}

fn send_due(
    run_state: &mut LatencyRun,
    producer: &mut Producer<'_>,
    payload: &mut Payload,
) -> Result<(), KafkaError> {
    let timestamp = Timestamp::now().0;
    while run_state.sent < run_state.total && run_state.due(run_state.sent) <= Instant::now() {
        let mark = run_state.sent.to_be_bytes();
        let value = [run_state.id.as_bytes().as_slice(), &mark, payload.next()].concat();
        let record = NewRecord {
            timestamp,
            value: Some(&value),
            ..Default::default()
        };
        // The number is the key, so that the records use all partitions.
        let partition = producer.choose(Some(&mark));
        producer.push(partition, &record, run_state.due(run_state.sent))?;
        run_state.sent += 1;
    }
    Ok(())
}
