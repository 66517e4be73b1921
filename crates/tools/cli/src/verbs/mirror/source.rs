//! The source cluster of a mirror, as this machine sees it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use clap::Args;
use futures::future::join_all;
use strom_kafka_codec::messages::describe_mirrors_response::DescribedMirror;
use strom_kafka_codec::messages::describe_producers_response::ProducerState;
use strom_kafka_codec::messages::{DescribeTransactionsRequest, ListTransactionsRequest};
use strom_security::Principal;
use strom_security::acl::{AclBinding, AclFilter, PatternType, ResourceType, WILDCARD};
use strom_types::ErrorCode;

use crate::args::{CLIENT_ID, ConnectionArgs};
use crate::exit::Error;
use crate::kafka::admin::groups::list_groups;
use crate::kafka::admin::mirrors::{MIRROR_CHECKS_LEVEL, MIRRORS_LEVEL};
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
/// Number of topics or transactional ids in one probe.
const PROBED_MAX: usize = 500;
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
    /// Fails if the address leads to another cluster than the mirror's source.
    pub(super) async fn cluster(
        &self,
        mirror: &str,
        connect: &ConnectionArgs,
    ) -> Result<SourceCluster, Error> {
        let source = self.unverified_cluster(mirror, connect)?;
        Box::pin(source.verify(mirror, &connect.client())).await?;
        Ok(source)
    }

    /// Does not connect. Call [`check_identity`] before you rely on an answer of this cluster.
    pub(super) fn unverified_cluster(
        &self,
        mirror: &str,
        connect: &ConnectionArgs,
    ) -> Result<SourceCluster, Error> {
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
    /// This cluster, for the questions that are otherwise asked of the source.
    pub(super) fn here(connect: &ConnectionArgs) -> Self {
        SourceCluster {
            client: connect.client(),
            user: None,
            properties: Properties::default(),
        }
    }

    fn new(options: Options, properties: Properties) -> Self {
        SourceCluster {
            user: options.security.credentials().map(|(user, _)| user.to_owned()),
            client: Client::new(options),
            properties,
        }
    }

    /// [`check_identity`] for a mirror that need not exist yet.
    pub(super) async fn verify(&self, mirror: &str, here: &Client) -> Result<(), Error> {
        let mirror = find_mirror(mirror, here).await?.unwrap_or_default();
        check_identity(&mirror, &self.client, here).await
    }

    /// The brokers' user, or else that of this machine. Use it only for reports.
    pub(super) async fn mirror_user(&self, here: &Client, mirror: &str) -> Option<String> {
        if matches!(here.has_finalized_level(MIRROR_CHECKS_LEVEL).await, Ok(true))
            && let Ok(Some(user)) = here.check_mirror_source(mirror).await
        {
            return Some(user);
        }
        self.user.clone()
    }

    /// Whether a list of topics, groups or transactional ids may be incomplete. Kafka silently leaves out those that
    /// the user may not describe. With `allow.everyone.if.no.acl.found`, an ACL for another user can hide a name.
    pub(super) async fn hides(&self, kind: ResourceType) -> Result<bool, KafkaError> {
        let acls = match acls(&self.client).await {
            Err(error) if error.is_denied() || matches!(error, KafkaError::Unsupported { .. }) => {
                return Ok(true);
            }
            acls => acls?,
        };
        let mut names = BTreeSet::from([PROBE.to_owned()]);
        names.extend(
            acls.iter()
                .filter(|acl| acl.resource_type == kind)
                .map(sample_name),
        );
        let names = Vec::from_iter(names);
        let size = if kind == ResourceType::Group {
            CONCURRENT_MAX
        } else {
            PROBED_MAX
        };
        for names in names.chunks(size) {
            let outcomes = self.probe(kind, names).await;
            for outcome in outcomes.unwrap_or_else(|error| vec![Err(error)]) {
                match outcome {
                    Err(KafkaError::Server { code, .. }) if REFUSALS.contains(&code) => return Ok(true),
                    // The server has checked the permission before it looked for the name.
                    Ok(()) | Err(KafkaError::Server { .. } | KafkaError::Unsupported { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(false)
    }

    /// Describes resources, without creating them.
    async fn probe(
        &self,
        kind: ResourceType,
        names: &[String],
    ) -> Result<Vec<Result<(), KafkaError>>, KafkaError> {
        let outcome = |code: i16| KafkaError::check(PROBE, code, None);
        Ok(match kind {
            ResourceType::Group => {
                let requests = Vec::from_iter(names.iter().map(|name| self.client.coordinator(name)));
                join_all(requests)
                    .await
                    .into_iter()
                    .map(|found| found.map(drop))
                    .collect()
            }
            ResourceType::TransactionalId => {
                let build = |_: i16, _: Deadline| DescribeTransactionsRequest {
                    transactional_ids: names.iter().cloned().map(Into::into).collect(),
                };
                let response = self.client.request(Target::Any, PROBE, build, |_| None).await?;
                let states = response.transaction_states.iter();
                states.map(|state| outcome(state.error_code)).collect()
            }
            _ => {
                let response = self
                    .client
                    .metadata_once(Some(names), self.client.deadline())
                    .await?;
                response
                    .topics
                    .iter()
                    .map(|topic| outcome(topic.error_code))
                    .collect()
            }
        })
    }

    /// The topics, groups or transactional ids that the user may describe.
    pub(super) async fn names(&self, kind: ResourceType) -> Result<BTreeSet<String>, KafkaError> {
        Ok(match kind {
            ResourceType::Topic => {
                let topics = self.client.all_topics().await?;
                topics.into_iter().map(|topic| topic.name).collect()
            }
            ResourceType::Group => {
                let groups = list_groups(&self.client).await?;
                groups.into_iter().map(|listed| listed.group).collect()
            }
            _ => {
                let transactions = self.transactions().await?;
                transactions.into_iter().map(|one| one.transactional_id).collect()
            }
        })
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

/// A name to which the ACL applies, and no more specific one does.
pub(super) fn sample_name(acl: &AclBinding) -> String {
    match (acl.pattern_type, acl.resource_name.as_str()) {
        (PatternType::Literal, WILDCARD) => PROBE.to_owned(),
        (PatternType::Literal, name) => name.to_owned(),
        (PatternType::Prefixed, prefix) => format!("{prefix}{PROBE}"),
    }
}

/// Whether the ACL is for this user. Only the source needs the permissions of a mirror's user.
pub(super) fn is_for(acl: &AclBinding, user: Option<&str>) -> bool {
    user.map(Principal::user).as_ref() == Some(&acl.principal)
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

pub(super) async fn find_mirror(name: &str, here: &Client) -> Result<Option<DescribedMirror>, KafkaError> {
    if !here.has_finalized_level(MIRRORS_LEVEL).await? {
        return Ok(None);
    }
    match here.describe_mirrors(Some(&[name.to_owned()])).await {
        Err(error) if error.code() == Some(ErrorCode::ResourceNotFound) => Ok(None),
        mirrors => Ok(mirrors?.pop()),
    }
}

/// Fails if `source` is this cluster, or has another id than the cluster that the brokers have reached.
pub(super) async fn check_identity(
    mirror: &DescribedMirror,
    source: &Client,
    here: &Client,
) -> Result<(), Error> {
    let reached = if is_same_cluster(source, here).await? {
        "this same cluster".to_owned()
    } else if let Some(expected) = mirror.source_cluster_id.as_deref()
        && cluster_id(source).await?.as_deref() != Some(expected)
    {
        format!("another cluster than {expected}, which the mirror copies")
    } else {
        return Ok(());
    };
    Err(Error::failed(
        format!("the address of the source leads to {reached}"),
        "name the brokers' file with --source-config",
    ))
}

/// Two clusters can be given the same id, but their topics have different ids.
async fn is_same_cluster(source: &Client, here: &Client) -> Result<bool, KafkaError> {
    let id = cluster_id(source).await?;
    if id.is_none() || id != cluster_id(here).await? {
        return Ok(false);
    }
    let ids = |topics: Vec<TopicView>| BTreeSet::from_iter(topics.into_iter().map(|topic| topic.id));
    let (of_source, of_here) = (ids(source.all_topics().await?), ids(here.all_topics().await?));
    // Two lists of one cluster can differ, because of ACLs or a new topic.
    Ok(of_source == of_here || !of_source.is_disjoint(&of_here))
}

/// The ACLs of either cluster. Empty if it has no authorizer.
pub(super) async fn acls(client: &Client) -> Result<BTreeSet<AclBinding>, KafkaError> {
    Ok(enforced_acls(client).await?.unwrap_or_default())
}

/// `None` if the cluster has no authorizer.
pub(super) async fn enforced_acls(client: &Client) -> Result<Option<BTreeSet<AclBinding>>, KafkaError> {
    match client.describe_acls(&AclFilter::default()).await {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Ok(None),
        acls => Ok(Some(acls?.into_iter().collect())),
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
