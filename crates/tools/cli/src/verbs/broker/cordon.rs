//! `strom broker cordon` and `uncordon`: control whether a broker gets replicas of new partitions (KIP-1066).

use clap::Args;
use strom_operations::reassign::{CORDONED as KEY, cordon, uncordon};

use super::{named_brokers, registered};
use crate::args::node_ids::{NodeIds, Nodes, resolve};
use crate::args::{Confirmation, ConnectionArgs};
use crate::changes::outcome::Outcomes;
use crate::exit::Error;
use crate::kafka::Client;
use crate::kafka::admin::configs::Resource;
use crate::output::Output;

#[derive(Args, Clone, Debug)]
pub struct CordonArgs {
    /// Broker ids: 3, a range 3-5, or 3- for all ids from 3
    #[arg(value_name = "ID", required = true, value_delimiter = ',')]
    ids: Vec<NodeIds>,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    connect: ConnectionArgs,
}

pub(super) async fn run(args: &CordonArgs, cordoned: bool, output: &mut Output) -> Result<(), Error> {
    args.connect.apply(output);
    let client = args.connect.client();
    let ids = resolve(&args.ids, &registered(&client).await?, Nodes::Brokers)?;
    let plan = match cordoned {
        true => format!(
            "to cordon, so that they get no new partitions: {}",
            named_brokers(&ids)
        ),
        false => format!(
            "to uncordon, so that they get new partitions: {}",
            named_brokers(&ids)
        ),
    };
    output.confirm_at_terminal(&plan, args.confirmation.yes)?;
    let mut outcomes = Outcomes::default();
    for id in ids {
        let done = if cordoned { "cordoned" } else { "uncordoned" };
        let result = if cordoned {
            cordon(&client, id).await
        } else {
            uncordon(&client, id).await
        };
        if !cordoned && result.is_ok() && stays_cordoned(&client, id).await {
            output.note(&format!(
                "broker {id} stays cordoned, because {KEY} is set in its configuration file or environment"
            ));
        }
        outcomes.add(&format!("broker {id}"), done, result);
    }
    outcomes.finish(output)
}

/// Whether the broker's configuration file or environment cordons it, which this command cannot change. A broker that
/// does not reply is not asked again.
async fn stays_cordoned(client: &Client, id: i32) -> bool {
    let configs = client
        .describe_configs(&Resource::broker(id))
        .await
        .unwrap_or_default();
    let mut own = configs
        .iter()
        .filter(|config| config.key == KEY && config.source == "static");
    own.any(|config| config.value.as_deref().is_some_and(|value| !value.is_empty()))
}
