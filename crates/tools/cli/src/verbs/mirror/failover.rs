//! `strom mirror failover`: makes copies ordinary topics without the source cluster.

use std::time::Duration;

use clap::Args;
use serde::Serialize;
use strom_config::SCHEMAS_TOPIC;
use strom_operations::mirror_status::{TopicStatus, state_of};
use strom_types::quantity;

use super::connect_offsets;
use super::registry::registry_topic;
use super::source::enforced_acls;
use super::switch::{Switch, SwitchArgs, describe};
use crate::exit::Error;
use crate::kafka::Client;
use crate::kafka::admin::mirrors::MirrorAction;
use crate::output::{Block, Output, View, or_dash};

/// A failover does not wait longer for a check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
const MISSING_OUTPUT: &str = "note: a group's offsets may be copied further than its output, for example if the output's \
                              topic has failed or is far behind. To produce that output again, set each partition of \
                              the group back to an offset before which all output is committed here. If that is \
                              unknown, use the earliest offset";
const OLD_ACLS: &str = "note: ACLs are copied only when `strom mirror create` runs. Those that the source has added or \
                        revoked since then may differ here. Review them with `strom acl list`";

/// Make copies ordinary topics without the source cluster, with the records that are here
///
/// Open transactions are aborted. Groups that wait for these topics begin with the offsets that were copied last, also
/// in a standby mirror. Stop their members in the source cluster first, if they still run. The command shows how many
/// records may be missing.
#[derive(Args, Clone, Debug)]
pub(crate) struct FailoverArgs {
    #[command(flatten)]
    switch: SwitchArgs,
}

/// What a failover may lose.
#[derive(Serialize)]
#[serde(transparent)]
struct Failover {
    topics: Vec<TopicStatus>,
}

impl View for Failover {
    fn blocks(&self) -> Vec<Block> {
        let rows = self.topics.iter().map(|topic| {
            let seconds = topic.lag_seconds.map(|seconds| format!("{seconds} s ago"));
            vec![
                topic.topic.clone(),
                topic.partitions.to_string(),
                or_dash(topic.lag_records),
                or_dash(seconds),
            ]
        });
        vec![Block::table(
            &["TOPIC", "PARTITIONS", "KNOWN TO BE MISSING", "LAST COMPLETE"],
            rows.collect(),
        )]
    }
}

pub(super) async fn run(args: &FailoverArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let switch = Switch::of(MirrorAction::FailOver, &args.switch, client).await?;
    let copies = switch.topics().iter().map(TopicStatus::of_copy);
    output.show(&Failover {
        topics: copies.collect(),
    })?;
    if let Some(text) = schemas_lag(&args.switch.mirror, client).await {
        output.note(&text);
    }
    for text in Box::pin(connect_offsets::warnings(client, switch.topics(), CHECK_TIMEOUT)).await {
        output.note(&text);
    }
    output.note(MISSING_OUTPUT);
    let acls = enforced_acls(&client.with_own_connections(CHECK_TIMEOUT)).await;
    if !matches!(acls, Ok(None)) {
        output.note(OLD_ACLS);
    }
    if args.switch.dry_run {
        return Ok(());
    }
    let count = quantity(switch.topics().len(), "topic");
    let change = format!(
        "to fail over: {count}, which then no longer follow the source cluster. Groups that wait for them begin here."
    );
    output.confirm(&change, args.switch.yes)?;
    switch.run(output).await?;
    output.note(&format!(
        "the source cluster may have the only copy of its last records. When it is back, count them before you delete \
         its topics or the mirror: strom mirror append-late {} --all --dry-run",
        args.switch.mirror
    ));
    Ok(())
}

/// Records of any topic may use schemas that are not copied yet. An error here must not prevent a failover.
async fn schemas_lag(mirror: &str, client: &Client) -> Option<String> {
    let name = registry_topic(client)
        .await
        .unwrap_or_else(|_| SCHEMAS_TOPIC.to_owned());
    let topics = describe(mirror, client).await.ok()?.mirror_topics;
    let topic = topics.iter().find(|one| *one.topic == *name)?;
    if topic.partitions.iter().all(|one| state_of(one).is_writable()) {
        return None;
    }
    let status = TopicStatus::of_copy(topic);
    let lag = match status.lag_records.zip(status.lag_seconds) {
        Some((records, seconds)) => {
            format!(
                "lacks at least {}, and was last complete {seconds} s ago",
                quantity(records, "record")
            )
        }
        None => "has an unknown lag".to_owned(),
    };
    Some(format!(
        "the schema registry's topic {name} {lag}. Newer schemas may be missing although their records are here. \
         After its failover, let this cluster's registry accept changes: strom mirror move-registry {mirror} --force"
    ))
}
