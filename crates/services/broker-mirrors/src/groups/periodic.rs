//! Compares all groups with the source every few seconds: copies those that run there, and finds those that run on both
//! sides or have gone back.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use strom_kafka_client::admin::groups::{ListedGroup, list_groups};
use strom_kafka_client::{Client, KafkaError};
use strom_mirror::{GroupStep, TopicRole};
use strom_types::{GROUP_METADATA_TOPIC, GroupSide};
use tokio::time::{sleep, timeout};

use super::local_groups::LocalGroup;
use super::source_group::SourceGroup;
use super::topic_roles::TopicRoles;
use super::{CONCURRENT_MAX, GroupCopier};
use crate::problems::Reporter;
use crate::state::GroupStatus;

const INTERVAL: Duration = Duration::from_secs(5);
/// Time limit for the list of the source's groups.
const LIST_MAX: Duration = Duration::from_secs(5);
/// The name of a group that does not exist.
const PROBED_GROUP: &str = "strom-mirror";
const ON_BOTH_SIDES: &str = "it has been started in both clusters: stop its members in one of them";

/// The source's groups, by name.
struct SourceListing {
    client: Arc<Client>,
    groups: BTreeMap<String, ListedGroup>,
    /// Why further groups may exist.
    incomplete: Option<String>,
}

/// The result of comparing one group.
#[derive(Default)]
struct GroupReport {
    is_on_both_sides: bool,
    problems: Vec<String>,
}

impl GroupCopier {
    pub(super) async fn copy_periodically(&self) {
        loop {
            let problems = Box::pin(self.compare_groups()).await;
            let name = &self.mirror.settings.name;
            self.mirror.problems.set(name, Reporter::Groups, problems);
            sleep(INTERVAL).await;
        }
    }

    /// Returns the groups that have problems, with the reasons.
    async fn compare_groups(&self) -> Vec<(String, String)> {
        let listing = self.list().await;
        let mut statuses: BTreeMap<String, GroupStatus> = match &listing {
            Ok(listing) => listing.groups.values().map(new_status).collect(),
            Err(_) => self.mirror.groups.lock().clone(),
        };
        let local = self.coordinated(statuses.keys().cloned().collect()).await;
        let (mut problems, mut on_both_sides) = (Vec::new(), BTreeSet::new());
        match &listing {
            Ok(listing) => {
                problems.extend(listing.incomplete.clone().map(|problem| (String::new(), problem)));
                let (names, roles) = (Vec::from_iter(local.keys().cloned()), self.roles());
                for names in names.chunks(CONCURRENT_MAX) {
                    let reports = names.iter().map(|name| self.compare(listing, &roles, name));
                    let reports = join_all(reports).await;
                    for (name, report) in names.iter().zip(reports) {
                        on_both_sides.extend(report.is_on_both_sides.then(|| name.clone()));
                        problems.extend(report.problems.into_iter().map(|problem| (name.clone(), problem)));
                    }
                }
            }
            Err(problem) => problems.push((String::new(), problem.clone())),
        }
        statuses.retain(|name, _| local.contains_key(name));
        for (name, status) in &mut statuses {
            status.is_here = local
                .get(name)
                .is_some_and(|local| local.here.side == GroupSide::Here);
            status.is_on_both_sides = on_both_sides.contains(name);
        }
        *self.mirror.groups.lock() = statuses;
        // These come first, because the number of problems is limited.
        let first = on_both_sides
            .into_iter()
            .map(|name| (name, ON_BOTH_SIDES.to_owned()));
        first.chain(problems).collect()
    }

    async fn list(&self) -> Result<SourceListing, String> {
        let client = self.mirror.source.client()?;
        let image = self.broker.metadata().image();
        if image.topic_by_name(GROUP_METADATA_TOPIC).is_none() {
            return Err(format!("there is no topic {GROUP_METADATA_TOPIC} yet"));
        }
        // Kafka leaves out groups that the mirror's user may not describe. Finding the coordinator of any group needs
        // the same permission. Any broker can answer this, while the list needs all of them.
        let denied = self.request(client.coordinator(PROBED_GROUP)).await.err();
        let listed = timeout(LIST_MAX, list_groups(&client)).await;
        let listed = listed.map_err(|_| "the source does not list its groups in time".to_owned())?;
        let listed = listed.map_err(|error| error.to_string())?;
        let groups: BTreeMap<String, ListedGroup> = listed
            .into_iter()
            .map(|group| (group.group.clone(), group))
            .collect();
        if denied.is_none() {
            *self.listed.lock() = Some(Arc::new(groups.keys().cloned().collect()));
        }
        Ok(SourceListing {
            client,
            groups,
            incomplete: denied.map(|error| format!("the source's list of groups may be incomplete: {error}")),
        })
    }

    /// The groups of the mirror that this broker coordinates, from `names` and from here. Forgets all other groups.
    async fn coordinated(&self, mut names: BTreeSet<String>) -> BTreeMap<String, LocalGroup> {
        let coordinators = self.broker.coordinators();
        names.extend(LocalGroup::names(coordinators).await);
        names.retain(|name| self.mirror.group_filter.selects(name));
        let local = LocalGroup::read_all(coordinators, names).await;
        let waiting = self.mirror.gate.waiting();
        self.followed.lock().retain(|name, followed| {
            local.contains_key(name) || waiting.contains_key(name) || Arc::strong_count(followed) > 1
        });
        local
    }

    async fn compare(&self, listing: &SourceListing, roles: &TopicRoles<'_>, name: &str) -> GroupReport {
        let (mut guard, mut report) = (self.lock(name).await, GroupReport::default());
        let followed = &mut *guard;
        // The offsets must not change while members may be joining.
        if self.mirror.gate.is_admitted(name, self.now()) {
            return report;
        }
        let Some(local) = LocalGroup::read(self.broker.coordinators(), name).await else {
            return report;
        };
        let source = match listing.groups.get(name) {
            Some(listed) => {
                self.request(Box::pin(request(&listing.client, listed, &local)))
                    .await
            }
            // The reverse copy may have created the group since it was listed.
            None if followed.tracker.has_sent() => {
                self.request(Box::pin(SourceGroup::request(&listing.client, name)))
                    .await
            }
            None if listing.incomplete.is_none() => Ok(SourceGroup::default()),
            None => return report,
        };
        let source = match source {
            Ok(source) => source,
            Err(error) => {
                report.problems.push(error.to_string());
                return report;
            }
        };
        let facts = self.facts(roles, &local, &source, &followed.tracker);
        let step = self.observe(name, &mut followed.tracker, &facts);
        // Connect's workers continue their tasks while they wait, so the report lasts as long.
        report.is_on_both_sides = facts.is_on_both_sides()
            || (followed.tracker.is_displaced() && self.mirror.gate.waiting().contains_key(name));
        if step == GroupStep::Copy
            && facts.scope.role != TopicRole::FailedOver
            && listing.groups.contains_key(name)
        {
            let copy = self.copy_offsets(name, &mut followed.tracker, &facts, &source, false);
            report.problems.extend(copy.await.err());
            report.problems.extend(source.repeated_records(&facts));
            if followed.configs.is_due(self.now()) {
                // The problems below include the error.
                let _ = self
                    .copy_configs(&listing.client, name, &mut followed.configs, source.is_share)
                    .await;
            }
        }
        // Until the group has run here, the source's offsets are the newer ones anyway.
        if local.here.side != GroupSide::Source {
            self.store_handled_offsets(name, &followed.tracker);
        }
        report.problems.extend(followed.configs.problems(
            &self.broker.metadata().image(),
            name,
            local.here.side,
        ));
        report
    }
}

/// The list may be older than the group's move, so its members are requested again if they could change its side.
async fn request(
    client: &Client,
    listed: &ListedGroup,
    local: &LocalGroup,
) -> Result<SourceGroup, KafkaError> {
    match (listed.has_members(), local.here.side) {
        (None, _) | (Some(true), GroupSide::Here) => {
            Box::pin(SourceGroup::request(client, &listed.group)).await
        }
        (Some(_), _) => {
            let group = SourceGroup::listed(listed);
            group
                .with_offsets(client, &listed.group, listed.coordinator)
                .await
        }
    }
}

fn new_status(group: &ListedGroup) -> (String, GroupStatus) {
    let status = GroupStatus {
        group_type: group.group_type(),
        ..GroupStatus::default()
    };
    (group.group.clone(), status)
}
