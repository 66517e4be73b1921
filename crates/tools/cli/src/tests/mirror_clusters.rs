//! The two scripted clusters of a mirror, for the commands that connect to both.

use std::sync::{Arc, Mutex};

use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::api_versions_response::{FinalizedFeatureKey, SupportedFeatureKey};
use strom_kafka_codec::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use strom_kafka_codec::messages::describe_mirrors_response::{DescribedMirror, MirrorPartition, MirrorTopic};
use strom_kafka_codec::messages::describe_producers_response::ProducerState;
use strom_kafka_codec::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic,
};
use strom_kafka_codec::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use strom_kafka_codec::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use strom_kafka_codec::messages::offset_fetch_response::{
    OffsetFetchResponsePartition, OffsetFetchResponseTopic,
};
use strom_kafka_codec::messages::*;
use strom_records::{BatchBuilder, NewRecord};

use super::fake_broker::{Answer, Call, FakeBroker, api_versions};
use super::{CommandResult, security, strom};

/// Sources of configs. Those of a topic, a broker and a group are returned for that type of resource.
pub(super) const OF_TOPIC: i8 = 1;
pub(super) const OF_BROKER: i8 = 4;
pub(super) const OF_DEFAULT: i8 = 5;
pub(super) const OF_GROUP: i8 = 8;

pub(super) const COPYING: i8 = 0;
pub(super) const PROMOTING: i8 = 1;
pub(super) const PROMOTED: i8 = 3;
const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
const TRANSACTIONAL_ID_AUTHORIZATION_FAILED: i16 = 53;
const TRANSACTIONAL_ID_NOT_FOUND: i16 = 105;
const CLUSTER_AUTHORIZATION_FAILED: i16 = 31;
const SECURITY_DISABLED: i16 = 54;

/// An offset, a key and a value.
pub(super) type StoredRecord = (i64, &'static str, Option<&'static str>);

#[derive(Clone)]
pub(super) struct MirrorCluster {
    pub(super) id: Option<&'static str>,
    /// Names and numbers of partitions.
    pub(super) topics: Vec<(&'static str, i32)>,
    /// Key, value and source.
    pub(super) configs: Vec<(&'static str, &'static str, i8)>,
    /// Name, type and protocol type.
    pub(super) groups: Vec<(&'static str, &'static str, &'static str)>,
    pub(super) has_members: bool,
    /// The offset of every group in `orders-0`, or -1.
    pub(super) committed: i64,
    pub(super) high_watermark: i64,
    pub(super) log_end: i64,
    pub(super) producers: Vec<ProducerState>,
    /// With their producer ids.
    pub(super) transactional_ids: Vec<(&'static str, i64)>,
    pub(super) has_acls: bool,
    /// Matters only without `has_acls`.
    pub(super) has_authorizer: bool,
    /// Refuses to describe ACLs and log directories.
    pub(super) is_restricted: bool,
    pub(super) lacking_apis: Vec<ApiKey>,
    /// The finalized level of the features for groups.
    pub(super) group_level: i16,
    /// The copy of the first partition of each mirrored topic.
    pub(super) copy: MirrorPartition,
    pub(super) mirrored: Vec<&'static str>,
    pub(super) selected_groups: Vec<&'static str>,
    pub(super) forwards_writes: bool,
    /// Changes the copy at each description, also in the first one.
    pub(super) progress: fn(&mut MirrorPartition),
    /// Whether a promotion remains incomplete.
    pub(super) is_slow: bool,
    /// The supported and the finalized level of `strom.version`. From 9 on, it serves a registry.
    pub(super) levels: (i16, i16),
    /// Those of every partition.
    pub(super) records: Vec<StoredRecord>,
    pub(super) highest_schema_id: i32,
    /// Refuses to describe unknown topics, or transactional ids.
    pub(super) hides: Option<ApiKey>,
    /// Refuses to describe the topics with this prefix.
    pub(super) hidden_prefix: Option<&'static str>,
    /// The changes that were requested. Clones share them.
    pub(super) changes: Arc<Mutex<Vec<String>>>,
}

impl MirrorCluster {
    /// A cluster with one topic and one idle group, after a complete migration.
    pub(super) fn new(id: &'static str) -> Self {
        MirrorCluster {
            id: Some(id),
            topics: vec![("orders", 1), ("__consumer_offsets", 1)],
            configs: vec![
                ("retention.ms", "1000", OF_TOPIC),
                ("cleanup.policy", "delete", OF_DEFAULT),
                ("delete.retention.ms", "86400000", OF_DEFAULT),
            ],
            groups: vec![("billing", "classic", "consumer")],
            has_members: false,
            committed: 50,
            high_watermark: 100,
            log_end: 100,
            producers: Vec::new(),
            transactional_ids: Vec::new(),
            has_acls: false,
            has_authorizer: false,
            is_restricted: false,
            lacking_apis: Vec::new(),
            group_level: 1,
            copy: MirrorPartition {
                state: PROMOTED,
                ..Default::default()
            },
            mirrored: vec!["orders"],
            selected_groups: Vec::new(),
            forwards_writes: false,
            progress: |_| {},
            is_slow: false,
            levels: (8, 8),
            records: Vec::new(),
            highest_schema_id: 0,
            hides: None,
            hidden_prefix: None,
            changes: Arc::default(),
        }
    }

    /// The same with the topic of a registry instead, which has these records.
    pub(super) fn with_registry(id: &'static str, records: &[StoredRecord]) -> Self {
        MirrorCluster {
            topics: vec![("_schemas", 1)],
            mirrored: vec!["_schemas"],
            groups: Vec::new(),
            records: records.to_vec(),
            levels: (10, 10),
            ..MirrorCluster::new(id)
        }
    }

    /// Runs `strom mirror LINE` in this cluster, and also returns the changes that it has requested.
    pub(super) async fn changed_by(self, line: &str, source: MirrorCluster) -> (CommandResult, Vec<String>) {
        let changes = Arc::clone(&self.changes);
        let ran = run(line, source, self).await;
        let changes = std::mem::take(&mut *changes.lock().unwrap());
        (ran, changes)
    }

    /// Handles the requests that change the cluster.
    pub(super) fn serve(&mut self, call: &Call) -> Answer {
        match call.key {
            ApiKey::AlterMirror => {
                let request: AlterMirrorRequest = call.read();
                if !request.validate_only {
                    let topics: Vec<String> = request.topics.iter().map(ToString::to_string).collect();
                    let change = format!("action {} {}", request.action, topics.join(","));
                    self.changes.lock().unwrap().push(change);
                    self.copy.state = match request.action {
                        3 | 10 if self.is_slow => PROMOTING,
                        3 | 4 | 10 => PROMOTED,
                        _ => COPYING,
                    };
                }
                call.reply(&AlterMirrorResponse::default())
            }
            ApiKey::IncrementalAlterConfigs => {
                let request: IncrementalAlterConfigsRequest = call.read();
                for config in request.resources[0]
                    .configs
                    .iter()
                    .filter(|_| !request.validate_only)
                {
                    let change = format!("{}={}", config.name, config.value.as_deref().unwrap_or_default());
                    self.changes.lock().unwrap().push(change);
                }
                call.reply(&IncrementalAlterConfigsResponse {
                    responses: vec![
                        incremental_alter_configs_response::AlterConfigsResourceResponse::default(),
                    ],
                    ..Default::default()
                })
            }
            ApiKey::DeleteTopics => {
                self.changes.lock().unwrap().push("delete".to_owned());
                call.reply(&DeleteTopicsResponse::default())
            }
            ApiKey::DescribeMirrors => {
                (self.progress)(&mut self.copy);
                call.reply(&self.mirrors())
            }
            _ => self.answer(call),
        }
    }

    pub(super) fn answer(&self, call: &Call) -> Answer {
        let refusal = |otherwise: i16| match self.is_restricted {
            true => CLUSTER_AUTHORIZATION_FAILED,
            false => otherwise,
        };
        match call.key {
            ApiKey::ApiVersions => call.reply(&self.versions()),
            ApiKey::Metadata => call.reply(&self.metadata(call)),
            ApiKey::Fetch => call.reply(&self.fetched(&call.read())),
            ApiKey::DescribeSchemaRegistry => call.reply(&DescribeSchemaRegistryResponse {
                security_protocol: Some("PLAINTEXT".into()),
                topic: "_schemas".into(),
                highest_id: self.highest_schema_id,
                ..Default::default()
            }),
            ApiKey::DescribeTransactions => call.reply(&DescribeTransactionsResponse {
                transaction_states: vec![describe_transactions_response::TransactionState {
                    error_code: match self.hides == Some(call.key) {
                        true => TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
                        false => TRANSACTIONAL_ID_NOT_FOUND,
                    },
                    ..Default::default()
                }],
                ..Default::default()
            }),
            ApiKey::DescribeConfigs => call.reply(&self.described_configs(&call.read())),
            ApiKey::ListOffsets => call.reply(&self.ends(&call.read())),
            ApiKey::ListGroups => call.reply(&self.listed_groups()),
            ApiKey::DescribeGroups => call.reply(&self.members()),
            ApiKey::OffsetFetch => call.reply(&self.committed_offsets()),
            ApiKey::DescribeShareGroupOffsets => call.reply(&self.start_offsets()),
            ApiKey::DescribeProducers => call.reply(&self.described_producers()),
            ApiKey::DescribeAcls if self.has_acls => security::answer(call),
            ApiKey::DescribeAcls if self.has_authorizer => call.reply(&DescribeAclsResponse::default()),
            ApiKey::DescribeAcls => call.reply(&DescribeAclsResponse {
                error_code: refusal(SECURITY_DISABLED),
                ..Default::default()
            }),
            ApiKey::DescribeLogDirs => call.reply(&DescribeLogDirsResponse {
                error_code: refusal(0),
                ..Default::default()
            }),
            ApiKey::DescribeCluster => call.reply(&DescribeClusterResponse {
                cluster_authorized_operations: if self.is_restricted { 0 } else { i32::MIN },
                ..Default::default()
            }),
            ApiKey::ListTransactions => call.reply(&self.listed_transactions()),
            ApiKey::DescribeClientQuotas => call.reply(&DescribeClientQuotasResponse::default()),
            ApiKey::DescribeUserScramCredentials => {
                call.reply(&DescribeUserScramCredentialsResponse::default())
            }
            _ => call.basics(&self.topics),
        }
    }

    fn metadata(&self, call: &Call) -> MetadataResponse {
        let mut metadata = call.metadata(&self.topics);
        metadata.cluster_id = self.id.map(Into::into);
        for topic in &mut metadata.topics {
            let name = topic.name.as_deref().unwrap_or_default();
            let is_hidden = self.hidden_prefix.is_some_and(|prefix| name.starts_with(prefix));
            if is_hidden || (topic.error_code != 0 && self.hides == Some(call.key)) {
                topic.error_code = TOPIC_AUTHORIZATION_FAILED;
            }
        }
        metadata
    }

    /// Returns one record at a time.
    fn fetched(&self, request: &FetchRequest) -> FetchResponse {
        let topic = &request.topics[0];
        let from = topic.partitions[0].fetch_offset;
        let next = self.records.iter().find(|(offset, ..)| *offset >= from);
        let records = next.map(|&(offset, key, value)| {
            let mut batch = BatchBuilder::new().base_offset(offset);
            let record = NewRecord {
                key: Some(key.as_bytes()),
                value: value.map(str::as_bytes),
                ..Default::default()
            };
            batch.push(&record).unwrap();
            batch.build().unwrap()
        });
        FetchResponse {
            responses: vec![FetchableTopicResponse {
                topic: topic.topic.clone(),
                partitions: vec![PartitionData {
                    records,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    fn versions(&self) -> ApiVersionsResponse {
        let mut versions = api_versions();
        let is_lacking = |key: i16| self.lacking_apis.iter().any(|lacking| lacking.as_i16() == key);
        versions.api_keys.retain(|api| !is_lacking(api.api_key));
        let names = [
            "strom.version",
            "group.version",
            "share.version",
            "streams.version",
        ];
        let supported = names.map(|name| SupportedFeatureKey {
            name: name.into(),
            min_version: 1,
            max_version: self.levels.0,
        });
        let level = |name: &str| match name {
            "strom.version" => self.levels.1,
            _ => self.group_level,
        };
        let finalized = names.map(|name| FinalizedFeatureKey {
            name: name.into(),
            min_version_level: level(name),
            max_version_level: level(name),
        });
        ApiVersionsResponse {
            supported_features: supported.into(),
            finalized_features: finalized.into(),
            ..versions
        }
    }

    fn mirrors(&self) -> DescribeMirrorsResponse {
        let topics = self.mirrored.iter().map(|&name| MirrorTopic {
            topic: name.into(),
            partitions: vec![self.copy.clone()],
        });
        let mirror = DescribedMirror {
            topics: self.mirrored.iter().map(|&name| name.into()).collect(),
            groups: self.selected_groups.iter().map(|&name| name.into()).collect(),
            source_cluster_id: Some("old".into()),
            forward_writes: self.forwards_writes,
            mirror_topics: topics.collect(),
            ..Default::default()
        };
        DescribeMirrorsResponse {
            mirrors: vec![mirror],
            ..Default::default()
        }
    }

    fn described_configs(&self, request: &DescribeConfigsRequest) -> DescribeConfigsResponse {
        let results = request.resources.iter().map(|resource| {
            let configs = self
                .configs
                .iter()
                .filter(|(_, _, source)| match resource.resource_type {
                    2 => *source != OF_GROUP && *source != OF_BROKER,
                    4 => *source == OF_BROKER,
                    32 => *source == OF_GROUP,
                    _ => false,
                });
            let configs = configs.map(|&(name, value, config_source)| DescribeConfigsResourceResult {
                name: name.into(),
                value: Some(value.into()),
                config_source,
                ..Default::default()
            });
            DescribeConfigsResult {
                resource_name: resource.resource_name.clone(),
                configs: configs.collect(),
                ..Default::default()
            }
        });
        DescribeConfigsResponse {
            results: results.collect(),
            ..Default::default()
        }
    }

    fn ends(&self, request: &ListOffsetsRequest) -> ListOffsetsResponse {
        let is_start = request
            .topics
            .iter()
            .any(|topic| topic.partitions.iter().any(|one| one.timestamp == -2));
        let offset = match self.records.last() {
            Some(_) if is_start => 0,
            Some((last, ..)) => last + 1,
            None if request.replica_id == -2 => self.log_end,
            None => self.high_watermark,
        };
        let topics = request.topics.iter().map(|topic| ListOffsetsTopicResponse {
            name: topic.name.clone(),
            partitions: vec![ListOffsetsPartitionResponse {
                offset,
                ..Default::default()
            }],
        });
        ListOffsetsResponse {
            topics: topics.collect(),
            ..Default::default()
        }
    }

    fn listed_groups(&self) -> ListGroupsResponse {
        let groups = self
            .groups
            .iter()
            .map(|&(name, kind, protocol)| list_groups_response::ListedGroup {
                group_id: name.into(),
                group_type: kind.into(),
                protocol_type: protocol.into(),
                group_state: if self.has_members { "Stable" } else { "Empty" }.into(),
            });
        ListGroupsResponse {
            groups: groups.collect(),
            ..Default::default()
        }
    }

    fn listed_transactions(&self) -> ListTransactionsResponse {
        let state = |&(id, producer_id): &(&'static str, i64)| list_transactions_response::TransactionState {
            transactional_id: id.into(),
            producer_id,
            transaction_state: "CompleteCommit".into(),
        };
        ListTransactionsResponse {
            transaction_states: self.transactional_ids.iter().map(state).collect(),
            ..Default::default()
        }
    }

    fn members(&self) -> DescribeGroupsResponse {
        let member = self
            .has_members
            .then(describe_groups_response::DescribedGroupMember::default);
        DescribeGroupsResponse {
            groups: vec![describe_groups_response::DescribedGroup {
                members: member.into_iter().collect(),
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    fn committed_offsets(&self) -> OffsetFetchResponse {
        OffsetFetchResponse {
            topics: vec![OffsetFetchResponseTopic {
                name: "orders".into(),
                partitions: vec![OffsetFetchResponsePartition {
                    committed_offset: self.committed,
                    ..Default::default()
                }],
            }],
            ..Default::default()
        }
    }

    /// A share group is one record behind the other groups.
    fn start_offsets(&self) -> DescribeShareGroupOffsetsResponse {
        let topic = DescribeShareGroupOffsetsResponseTopic {
            topic_name: "orders".into(),
            partitions: vec![DescribeShareGroupOffsetsResponsePartition {
                start_offset: self.committed - 1,
                ..Default::default()
            }],
            ..Default::default()
        };
        DescribeShareGroupOffsetsResponse {
            groups: vec![DescribeShareGroupOffsetsResponseGroup {
                topics: vec![topic],
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    fn described_producers(&self) -> DescribeProducersResponse {
        DescribeProducersResponse {
            topics: vec![describe_producers_response::TopicResponse {
                name: "orders".into(),
                partitions: vec![describe_producers_response::PartitionResponse {
                    active_producers: self.producers.clone(),
                    ..Default::default()
                }],
            }],
            ..Default::default()
        }
    }
}

/// Runs `strom mirror LINE` with both clusters.
pub(super) async fn run(line: &str, source: MirrorCluster, mut here: MirrorCluster) -> CommandResult {
    let source = FakeBroker::start(move |call| source.answer(call)).await;
    let here = FakeBroker::start(move |call| here.serve(call)).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), format!("bootstrap.servers={}", source.address)).unwrap();
    let line = format!("mirror {line} --source-config {}", file.path().display());
    strom(&here.address, &line, "").await
}
