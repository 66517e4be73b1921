//! `strom mirror`: copies topics and groups from another Kafka cluster, and moves clients to this one.

mod acl_plan;
mod alter;
mod append_late;
mod check;
mod committed_records;
mod connect_offsets;
mod create;
mod delete;
mod describe;
mod direct_writes;
mod durability;
mod failover;
mod last_values;
mod late_records;
mod move_application;
mod move_registry;
mod names;
mod plan;
mod promote;
mod quotas;
mod recopy;
mod registry;
mod revert;
mod schema_ids;
mod source;
mod switch;
mod topic_table;

use clap::{Args, Subcommand};

use crate::args::ConnectionArgs;
use crate::exit::Error;
use crate::kafka::admin::mirrors::{MIRRORS_LEVEL, STANDBY_MIRRORS_LEVEL};
use crate::kafka::{Client, STROM_VERSION};
use crate::output::Output;
use crate::verbs::features;

const EXAMPLES: &str = "\
Examples:
  strom mirror plan old                            shows what would be copied, and what needs your attention
  strom mirror create old --forward-writes         copies all topics and groups; clients can move at any time
  strom mirror create old --standby                keeps a copy whose groups begin only after a failover
  strom mirror describe old
  strom mirror check old                           compares both clusters
  strom mirror move old --group billing            moves an application here; --back takes it back
  strom mirror promote old --topics orders,clicks  makes copies ordinary topics, which no longer need the source
  strom mirror revert old --topics orders          makes promoted topics follow the source again
  strom mirror move-registry old                   takes over the topic of the source's schema registry
  strom mirror recopy old --topics orders          copies a failed topic again
  strom mirror append-late old --all               appends records that the source got after the promotion
  strom mirror failover old --all                  promotes without the source cluster

Each broker finds the source cluster in /etc/strom/mirrors/NAME.properties: bootstrap.servers, and other client
properties. docs/from-kafka/moving-a-cluster.md describes a whole migration.";

/// Copy topics and groups from another Kafka cluster, with the same offsets
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
pub struct MirrorArgs {
    #[command(subcommand)]
    verb: MirrorVerb,
    #[command(flatten)]
    connect: ConnectionArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum MirrorVerb {
    Plan(plan::PlanArgs),
    Create(create::CreateArgs),
    Alter(alter::AlterArgs),
    #[command(visible_alias = "list", alias = "ls")]
    Describe(describe::DescribeArgs),
    Check(check::CheckArgs),
    Move(move_application::MoveArgs),
    Promote(promote::PromoteArgs),
    Revert(revert::RevertArgs),
    MoveRegistry(move_registry::MoveRegistryArgs),
    Recopy(recopy::RecopyArgs),
    AppendLate(append_late::AppendLateArgs),
    Failover(failover::FailoverArgs),
    Delete(delete::DeleteArgs),
}

pub(crate) async fn run(args: MirrorArgs, output: &mut Output) -> Result<(), Error> {
    args.connect.apply(output);
    let client = args.connect.client();
    if let MirrorVerb::Plan(plan) = &args.verb {
        // A plan can be made before this cluster supports mirrors.
        return plan::run(plan, &args.connect, output).await;
    }
    let (level, feature) = match &args.verb {
        MirrorVerb::Create(create::CreateArgs { standby: true, .. }) | MirrorVerb::Alter(_) => {
            (STANDBY_MIRRORS_LEVEL, "standby mirrors")
        }
        _ => (MIRRORS_LEVEL, "mirrors"),
    };
    require_support(&client, level, feature).await?;
    match &args.verb {
        MirrorVerb::Plan(_) => Ok(()),
        MirrorVerb::Create(create) => Box::pin(create::run(create, &args.connect, output)).await,
        MirrorVerb::Alter(args) => alter::run(args, &client, output).await,
        MirrorVerb::Describe(args) => describe::run(args, &client, output).await,
        MirrorVerb::Check(check) => check::run(check, &args.connect, output).await,
        MirrorVerb::Move(application) => {
            Box::pin(move_application::run(application, &args.connect, output)).await
        }
        MirrorVerb::Promote(promote) => promote::run(promote, &args.connect, output).await,
        MirrorVerb::Revert(args) => revert::run(args, &client, output).await,
        MirrorVerb::MoveRegistry(registry) => {
            Box::pin(move_registry::run(registry, &args.connect, output)).await
        }
        MirrorVerb::Recopy(recopy) => Box::pin(recopy::run(recopy, &args.connect, output)).await,
        MirrorVerb::AppendLate(late) => Box::pin(append_late::run(late, &args.connect, output)).await,
        MirrorVerb::Failover(args) => failover::run(args, &client, output).await,
        MirrorVerb::Delete(delete) => Box::pin(delete::run(delete, &args.connect, output)).await,
    }
}

/// Fails if the cluster does not know the requests. Kafka would only close the connection.
async fn require_support(client: &Client, level: i16, feature: &str) -> Result<(), Error> {
    let features = features::describe(client).await?.features;
    let strom = features.iter().find(|one| one.name == STROM_VERSION);
    match strom.map(|one| one.supported_max) {
        Some(supported) if supported >= level => Ok(()),
        Some(_) => Err(Error::failed(
            format!("the cluster runs a version of Strom without {feature}"),
            "upgrade it first (docs/deploying/upgrading.md)",
        )),
        None => Err(Error::failed(
            "the cluster is not a Strom cluster",
            "connect to the cluster that gets the copies; the source cluster is in its own file",
        )),
    }
}
