//! `strom schema`: manages the schemas in a registry.

mod delete;
mod describe;
mod list;
mod register;

use clap::{Args, Subcommand};
use strom_http_clients::RestError;
use strom_http_clients::registry::SchemaRegistry;

use crate::args::ServiceArgs;
use crate::exit::Error;
use crate::hints::service_error::{service_error, with_similar_name};
use crate::output::Output;

const EXAMPLES: &str = "\
Examples:
  strom schema list --schema-registry http://127.0.0.1:8081
  strom schema describe orders-value > order.avsc
  strom schema check orders-value order.avsc            exits with 1 if the schema is not compatible
  strom schema register orders-value order.avsc
  strom schema alter orders-value --compatibility FULL

To leave out --schema-registry, add schema.registry.url to the file of --command-config or to a profile.";

/// Manage the schemas in a schema registry
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
pub struct SchemaArgs {
    #[command(subcommand)]
    verb: SchemaVerb,
    /// URL of the schema registry [schema.registry.url]
    #[arg(
        long,
        value_name = "URL",
        env = "STROM_SCHEMA_REGISTRY",
        hide_env_values = true,
        global = true
    )]
    schema_registry: Option<String>,
    #[command(flatten)]
    service: ServiceArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum SchemaVerb {
    #[command(visible_alias = "ls")]
    List(list::ListArgs),
    Describe(describe::DescribeArgs),
    /// Check whether a schema is compatible with the versions of a subject
    Check(register::SchemaFile),
    #[command(visible_alias = "create")]
    Register(register::RegisterArgs),
    Alter(register::AlterArgs),
    #[command(visible_alias = "rm")]
    Delete(delete::DeleteArgs),
}

pub(crate) async fn run(args: SchemaArgs, output: &mut Output) -> Result<(), Error> {
    let properties = args.service.properties(output)?;
    let url = args.schema_registry.as_deref().filter(|url| !url.is_empty());
    let registry = SchemaRegistry::of(url, &properties).map_err(Error::Usage)?;
    let registry = registry.ok_or_else(|| {
        let message = "no schema registry is set; use --schema-registry URL, or schema.registry.url in the file of --command-config";
        Error::Usage(message.to_owned())
    })?;
    let named = match &args.verb {
        SchemaVerb::Describe(args) => Some(args.subject.clone()),
        SchemaVerb::Delete(args) => Some(args.subject.clone()),
        _ => None,
    };
    let result = match args.verb {
        SchemaVerb::List(args) => list::run(&args, &registry, output).await,
        SchemaVerb::Describe(args) => describe::run(&args, &registry, output).await,
        SchemaVerb::Check(args) => register::check(&args, &registry, output).await,
        SchemaVerb::Register(args) => register::register(&args, &registry, output).await,
        SchemaVerb::Alter(args) => register::alter(&args, &registry, output).await,
        SchemaVerb::Delete(args) => delete::run(&args, &registry, output).await,
    };
    with_similar_name(result, named.as_deref(), registry.subjects(true)).await
}

fn failure(error: RestError) -> Error {
    service_error("the schema registry", error)
}
