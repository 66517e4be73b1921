//! `strom acl remove`: deletes ACLs.

use clap::Args;
use strom_security::acl::{AclFilter, PatternFilter};

use super::list::find;
use super::selection::{Rules, Selection, pattern_filter};
use crate::exit::Error;
use crate::kafka::Client;
use crate::kafka::admin::acls::name_of;
use crate::output::Output;

/// Remove the ACLs that match all options
#[derive(Args, Clone, Debug)]
pub(crate) struct RemoveArgs {
    #[command(flatten)]
    selection: Selection,
    /// Which ACLs to remove for a resource name: literal or prefixed ones, any for all with exactly this name, or
    /// match for all that apply to it
    #[arg(long, value_name = "TYPE", default_value = "literal", value_parser = pattern_filter)]
    resource_pattern_type: PatternFilter,
    /// Do not ask for confirmation
    #[arg(long, short, visible_alias = "force")]
    yes: bool,
}

pub(super) async fn run(args: &RemoveArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let filters = args.selection.filters(args.resource_pattern_type);
    if filters.is_empty() {
        return Err(Error::Usage(
            "no ACLs selected: add --principal, --operation, --host or a resource such as --topic (`strom acl list` shows all ACLs)"
                .to_owned(),
        ));
    }
    let found = find(client, &filters).await?;
    if found.is_empty() {
        output.note("no ACL matches, nothing was removed");
        return output.show(&Rules::of(&found));
    }
    let named: Vec<String> = found.iter().map(name_of).collect();
    output.confirm(&format!("to remove:\n  {}", named.join("\n  ")), args.yes)?;
    // Delete exactly the ACLs that were shown, although others may have been added since.
    let shown: Vec<AclFilter> = found.iter().map(AclFilter::exactly).collect();
    let removed = client.delete_acls(&shown).await?;
    output.show(&Rules::of(&removed))
}
