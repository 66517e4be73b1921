//! Decides whether a pod whose volume is lost can start again in its zone.
//!
//! A new local volume ties the pod to its node. After a replacement during the outage of a zone, another zone would
//! permanently have two replicas of a partition, or the majority of the controllers.

use serde_json::Value;

use super::storage_pod::{StoragePod, text};
use crate::kubernetes::Object;

pub(super) const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
/// The operator copies the node's zone to the claim, because the label is lost with the node.
pub(super) const ZONE_ANNOTATION: &str = "strom/zone";
const HARD_ANTI_AFFINITY: &str = "/affinity/podAntiAffinity/requiredDuringSchedulingIgnoredDuringExecution";

pub(super) fn zone_of(pod: &StoragePod) -> Option<&str> {
    pod.claim.as_ref()?.annotation(ZONE_ANNOTATION)
}

/// Fails if the pod could start only in another zone. `peers` are the pods of its StatefulSet.
pub(super) fn check_zone(pod: &StoragePod, peers: &[StoragePod]) -> Result<(), String> {
    let waiting = pod.unscheduled_pod.as_ref();
    let shares_nodes = waiting.is_none_or(|waiting| waiting.spec.pointer(HARD_ANTI_AFFINITY).is_none());
    let is_free = |node: &String| shares_nodes || peers.iter().all(|peer| peer.host.as_ref() != Some(node));
    match zone_of(pod) {
        Some(zone) if !pod.nodes_in_zone.iter().any(is_free) => {
            Err(format!("zone {zone} has no ready node for the pod"))
        }
        _ => Ok(()),
    }
}

/// Whether the node is ready, and fits the pod's node selector and tolerations. A cordoned node has a taint.
pub(super) fn accepts(node: &Object, pod: &Object) -> bool {
    let is_ready = |condition: &Value| {
        text(condition, "/type") == Some("Ready") && text(condition, "/status") == Some("True")
    };
    let is_tolerated = |taint: &Value| {
        text(taint, "/effect") == Some("PreferNoSchedule")
            || list(&pod.spec, "tolerations")
                .iter()
                .any(|one| tolerates(one, taint))
    };
    let selector = pod.spec.get("nodeSelector").and_then(Value::as_object);
    list(&node.status, "conditions").iter().any(is_ready)
        && list(&node.spec, "taints").iter().all(is_tolerated)
        && selector
            .into_iter()
            .flatten()
            .all(|(key, value)| node.label(key) == value.as_str())
}

fn tolerates(toleration: &Value, taint: &Value) -> bool {
    let is_equal = |field: &str| toleration.get(field) == taint.get(field);
    let covers = |field: &str| toleration.get(field).is_none() || is_equal(field);
    covers("key")
        && covers("effect")
        && (text(toleration, "/operator") == Some("Exists") || is_equal("value"))
}

fn list<'a>(value: &'a Value, field: &str) -> &'a [Value] {
    value
        .get(field)
        .and_then(Value::as_array)
        .map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::storage_pod::tests::object;
    use super::*;

    #[test]
    fn a_node_must_be_ready_selected_and_tolerated() {
        let pod = object(json!({"spec": {
            "nodeSelector": {"pool": "log"},
            "tolerations": [{"key": "dedicated", "operator": "Exists"}],
        }}));
        for (ready, pool, taint, expected) in [
            ("True", "log", "dedicated", true),
            ("Unknown", "log", "dedicated", false),
            ("True", "web", "dedicated", false),
            ("True", "log", "node.kubernetes.io/unschedulable", false),
        ] {
            let node = object(json!({
                "metadata": {"labels": {"pool": pool}},
                "spec": {"taints": [{"key": taint, "effect": "NoSchedule"}]},
                "status": {"conditions": [{"type": "Ready", "status": ready}]},
            }));
            assert_eq!(accepts(&node, &pod), expected, "{node:?}");
        }
    }
}
