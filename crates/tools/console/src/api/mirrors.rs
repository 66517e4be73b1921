//! `api/mirrors`: copies of topics and groups from other clusters.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use serde::Serialize;

use crate::app::App;
use crate::error::{ApiError, Json};
use crate::listing::{Listing, Page};
use crate::mirrors::{Mirror, MirroredGroup, MirroredTopic, Problem};
use crate::query::Query;
use crate::user::User;

/// Number of groups and of problems that are listed for a mirror.
const LISTED_MAX: usize = 20;

type TopicOrder = fn(&MirroredTopic, &MirroredTopic) -> Ordering;

#[derive(Serialize)]
pub(super) struct MirrorList {
    as_of: i64,
    mirrors: Vec<MirrorSummary>,
}

/// The figures cover the whole mirror, also if a search selects some of its topics and groups.
#[derive(Serialize)]
struct MirrorSummary {
    name: String,
    forwards_writes: bool,
    is_standby: bool,
    source_cluster_id: Option<String>,
    /// Number of topics in each state.
    states: BTreeMap<&'static str, usize>,
    lag_records: Option<i64>,
    lag_seconds: Option<i64>,
    missed_records: i64,
    late_records: i64,
    topics: Page<MirroredTopic>,
    groups: GroupList,
    problems: Vec<Problem>,
    problems_total: usize,
}

#[derive(Serialize)]
struct GroupList {
    total: usize,
    here: usize,
    on_both_sides: usize,
    /// Number of groups that match the search.
    matching: usize,
    /// Groups on both sides first, then waiting ones, then those that have not begun here.
    items: Vec<MirroredGroup>,
}

pub(super) async fn list(
    State(app): State<Arc<App>>,
    user: User,
    query: Query,
) -> Result<Json<MirrorList>, ApiError> {
    let listing = Listing::of(&query)?;
    let order = listing.order::<MirroredTopic>(&[
        ("topic", |a, b| a.status.topic.cmp(&b.status.topic)),
        ("state", |a, b| urgency(a).cmp(&urgency(b))),
        ("lag", |a, b| a.status.lag_records.cmp(&b.status.lag_records)),
    ])?;
    let now = app.clock.wall().0;
    // Every browser asks, to build its navigation. The cluster would record each refusal in its audit log.
    user.check_describe_cluster(now).await?;
    let found = user.session.mirrors(now).await?;
    let summary = |mirror| MirrorSummary::of(mirror, &listing, order, found.as_of);
    Ok(Json(MirrorList {
        as_of: found.as_of,
        mirrors: found.mirrors.iter().map(summary).collect(),
    }))
}

/// Highest for topics that need attention, and lowest for those that are done. Lag is not part of it, because rows
/// would change places all the time.
fn urgency(topic: &MirroredTopic) -> u8 {
    match topic.status.state {
        "FAILED" | "DIVERGED" => 4,
        _ if topic.status.late_records > 0 || topic.status.missed_records > 0 => 3,
        "PROMOTED" => 0,
        "MIRRORING" => 1,
        _ => 2,
    }
}

impl MirrorSummary {
    fn of(mirror: &Mirror, listing: &Listing, order: TopicOrder, as_of: i64) -> Self {
        let statuses = || mirror.topics.iter().map(|topic| &topic.status);
        let mut states = BTreeMap::new();
        for status in statuses() {
            *states.entry(status.state).or_default() += 1;
        }
        let topics = mirror.topics.iter();
        let topics = topics.filter(|topic| listing.matches(&topic.status.topic));
        MirrorSummary {
            name: mirror.name.clone(),
            forwards_writes: mirror.forwards_writes,
            is_standby: mirror.is_standby,
            source_cluster_id: mirror.source_cluster_id.clone(),
            states,
            lag_records: statuses()
                .filter_map(|one| one.lag_records)
                .reduce(i64::saturating_add),
            lag_seconds: statuses().filter_map(|one| one.lag_seconds).max(),
            missed_records: statuses()
                .map(|one| one.missed_records)
                .fold(0, i64::saturating_add),
            late_records: statuses()
                .map(|one| one.late_records)
                .fold(0, i64::saturating_add),
            topics: listing.page(topics.cloned().collect(), order, as_of),
            groups: GroupList::of(&mirror.groups, listing),
            problems: mirror.problems.iter().take(LISTED_MAX).cloned().collect(),
            problems_total: mirror.problems.len(),
        }
    }
}

impl GroupList {
    fn of(groups: &[MirroredGroup], listing: &Listing) -> Self {
        let mut matching: Vec<_> = groups.iter().filter(|one| listing.matches(&one.group)).collect();
        matching.sort_by_key(|group| (!group.is_on_both_sides, group.waits_for.is_none(), group.is_here));
        GroupList {
            total: groups.len(),
            here: groups.iter().filter(|group| group.is_here).count(),
            on_both_sides: groups.iter().filter(|group| group.is_on_both_sides).count(),
            matching: matching.len(),
            items: matching.into_iter().take(LISTED_MAX).cloned().collect(),
        }
    }
}
