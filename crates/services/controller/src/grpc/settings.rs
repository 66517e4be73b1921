//! VoteOnSettings, and the settings of the nodes' files that are not in force.

use std::collections::{BTreeMap, BTreeSet};

use strom_config::{Dispute, misplaced_keys};
use strom_metadata::{Command, Image, SettingVote};
use strom_proto::v1;
use strom_proto::v1::node_description::State;
use strom_types::Role;
use tonic::Status;

use super::Service;

impl Service {
    pub(super) async fn vote(&self, request: v1::VoteOnSettingsRequest) -> Result<v1::ChangeReply, Status> {
        self.inner.check_cluster(&request.cluster_id)?;
        let vote = SettingVote {
            role: Role::Controller,
            node_id: request.node_id,
            values: request.vote.unwrap_or_default().values,
        };
        self.submit(Command::VoteOnSettings(vote)).await?;
        Ok(v1::ChangeReply::default())
    }
}

pub(super) fn disputes(image: &Image) -> Vec<v1::SettingDispute> {
    let ids = |voters: &[(Role, i32)], role| {
        let of_role = voters.iter().filter(|(own, _)| *own == role);
        of_role.map(|(_, id)| *id).collect()
    };
    let side = |(value, voters): (String, Vec<_>)| v1::setting_dispute::Side {
        value,
        controllers: ids(&voters, Role::Controller),
        brokers: ids(&voters, Role::Broker),
    };
    let dispute = |dispute: Dispute| v1::SettingDispute {
        name: dispute.name.to_owned(),
        in_force: dispute.in_force,
        is_dynamic: dispute.is_dynamic,
        sides: dispute.votes.into_iter().map(side).collect(),
    };
    image.setting_disputes().into_iter().map(dispute).collect()
}

/// `own` are the keys of this controller, which stands for all controllers.
pub(super) fn misplaced(
    image: &Image,
    own: &[String],
    nodes: &[v1::NodeDescription],
) -> Vec<v1::MisplacedKey> {
    let keys_of = |is_broker: bool| {
        let running = nodes.iter().filter(|node| node.state() == State::Running);
        let statuses = running.filter_map(|node| node.status.as_ref());
        let reports = statuses.filter(|status| status.broker_id.is_some() == is_broker);
        // An older release may have any key.
        let reports: Vec<_> = reports
            .map(|status| status.configured_keys.as_ref())
            .collect::<Option<_>>()?;
        let names = reports.iter().flat_map(|keys| &keys.names);
        (!reports.is_empty()).then(|| names.map(String::as_str).collect())
    };
    let roles = [
        (Role::Controller, Some(own.iter().map(String::as_str).collect())),
        (Role::Broker, keys_of(true)),
        (Role::Gateway, keys_of(false)),
    ];
    let known = roles.into_iter().filter_map(|(role, keys)| Some((role, keys?)));
    let configured: BTreeMap<Role, BTreeSet<&str>> = known.collect();
    let names = |roles: &[Role]| roles.iter().map(|role| role.name().to_owned()).collect();
    let dynamic = image.ignored_broker_configs().into_iter();
    let dynamic = dynamic.map(|(name, brokers)| v1::MisplacedKey {
        name: name.to_owned(),
        brokers,
        ..Default::default()
    });
    let keys = misplaced_keys(&configured, image.voted_settings().is_some()).into_iter();
    keys.filter(|key| !image.has_dynamic_default(key.name))
        .map(|key| v1::MisplacedKey {
            name: key.name.to_owned(),
            set_on: names(&key.set_on),
            missing_on: names(&key.missing_on),
            is_read: key.is_read,
            brokers: Vec::new(),
        })
        .chain(dynamic)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_role_with_a_node_of_an_older_release_never_lacks_a_key() {
        let node = |broker_id, names: Option<&[&str]>| v1::NodeDescription {
            status: Some(v1::NodeStatus {
                broker_id,
                configured_keys: names.map(|names| v1::ConfiguredKeys {
                    names: names.iter().map(|name| (*name).to_owned()).collect(),
                }),
                ..Default::default()
            }),
            ..Default::default()
        };
        let mut nodes = vec![node(Some(1), Some(&["super.users"])), node(None, Some(&[]))];
        let found = misplaced(&Image::empty(), &[], &nodes).remove(0);
        assert_eq!([found.set_on, found.missing_on], [["broker"], ["gateway"]]);
        nodes.push(node(None, None));
        assert_eq!(misplaced(&Image::empty(), &[], &nodes), []);
    }
}
