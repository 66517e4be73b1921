//! The source cluster of a mirror, as this machine sees it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use clap::Args;
use futures::future::join_all;
use strom_kafka_codec::messages::describe_producers_response::ProducerState;
use strom_kafka_codec::messages::{DescribeTransactionsRequest, ListTransactionsRequest};
use strom_security::Principal;
use strom_security::acl::{AclBinding, AclFilter, Operation, Permission, ResourceType, WILDCARD};
use strom_types::ErrorCode;

use crate::args::{CLIENT_ID, ConnectionArgs};
use crate::exit::Error;
use crate::kafka::admin::transactions::ListedTransaction;
use crate::kafka::{Client, Deadline, KafkaError, Options, Properties, Target, TopicPartition, TopicView};
use crate::profiles::Profiles;

/// Where brokers look for the file by default.
const FOLDER: &str = "/etc/strom/mirrors";

/// Number of requests about single groups or partitions that are sent at the same time.
pub(super) const CONCURRENT_MAX: usize = 8;
/// Internal topics whose contents move with the groups, or have no meaning in another cluster.
const COORDINATOR_TOPICS: [&str; 3] = ["__consumer_offsets", "__share_group_state", "__transaction_state"];
/// A name that only an ACL for all resources of a type matches.
const PROBE: &str = "-strom-mirror-probe";
const REFUSALS: [ErrorCode; 3] = [
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::GroupAuthorizationFailed,
    ErrorCode::TransactionalIdAuthorizationFailed,
];

pub(super) struct SourceCluster {
    pub(super) client: Client,
    /// The name of the user, if it logs in with a password.
    pub(super) user: Option<String>,
    pub(super) properties: Properties,
}

/// An idempotent or transactional producer that a partition still knows.
pub(super) struct KnownProducer {
    pub(super) key: TopicPartition,
    pub(super) state: ProducerState,
    /// Its transactional id, or else its number and topic.
    pub(super) name: String,
}

#[derive(Args, Clone, Debug)]
pub(super) struct SourceArgs {
    /// File with bootstrap.servers of the source cluster and other client properties [default: the profile with the
    /// mirror's name, or /etc/strom/mirrors/NAME.properties]
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
}

impl SourceArgs {
    pub(super) fn cluster(&self, mirror: &str, connect: &ConnectionArgs) -> Result<SourceCluster, Error> {
        let file = match &self.source_config {
            Some(file) => file.clone(),
            None => match profile(mirror, connect)? {
                Some(source) => return Ok(source),
                None => Path::new(FOLDER).join(format!("{mirror}.properties")),
            },
        };
        let path = file.display().to_string();
        let unusable = |reason: String| {
            Error::failed(
                reason,
                format!("name a file with --source-config, or save the cluster: strom profile add {mirror}"),
            )
        };
        let properties = Properties::read(&path).map_err(unusable)?;
        let options = Options::of(&properties, CLIENT_ID.to_owned(), connect.timeout());
        let options = options.map_err(|error| unusable(format!("{path}: {error}")))?;
        Ok(SourceCluster::new(options, properties))
    }
}

impl SourceCluster {
    fn new(options: Options, properties: Properties) -> Self {
        SourceCluster {
            user: options.security.credentials().map(|(user, _)| user.to_owned()),
            client: Client::new(options),
            properties,
        }
    }

    /// Whether the ACL is for this user. Only the source needs the permissions of a mirror's user.
    pub(super) fn is_own(&self, acl: &AclBinding) -> bool {
        self.user.as_deref().map(Principal::user).as_ref() == Some(&acl.principal)
    }

    /// Whether a list of topics, groups or transactional ids may be incomplete. Kafka silently leaves out those that
    /// the user may not describe.
    pub(super) async fn hides(&self, kind: ResourceType) -> Result<bool, KafkaError> {
        match self.probe(kind).await {
            Err(KafkaError::Server { code, .. }) if REFUSALS.contains(&code) => return Ok(true),
            // The server has checked the permission before it looked for the name.
            Ok(()) | Err(KafkaError::Server { .. } | KafkaError::Unsupported { .. }) => {}
            Err(error) => return Err(error),
        }
        let acls = match acls(&self.client).await {
            // Callers that compare ACLs report this.
            Err(error) if error.is_denied() || matches!(error, KafkaError::Unsupported { .. }) => {
                return Ok(false);
            }
            acls => acls?,
        };
        let everyone = Principal::user(WILDCARD);
        Ok(acls.iter().any(|acl| {
            (acl.resource_type, acl.permission) == (kind, Permission::Deny)
                && matches!(acl.operation, Operation::Describe | Operation::All)
                && (acl.principal == everyone || self.is_own(acl))
        }))
    }

    /// Describes a resource that does not exist, without creating it.
    async fn probe(&self, kind: ResourceType) -> Result<(), KafkaError> {
        let code = match kind {
            ResourceType::Group => return self.client.coordinator(PROBE).await.map(drop),
            ResourceType::TransactionalId => {
                let build = |_: i16, _: Deadline| DescribeTransactionsRequest {
                    transactional_ids: vec![PROBE.into()],
                };
                let response = self.client.request(Target::Any, PROBE, build, |_| None).await?;
                response.transaction_states.first().map(|state| state.error_code)
            }
            _ => {
                let (names, deadline) = ([PROBE.to_owned()], self.client.deadline());
                let response = self.client.metadata_once(Some(&names), deadline).await?;
                response.topics.first().map(|topic| topic.error_code)
            }
        };
        KafkaError::check(PROBE, code.unwrap_or_default(), None)
    }

    /// The transactional ids that the user may describe.
    pub(super) async fn transactions(&self) -> Result<Vec<ListedTransaction>, KafkaError> {
        let request = ListTransactionsRequest::default();
        let brokers = self.client.broker_ids().await?.into_iter();
        let requests = brokers.map(|broker| self.client.list_transactions(broker, &request));
        let mut listed = Vec::new();
        for transactions in join_all(requests).await {
            listed.extend(transactions?);
        }
        Ok(listed)
    }

    /// The producers of these topics. `transactions` provides their names.
    pub(super) async fn producers(
        &self,
        views: &[TopicView],
        transactions: &[ListedTransaction],
    ) -> Result<Vec<KnownProducer>, KafkaError> {
        let ids = transactions
            .iter()
            .map(|one| (one.producer_id, &one.transactional_id));
        let ids: BTreeMap<i64, &String> = ids.collect();
        let mut by_leader: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
        for view in views {
            for (&index, partition) in view.partitions.iter().filter(|(_, one)| one.leader >= 0) {
                let key = TopicPartition::new(&view.name, index);
                by_leader.entry(partition.leader).or_default().push(key);
            }
        }
        let mut known = Vec::new();
        for (leader, keys) in by_leader {
            for (key, state) in self.client.producers(leader, &keys).await? {
                let name = match ids.get(&state.producer_id) {
                    Some(&id) => id.clone(),
                    None => format!("producer {} in {}", state.producer_id, key.topic),
                };
                known.push(KnownProducer { key, state, name });
            }
        }
        Ok(known)
    }
}

/// Whether a mirror leaves the topic out, whatever it selects.
pub(super) fn is_internal(topic: &TopicView) -> bool {
    topic.internal || topic.name.starts_with("__")
}

/// The internal topics that other products have added, and that users may expect here.
pub(super) fn foreign_internal_topics(topics: &[TopicView]) -> Vec<String> {
    let is_foreign =
        |topic: &&TopicView| is_internal(topic) && !COORDINATOR_TOPICS.contains(&topic.name.as_str());
    topics
        .iter()
        .filter(is_foreign)
        .map(|topic| topic.name.clone())
        .collect()
}

/// The id of either cluster, if it has one.
pub(super) async fn cluster_id(client: &Client) -> Result<Option<String>, KafkaError> {
    let metadata = client.metadata_once(Some(&[]), client.deadline()).await?;
    Ok(metadata.cluster_id.map(String::from).filter(|id| !id.is_empty()))
}

/// Two clusters can be given the same id, but their topics have different ids.
pub(super) async fn is_same_cluster(source: &Client, here: &Client) -> Result<bool, KafkaError> {
    let id = cluster_id(source).await?;
    if id.is_none() || id != cluster_id(here).await? {
        return Ok(false);
    }
    let ids = |topics: Vec<TopicView>| BTreeSet::from_iter(topics.into_iter().map(|topic| topic.id));
    Ok(ids(source.all_topics().await?) == ids(here.all_topics().await?))
}

/// The ACLs of either cluster. Empty if it has no authorizer.
pub(super) async fn acls(client: &Client) -> Result<BTreeSet<AclBinding>, KafkaError> {
    match client.describe_acls(&AclFilter::default()).await {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Ok(BTreeSet::new()),
        acls => Ok(acls?.into_iter().collect()),
    }
}

/// The saved cluster with this name, if there is one.
fn profile(name: &str, connect: &ConnectionArgs) -> Result<Option<SourceCluster>, Error> {
    let Some(profiles) = Profiles::of_user() else {
        return Ok(None);
    };
    if !profiles.names()?.iter().any(|known| known == name) {
        return Ok(None);
    }
    let profile = profiles.read(name)?;
    let options = Options {
        bootstrap: profile.servers()?,
        client_id: CLIENT_ID.to_owned(),
        security: profile.security()?,
        timeout: connect.timeout(),
    };
    Ok(Some(SourceCluster::new(options, profile.properties().clone())))
}
