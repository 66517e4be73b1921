//! `strom produce`: writes lines of standard input as records.

mod encoder;
mod json;
mod line;
mod summary;

use std::io;

use clap::{Args, ValueEnum};
use futures::FutureExt;
use strom_records::{Codec, Compression, NewRecord};
use tokio::sync::mpsc;
use tokio::time::Instant;

use self::encoder::{EncodeArgs, Encoders};
use self::line::{is_skipped, parse, read_lines};
use self::summary::{Summary, Tally};
use crate::args::partition_selection::no_partition;
use crate::args::{ByteSize, ConnectionArgs, Delay, KeyValue, NoConfirmation, TopicName};
use crate::datetime::Timestamp;
use crate::exit::Error;
use crate::hints::similar_name::with_similar_name;
use crate::kafka::produce::producer::{DeliveredBatch, Producer, ProducerSettings};
use crate::output::Output;
use crate::progress::Progress;

/// Reading pauses while more bytes than this are unacknowledged.
const BUFFER_BYTES: usize = 32 << 20;

/// Write each line of standard input as a record
#[derive(Args, Clone, Debug)]
pub struct ProduceArgs {
    #[command(flatten)]
    topic: TopicName,
    /// Partition to write to [default: by key like the Java client; without keys, the partitions take turns]
    #[arg(long, short, value_name = "N")]
    partition: Option<i32>,
    /// Separator between key and value on each line [default: lines have no keys]
    #[arg(long, short = 'K', value_name = "TEXT", conflicts_with_all = ["key", "json"])]
    key_separator: Option<String>,
    /// Key of every record
    #[arg(long, short, value_name = "TEXT")]
    key: Option<String>,
    /// Header of every record; may be repeated
    #[arg(long = "header", short = 'H', value_name = "NAME=VALUE")]
    headers: Vec<KeyValue>,
    /// Read lines of JSON as `strom consume --json` prints them: {"key":…, "value":…, "headers":{…}, "partition":…,
    /// "timestamp":…}. All fields are optional. A null value is a tombstone, and a value that is not a string is
    /// written as JSON
    #[arg(long, short = 'J')]
    json: bool,
    /// Write an empty value as a tombstone (null)
    #[arg(long, short = 'Z')]
    null_if_empty: bool,
    #[command(flatten)]
    encoding: EncodeArgs,
    /// Replicas that must have a record before it is acknowledged
    #[arg(long, short, value_enum, default_value = "all")]
    acks: Acks,
    /// Compression codec: none, gzip, snappy, lz4 or zstd
    #[arg(long, short = 'z', visible_alias = "compression-codec", value_name = "CODEC", default_value = "none",
        value_parser = codec)]
    compression: Codec,
    /// Maximum size of a batch, before compression
    #[arg(long, value_name = "BYTES", default_value = "64k")]
    batch_size: ByteSize,
    /// Time to wait for more records before a smaller batch is sent
    #[arg(
        long,
        visible_alias = "linger-ms",
        value_name = "TIME",
        default_value = "10ms"
    )]
    linger: Delay,
    /// Disable idempotence, which prevents duplicates with acks=all
    #[arg(long)]
    no_idempotence: bool,
    #[command(flatten)]
    connect: ConnectionArgs,
    #[command(flatten)]
    _confirmation: NoConfirmation,
}

/// The replicas that must have a record before it is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Acks {
    /// No replica
    #[value(name = "0")]
    None,
    /// The leader
    #[value(name = "1")]
    Leader,
    /// Every in-sync replica
    #[value(name = "all", alias = "-1")]
    All,
}

impl Acks {
    pub(crate) fn wire(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Leader => 1,
            Self::All => -1,
        }
    }
}

pub(crate) fn codec(name: &str) -> Result<Codec, String> {
    Codec::from_name(name).ok_or_else(|| format!("{name:?}: expected none, gzip, snappy, lz4 or zstd"))
}

pub(crate) async fn run(args: ProduceArgs, output: &mut Output) -> Result<(), Error> {
    let lines = read_lines(output.take_input(), &args);
    produce(args, lines, output).await
}

async fn produce(
    args: ProduceArgs,
    mut lines: mpsc::Receiver<io::Result<Vec<u8>>>,
    output: &mut Output,
) -> Result<(), Error> {
    args.connect.apply(output);
    let client = args.connect.client();
    let topic = args.topic.get();
    let mut encoders = args.encoding.encoders(topic, &args.connect, &client).await?;
    let begun = Instant::now();
    let mut producer = match Producer::start(&client, topic, settings(&args)).await {
        Ok(producer) => producer,
        Err(error) => return with_similar_name(&client, Err(error.into())).await,
    };
    if let Some(lacking) = args
        .partition
        .filter(|&partition| !producer.has_partition(partition))
    {
        return Err(no_partition(topic, lacking, producer.partition_count()));
    }
    // Progress would appear between the lines that a person types.
    let is_typed = output.is_attended();
    if is_typed {
        output.note(&format!("each line goes to {topic}; Ctrl-D ends"));
    }
    let (mut tally, mut progress) = (Tally::default(), Progress::new("produced", None, output));
    let mut number = 0_u64;
    let mut count = |batch: DeliveredBatch| {
        let (records, bytes) = tally.add(&batch);
        if !is_typed {
            progress.add(records, bytes, output);
        }
    };
    let pumped = pump(
        &args,
        &mut encoders,
        &mut lines,
        &mut producer,
        &mut number,
        &mut count,
    )
    .await;
    progress.finish();
    for warning in encoders.warnings() {
        output.note(&format!("warning: {warning}"));
    }
    if let Err(error) = pumped {
        output.note(&format!(
            "{} of {number} records were written before this error:",
            tally.records
        ));
        // The exit code of a usage error means that nothing was changed.
        return Err(match error {
            Error::Usage(message) if tally.records > 0 => Error::Failed { message, hint: None },
            other => other,
        });
    }
    let summary = Summary {
        topic: topic.to_owned(),
        records: tally.records,
        bytes: tally.bytes,
        elapsed_ms: u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX),
        partitions: tally.partitions.into_values().collect(),
    };
    output.show_summary(&summary)
}

fn settings(args: &ProduceArgs) -> ProducerSettings {
    ProducerSettings {
        acks: args.acks.wire(),
        compression: Compression::of(args.compression),
        batch_bytes: args.batch_size.0,
        linger: args.linger.0,
        requests_in_flight: 5,
        idempotent: args.acks == Acks::All && !args.no_idempotence,
        delivery_timeout: args.connect.timeout(),
    }
}

/// Sends all lines, and waits for the last acknowledgement. An invalid line ends the input, but the records before it
/// are still delivered.
async fn pump(
    args: &ProduceArgs,
    encoders: &mut Encoders,
    lines: &mut mpsc::Receiver<io::Result<Vec<u8>>>,
    producer: &mut Producer<'_>,
    number: &mut u64,
    on_delivery: &mut impl FnMut(DeliveredBatch),
) -> Result<(), Error> {
    let (mut failure, mut line_number) = (None, 0_u64);
    loop {
        tokio::select! {
            biased;
            line = lines.recv(), if producer.buffered_bytes() < BUFFER_BYTES => {
                let Some(line) = line else { break };
                let line = match line {
                    Ok(line) => line,
                    Err(source) => {
                        failure = Some(Error::Input { what: "cannot read the input".to_owned(), source });
                        break;
                    }
                };
                line_number += 1;
                if is_skipped(&line, args) {
                    continue;
                }
                if let Err(error) = push(args, encoders, line, producer, line_number) {
                    failure = Some(error);
                    break;
                }
                *number += 1;
                // Also handle replies while there is always more input.
                if (*number).is_multiple_of(64) {
                    tokio::task::yield_now().await;
                    if let Some(batches) = producer.poll().now_or_never() {
                        batches?.into_iter().for_each(&mut *on_delivery);
                    }
                }
            }
            batches = producer.poll() => batches?.into_iter().for_each(&mut *on_delivery),
        }
    }
    producer.flush(on_delivery).await?;
    failure.map_or(Ok(()), Err)
}

fn push(
    args: &ProduceArgs,
    encoders: &mut Encoders,
    line: Vec<u8>,
    producer: &mut Producer<'_>,
    number: u64,
) -> Result<(), Error> {
    let record =
        parse(line, args, encoders).map_err(|error| Error::Usage(format!("line {number}: {error}")))?;
    let partition = record
        .partition
        .unwrap_or_else(|| producer.choose(record.key.as_deref()));
    if !producer.has_partition(partition) {
        let Error::Usage(message) = no_partition(args.topic.get(), partition, producer.partition_count())
        else {
            return Ok(());
        };
        return Err(Error::Usage(format!("line {number}: {message}")));
    }
    let headers: Vec<(&[u8], Option<&[u8]>)> = record
        .headers
        .iter()
        .map(|(name, value)| (name.as_slice(), value.as_deref()))
        .collect();
    let new = NewRecord {
        timestamp: record.timestamp.unwrap_or_else(|| Timestamp::now().0),
        key: record.key.as_deref(),
        value: record.value.as_deref(),
        headers: &headers,
    };
    producer
        .push(partition, &new, Instant::now())
        .map_err(Error::from)
}
