//! Reads the facts about volumes from Kubernetes and from the cluster.

use std::collections::BTreeMap;

use futures::future::join_all;
use strom_kafka_client::admin::acls::check_all_topics_visible;
use strom_kafka_client::admin::cluster::{describe_cluster, describe_quorum, eligible_leaders};
use strom_kafka_client::{Client, KafkaError};
use strom_operations::brokers::active_brokers;
use strom_operations::health::{ClusterHealth, health_report, silent_voters};

use super::VolumePolicy;
use super::growth::Disk;
use super::replacement::Replicas;
use super::storage_pod::{StoragePod, VolumeNode, is_unscheduled, only_node, text};
use super::voters::Voters;
use super::zone::{ZONE_LABEL, accepts, zone_of};
use crate::kubernetes::{CoreKind, KubernetesClient, KubernetesError, Object};

/// The chart mounts the claim here. A broker may have further log directories on other volumes.
const MOUNT_PATH: &str = "/var/lib/strom";

pub(super) async fn storage_pod(
    kubernetes: &KubernetesClient,
    policy: &VolumePolicy,
    ordinal: i32,
) -> Result<StoragePod, KubernetesError> {
    let name = format!("{}-{ordinal}", policy.stateful_set);
    // A StatefulSet creates the claim before the pod. In this order, a new pod is never seen without its claim.
    let pod = match policy.replace_after {
        Some(_) => kubernetes.get(CoreKind::Pod, &name).await?,
        None => None,
    };
    let mut found = StoragePod {
        ordinal,
        tier: policy.tier,
        id: policy.first_id.saturating_add(ordinal),
        host: pod
            .as_ref()
            .and_then(|pod| text(&pod.spec, "/nodeName"))
            .map(str::to_owned),
        unscheduled_pod: pod.filter(is_unscheduled),
        claim: kubernetes.get(CoreKind::Claim, &format!("data-{name}")).await?,
        node: None,
        nodes_in_zone: Vec::new(),
        nodes_elsewhere: Vec::new(),
    };
    if found.unscheduled_pod.is_some()
        && let Some(claim) = found.bound_claim()
        && let Some(volume) = claim.volume_name()
        && let Some(volume) = kubernetes.get(CoreKind::Volume, volume).await?
        && let Some((label, node)) = only_node(&volume)
    {
        found.node = Some(match kubernetes.has_node(label, node).await? {
            true => VolumeNode::Exists(node.to_owned()),
            false => VolumeNode::Lost(node.to_owned()),
        });
    }
    if found.lost_volume().is_some()
        && let Some(pod) = &found.unscheduled_pod
        && let Some(zone) = zone_of(&found)
    {
        let inside = kubernetes.nodes_with(&format!("{ZONE_LABEL}={zone}")).await?;
        let outside = kubernetes.nodes_with(&format!("{ZONE_LABEL}!={zone}")).await?;
        let usable = |nodes: &[Object]| -> Vec<String> {
            let accepting = nodes.iter().filter(|node| accepts(node, pod));
            accepting.map(|node| node.name().to_owned()).collect()
        };
        found.nodes_in_zone = usable(&inside);
        found.nodes_elsewhere = usable(&outside);
    }
    Ok(found)
}

/// Leaves out the brokers that are down or do not answer.
pub(super) async fn disks(kafka: &Client) -> Result<BTreeMap<i32, Disk>, KafkaError> {
    let brokers = active_brokers(&describe_cluster(kafka).await?);
    let requests = brokers.into_iter().map(|id| async move {
        let dirs = kafka.log_dirs_with(id, Some(Vec::new())).await;
        (id, dirs)
    });
    let mut disks = BTreeMap::new();
    for (id, dirs) in join_all(requests).await {
        let dirs = match dirs {
            Err(error) if error.is_denied() => return Err(error),
            dirs => dirs.unwrap_or_default(),
        };
        let on_claim = dirs
            .iter()
            .find(|dir| dirs.len() == 1 || dir.log_dir.ends_with(MOUNT_PATH));
        // The sizes of an offline directory are -1.
        if let Some(dir) = on_claim
            && let (Ok(total_bytes), Ok(usable_bytes)) =
                (dir.total_bytes.try_into(), dir.usable_bytes.try_into())
        {
            disks.insert(
                id,
                Disk {
                    total_bytes,
                    usable_bytes,
                },
            );
        }
    }
    Ok(disks)
}

pub(super) async fn replicas(kafka: &Client) -> Result<Replicas, KafkaError> {
    // A gateway that cannot reach the controllers answers all other requests from outdated metadata.
    let quorum = describe_quorum(kafka).await?;
    let lagging = quorum
        .current_voters
        .iter()
        .filter(|voter| voter.log_end_offset < quorum.high_watermark);
    let voters = Voters {
        has_leader: quorum.leader_id >= 0,
        all: quorum
            .current_voters
            .iter()
            .map(|voter| voter.replica_id)
            .collect(),
        silent: silent_voters(&quorum).into_iter().collect(),
        lagging: lagging.map(|voter| voter.replica_id).collect(),
    };
    check_all_topics_visible(kafka).await?;
    let brokers = describe_cluster(kafka).await?.brokers;
    let topics = kafka.all_topics().await?;
    let min_isr = ClusterHealth::fetch_min_isr(kafka, &topics).await?.into_iter();
    let fenced = brokers.iter().filter(|broker| broker.is_fenced);
    let report = health_report(kafka).await?;
    Ok(Replicas {
        may_be_safe_mode: report
            .is_some_and(|report| report.nodes.is_none_or(|nodes| nodes.safe_mode.is_some())),
        voters,
        registered_brokers: brokers.iter().map(|broker| broker.broker_id).collect(),
        fenced_brokers: fenced.map(|broker| broker.broker_id).collect(),
        min_isr: min_isr
            .filter_map(|(topic, value)| Some((topic, value.parse().ok()?)))
            .collect(),
        eligible_leaders: eligible_leaders(kafka).await?,
        reassignments: kafka.reassignments().await?,
        topics,
    })
}
