//! `strom consume`: prints records, with or without a consumer group.

mod decoder;
mod format;
mod group;
mod start;

use std::collections::BTreeSet;
use std::time::Duration;

use clap::{Args, ValueEnum};
use strom_record_filter::Filter;
use strom_records::{MAX_STORED_BATCH_BYTES, Record};
use strom_types::{ErrorCode, Offset};
use tokio::time::Instant;

use self::decoder::{DecodedRecord, Decoder, has_schema_id};
pub(crate) use self::format::text_of;
use self::format::{Template, write_item, write_line};
use self::start::Start;
use crate::args::partition_selection::no_partition;
use crate::args::{ConnectionArgs, RegistryArgs, TimeSpan, TopicNames};
use crate::exit::Error;
use crate::hints::similar_name::with_similar_name;
use crate::interrupt::Interrupts;
use crate::kafka::consume::fetch::{FetchSettings, FetchedPartition, Fetcher};
use crate::kafka::consume::offsets::{EARLIEST, LATEST, OffsetSpecs, Offsets};
use crate::kafka::{Client, KafkaError, TopicPartition};
use crate::output::{Format, Output};

/// Print records, with or without a consumer group
///
/// Without --group, the command reads all partitions, or the selected ones, and commits no offsets. With --group, it
/// joins the group as a classic member with the range assignor and shares the partitions with the other members. It
/// continues at the committed offsets, and commits the offsets of printed records every 5 s and at the end.
#[derive(Args, Clone, Debug)]
pub struct ConsumeArgs {
    #[command(flatten)]
    topics: TopicNames,
    /// For kafka-console-consumer: the names are regular expressions
    #[arg(long, hide = true)]
    regex: bool,
    /// Partitions to read, comma-separated [default: all]
    #[arg(
        long = "partition",
        short,
        value_name = "N",
        value_delimiter = ',',
        conflicts_with = "group"
    )]
    partitions: Vec<i32>,
    /// Position to start at: start, end, an offset, -N (the last N records), 1h (an hour ago), a time such as
    /// 2026-01-31T08:30:00Z, or @MILLISECONDS. With --group, it applies to partitions without a committed offset
    #[arg(
        long,
        visible_alias = "offset",
        value_name = "WHERE",
        default_value = "start",
        allow_hyphen_values = true
    )]
    from: Start,
    /// The same as --from start
    #[arg(long, conflicts_with = "from")]
    from_beginning: bool,
    /// Stop at the end that the partitions have when the command starts, instead of waiting for new records
    #[arg(long, short = 'e')]
    exit_at_end: bool,
    /// Time without new records after which to stop
    #[arg(long, value_name = "TIME")]
    idle_timeout: Option<TimeSpan>,
    /// Wait for new records at the end, which is the default
    #[arg(long, conflicts_with = "exit_at_end")]
    follow: bool,
    /// Maximum number of records to print
    #[arg(long, short = 'n', visible_alias = "count", value_name = "N")]
    max_messages: Option<u64>,
    /// Condition for the records to print, such as 'total > 490 and address.city = "Oslo"'. Fields of the key and
    /// headers begin with key. and header. With --group, the offsets of the other records are committed, too
    #[arg(long, value_name = "CONDITION", value_parser = parse_filter)]
    filter: Option<Filter>,
    /// Consumer group to join, in which offsets are committed
    #[arg(long, short, value_name = "GROUP")]
    group: Option<String>,
    /// With --group: do not commit offsets
    #[arg(long, requires = "group")]
    no_commit: bool,
    /// Isolation level: read_uncommitted also shows records of open and aborted transactions
    #[arg(
        long,
        visible_alias = "isolation-level",
        value_enum,
        default_value = "read_uncommitted"
    )]
    isolation: Isolation,
    /// Format of a record: %t topic, %p partition, %o offset, %k key, %s value, %h headers, %T timestamp in
    /// milliseconds, %D timestamp as a date, %K, %S, %R length of key, value, both; \n \t \0 \xHH; %% a percent sign
    /// [default: %s\n, and on a terminal the key, too]
    #[arg(long, short, value_name = "FORMAT")]
    format: Option<Template>,
    /// Print each record as a line of JSON, like -o json
    #[arg(long, short = 'J')]
    json: bool,
    /// Print keys and values that have a schema id as JSON, with their schema from the registry
    #[arg(long, short)]
    decode: bool,
    #[command(flatten)]
    registry: RegistryArgs,
    #[command(flatten)]
    connect: ConnectionArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Isolation {
    #[value(name = "read_uncommitted", alias = "read-uncommitted")]
    ReadUncommitted,
    #[value(name = "read_committed", alias = "read-committed")]
    ReadCommitted,
}

fn parse_filter(text: &str) -> Result<Filter, String> {
    Filter::parse(text).map_err(|error| format!("at character {}: {}", error.position + 1, error.message))
}

impl ConsumeArgs {
    fn read_committed(&self) -> bool {
        self.isolation == Isolation::ReadCommitted
    }

    fn begin(&self) -> Start {
        if self.from_beginning {
            Start::Earliest
        } else {
            self.from
        }
    }
}

pub(crate) async fn run(mut args: ConsumeArgs, output: &mut Output) -> Result<(), Error> {
    args.connect.apply(output);
    if args.json {
        output.format = Format::Json;
    }
    let client = args.connect.client();
    if args.regex {
        args.topics.expand(&client, false).await?;
    }
    let mut decoder = match args.decode {
        true => Some(Decoder::new(args.registry.open(&args.connect, &client).await?)),
        false => None,
    };
    let printer = Printer::new(&args, decoder.as_mut());
    let result = match &args.group {
        Some(group) => group::run(printer, group, &client, output).await,
        None => without_group(printer, &client, output).await,
    };
    with_similar_name(&client, result).await?;
    decoder.as_ref().map_or(Ok(()), Decoder::finish)
}

/// Prints fetched records, and tracks the offsets of printed ones.
struct Printer<'a> {
    args: &'a ConsumeArgs,
    /// Only with `--decode`.
    decoder: Option<&'a mut Decoder>,
    has_suggested_decode: bool,
    /// The offset after the last printed record, or the position at which the partition was started.
    printed: Offsets,
    read_at: Instant,
    /// The offsets to stop at, without partitions that have reached them.
    ends: Option<Offsets>,
    count: u64,
}

impl<'a> Printer<'a> {
    fn new(args: &'a ConsumeArgs, decoder: Option<&'a mut Decoder>) -> Self {
        Self {
            args,
            decoder,
            has_suggested_decode: false,
            printed: Offsets::new(),
            read_at: Instant::now(),
            ends: None,
            count: 0,
        }
    }

    fn is_done(&self) -> bool {
        let enough = self.args.max_messages.is_some_and(|max| self.count >= max);
        enough || self.ends.as_ref().is_some_and(Offsets::is_empty)
    }

    /// Returns when no record was read for `--idle-timeout`.
    async fn idle(&self) {
        match self.args.idle_timeout {
            Some(limit) => tokio::time::sleep_until(self.read_at + limit.0).await,
            None => std::future::pending().await,
        }
    }

    async fn print(&mut self, fetched: &FetchedPartition, output: &mut Output) -> Result<(), Error> {
        for batch in &fetched.batches {
            let unreadable = |error: strom_records::RecordError| {
                KafkaError::Records(
                    format!("{} at offset {}", fetched.key, batch.header.base_offset),
                    error.to_string(),
                )
            };
            for record in batch.records(MAX_STORED_BATCH_BYTES).map_err(unreadable)? {
                let record = record.map_err(unreadable)?;
                if record.offset < fetched.from || self.is_past_end(&fetched.key, record.offset) {
                    continue;
                }
                if self.is_done() {
                    return Ok(());
                }
                let next = record.offset.saturating_add(1);
                self.print_record(&fetched.key, record, output).await?;
                self.read_at = Instant::now();
                self.printed.insert(fetched.key.clone(), next);
            }
        }
        Ok(())
    }

    async fn print_record(
        &mut self,
        at: &TopicPartition,
        record: Record,
        output: &mut Output,
    ) -> Result<(), Error> {
        let decoded = match &mut self.decoder {
            Some(decoder) => decoder.decode(at, &record, output).await?,
            None => {
                self.suggest_decode(&record, output);
                DecodedRecord::default()
            }
        };
        if let Some(filter) = &self.args.filter
            && !decoded.passes(filter, &record)
        {
            return Ok(());
        }
        self.count += 1;
        if output.format.is_data() {
            return write_item(output, at, &record, &decoded);
        }
        let record = decoded.replace_in(record);
        match &self.args.format {
            Some(format) => format.write(output, at, &record),
            None => write_line(output, &record),
        }
    }

    fn suggest_decode(&mut self, record: &Record, output: &mut Output) {
        if !self.has_suggested_decode && output.terminal().is_some() && has_schema_id(record) {
            self.has_suggested_decode = true;
            output.note("these records have a schema id; add --decode to print them as JSON");
        }
    }

    fn is_past_end(&self, key: &TopicPartition, offset: Offset) -> bool {
        self.ends
            .as_ref()
            .is_some_and(|ends| ends.get(key).is_none_or(|&end| offset >= end))
    }

    /// Stops fetching partitions that were read to their end.
    fn drop_finished(&mut self, fetcher: &mut Fetcher<'_>) {
        let Some(ends) = &mut self.ends else { return };
        let positions = fetcher.positions();
        let finished = |key: &TopicPartition, end: Offset| positions.get(key).is_none_or(|&at| at >= end);
        let done: BTreeSet<TopicPartition> = ends
            .iter()
            .filter(|(key, end)| finished(key, **end))
            .map(|(key, _)| key.clone())
            .collect();
        for key in done {
            ends.remove(&key);
            fetcher.remove(&key);
        }
    }
}

fn fetcher<'a>(args: &ConsumeArgs, client: &'a Client) -> Fetcher<'a> {
    // With -e, wait only briefly for new records. The last offset may be a transaction marker, so the reply has no
    // records.
    let max_wait = Duration::from_millis(if args.exit_at_end { 100 } else { 500 });
    Fetcher::new(
        client,
        FetchSettings {
            read_committed: args.read_committed(),
            max_wait,
            ..Default::default()
        },
    )
}

async fn ends_of(
    args: &ConsumeArgs,
    keys: &[TopicPartition],
    client: &Client,
) -> Result<Option<Offsets>, KafkaError> {
    if !args.exit_at_end {
        return Ok(None);
    }
    let wanted: OffsetSpecs = keys.iter().map(|key| (key.clone(), LATEST)).collect();
    client
        .list_offsets(&wanted, args.read_committed())
        .await
        .map(Some)
}

async fn without_group(mut printer: Printer<'_>, client: &Client, output: &mut Output) -> Result<(), Error> {
    let args = printer.args;
    let keys = chosen(args, client).await?;
    let positions = args.begin().resolve(&keys, args.read_committed(), client).await?;
    printer.read_at = Instant::now();
    printer.ends = ends_of(args, &keys, client).await?;
    let mut fetcher = fetcher(args, client);
    fetcher.assign(positions);
    printer.drop_finished(&mut fetcher);
    let mut interrupts = Interrupts::listen()?;
    while !printer.is_done() {
        let fetched = tokio::select! {
            fetched = fetcher.next() => fetched,
            () = printer.idle() => break,
            () = interrupts.recv() => break,
        };
        match fetched {
            Ok(parts) => {
                for part in &parts {
                    printer.print(part, output).await?;
                }
                output.flush()?;
                printer.drop_finished(&mut fetcher);
            }
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                reset_positions(args, client, &mut fetcher, output).await?;
            }
            Err(error) => return Err(error.into()),
        }
    }
    output.flush()
}

/// All partitions of the topics, or the selected ones.
async fn chosen(args: &ConsumeArgs, client: &Client) -> Result<Vec<TopicPartition>, Error> {
    let mut keys = Vec::new();
    for topic in client.topics(&args.topics.list()).await? {
        if let Some(lacking) = args.partitions.iter().find(|p| !topic.partitions.contains_key(p)) {
            return Err(no_partition(&topic.name, *lacking, topic.partitions.len()));
        }
        keys.extend(
            topic
                .keys()
                .filter(|key| args.partitions.is_empty() || args.partitions.contains(&key.partition)),
        );
    }
    Ok(keys)
}

/// Continues at the nearest existing offset if retention deleted the records at a position, or if the log was
/// truncated below it. If the user chose the offset, it is an error.
async fn reset_positions(
    args: &ConsumeArgs,
    client: &Client,
    fetcher: &mut Fetcher<'_>,
    output: &mut Output,
) -> Result<(), Error> {
    let positions = fetcher.positions().clone();
    let at = |timestamp| {
        positions
            .keys()
            .map(|key| (key.clone(), timestamp))
            .collect::<OffsetSpecs>()
    };
    let starts = client.list_offsets(&at(EARLIEST), false).await?;
    let ends = client.list_offsets(&at(LATEST), false).await?;
    for (key, &offset) in &positions {
        let (start, end) = (
            starts.get(key).copied().unwrap_or(0),
            ends.get(key).copied().unwrap_or(0),
        );
        if (start..=end).contains(&offset) {
            continue;
        }
        if let Start::Offset(asked) = args.begin()
            && asked == offset
        {
            let message = format!("{key} has no offset {offset}: it starts at {start} and ends at {end}");
            return Err(Error::failed(
                message,
                "use --from start, or an offset between them",
            ));
        }
        let nearest = offset.clamp(start, end.max(start));
        output.note(&format!(
            "{key}: offset {offset} does not exist any more, continuing at {nearest}"
        ));
        fetcher.seek(key, nearest);
    }
    Ok(())
}
