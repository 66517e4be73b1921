//! `strom apply`: changes topics, users, ACLs and quotas to match declarations in files.

mod files;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use strom_declarations::{ClusterState, Comparison, ExportedKind, Plan, PruneKind};
use strom_types::quantity;

use crate::args::ConnectionArgs;
use crate::exit::{Error, ExitCode};
use crate::kafka::Client;
use crate::output::{Block, Format, Output, View, with_unit};

const EXAMPLES: &str = "\
Examples:
  strom apply -f topics.yaml --dry-run         shows what would change
  strom apply -f cluster/ --yes                every .yaml, .yml and .json file in the directory
  strom apply -f cluster/ --prune acls         also removes ACLs that no file declares
  strom apply --export > cluster.yaml          writes the existing resources in this format

A file (up to 16 MiB) contains resources in the format of Strimzi, separated by ---:
  kind: KafkaTopic
  metadata: {name: orders}
  spec:
    partitions: 6
    replicas: 3
    config: {retention.ms: 604800000, cleanup.policy: delete}
  ---
  kind: KafkaUser
  metadata: {name: alice}
  spec:
    authentication: {type: scram-sha-512, password: '${ALICE_PASSWORD}'}     or passwordFile: PATH
    authorization:
      type: simple
      acls:
        - resource: {type: topic, name: orders, patternType: literal}
          operations: [Read, Describe]
    quotas: {producerByteRate: 10485760}

KafkaQuota declares quotas of other clients. Its spec has user, clientId or ip, and quotas.";

/// Change topics, users, ACLs and quotas to match declarations in files
///
/// The command first shows the changes. It removes only what --prune selects. If one change is not possible, it makes
/// none.
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
pub struct ApplyArgs {
    /// File, directory of files, or - for standard input; may be repeated
    #[arg(long = "file", short, value_name = "PATH", required_unless_present = "export")]
    files: Vec<PathBuf>,
    /// Show the changes without making them
    #[arg(long)]
    dry_run: bool,
    /// With --dry-run: exit with code 1 if there are changes, and 2 if the comparison fails
    #[arg(long, requires = "dry_run")]
    exit_code: bool,
    /// Do not ask for confirmation
    #[arg(long, short, conflicts_with = "dry_run")]
    yes: bool,
    /// Types of resources to remove if no file declares them; internal topics always stay
    #[arg(long, value_enum, value_name = "KIND", value_delimiter = ',')]
    prune: Vec<PruneChoice>,
    /// Also set the passwords of existing users, which cannot be compared
    #[arg(long)]
    set_passwords: bool,
    /// Print the existing resources in the format of the files, without passwords
    #[arg(long, conflicts_with_all = ["files", "dry_run", "yes", "prune", "set_passwords"])]
    export: bool,
    /// With --export: types of resources to print [default: all]
    #[arg(
        long,
        value_enum,
        value_name = "KIND",
        value_delimiter = ',',
        requires = "export"
    )]
    only: Vec<ExportChoice>,
    #[command(flatten)]
    connect: ConnectionArgs,
}

/// A value of `--prune`.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum PruneChoice {
    /// Topics, with their records
    Topics,
    /// Configs of declared topics that the files do not set
    Configs,
    /// Passwords of users
    Users,
    /// ACLs
    Acls,
    /// Quotas of clients
    Quotas,
}

impl PruneChoice {
    fn kind(self) -> PruneKind {
        match self {
            Self::Topics => PruneKind::Topics,
            Self::Configs => PruneKind::Configs,
            Self::Users => PruneKind::Users,
            Self::Acls => PruneKind::Acls,
            Self::Quotas => PruneKind::Quotas,
        }
    }
}

/// A value of `--only`.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum ExportChoice {
    /// Topics with their configs
    Topics,
    /// Users with a password, without the password
    Users,
    /// ACLs
    Acls,
    /// Quotas of clients
    Quotas,
}

impl ExportChoice {
    fn kind(self) -> ExportedKind {
        match self {
            Self::Topics => ExportedKind::Topics,
            Self::Users => ExportedKind::Users,
            Self::Acls => ExportedKind::Acls,
            Self::Quotas => ExportedKind::Quotas,
        }
    }
}

impl View for Plan {
    fn blocks(&self) -> Vec<Block> {
        self.lines().into_iter().map(Block::Line).collect()
    }

    fn terminal_blocks(&self) -> Vec<Block> {
        self.lines_with(with_unit).into_iter().map(Block::Line).collect()
    }
}

pub(crate) async fn run(args: ApplyArgs, output: &mut Output) -> Result<(), Error> {
    args.connect.apply(output);
    let client = args.connect.client();
    if args.export {
        return export(&args.only, &client, output).await;
    }
    match plan(&args, &client, output).await {
        Ok(plan) if args.dry_run => {
            output.show(&plan)?;
            match args.exit_code && !plan.changes.is_empty() {
                true => Err(Error::Differs),
                false => Ok(()),
            }
        }
        Ok(plan) => apply(&args, plan, &client, output).await,
        Err(error) if args.exit_code => Err(Error::Unknown(Box::new(error))),
        Err(error) => Err(error),
    }
}

/// The changes to make, after the cluster has validated them.
async fn plan(args: &ApplyArgs, client: &Client, output: &mut Output) -> Result<Plan, Error> {
    let declared = files::read(&args.files, output)?;
    let mut prune = Vec::new();
    for kind in args.prune.iter().map(|choice| choice.kind()) {
        match declared.missing(kind) {
            None => prune.push(kind),
            Some(missing) => {
                let undeclared = ClusterState::fetch_all(client, |wanted| wanted == missing).await?;
                declared.check_prune(kind, &undeclared)?;
            }
        }
    }
    let current = ClusterState::fetch(client, &declared).await?;
    let comparison = Comparison {
        declared: &declared,
        current: &current,
        prune: &prune,
        set_passwords: args.set_passwords,
    };
    let mut plan = comparison.plan();
    plan.validate(&declared, client).await;
    if plan.refusals.is_empty() {
        if !plan.kept.is_empty() {
            output.note(&format!("not declared, but kept:\n  {}", plan.kept.join("\n  ")));
        }
        return Ok(plan);
    }
    for refusal in plan.refusals {
        output.error(&refusal.into());
    }
    Err(Error::Usage(
        "nothing was changed because of these errors".to_owned(),
    ))
}

async fn apply(args: &ApplyArgs, mut plan: Plan, client: &Client, output: &mut Output) -> Result<(), Error> {
    if plan.changes.is_empty() {
        return output.show(&plan);
    }
    // In the formats for programs, the plan is printed once, with the results.
    match output.format.is_data() {
        true if args.yes => {}
        true => output.show_as_note(&plan),
        false => output.show(&plan)?,
    }
    output.ask(
        "Apply?",
        args.yes,
        "add --yes to apply these changes, or --dry-run to only show them",
    )?;
    let failures = plan.execute(client).await;
    if output.format.is_data() {
        output.show(&plan)?;
    }
    let (total, failed) = (plan.changes.len(), failures.len());
    for failure in failures {
        output.error(&failure.into());
    }
    if failed > 0 {
        let code = ExitCode::Failed;
        return Err(Error::Partly { failed, total, code });
    }
    output.note(&format!("applied {}", quantity(total, "change")));
    Ok(())
}

/// Without a type in `only`, prints all resources.
async fn export(only: &[ExportChoice], client: &Client, output: &mut Output) -> Result<(), Error> {
    let wants = |kind: ExportedKind| only.is_empty() || only.iter().any(|choice| choice.kind() == kind);
    let current = ClusterState::fetch_all(client, wants).await?;
    print_export(&current, output)
}

fn print_export(current: &ClusterState, output: &mut Output) -> Result<(), Error> {
    let resources = current.export();
    if output.format != Format::Json {
        output.format = Format::Yaml;
    }
    if output.format == Format::Json || resources.is_empty() {
        // A JSON file can contain only one value. An empty file would look like a failed export.
        output.item(&resources)?;
    } else {
        for resource in &resources {
            output.item(resource)?;
        }
    }
    if !current.credentials.is_empty() {
        output.note("passwords cannot be exported; to create the users elsewhere, add password or passwordFile to each");
    }
    output.flush()
}
