//! `strom topic elect-leader`: starts leader elections.

use std::collections::BTreeMap;

use clap::Args;
use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::elect_leaders_request::TopicPartitions;
use strom_kafka_codec::messages::{ElectLeadersRequest, ElectLeadersResponse};
use strom_types::ErrorCode;

use crate::changes::outcome::Outcomes;
use crate::exit::Error;
use crate::kafka::{Client, Deadline, KafkaError, Target, TopicPartition};
use crate::output::Output;

/// The election types of the protocol.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// Elect the preferred replicas as leaders, or with --unclean the live replica with the best log
#[derive(Args, Clone, Debug)]
pub(crate) struct ElectLeaderArgs {
    /// Topic name; all topics if none is given
    #[arg(value_name = "TOPIC")]
    topic: Option<String>,
    /// Partitions of the topic, comma-separated [default: all]
    #[arg(long = "partition", short = 'p', value_name = "N", value_delimiter = ',', requires = "topic",
        value_parser = clap::value_parser!(i32).range(0..))]
    partitions: Vec<i32>,
    /// Allow replicas that are not in sync to become leaders; records that they lack are lost
    #[arg(long)]
    unclean: bool,
    /// Do not ask for confirmation; without --unclean and a terminal, this is the default
    #[arg(long, short)]
    yes: bool,
}

pub(super) async fn run(args: &ElectLeaderArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let whose = args.topic.as_deref().unwrap_or("every topic");
    match args.unclean {
        true => output.confirm(
            &format!(
                "to elect leaders that may lack acknowledged records, for leaderless partitions of: {whose}\n\
                 If a broker is down or has started without its volume, first start it with its volume. Its log can then \
                 be elected."
            ),
            args.yes,
        )?,
        false => output.confirm_at_terminal(
            &format!("to elect the preferred replicas as leaders of: {whose}"),
            args.yes,
        )?,
    }
    let chosen = match &args.topic {
        Some(topic) => Some(partitions_of(args, topic, client).await?),
        None => None,
    };
    let election_type = if args.unclean { UNCLEAN } else { PREFERRED };
    let response = elect(client, election_type, chosen.map(|chosen| vec![chosen])).await?;
    let mut outcomes = Outcomes::default();
    for topic in &response.replica_election_results {
        for result in &topic.partition_result {
            let name = TopicPartition::new(topic.topic.as_str(), result.partition_id).to_string();
            let message = result.error_message.as_deref();
            match KafkaError::from_code(name.as_str(), result.error_code, message) {
                None => {
                    if let Some(message) = message.filter(|text| args.unclean && !text.is_empty()) {
                        output.note(&format!("{name}: {message}"));
                    }
                    outcomes.add(&name, "elected", Ok(()));
                }
                Some(error) if error.code() == Some(ErrorCode::ElectionNotNeeded) => {
                    outcomes.add(&name, "not needed", Ok(()));
                }
                Some(error) => outcomes.add(&name, "failed", Err(error)),
            }
        }
    }
    outcomes.finish(output)
}

/// Elects leaders for these partitions, or for all partitions.
async fn elect(
    client: &Client,
    election_type: i8,
    chosen: Option<Vec<TopicPartitions>>,
) -> Result<ElectLeadersResponse, KafkaError> {
    let build = |_: i16, deadline: Deadline| ElectLeadersRequest {
        election_type,
        topic_partitions: chosen.clone(),
        timeout_ms: deadline.remaining_ms(),
    };
    let subject = "electing leaders";
    let failure = |response: &ElectLeadersResponse| KafkaError::from_code(subject, response.error_code, None);
    client.request_ok(Target::Any, subject, build, failure).await
}

/// Elects the preferred replicas as leaders. If that is not possible yet, the cluster does it later.
pub(crate) async fn prefer_leaders(client: &Client, partitions: &[TopicPartition]) -> Result<(), KafkaError> {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for key in partitions {
        topics.entry(&key.topic).or_default().push(key.partition);
    }
    let chosen = topics.into_iter().map(|(topic, partitions)| TopicPartitions {
        topic: ByteStr::from(topic.to_owned()),
        partitions,
    });
    if !partitions.is_empty() {
        elect(client, PREFERRED, Some(chosen.collect())).await?;
    }
    Ok(())
}

async fn partitions_of(
    args: &ElectLeaderArgs,
    topic: &str,
    client: &Client,
) -> Result<TopicPartitions, KafkaError> {
    let partitions = if args.partitions.is_empty() {
        client.topic(topic).await?.partitions.into_keys().collect()
    } else {
        args.partitions.clone()
    };
    Ok(TopicPartitions {
        topic: ByteStr::from(topic.to_owned()),
        partitions,
    })
}
