//! The source cluster of a mirror, as this machine sees it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::Args;
use futures::future::join_all;
use strom_kafka_codec::messages::ListTransactionsRequest;
use strom_security::acl::{AclBinding, AclFilter};
use strom_types::ErrorCode;

use crate::args::{CLIENT_ID, ConnectionArgs};
use crate::exit::Error;
use crate::kafka::admin::transactions::ListedTransaction;
use crate::kafka::{Client, KafkaError, Options, Properties, TopicView};
use crate::profiles::Profiles;

/// Where brokers look for the file by default.
const FOLDER: &str = "/etc/strom/mirrors";

/// Number of requests about single groups or partitions that are sent at the same time.
pub(super) const CONCURRENT_MAX: usize = 8;
/// Internal topics whose contents move with the groups, or have no meaning in another cluster.
const COORDINATOR_TOPICS: [&str; 3] = ["__consumer_offsets", "__share_group_state", "__transaction_state"];

pub(super) struct SourceCluster {
    pub(super) client: Client,
    /// The name of the user, if it logs in with a password.
    pub(super) user: Option<String>,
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
                Some(options) => return Ok(SourceCluster::new(options)),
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
        Ok(SourceCluster::new(options))
    }
}

impl SourceCluster {
    fn new(options: Options) -> Self {
        SourceCluster {
            user: options.security.credentials().map(|(user, _)| user.to_owned()),
            client: Client::new(options),
        }
    }

    /// Kafka leaves out groups that the user may not describe. Any name shows whether there can be some.
    pub(super) async fn hides_groups(&self) -> bool {
        let unknown = self.client.coordinator("strom-mirror").await;
        unknown.is_err_and(|error| error.code() == Some(ErrorCode::GroupAuthorizationFailed))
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
fn profile(name: &str, connect: &ConnectionArgs) -> Result<Option<Options>, Error> {
    let Some(profiles) = Profiles::of_user() else {
        return Ok(None);
    };
    if !profiles.names()?.iter().any(|known| known == name) {
        return Ok(None);
    }
    let profile = profiles.read(name)?;
    Ok(Some(Options {
        bootstrap: profile.servers()?,
        client_id: CLIENT_ID.to_owned(),
        security: profile.security()?,
        timeout: connect.timeout(),
    }))
}
