//! What Kubernetes says about the pod of a broker or controller, its claim and its volume.

use serde_json::Value;
use strom_types::{WallMs, datetime};

use super::{Quantity, StorageTier};
use crate::kubernetes::Object;

/// Labels that have another value on each node. A volume that is bound to a zone outlives all of the zone's nodes.
const NODE_LABELS: [&str; 3] = [
    "kubernetes.io/hostname",
    "topology.topolvm.io/node",
    "openebs.io/nodename",
];

#[derive(Clone, Debug, Default)]
pub(super) struct StoragePod {
    pub(super) ordinal: i32,
    pub(super) tier: StorageTier,
    /// The id of the broker or controller.
    pub(super) id: i32,
    /// The node on which the pod is scheduled.
    pub(super) host: Option<String>,
    /// Set if the pod exists, and waits for a node.
    pub(super) unscheduled_pod: Option<Object>,
    pub(super) claim: Option<Object>,
    /// Set if the pod is unscheduled, and only one node can use its volume.
    pub(super) node: Option<VolumeNode>,
    /// If the volume is lost, the nodes in its zone that accept the pod.
    pub(super) nodes_in_zone: Vec<String>,
    /// The other nodes that accept it.
    pub(super) nodes_elsewhere: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum VolumeNode {
    Exists(String),
    Lost(String),
}

/// A claim that is bound, and is not being deleted.
#[derive(Clone, Copy, Debug)]
pub(super) struct BoundClaim<'a> {
    pub(super) object: &'a Object,
    pub(super) requested: Quantity,
    pub(super) capacity: Quantity,
}

impl StoragePod {
    /// The claim and the node of its volume, if the pod waits for a node that Kubernetes does not have.
    pub(super) fn lost_volume(&self) -> Option<(&Object, &str)> {
        match (&self.unscheduled_pod, &self.node) {
            (Some(_), Some(VolumeNode::Lost(node))) => Some((self.bound_claim()?.object, node)),
            _ => None,
        }
    }

    pub(super) fn bound_claim(&self) -> Option<BoundClaim<'_>> {
        let object = self.claim.as_ref().filter(|claim| !claim.is_terminating())?;
        text(&object.status, "/phase").filter(|phase| *phase == "Bound")?;
        Some(BoundClaim {
            object,
            requested: text(&object.spec, "/resources/requests/storage")?.parse().ok()?,
            capacity: text(&object.status, "/capacity/storage")?.parse().ok()?,
        })
    }
}

impl BoundClaim<'_> {
    pub(super) fn volume_name(&self) -> Option<&str> {
        text(&self.object.spec, "/volumeName")
    }

    pub(super) fn created(&self) -> Option<WallMs> {
        let time = serde_json::to_value(&self.object.metadata.creation_timestamp).ok()?;
        datetime::parse(time.as_str()?).map(WallMs)
    }

    /// The types and messages of the conditions that concern a resize.
    pub(super) fn resize_conditions(&self) -> impl Iterator<Item = (&str, &str)> {
        let all = self.object.status.get("conditions").and_then(Value::as_array);
        all.into_iter().flatten().filter_map(|condition| {
            let kind = text(condition, "/type").filter(|kind| kind.contains("Resiz"))?;
            let message = text(condition, "/message").unwrap_or_default();
            (text(condition, "/status") == Some("True")).then_some((kind, message))
        })
    }
}

pub(super) fn is_unscheduled(pod: &Object) -> bool {
    text(&pod.status, "/phase") == Some("Pending") && pod.spec.get("nodeName").is_none()
}

/// The label and its value, if only one node can ever use this persistent volume.
pub(super) fn only_node(volume: &Object) -> Option<(&str, &str)> {
    let term = only(volume.spec.pointer("/nodeAffinity/required/nodeSelectorTerms")?)?;
    // All expressions of a term must match.
    let mut expressions = term.get("matchExpressions")?.as_array()?.iter();
    expressions.find_map(|expression| {
        let label = text(expression, "/key").filter(|label| NODE_LABELS.contains(label))?;
        let node = only(expression.get("values")?)?.as_str()?;
        (text(expression, "/operator") == Some("In")).then_some((label, node))
    })
}

fn only(list: &Value) -> Option<&Value> {
    list.as_array().filter(|items| items.len() == 1)?.first()
}

pub(super) fn text<'a>(value: &'a Value, path: &str) -> Option<&'a str> {
    value.pointer(path)?.as_str()
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::json;

    use super::*;

    pub(in crate::volumes) fn object(value: Value) -> Object {
        serde_json::from_value(value).unwrap()
    }

    /// A running broker, whose claim was created at the start of 1970.
    pub(in crate::volumes) fn broker(id: i32, requested: &str, capacity: &str) -> StoragePod {
        let claim = json!({
            "metadata": {"uid": format!("claim-{id}"), "creationTimestamp": "1970-01-01T00:00:00Z"},
            "spec": {"resources": {"requests": {"storage": requested}}},
            "status": {"phase": "Bound", "capacity": {"storage": capacity}},
        });
        StoragePod {
            id,
            claim: Some(object(claim)),
            ..StoragePod::default()
        }
    }

    #[test]
    fn only_a_volume_on_a_single_node_has_an_only_node() {
        let expression = |key: &str, operator: &str, values: &[&str]| json!({"key": key, "operator": operator, "values": values});
        let host = expression("kubernetes.io/hostname", "In", &["a"]);
        let zone = expression("topology.kubernetes.io/zone", "In", &["a"]);
        for (terms, is_single) in [
            (vec![vec![host.clone()]], true),
            (vec![vec![zone.clone(), host.clone()]], true),
            (vec![vec![zone.clone()]], false),
            (vec![vec![host], vec![zone]], false),
            (
                vec![vec![expression("kubernetes.io/hostname", "In", &["a", "b"])]],
                false,
            ),
            (
                vec![vec![expression("kubernetes.io/hostname", "NotIn", &["a"])]],
                false,
            ),
            (vec![], false),
        ] {
            let terms: Vec<_> = terms
                .iter()
                .map(|term| json!({"matchExpressions": term}))
                .collect();
            let volume =
                object(json!({"spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": terms}}}}));
            let expected = is_single.then_some(("kubernetes.io/hostname", "a"));
            assert_eq!(only_node(&volume), expected, "{terms:?}");
        }
        assert_eq!(only_node(&Object::default()), None);
    }

    #[test]
    fn a_pod_that_waits_on_its_node_is_scheduled() {
        let pod = |spec: Value, phase: &str| {
            is_unscheduled(&object(json!({"spec": spec, "status": {"phase": phase}})))
        };
        assert!(pod(json!({}), "Pending"));
        assert!(!pod(json!({"nodeName": "a"}), "Pending"));
        assert!(!pod(json!({}), "Failed"));
    }
}
