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
const NODE_AFFINITY: &str = "/affinity/nodeAffinity/requiredDuringSchedulingIgnoredDuringExecution";

pub(super) fn zone_of(pod: &StoragePod) -> Option<&str> {
    pod.claim.as_ref()?.annotation(ZONE_ANNOTATION)
}

/// Fails if the pod cannot start in its zone, or the scheduler is free to choose another one.
/// `peers` are the pods of its StatefulSet.
pub(super) fn check_zone(pod: &StoragePod, peers: &[StoragePod]) -> Result<(), String> {
    let waiting = pod.unscheduled_pod.as_ref();
    let shares_nodes = waiting.is_none_or(|waiting| waiting.spec.pointer(HARD_ANTI_AFFINITY).is_none());
    let is_free = |node: &String| shares_nodes || peers.iter().all(|peer| peer.host.as_ref() != Some(node));
    match zone_of(pod) {
        Some(zone) if !pod.nodes_in_zone.iter().any(is_free) => {
            Err(format!("zone {zone} has no ready node for the pod"))
        }
        Some(zone) if pod.nodes_elsewhere.iter().any(is_free) && !waiting.is_some_and(enforces_spread) => {
            Err(format!(
                "the pod could start outside zone {zone}. Set zones.enforced in the chart"
            ))
        }
        _ => Ok(()),
    }
}

/// Whether the pod can start only in a zone with the fewest pods.
fn enforces_spread(pod: &Object) -> bool {
    list(&pod.spec, "topologySpreadConstraints").iter().any(|rule| {
        text(rule, "/topologyKey") == Some(ZONE_LABEL)
            && text(rule, "/whenUnsatisfiable") == Some("DoNotSchedule")
            && rule.get("maxSkew").and_then(Value::as_u64) == Some(1)
    })
}

/// Whether the node is ready, and fits the pod's node selector, node affinity and tolerations. A cordoned node has a taint.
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
        && pod.spec.pointer(NODE_AFFINITY).is_none_or(|required| {
            list(required, "nodeSelectorTerms")
                .iter()
                .any(|term| matches_term(node, term))
        })
        && selector
            .into_iter()
            .flatten()
            .all(|(key, value)| node.label(key) == value.as_str())
}

/// An empty term matches no node. The only field that a term can select is the node's name.
fn matches_term(node: &Object, term: &Value) -> bool {
    let (labels, fields) = (list(term, "matchExpressions"), list(term, "matchFields"));
    labels.len() + fields.len() > 0
        && labels
            .iter()
            .all(|rule| satisfies(text(rule, "/key").and_then(|key| node.label(key)), rule))
        && fields.iter().all(|rule| satisfies(Some(node.name()), rule))
}

fn satisfies(value: Option<&str>, rule: &Value) -> bool {
    let is_listed = list(rule, "values").iter().any(|one| one.as_str() == value);
    let number = |digits: Option<&str>| digits?.parse::<i64>().ok();
    let numbers = number(value).zip(number(text(rule, "/values/0")));
    match text(rule, "/operator") {
        Some("In") => is_listed,
        Some("NotIn") => !is_listed,
        Some("Exists") => value.is_some(),
        Some("DoesNotExist") => value.is_none(),
        Some("Gt") => numbers.is_some_and(|(own, limit)| own > limit),
        Some("Lt") => numbers.is_some_and(|(own, limit)| own < limit),
        _ => false,
    }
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
    fn a_node_must_match_the_required_affinity() {
        let node = object(json!({
            "metadata": {"name": "a", "labels": {"disks": "2"}},
            "status": {"conditions": [{"type": "Ready", "status": "True"}]},
        }));
        for (kind, key, operator, value, expected) in [
            ("matchExpressions", "disks", "In", "2", true),
            ("matchExpressions", "disks", "Gt", "2", false),
            ("matchExpressions", "pool", "In", "log", false),
            ("matchExpressions", "pool", "NotIn", "log", true),
            ("matchFields", "metadata.name", "NotIn", "a", false),
        ] {
            let term = json!({kind: [{"key": key, "operator": operator, "values": [value]}]});
            let pod = object(json!({"spec": {"affinity": {"nodeAffinity": {
                "requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [{}, term]},
            }}}}));
            assert_eq!(accepts(&node, &pod), expected, "{term}");
        }
    }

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
