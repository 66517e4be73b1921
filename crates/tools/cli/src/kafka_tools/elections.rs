//! `kafka-leader-election` as `strom topic elect-leader`, and `kafka-features` as `strom features`.

use clap::{ArgGroup, Args, Subcommand, ValueEnum};

use super::{CommandLine, Server};

#[derive(Args)]
#[command(group = ArgGroup::new("which").required(true).args(["topic", "all_topic_partitions"]))]
pub(super) struct Elections {
    #[command(flatten)]
    server: Server,
    #[arg(long, value_enum, ignore_case = true)]
    election_type: ElectionType,
    #[arg(long, requires = "partition")]
    topic: Option<String>,
    #[arg(long, requires = "topic")]
    partition: Option<String>,
    #[arg(long)]
    all_topic_partitions: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum ElectionType {
    Preferred,
    Unclean,
}

impl Elections {
    pub(super) fn translate(self) -> CommandLine {
        let is_unclean = self.election_type == ElectionType::Unclean;
        CommandLine::of("topic elect-leader", self.server)
            .option("--partition", self.partition)
            .flag("--unclean", is_unclean)
            .flag("--yes", true)
            .arguments(self.topic.into_iter().collect())
    }
}

#[derive(Args)]
pub(super) struct Features {
    #[command(flatten)]
    server: Server,
    #[command(subcommand)]
    action: FeatureAction,
}

#[derive(Subcommand)]
enum FeatureAction {
    Describe,
    Upgrade(Levels),
    Downgrade(Levels),
}

#[derive(Args)]
struct Levels {
    #[arg(long, value_name = "NAME=LEVEL", required = true)]
    feature: Vec<String>,
    #[arg(long)]
    dry_run: bool,
}

impl Features {
    pub(super) fn translate(self) -> CommandLine {
        let (verb, levels) = match self.action {
            FeatureAction::Describe => return CommandLine::of("features describe", self.server),
            FeatureAction::Upgrade(levels) => ("features upgrade", levels),
            FeatureAction::Downgrade(levels) => ("features downgrade", levels),
        };
        CommandLine::of(verb, self.server)
            .options("--feature", levels.feature)
            .flag("--dry-run", levels.dry_run)
            .flag("--yes", true)
    }
}
