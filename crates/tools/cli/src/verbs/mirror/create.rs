//! `strom mirror create`: begins to copy another cluster.

mod access;

use clap::Args;
use strom_operations::partition_names::named;

use self::access::{AccessArgs, AccessCopy};
use super::names::MirroredArgs;
use super::quotas::throttles;
use super::schema_ids;
use crate::args::ConnectionArgs;
use crate::exit::Error;
use crate::kafka::Client;
use crate::kafka::admin::mirrors::{MIRROR_CHECKS_LEVEL, MirrorAction};
use crate::kafka::admin::quotas::QuotaEntity;
use crate::output::Output;

/// Begin to copy topics and groups of another cluster
///
/// Clients can read the copies. With --forward-writes, they can also write to them. Until a group has members here, its
/// committed offsets follow the source cluster.
///
/// The command first asks each broker whether it can reach the source cluster. It also copies missing quotas, and
/// the ACLs of the selected names, for which it connects to the source cluster itself. It asks first if the ACLs affect
/// more than the mirror, or if the mirror exists already. It never removes an ACL.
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
    /// Do not check whether the source's schema ids mean other schemas in this cluster's registry
    #[arg(long)]
    no_schema_check: bool,
    #[command(flatten)]
    access: AccessArgs,
    /// Forward writes although a quota of the source cluster applies to the mirror. Above that quota, writes are refused,
    /// and producers with acks=0 lose them
    #[arg(long, requires = "forward_writes")]
    force: bool,
    /// Do not ask for confirmation if the source cluster cannot be reached, or before ACLs are copied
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
    let mut user = args.access.mirror_user.clone();
    if client.has_finalized_level(MIRROR_CHECKS_LEVEL).await? {
        client.alter_mirror(mirror, action, &names, true).await?;
        user = user.or(check_brokers(args, &client, output).await?);
    } else {
        output.note(&format!(
            "below strom.version {MIRROR_CHECKS_LEVEL}, the brokers' files are not checked, and schema validation is not \
             copied"
        ));
    }
    if args.forward_writes && !args.force {
        check_quotas(args, user.as_deref(), connect, output).await?;
    }
    if !args.no_schema_check {
        let source = args.access.source.cluster(mirror, connect).await;
        schema_ids::check(source, &client, args.yes || args.dry_run, output).await?;
    }
    let access = Box::pin(AccessCopy::prepare(args, user.as_deref(), connect)).await;
    client.alter_mirror(mirror, action, &names, args.dry_run).await?;
    output.note(&match args.dry_run {
        true => format!("{mirror} can be created"),
        false => format!("created {mirror}; strom mirror describe {mirror} shows its progress"),
    });
    // The mirror works without them, so a failure is only a warning. `strom mirror check` finds what is missing.
    let copied = match access {
        Ok(Some(access)) => Box::pin(access.run(output)).await,
        other => other.map(drop),
    };
    if let Err(error) = copied {
        output.note(&format!("warning: ACLs and quotas are not copied: {error}"));
        output.note("to copy them, run this command again with --source-config");
    }
    Ok(())
}

/// Returns the brokers' user. A script gets only a warning, because it may create the mirror before the brokers have their
/// files.
async fn check_brokers(
    args: &CreateArgs,
    client: &Client,
    output: &mut Output,
) -> Result<Option<String>, Error> {
    let problem = match client.check_mirror_source(&args.mirror).await {
        Ok(user) => return Ok(user),
        Err(problem) => problem,
    };
    output.note(&format!("warning: {problem}"));
    output.note(
        "until all brokers reach the source cluster, new groups and topics that the mirror selects wait",
    );
    let plan = format!("to create: the mirror {}", args.mirror);
    output.confirm_at_terminal(&plan, args.yes || args.dry_run)?;
    Ok(None)
}

/// A script that cannot read the quotas gets only a warning, because it may run without access to the source cluster.
async fn check_quotas(
    args: &CreateArgs,
    user: Option<&str>,
    connect: &ConnectionArgs,
    output: &mut Output,
) -> Result<(), Error> {
    let quotas = async {
        let source = args.access.source.cluster(&args.mirror, connect).await?;
        Ok::<_, Error>(source.client.describe_quotas(&QuotaEntity::new()).await?)
    };
    let throttles = match quotas.await {
        Ok(quotas) => throttles(&quotas, user, &args.mirror),
        Err(error) => {
            output.note(&format!("warning: it is not known whether a quota of the source cluster limits forwarded writes: {error}"));
            let plan = format!("to create: the mirror {}", args.mirror);
            return output.confirm_at_terminal(&plan, args.yes || args.dry_run);
        }
    };
    if throttles.is_empty() {
        return Ok(());
    }
    let other_user = match user {
        Some(_) => "",
        None => "; if they are for another user, name the mirror's with --mirror-user",
    };
    Err(Error::failed(
        format!(
            "quotas of the source cluster would limit forwarded writes, and producers with acks=0 could lose them: {}",
            named(&throttles)
        ),
        format!("remove them, or add --force if they are far above the rate of your producers{other_user}"),
    ))
}
