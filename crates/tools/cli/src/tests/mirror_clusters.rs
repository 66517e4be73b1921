//! The two scripted clusters of a mirror, for `strom mirror plan` and `strom mirror check`.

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
use strom_kafka_codec::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use strom_kafka_codec::messages::offset_fetch_response::{
    OffsetFetchResponsePartition, OffsetFetchResponseTopic,
};
use strom_kafka_codec::messages::*;

use super::fake_broker::{Answer, Call, FakeBroker, api_versions};
use super::{CommandResult, security, strom};

/// Sources of configs. Those of a topic, a broker and a group are returned for that type of resource.
pub(super) const OF_TOPIC: i8 = 1;
pub(super) const OF_BROKER: i8 = 4;
pub(super) const OF_DEFAULT: i8 = 5;
pub(super) const OF_GROUP: i8 = 8;

const PROMOTED: i8 = 3;
const CLUSTER_AUTHORIZATION_FAILED: i16 = 31;
const SECURITY_DISABLED: i16 = 54;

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
    pub(super) has_acls: bool,
    /// Refuses to describe ACLs and log directories.
    pub(super) is_restricted: bool,
    pub(super) lacking_apis: Vec<ApiKey>,
    /// The finalized level of the features for groups.
    pub(super) group_level: i16,
    /// The copy of `orders-0`.
    pub(super) copy: MirrorPartition,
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
            has_acls: false,
            is_restricted: false,
            lacking_apis: Vec::new(),
            group_level: 1,
            copy: MirrorPartition {
                state: PROMOTED,
                ..Default::default()
            },
        }
    }

    fn answer(&self, call: &Call) -> Answer {
        let refusal = |otherwise: i16| match self.is_restricted {
            true => CLUSTER_AUTHORIZATION_FAILED,
            false => otherwise,
        };
        match call.key {
            ApiKey::ApiVersions => call.reply(&self.versions()),
            ApiKey::Metadata => call.reply(&MetadataResponse {
                cluster_id: self.id.map(Into::into),
                ..call.metadata(&self.topics)
            }),
            ApiKey::DescribeMirrors => call.reply(&self.mirrors()),
            ApiKey::DescribeConfigs => call.reply(&self.described_configs(&call.read())),
            ApiKey::ListOffsets => call.reply(&self.ends(&call.read())),
            ApiKey::ListGroups => call.reply(&self.listed_groups()),
            ApiKey::DescribeGroups => call.reply(&self.members()),
            ApiKey::OffsetFetch => call.reply(&self.committed_offsets()),
            ApiKey::DescribeShareGroupOffsets => call.reply(&self.start_offsets()),
            ApiKey::DescribeProducers => call.reply(&self.described_producers()),
            ApiKey::DescribeAcls if self.has_acls => security::answer(call),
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
            ApiKey::ListTransactions => call.reply(&ListTransactionsResponse::default()),
            ApiKey::DescribeClientQuotas => call.reply(&DescribeClientQuotasResponse::default()),
            ApiKey::DescribeUserScramCredentials => {
                call.reply(&DescribeUserScramCredentialsResponse::default())
            }
            _ => call.basics(&self.topics),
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
            max_version: 8,
        });
        let finalized = names.map(|name| FinalizedFeatureKey {
            name: name.into(),
            min_version_level: self.group_level,
            max_version_level: self.group_level,
        });
        ApiVersionsResponse {
            supported_features: supported.into(),
            finalized_features: finalized.into(),
            ..versions
        }
    }

    fn mirrors(&self) -> DescribeMirrorsResponse {
        let mirror = DescribedMirror {
            mirror_topics: vec![MirrorTopic {
                topic: "orders".into(),
                partitions: vec![self.copy.clone()],
            }],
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
        let offset = if request.replica_id == -2 {
            self.log_end
        } else {
            self.high_watermark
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
pub(super) async fn run(line: &str, source: MirrorCluster, here: MirrorCluster) -> CommandResult {
    let source = FakeBroker::start(move |call| source.answer(call)).await;
    let here = FakeBroker::start(move |call| here.answer(call)).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), format!("bootstrap.servers={}", source.address)).unwrap();
    let line = format!("mirror {line} --source-config {}", file.path().display());
    strom(&here.address, &line, "").await
}
