//! `strom acl list`: shows ACLs.

use std::collections::BTreeSet;

use clap::Args;
use strom_security::acl::{AclBinding, AclFilter, PatternFilter};

use super::selection::{Rules, Selection, pattern_filter};
use crate::exit::Error;
use crate::kafka::{Client, KafkaError};
use crate::output::Output;

/// List all ACLs, or those for a resource or a principal
#[derive(Args, Clone, Debug)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    selection: Selection,
    /// Which ACLs to list for a resource name: match for all that apply to it, any for all with exactly this name, or
    /// only literal or prefixed ones
    #[arg(long, value_name = "TYPE", default_value = "match", value_parser = pattern_filter)]
    resource_pattern_type: PatternFilter,
}

pub(super) async fn run(args: &ListArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let filters = args.selection.filters(args.resource_pattern_type);
    output.show(&Rules::of(&find(client, &filters).await?))
}

/// The ACLs that match at least one filter, or all ACLs without filters.
pub(super) async fn find(client: &Client, filters: &[AclFilter]) -> Result<Vec<AclBinding>, KafkaError> {
    if filters.is_empty() {
        return client.describe_acls(&AclFilter::default()).await;
    }
    let mut found = BTreeSet::new();
    for filter in filters {
        found.extend(client.describe_acls(filter).await?);
    }
    Ok(found.into_iter().collect())
}
