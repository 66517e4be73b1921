//! `strom broker`: manages brokers and their replicas.

mod cordon;
mod describe;
mod drain;
mod forget;
mod list;
mod move_replicas;

use std::collections::{BTreeMap, BTreeSet};

use clap::Subcommand;

use self::cordon::CordonArgs;
use self::describe::BrokerDescribeArgs;
use self::drain::DrainArgs;
pub(crate) use self::drain::empty;
use self::forget::ForgetArgs;
pub(crate) use self::forget::{unregister, with_replicas};
use self::list::BrokerListArgs;
use self::move_replicas::MoveReplicasArgs;

use crate::exit::Error;
pub(crate) use crate::kafka::admin::cluster::describe_cluster;
use crate::kafka::{Client, KafkaError};
use crate::output::Output;

/// The administration commands below `strom broker`. They are not part of [`crate::Verb`], since `strom broker` alone
/// starts a broker.
#[derive(Subcommand, Clone, Debug)]
pub enum BrokerVerb {
    /// List the brokers and their addresses
    #[command(visible_alias = "ls")]
    List(BrokerListArgs),
    /// Show the address, partitions and log directories of brokers
    Describe(BrokerDescribeArgs),
    /// Stop placing new partitions on brokers; existing replicas stay
    Cordon(CordonArgs),
    /// Place new partitions on brokers again
    Uncordon(CordonArgs),
    /// Cordon brokers, and move all their replicas to other brokers
    Drain(DrainArgs),
    /// Unregister brokers that were removed permanently and have no replicas
    Forget(ForgetArgs),
    /// Move replicas to another log directory of the same broker
    MoveReplicas(MoveReplicasArgs),
}

pub(crate) async fn run(verb: BrokerVerb, output: &mut Output) -> Result<(), Error> {
    match verb {
        BrokerVerb::List(args) => list::run(&args, output).await,
        BrokerVerb::Describe(args) => describe::run(&args, output).await,
        BrokerVerb::Cordon(args) => cordon::run(&args, true, output).await,
        BrokerVerb::Uncordon(args) => cordon::run(&args, false, output).await,
        BrokerVerb::Drain(args) => Box::pin(drain::run(&args, output)).await,
        BrokerVerb::Forget(args) => forget::run(&args, output).await,
        BrokerVerb::MoveReplicas(args) => move_replicas::run(&args, output).await,
    }
}

/// Such as `broker 3, broker 4`.
fn named_brokers(ids: &BTreeSet<i32>) -> String {
    let names: Vec<String> = ids.iter().map(|id| format!("broker {id}")).collect();
    names.join(", ")
}

/// The registered brokers, including those that are down.
pub(crate) async fn registered(client: &Client) -> Result<BTreeSet<i32>, KafkaError> {
    let brokers = describe_cluster(client).await?.brokers;
    Ok(brokers.iter().map(|broker| broker.broker_id).collect())
}

/// The partitions with a replica on each broker. They may include brokers that were unregistered.
pub(crate) async fn assigned(client: &Client) -> Result<BTreeMap<i32, Vec<String>>, KafkaError> {
    let mut assigned: BTreeMap<i32, Vec<String>> = BTreeMap::new();
    for topic in client.all_topics().await? {
        for (key, partition) in topic.keys().zip(topic.partitions.values()) {
            for id in &partition.replicas {
                assigned.entry(*id).or_default().push(key.to_string());
            }
        }
    }
    Ok(assigned)
}
