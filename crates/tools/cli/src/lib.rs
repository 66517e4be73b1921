//! The administration commands of the `strom` binary, such as `strom topic` and `strom group`.
//!
//! They speak Kafka's wire protocol, so they also work with Kafka clusters. A caller parses [`Verb`] with clap, and
//! [`BrokerVerb`] below its own `broker` command, and passes it to [`execute`]:
//!
//! ```no_run
//! use clap::Parser;
//!
//! #[derive(Parser)]
//! struct Cli {
//!     #[command(subcommand)]
//!     verb: strom_cli::Verb,
//! }
//!
//! fn main() -> std::process::ExitCode {
//!     strom_cli::execute(Cli::parse().verb, None).into()
//! }
//! ```

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests damage files"))]

mod admin_port;
mod args;
mod changes;
mod completion;
mod datetime;
mod exit;
mod hints;
mod interrupt;
mod json_text;
mod kafka_tools;
mod local_node;
mod output;
mod profiles;
mod progress;
mod text_file;
mod usage_error;
mod verbs;

#[cfg(test)]
mod tests;

use clap::Subcommand;

pub use admin_port::token::admin_token;
pub use exit::ExitCode;
pub use hints::similar_command::with_similar_command;
pub use kafka_tools::{KafkaToolArgs, translate_kafka_tool};
pub use local_node::{
    CheckedKey, ConfigReport, ControllerConnection, ControllerLocationArgs, KeyVerdict, LocalNode,
    LocalNodeExaminer, NamedFile, Secrets,
};
pub use output::{Format, Output};
pub use usage_error::explain_usage;
pub use verbs::broker::BrokerVerb;

use exit::Error;
use strom_kafka_client as kafka;

/// An administration command.
#[derive(Subcommand, Clone, Debug)]
pub enum Verb {
    Topic(verbs::topic::TopicArgs),
    Produce(Box<verbs::produce::ProduceArgs>),
    Consume(Box<verbs::consume::ConsumeArgs>),
    Group(verbs::group::GroupArgs),
    Txn(verbs::txn::TxnArgs),
    Config(verbs::config::ConfigArgs),
    User(verbs::user::UserArgs),
    Acl(verbs::acl::AclArgs),
    Quota(verbs::quota::QuotaArgs),
    /// Not parsed here: `strom broker` also starts a broker, so the binary parses [`BrokerVerb`] below that command.
    #[command(skip)]
    Broker(BrokerVerb),
    Cluster(verbs::cluster::ClusterArgs),
    Client(verbs::client::ClientArgs),
    Top(verbs::top::TopArgs),
    Profile(verbs::profile::ProfileVerbArgs),
    Schema(verbs::schema::SchemaArgs),
    Connector(verbs::connector::ConnectorArgs),
    Apply(verbs::apply::ApplyArgs),
    Operator(Box<verbs::operator::OperatorArgs>),
    FillSecret(verbs::fill_secret::FillSecretArgs),
    ProtectClaims(verbs::protect_claims::ProtectClaimsArgs),
    RemoveFinalizers(verbs::remove_finalizers::RemoveFinalizersArgs),
    Quorum(verbs::quorum::QuorumArgs),
    Features(verbs::features::FeaturesArgs),
    Mirror(Box<verbs::mirror::MirrorArgs>),
    Log(verbs::log::LogArgs),
    Backup(Box<verbs::backup::BackupArgs>),
    Trash(verbs::trash::TrashArgs),
    Bench(Box<verbs::bench::BenchArgs>),
    Healthcheck(verbs::healthcheck::HealthcheckArgs),
    Trace(verbs::trace::TraceArgs),
    ApiVersions(verbs::api_versions::ApiVersionsArgs),
    SupportBundle(Box<verbs::support_bundle::SupportBundleArgs>),
    KafkaTool(Box<KafkaToolArgs>),
}

/// Runs a command on the standard streams, with the runtime that it needs: none for `healthcheck`, several threads for
/// `bench`, and one thread for all others.
///
/// `examiner` loads the configuration of a node on this machine. Without one, `config check` and `cluster recover`
/// fail, and `cluster doctor` and `support-bundle` do not check this machine.
pub fn execute(verb: Verb, examiner: Option<&dyn LocalNodeExaminer>) -> ExitCode {
    let mut output = Output::standard();
    let mut builder = match &verb {
        Verb::Healthcheck(args) => {
            let result = verbs::healthcheck::run(args, &mut output);
            return conclude(result, &mut output);
        }
        Verb::Bench(_) => tokio::runtime::Builder::new_multi_thread(),
        _ => tokio::runtime::Builder::new_current_thread(),
    };
    match builder.enable_all().build() {
        Ok(runtime) => {
            let code = runtime.block_on(run(verb, examiner, &mut output));
            // Do not wait for a thread that reads standard input.
            runtime.shutdown_background();
            code
        }
        Err(source) => {
            let error = Error::Input {
                what: "cannot start the runtime".to_owned(),
                source,
            };
            conclude(Err(error), &mut output)
        }
    }
}

/// Prints the words that can replace the last one of `words`, for the completion of a shell. `command` describes the
/// whole command line. The exit code is 1 if the last word is a path, which the shell completes itself.
pub fn complete(command: clap::Command, words: &[String]) -> ExitCode {
    let mut output = Output::standard();
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
        return ExitCode::Failed;
    };
    let code = runtime.block_on(completion::complete(command, words, &mut output));
    // Do not wait for the name of a host.
    runtime.shutdown_background();
    code
}

/// Runs a command inside a tokio runtime with IO, time and signals. The future is not `Send`, so block on it. Errors
/// are written to the error stream of `output`.
pub async fn run(verb: Verb, examiner: Option<&dyn LocalNodeExaminer>, output: &mut Output) -> ExitCode {
    // The largest futures are boxed to keep this one small.
    let result = match verb {
        Verb::Topic(args) => verbs::topic::run(args, output).await,
        Verb::Produce(args) => Box::pin(verbs::produce::run(*args, output)).await,
        Verb::Consume(args) => Box::pin(verbs::consume::run(*args, output)).await,
        Verb::Group(args) => verbs::group::run(args, output).await,
        Verb::Txn(args) => Box::pin(verbs::txn::run(args, output)).await,
        Verb::Config(args) => verbs::config::run(args, examiner, output).await,
        Verb::User(args) => verbs::user::run(args, output).await,
        Verb::Acl(args) => verbs::acl::run(args, output).await,
        Verb::Quota(args) => verbs::quota::run(args, output).await,
        Verb::Broker(verb) => verbs::broker::run(verb, output).await,
        Verb::Cluster(args) => Box::pin(verbs::cluster::run(args, examiner, output)).await,
        Verb::Client(args) => verbs::client::run(&args, output).await,
        Verb::Top(args) => Box::pin(verbs::top::run(args, output)).await,
        Verb::Profile(args) => verbs::profile::run(args, output),
        Verb::Schema(args) => Box::pin(verbs::schema::run(args, output)).await,
        Verb::Connector(args) => Box::pin(verbs::connector::run(args, output)).await,
        Verb::Apply(args) => Box::pin(verbs::apply::run(args, output)).await,
        Verb::Operator(args) => Box::pin(verbs::operator::run(*args, output)).await,
        Verb::FillSecret(args) => Box::pin(verbs::fill_secret::run(args)).await,
        Verb::ProtectClaims(args) => Box::pin(verbs::protect_claims::run(args)).await,
        Verb::RemoveFinalizers(args) => Box::pin(verbs::remove_finalizers::run(args)).await,
        Verb::Quorum(args) => verbs::quorum::run(args, output).await,
        Verb::Features(args) => verbs::features::run(args, output).await,
        Verb::Mirror(args) => Box::pin(verbs::mirror::run(*args, output)).await,
        Verb::Bench(args) => Box::pin(verbs::bench::run(*args, output)).await,
        Verb::Log(args) => verbs::log::run(&args, output),
        Verb::Backup(args) => Box::pin(verbs::backup::run(*args, output)).await,
        Verb::Healthcheck(args) => verbs::healthcheck::run(&args, output),
        Verb::Trash(args) => Box::pin(verbs::trash::run(args, output)).await,
        Verb::Trace(args) => verbs::trace::run(&args, output).await,
        Verb::ApiVersions(args) => verbs::api_versions::run(args, output).await,
        Verb::SupportBundle(args) => Box::pin(verbs::support_bundle::run(*args, examiner, output)).await,
        Verb::KafkaTool(args) => Box::pin(kafka_tools::run(*args, output)).await,
    };
    conclude(result, output)
}

fn conclude(result: Result<(), Error>, output: &mut Output) -> ExitCode {
    match result {
        Ok(()) => ExitCode::Ok,
        Err(error) if error.is_closed_pipe() => ExitCode::Ok,
        Err(error @ Error::Differs) => error.exit_code(),
        Err(error) => {
            output.error(&error);
            error.exit_code()
        }
    }
}
