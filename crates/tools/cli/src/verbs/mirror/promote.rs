//! `strom mirror promote`: makes copies ordinary topics.

use clap::Args;

use super::direct_writes::known_producers;
use super::registry::{check_stopped, is_registry_topic, registry_topic};
use super::source::SourceArgs;
use super::switch::{Switch, SwitchArgs};
use crate::args::ConnectionArgs;
use crate::exit::Error;
use crate::kafka::admin::mirrors::MirrorAction;
use crate::output::Output;

/// Make copies ordinary topics, once they have all records of the source cluster
///
/// Move or stop the producers at the source cluster first. Producers that use this cluster keep running. The command
/// waits until the leaders have observed the source cluster for a minute, and refuses if a producer wrote there. It
/// leaves out the topic of a schema registry, unless --topics has its name.
#[derive(Args, Clone, Debug)]
pub(crate) struct PromoteArgs {
    #[command(flatten)]
    switch: SwitchArgs,
    /// Promote topics although producers may still write to the source cluster directly
    #[arg(long)]
    force: bool,
    /// End promotions that are not complete; these topics follow the source cluster again
    #[arg(long, conflicts_with_all = ["force", "dry_run"])]
    cancel: bool,
    #[command(flatten)]
    source: SourceArgs,
}

pub(super) async fn run(
    args: &PromoteArgs,
    connect: &ConnectionArgs,
    output: &mut Output,
) -> Result<(), Error> {
    let (client, mirror) = (connect.client(), &args.switch.mirror);
    let switch = Switch::of(MirrorAction::Promote, &args.switch, &client).await?;
    if args.cancel {
        switch.cancel().await?;
        output.note(
            "these topics follow the source cluster again, except for partitions that were already promoted",
        );
        return Ok(());
    }
    let switch = switch.without_complete_topics();
    let registry = registry_topic(&client).await?;
    let mut switch = switch.without_registry(&registry, output);
    if !args.force && !switch.topics().is_empty() {
        let mut registries = Vec::from_iter(switch.topics().iter().map(|one| one.topic.as_str()));
        registries.retain(|topic| is_registry_topic(topic, &registry));
        let warning = match args.source.unverified_cluster(mirror, connect) {
            Ok(source) => {
                for topic in registries {
                    Box::pin(source.verify(mirror, &client)).await?;
                    Box::pin(check_stopped(&source, topic)).await?;
                }
                known_producers(&source, &client, mirror, switch.topics(), switch.forwards_writes).await
            }
            Err(error) if !registries.is_empty() => {
                return Err(Error::failed(
                    format!("it is not known whether the old registry has stopped: {error}"),
                    "name the source cluster with --source-config",
                ));
            }
            Err(error) => Some(format!(
                "cannot list the producers of the source cluster: {error}"
            )),
        };
        if let Some(warning) = warning {
            output.note(&warning);
        }
        switch = switch.when_quiet().await?;
    }
    Box::pin(switch.confirm_and_run(output)).await
}
