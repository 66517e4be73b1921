//! Follows the topics of the source: new ones are created here, and partitions and configs are changed. One broker does
//! this for each mirror.

mod configs;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use strom_broker_core::broker::Broker;
use strom_config::{ConfigMap, Effective};
use strom_grpc_client::RetrySafety;
use strom_kafka_client::admin::configs::ConfigEntry;
use strom_kafka_client::{Client, TopicView};
use strom_metadata::MirrorPartitionState::{Copying, Promoting};
use strom_metadata::{ConfigResource, Image, MirrorTopicImage, STANDBY_MIRRORS_LEVEL, TopicImage};
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_tasks::random_id;
use strom_types::{Mono, TopicId};
use tokio::time::sleep;

use crate::problems::Reporter;
use crate::state::MirrorState;

const INTERVAL: Duration = Duration::from_secs(5);
/// How often the configs of existing topics are compared.
const CONFIGS_INTERVAL: Duration = Duration::from_secs(60);
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// Limits of topics and their partitions in one request. A larger topic is sent alone.
const TOPICS_MAX: usize = 50;
const PARTITIONS_MAX: usize = 1_000;

/// Topics that cannot follow the source, and the reasons.
type TopicProblems = Vec<(String, String)>;
type SourceConfigs = BTreeMap<String, Result<Vec<ConfigEntry>, String>>;

pub(crate) struct TopicFollower {
    mirror: Arc<MirrorState>,
    broker: Broker,
    /// The configs of the source's topics, and when they were read.
    configs: SourceConfigs,
    configs_read: Option<Mono>,
}

/// A topic of the source, and its copy if there is one.
struct FollowedTopic<'a> {
    source: &'a TopicView,
    copy: Option<TopicCopy<'a>>,
}

#[derive(Clone, Copy)]
struct TopicCopy<'a> {
    topic: &'a TopicImage,
    mirrored: &'a MirrorTopicImage,
}

impl TopicCopy<'_> {
    /// Whether the source topic has been deleted and created again since it was first copied.
    fn is_of_another(&self, source: Option<TopicId>) -> bool {
        source.is_some() && self.mirrored.source_id.is_some() && source != self.mirrored.source_id
    }

    /// Whether a partition still follows the source.
    fn is_following(&self) -> bool {
        let mut states = self
            .topic
            .partitions
            .keys()
            .map(|&partition| self.mirrored.partition(partition));
        states.any(|state| matches!(state, Copying | Promoting))
    }
}

impl TopicFollower {
    pub(crate) fn new(mirror: Arc<MirrorState>, broker: Broker) -> Self {
        TopicFollower {
            mirror,
            broker,
            configs: BTreeMap::new(),
            configs_read: None,
        }
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(mut self) {
        loop {
            let problems = match self.is_responsible() {
                true => match self.follow().await {
                    Ok(problems) => problems,
                    Err(problem) => vec![(String::new(), problem)],
                },
                false => Vec::new(),
            };
            self.mirror
                .problems
                .set(&self.mirror.settings.name, Reporter::Topics, problems);
            sleep(INTERVAL).await;
        }
    }

    /// The active broker with the lowest id follows the topics.
    fn is_responsible(&self) -> bool {
        let image = self.broker.metadata().image();
        let first = image.live_brokers().find(|broker| broker.is_active());
        first.is_some_and(|first| first.id == self.broker.id())
    }

    async fn follow(&mut self) -> Result<TopicProblems, String> {
        let client = self.mirror.source.client()?;
        let topics = client.all_topics().await.map_err(|error| error.to_string())?;
        let image = self.broker.metadata().image();
        let mut problems = Vec::new();
        let selected = topics.iter().filter(|topic| self.is_selected(topic));
        let followed = selected.filter_map(|source| {
            let followed = self.followed(&image, source);
            followed.unwrap_or_else(|problem| {
                problems.push((source.name.clone(), problem));
                None
            })
        });
        let followed: Vec<FollowedTopic<'_>> = followed.collect();
        self.read_configs(&client, &followed).await?;
        let mut changed = Vec::new();
        for topic in &followed {
            match self.change(&image, topic) {
                Ok(change) => changed.extend(change),
                Err(problem) => problems.push((topic.source.name.clone(), problem)),
            }
        }
        self.send(changed, &mut problems).await?;
        Ok(problems)
    }

    fn is_selected(&self, topic: &TopicView) -> bool {
        !topic.internal && !topic.partitions.is_empty() && self.mirror.copies_topic(&topic.name)
    }

    /// `None` if the topic no longer follows the source. The error says why it cannot be copied.
    fn followed<'a>(
        &self,
        image: &'a Image,
        source: &'a TopicView,
    ) -> Result<Option<FollowedTopic<'a>>, String> {
        let Some(topic) = image.topic_by_name(&source.name) else {
            let is_new = self.mirror.lacks_topic(image, &source.name);
            return Ok(is_new.then_some(FollowedTopic { source, copy: None }));
        };
        let mirrored = image.mirrors().topic(topic.id);
        let mirrored = mirrored.filter(|mirrored| mirrored.mirror == self.mirror.settings.name);
        let mirrored =
            mirrored.ok_or("a topic with this name exists here, and does not belong to the mirror")?;
        let copy = TopicCopy { topic, mirrored };
        let is_promoted = mirrored.is_promoted(topic.partitions.len());
        Ok((!is_promoted).then_some(FollowedTopic {
            source,
            copy: Some(copy),
        }))
    }

    /// Reads the configs of new topics, and of all topics from time to time.
    async fn read_configs(&mut self, client: &Client, followed: &[FollowedTopic<'_>]) -> Result<(), String> {
        let now = self.broker.clock().mono();
        let are_due = self
            .configs_read
            .is_none_or(|at| now.since(at) >= CONFIGS_INTERVAL);
        if are_due {
            self.configs.clear();
            self.configs_read = Some(now);
        }
        let names = followed.iter().map(|topic| &topic.source.name);
        let unread: Vec<String> = names
            .filter(|name| !self.configs.contains_key(*name))
            .cloned()
            .collect();
        let read = client.topics_configs(&unread, None).await;
        let read = read.map_err(|error| error.to_string())?.into_iter();
        self.configs
            .extend(read.map(|(topic, configs)| (topic, configs.map_err(|error| error.to_string()))));
        Ok(())
    }

    /// What has to change here. `None` if the copy is as its source.
    fn change(&self, image: &Image, topic: &FollowedTopic<'_>) -> Result<Option<v1::SourceTopic>, String> {
        let FollowedTopic { source, copy } = topic;
        let configs = match self.configs.get(&source.name) {
            Some(Ok(configs)) => configs,
            Some(Err(problem)) => return Err(format!("its configs cannot be read: {problem}")),
            // It was deleted meanwhile.
            None => return Ok(None),
        };
        let own = copy.map(|copy| image.config_map(&ConfigResource::Topic(copy.topic.id)));
        let default = |key| self.default_config(image, key);
        let configs = configs::changes(configs, &own.unwrap_or_default(), default);
        let source_id = (!source.id.is_nil()).then_some(TopicId(source.id));
        let is_changed = match copy {
            None => true,
            // The controllers end such a copy.
            Some(copy) if copy.is_of_another(source_id) => copy.is_following(),
            Some(copy) => copy.topic.partitions.len() < source.partitions.len() || !configs.is_empty(),
        };
        Ok(is_changed.then(|| v1::SourceTopic {
            name: source.name.clone(),
            topic_id: Bytes::copy_from_slice(random_id().as_bytes()),
            source_topic_id: source_id.map(topic_id_bytes).unwrap_or_default(),
            partitions: i32::try_from(source.partitions.len()).unwrap_or(i32::MAX),
            configs,
        }))
    }

    /// The value that a topic has here without its own config.
    fn default_config(&self, image: &Image, key: &'static str) -> Option<String> {
        let none = ConfigMap::new();
        self.broker.partitions().with_layers(image, |layers| {
            let (value, _) = Effective::topic(&none, layers).value(key)?;
            Some(value.to_string())
        })
    }

    async fn send(
        &self,
        mut changed: Vec<v1::SourceTopic>,
        problems: &mut TopicProblems,
    ) -> Result<(), String> {
        let (image, cluster_id) = (
            self.broker.metadata().image(),
            self.mirror.source.identity.cluster_id(),
        );
        let mirror = image.mirrors().get(&self.mirror.settings.name);
        let mut stores_id = image.feature_level() >= STANDBY_MIRRORS_LEVEL
            && mirror.is_some_and(|mirror| mirror.source_cluster_id != cluster_id);
        while std::mem::take(&mut stores_id) || !changed.is_empty() {
            let topics: Vec<v1::SourceTopic> = changed.drain(..batch_size(&changed)).collect();
            let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
            let request = v1::FollowMirrorRequest {
                broker_id: self.broker.id().get(),
                broker_epoch: self.broker.epoch().get(),
                mirror: self.mirror.settings.name.to_string(),
                topics,
                source_cluster_id: cluster_id.as_deref().unwrap_or_default().to_owned(),
            };
            let reply = self.broker.controller().call(
                CALL_TIMEOUT,
                RetrySafety::Idempotent,
                request,
                |mut stub, request| async move { stub.follow_mirror(request).await },
            );
            let reply = reply
                .await
                .map_err(|error| format!("the controllers do not follow: {error}"))?;
            let refused = names.into_iter().zip(reply.errors);
            let refused = refused.filter(|(_, error)| error.code != 0);
            problems.extend(refused.map(|(name, error)| (name, error.message)));
        }
        Ok(())
    }
}

/// The number of topics for the next request. At least one, if there is any.
fn batch_size(topics: &[v1::SourceTopic]) -> usize {
    let mut partitions = 0;
    let fitting = topics.iter().take(TOPICS_MAX).take_while(|topic| {
        partitions += usize::try_from(topic.partitions).unwrap_or(0);
        partitions <= PARTITIONS_MAX
    });
    fitting.count().max(1).min(topics.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_have_a_limited_number_of_partitions() {
        let topics = |partitions: &[i32]| -> Vec<v1::SourceTopic> {
            let topics = partitions.iter().map(|&partitions| v1::SourceTopic {
                partitions,
                ..Default::default()
            });
            topics.collect()
        };
        assert_eq!(batch_size(&topics(&[5_000, 1])), 1);
        assert_eq!(batch_size(&topics(&[600, 400, 1])), 2);
        assert_eq!(batch_size(&topics(&[1; 70])), TOPICS_MAX);
    }
}
