//! Lists a large folder with parallel requests, each for a range of names.
//!
//! The numbers at the start of the names on one page predict where the next pages begin. The ranges always cover all
//! names, so a wrong prediction only costs requests.

use std::mem::replace;

use futures::future::try_join_all;

use crate::error::Error;
use crate::object_info::ObjectInfo;
use crate::store::ObjectStore;

/// Each round has this many times the requests of the previous one, so that a folder of a few pages needs few.
const GROWTH: usize = 4;
const REQUESTS_MAX: usize = 32;

impl ObjectStore {
    /// All objects in a folder, sorted by name. A small folder takes one request. A large one is listed in parallel if
    /// its names begin with numbers of equal length, and the store can start a listing at any name.
    pub async fn list_all(&self, folder: &str) -> Result<Vec<ObjectInfo>, Error> {
        let mut listing = self.list(folder);
        let mut objects = listing.fetch().await?;
        let is_ordered = !objects.is_empty() && objects.is_sorted_by(|one, next| one.name < next.name);
        if listing.has_more() && self.requests.can_seek && is_ordered {
            objects = list_in_parallel(objects, |after| self.page_after(folder, after)).await?;
        } else {
            while listing.has_more() {
                objects.extend(listing.fetch().await?);
            }
        }
        objects.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        Ok(objects)
    }

    async fn page_after(&self, folder: &str, name: String) -> Result<SortedPage, Error> {
        let mut listing = self.list_after(folder, &name);
        loop {
            let objects = listing.fetch().await?;
            let is_last = !listing.has_more();
            if is_last || !objects.is_empty() {
                return Ok(SortedPage { objects, is_last });
            }
        }
    }
}

struct SortedPage {
    /// Only the last page can be empty.
    objects: Vec<ObjectInfo>,
    is_last: bool,
}

struct NameRange {
    /// Exclusive.
    after: String,
    /// Inclusive. `None` = the end of the folder.
    until: Option<String>,
}

/// Returns `objects`, which is the first page, and all later objects. `fetch` returns the page after a name.
async fn list_in_parallel<F>(
    mut objects: Vec<ObjectInfo>,
    fetch: impl Fn(String) -> F,
) -> Result<Vec<ObjectInfo>, Error>
where
    F: Future<Output = Result<SortedPage, Error>>,
{
    let mut requests_max = GROWTH;
    let mut ranges = split(&objects, None, requests_max);
    while !ranges.is_empty() {
        let requests: Vec<F> = ranges.iter().map(|range| fetch(range.after.clone())).collect();
        let pages = try_join_all(requests).await?;
        let mut unfinished = Vec::new();
        for (NameRange { until, .. }, mut page) in ranges.into_iter().zip(pages) {
            let len = page.objects.len();
            page.objects
                .retain(|object| until.as_ref().is_none_or(|until| object.name <= *until));
            if page.objects.len() < len {
                objects.append(&mut page.objects);
            } else if page.is_last {
                // The folder ended here. Later ranges can only have newer objects, and keeping those could leave a gap.
                objects.append(&mut page.objects);
                break;
            } else {
                unfinished.push((page.objects, until));
            }
        }
        requests_max = (requests_max * GROWTH).min(REQUESTS_MAX);
        let share = requests_max / unfinished.len().max(1);
        ranges = Vec::new();
        for (page, until) in unfinished {
            ranges.extend(split(&page, until, share));
            objects.extend(page);
        }
    }
    Ok(objects)
}

/// Divides the names from the end of a page to `until` into at most `count` ranges.
fn split(page: &[ObjectInfo], until: Option<String>, count: usize) -> Vec<NameRange> {
    let mut after = page.last().map(|object| object.name.clone()).unwrap_or_default();
    let mut ranges = Vec::new();
    for bound in predict_bounds(page, count.saturating_sub(1)).unwrap_or_default() {
        if bound <= after || until.as_ref().is_some_and(|until| bound >= *until) {
            break;
        }
        ranges.push(NameRange {
            after: replace(&mut after, bound.clone()),
            until: Some(bound),
        });
    }
    ranges.push(NameRange { after, until });
    ranges
}

/// Where the next pages end, if their numbers are as dense as those of this page. `None` if it has no numbers.
fn predict_bounds(page: &[ObjectInfo], count: usize) -> Option<Vec<String>> {
    let (_, _, first) = page.iter().find_map(|object| leading_number(&object.name))?;
    let (folder, digits, mut number) = leading_number(&page.last()?.name)?;
    // A little less than a page, so that one request usually reaches the end of its range.
    let step = number.saturating_sub(first) / 10 * 9;
    let bounds = (0..count).map(|_| {
        number = number.saturating_add(step);
        format!("{folder}/{number:0digits$}")
    });
    Some(bounds.collect())
}

/// `a/0012-b` has the folder `a`, 4 digits, and the number 12.
fn leading_number(name: &str) -> Option<(&str, usize, u64)> {
    let (folder, name) = name.rsplit_once('/')?;
    let digits = name.split(|c: char| !c.is_ascii_digit()).next()?;
    Some((folder, digits.len(), digits.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::time::Duration;

    use strom_types::WallMs;
    use tokio::time::{Instant, sleep};

    use super::*;

    const NOW_MS: u64 = 1_797_861_790_000;
    const WEEK: u64 = 60_480;

    fn folder(names: impl IntoIterator<Item = String>) -> Vec<ObjectInfo> {
        let object = |name| ObjectInfo {
            name,
            bytes: 0,
            modified: WallMs(0),
        };
        let mut objects: Vec<ObjectInfo> = names.into_iter().map(object).collect();
        objects.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        objects
    }

    fn timed(times: impl Iterator<Item = u64>) -> Vec<ObjectInfo> {
        folder(
            times
                .enumerate()
                .map(|(index, time)| format!("a/{time:015}-{index}")),
        )
    }

    fn steady(count: u64) -> impl Iterator<Item = u64> {
        (0..count).map(|index| NOW_MS + index * 10_000)
    }

    fn page(all: &[ObjectInfo], after: &str) -> SortedPage {
        let rest = &all[all.partition_point(|object| object.name.as_str() <= after)..];
        SortedPage {
            objects: rest.iter().take(1_000).cloned().collect(),
            is_last: rest.len() <= 1_000,
        }
    }

    /// Checks the listing, and returns its rounds and requests. Each round takes one second of the paused clock.
    async fn cost(all: &[ObjectInfo]) -> (u64, u64) {
        let (start, requests) = (Instant::now(), Cell::new(1));
        let fetch = |after: String| {
            requests.set(requests.get() + 1);
            async move {
                sleep(Duration::from_secs(1)).await;
                Ok(page(all, &after))
            }
        };
        let mut listed = list_in_parallel(page(all, "").objects, fetch).await.unwrap();
        listed.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        assert!(listed == all, "{} of {} objects", listed.len(), all.len());
        (1 + start.elapsed().as_secs(), requests.get())
    }

    #[tokio::test(start_paused = true)]
    async fn a_week_takes_few_rounds() {
        assert_eq!(cost(&timed(steady(WEEK))).await, (5, 85));
        assert_eq!(cost(&timed(steady(1_001))).await, (2, 5));
    }

    #[tokio::test(start_paused = true)]
    async fn wrong_clocks_cost_few_rounds() {
        let wrong = [0, 1, NOW_MS * 2, 999_999_999_999_999];
        let (rounds, requests) = cost(&timed(steady(WEEK).chain(wrong))).await;
        assert!(rounds <= 8 && requests <= 150, "{rounds} {requests}");
    }

    #[tokio::test(start_paused = true)]
    async fn the_listing_is_complete_with_any_names() {
        cost(&timed((0..5_000).map(|_| NOW_MS))).await;
        cost(&timed((0..9_000_u64).map(|index| index.pow(3)))).await;
        cost(&timed((0..9_000).map(|index| index / 1_500 * NOW_MS + index))).await;
        cost(&timed((0..5_000).map(|index| u64::MAX - index))).await;
        // Numbers of different lengths, names that equal the bounds, and no numbers.
        cost(&folder((0..12_000).map(|index| format!("a/{index}")))).await;
        cost(&folder((0..10_000).map(|index| format!("a/{index:04}")))).await;
        cost(&folder((0..3_000).map(|index| format!("a/x{index}")))).await;
    }

    #[tokio::test]
    async fn objects_that_are_written_meanwhile_leave_no_gap() {
        let later = timed(steady(3_000));
        let earlier = &later[..1_500];
        let requests = Cell::new(0);
        let fetch = |after: String| {
            let is_first = requests.replace(requests.get() + 1) == 0;
            std::future::ready(Ok(page(if is_first { earlier } else { &later[..] }, &after)))
        };
        let listed = list_in_parallel(page(earlier, "").objects, fetch).await.unwrap();
        assert!(listed == earlier, "{} objects", listed.len());
    }
}
