//! `strom bench`: measures the throughput and latency of a cluster.

mod consume;
mod latency;
mod machine;
mod payload;
mod produce;
mod report;

use clap::{Args, Subcommand};
use strom_types::ErrorCode;

use crate::args::{ConnectionArgs, KeyValue, NoConfirmation};
use crate::exit::Error;
use crate::kafka::admin::topic_changes::{NewTopic, create_topic, delete_topic};
use crate::kafka::{Client, KafkaError};
use crate::output::Output;

/// Measure the throughput and latency of a cluster
#[derive(Args, Clone, Debug)]
pub struct BenchArgs {
    #[command(subcommand)]
    verb: BenchVerb,
    #[command(flatten)]
    connect: ConnectionArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum BenchVerb {
    Produce(produce::ProduceArgs),
    Consume(consume::ConsumeArgs),
    Latency(latency::LatencyArgs),
}

/// The topic to use for the measurement
#[derive(Args, Clone, Debug)]
struct BenchTopic {
    /// Topic name; the topic is created if it does not exist
    #[arg(long, short, value_name = "TOPIC", default_value = "strom-bench")]
    topic: String,
    /// Number of partitions if the topic is created
    #[arg(long, short, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(i32).range(1..))]
    partitions: i32,
    /// Number of replicas if the topic is created [default: the cluster's default.replication.factor]
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Topic config if the topic is created; may be repeated
    #[arg(long = "config", short = 'c', value_name = "KEY=VALUE")]
    configs: Vec<KeyValue>,
    /// Delete the topic afterwards if this command has created it
    #[arg(long)]
    delete_topic: bool,
    #[command(flatten)]
    _confirmation: NoConfirmation,
}

impl BenchTopic {
    /// Creates the topic if it does not exist. Returns whether it is new.
    async fn ensure(&self, client: &Client) -> Result<bool, KafkaError> {
        let spec = NewTopic {
            name: &self.topic,
            partitions: Some(self.partitions),
            replication_factor: self.replication_factor,
            configs: self.configs.iter().map(KeyValue::parts).collect(),
            validate_only: false,
        };
        let is_new = match create_topic(client, &spec).await {
            Err(error) if error.code() != Some(ErrorCode::TopicAlreadyExists) => return Err(error),
            created => created.is_ok(),
        };
        client.topic(&self.topic).await.map(|_| is_new)
    }

    /// Deletes a new topic if the user wants that, or else says that its records remain.
    async fn clean_up(&self, client: &Client, output: &mut Output) -> Result<(), Error> {
        let name = &self.topic;
        if self.delete_topic {
            delete_topic(client, name).await?;
            output.note(&format!("deleted the topic {name}"));
        } else {
            output.note(&format!(
                "the topic {name} remains, with its records; to delete it: strom topic delete {name}"
            ));
        }
        Ok(())
    }
}

pub(crate) async fn run(args: BenchArgs, output: &mut Output) -> Result<(), Error> {
    args.connect.apply(output);
    let client = args.connect.client();
    let topic = match &args.verb {
        BenchVerb::Produce(verb) => Some(&verb.topic),
        BenchVerb::Latency(verb) => Some(&verb.topic),
        BenchVerb::Consume(_) => None,
    };
    let new = match topic {
        Some(topic) => topic.ensure(&client).await?.then_some(topic),
        None => None,
    };
    let result = match &args.verb {
        BenchVerb::Produce(verb) => produce::run(verb, &args.connect, output).await,
        BenchVerb::Consume(verb) => consume::run(verb, &args.connect, output).await,
        BenchVerb::Latency(verb) => latency::run(verb, &args.connect, output).await,
    };
    let cleaned = match new {
        Some(topic) => topic.clean_up(&client, output).await,
        None => Ok(()),
    };
    result.and(cleaned)
}
