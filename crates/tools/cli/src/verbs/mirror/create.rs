//! `strom mirror create`: begins to copy another cluster.

mod access;

use clap::Args;

use self::access::AccessArgs;
use super::names::MirroredArgs;
use crate::args::ConnectionArgs;
use crate::exit::Error;
use crate::kafka::Client;
use crate::kafka::admin::mirrors::{MIRROR_CHECKS_LEVEL, MirrorAction, MirroredNames};
use crate::output::Output;

/// Begin to copy topics and groups of another cluster
///
/// Clients can read the copies. With --forward-writes, they can also write to them. Until a group has members here, its
/// committed offsets follow the source cluster.
///
/// The command first asks each broker whether it can reach the source cluster. It also copies the ACLs and quotas that
/// are missing here, for which it connects to the source cluster itself. Run it again to copy newer ones.
#[derive(Args, Clone, Debug)]
pub(crate) struct CreateArgs {
    /// Name of the mirror, which is also that of the file with the connection on each broker
    #[arg(value_name = "NAME")]
    mirror: String,
    #[command(flatten)]
    copied: MirroredArgs,
    /// Check whether the mirror can be created, without creating it
    #[arg(long, visible_alias = "validate-only")]
    dry_run: bool,
    /// Forward clients' writes to the source cluster, and copy new records back to it after the promotion
    #[arg(long)]
    forward_writes: bool,
    /// Let groups begin here only when the topics that they read are failed over or promoted
    #[arg(long, conflicts_with = "forward_writes")]
    pub(super) standby: bool,
    /// Do not copy the topics' configs for schema validation, even if the schemas are copied
    #[arg(long)]
    no_validation: bool,
    #[command(flatten)]
    access: AccessArgs,
    /// Do not ask for confirmation if a broker cannot reach the source cluster
    #[arg(long, short)]
    yes: bool,
}

pub(super) async fn run(
    args: &CreateArgs,
    connect: &ConnectionArgs,
    output: &mut Output,
) -> Result<(), Error> {
    let (client, mirror, skips_validation) = (connect.client(), &args.mirror, args.no_validation);
    let action = match args.standby {
        true => MirrorAction::CreateStandby { skips_validation },
        false => MirrorAction::Create {
            forwards_writes: args.forward_writes,
            skips_validation,
        },
    };
    let names = args.copied.names();
    if client.has_finalized_level(MIRROR_CHECKS_LEVEL).await? {
        client.alter_mirror(mirror, action, &names, true).await?;
        check_brokers(args, &client, output).await?;
    } else {
        output.note(&format!(
            "below strom.version {MIRROR_CHECKS_LEVEL}, the brokers' files are not checked, and schema validation is not \
             copied"
        ));
    }
    client.alter_mirror(mirror, action, &names, args.dry_run).await?;
    output.note(&match args.dry_run {
        true => format!("{mirror} can be created"),
        false => format!("created {mirror}; strom mirror describe {mirror} shows its progress"),
    });
    args.access.copy(mirror, connect, args.dry_run, output).await;
    Ok(())
}

/// A script gets only a warning, because it may create the mirror before the brokers have their files.
async fn check_brokers(args: &CreateArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let names = MirroredNames::default();
    let checked = client.alter_mirror(&args.mirror, MirrorAction::CheckSource, &names, true);
    let Err(problem) = checked.await else {
        return Ok(());
    };
    output.note(&format!("warning: {problem}"));
    output.note(
        "until all brokers reach the source cluster, new groups and topics that the mirror selects wait",
    );
    let plan = format!("to create: the mirror {}", args.mirror);
    output.confirm_at_terminal(&plan, args.yes || args.dry_run)
}
