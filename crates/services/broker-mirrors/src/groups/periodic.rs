//! Compares all groups with the source every few seconds: copies those that run there, and finds those that run on both
//! sides or have gone back.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use strom_kafka_client::admin::groups::{ListedGroup, list_groups};
use strom_kafka_client::consume::offsets::Offsets;
use strom_kafka_client::{Client, KafkaError};
use strom_mirror::{GroupStep, TopicRole};
use strom_types::{GROUP_METADATA_TOPIC, GroupSide, Mono};
use tokio::time::{sleep, timeout};

use super::local_groups::LocalGroup;
use super::offset_copy::CopyScope;
use super::reverse_offsets::repeated_at_source;
use super::snapshots::{OffsetSnapshot, SnapshotEnds};
use super::source_group::{SourceGroup, in_time};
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
    listed_at: Mono,
    groups: BTreeMap<String, ListedGroup>,
    /// Why further groups may exist.
    incomplete: Option<String>,
}

impl SourceListing {
    /// `None` if it is unknown whether the group exists.
    async fn request(
        &self,
        name: &str,
        local: &LocalGroup,
        has_sent: bool,
    ) -> Result<Option<SourceGroup>, KafkaError> {
        match self.groups.get(name) {
            Some(listed) => in_time(Box::pin(request(&self.client, listed, local)))
                .await
                .map(Some),
            // The reverse copy may have created the group since it was listed.
            None if has_sent => in_time(Box::pin(SourceGroup::request(&self.client, name)))
                .await
                .map(Some),
            None => Ok(self.incomplete.is_none().then(SourceGroup::default)),
        }
    }
}

/// The result of comparing one group.
#[derive(Default)]
struct GroupReport {
    is_on_both_sides: bool,
    problems: Vec<String>,
    /// The round of the group's snapshot, if it has one.
    round: Option<Mono>,
}

impl GroupCopier {
    pub(super) async fn copy_periodically(&self) {
        let mut ends = SnapshotEnds::default();
        loop {
            let problems = Box::pin(self.compare_groups(&mut ends)).await;
            let name = &self.mirror.settings.name;
            self.mirror.problems.set(name, Reporter::Groups, problems);
            sleep(INTERVAL).await;
        }
    }

    /// Returns the groups that have problems, with the reasons.
    async fn compare_groups(&self, ends: &mut SnapshotEnds) -> Vec<(String, String)> {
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
                let mut rounds = BTreeMap::new();
                for names in names.chunks(CONCURRENT_MAX) {
                    let reports = names
                        .iter()
                        .map(|name| self.compare(listing, &roles, &ends.starts, name));
                    let reports = join_all(reports).await;
                    for (name, report) in names.iter().zip(reports) {
                        on_both_sides.extend(report.is_on_both_sides.then(|| name.clone()));
                        problems.extend(report.problems.into_iter().map(|problem| (name.clone(), problem)));
                        rounds.extend(report.round.map(|round| (name.clone(), round)));
                    }
                }
                problems.extend(Box::pin(self.copy_snapshots(&listing.client, ends, rounds)).await);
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
        let denied = in_time(client.coordinator(PROBED_GROUP)).await.err();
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
            listed_at: self.now(),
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

    async fn compare(
        &self,
        listing: &SourceListing,
        roles: &TopicRoles<'_>,
        starts: &Offsets,
        name: &str,
    ) -> GroupReport {
        let (mut guard, mut report) = (self.lock(name).await, GroupReport::default());
        let followed = &mut *guard;
        // The offsets must not change while members may be joining.
        if self.mirror.gate.is_admitted(name, self.now()) {
            return report;
        }
        let Ok(local) = LocalGroup::read(self.broker.coordinators(), name).await else {
            return report;
        };
        let source = match Box::pin(listing.request(name, &local, followed.tracker.has_sent())).await {
            Ok(Some(source)) => source,
            Ok(None) => return report,
            Err(error) => {
                report.problems.push(error.to_string());
                return report;
            }
        };
        let facts = self.facts(roles, &local, &source, &followed.tracker);
        let step = self.observe(name, &mut followed.tracker, &facts);
        report.is_on_both_sides = facts.is_on_both_sides()
            || (followed.tracker.is_displaced() && self.mirror.gate.waiting().contains_key(name));
        let earlier = followed.snapshot.take();
        if step == GroupStep::Copy
            && facts.scope.role != TopicRole::FailedOver
            && listing.groups.contains_key(name)
        {
            let scope = CopyScope::Invalid(starts);
            let copy = self.copy_offsets(name, &mut followed.tracker, &facts, &source, scope);
            let copy = copy.await;
            report.problems.extend(source.repeated_records(&facts));
            if followed.configs.is_due(self.now()) {
                // The problems below include the error.
                let _ = self
                    .copy_configs(&listing.client, name, &mut followed.configs, source.is_share)
                    .await;
            }
            if !copy.as_ref().is_ok_and(|copy| !copy.lacks_ends) {
                // If a newer snapshot replaced it, a copy that is always a little behind would never reach one.
                let snapshot = earlier.unwrap_or(OffsetSnapshot {
                    round: listing.listed_at,
                    source,
                });
                report.round = Some(followed.snapshot.insert(snapshot).round);
            }
            report.problems.extend(copy.err());
        }
        if self.mirror.settings.forwards_writes {
            report.problems.extend(repeated_at_source(roles, &local));
        }
        // Until the group has run or was reset here, the source's offsets are the newer ones anyway.
        if local.here.side != GroupSide::Source || followed.is_stored {
            self.store_handled_offsets(name, followed);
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
