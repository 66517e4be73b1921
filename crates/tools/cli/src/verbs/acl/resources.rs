//! The options for resources and principals.

use clap::Args;
use strom_security::Principal;
use strom_security::acl::{CLUSTER_NAME, ResourceType};

#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Resources, each may be repeated")]
pub(super) struct Resources {
    /// Topic name; * stands for all topics, also in the other options
    #[arg(long, value_name = "NAME")]
    topic: Vec<String>,
    /// Consumer group id
    #[arg(long, value_name = "ID")]
    group: Vec<String>,
    /// Transactional id
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
    /// The cluster itself, including its configs, its ACLs and the creation of topics
    #[arg(long)]
    cluster: bool,
    /// Delegation token id
    #[arg(long, value_name = "ID")]
    delegation_token: Vec<String>,
    /// User whose delegation tokens others may create or see, such as User:alice
    #[arg(long, value_name = "USER")]
    user_principal: Vec<String>,
}

impl Resources {
    pub(super) fn list(&self) -> Vec<(ResourceType, String)> {
        let cluster: Vec<String> = self
            .cluster
            .then(|| CLUSTER_NAME.to_owned())
            .into_iter()
            .collect();
        let named = [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
            (ResourceType::Cluster, &cluster),
            (ResourceType::DelegationToken, &self.delegation_token),
            (ResourceType::User, &self.user_principal),
        ];
        let named = named.into_iter();
        named
            .flat_map(|(kind, names)| names.iter().map(move |name| (kind, name.clone())))
            .collect()
    }
}

/// Parses `User:alice`, or `alice` for short.
pub(super) fn principal(text: &str) -> Result<Principal, String> {
    match text.trim() {
        "" => Err("expected a principal such as User:alice".to_owned()),
        name if name.contains(':') => name.parse::<Principal>().map_err(|error| error.to_string()),
        name => Ok(Principal::user(name)),
    }
}
