//! Checks whether the clocks of the nodes and of this machine agree.

use super::{Findings, Verdict};

/// Larger than the error from slow replies and from timestamps in whole seconds.
const DIFFERENCE_MS_MAX: i64 = 5_000;
const HERE: &str = "this machine";

const SET: &str = "synchronize it with NTP (chrony, systemd-timesyncd): record timestamps, retention and certificates depend on it";

/// How far a clock is ahead of this machine's, in milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Clock {
    pub(super) whose: String,
    pub(super) ahead_ms: i64,
}

impl Findings {
    pub(super) fn clocks(&mut self, clocks: &[Clock]) {
        if clocks.is_empty() {
            return;
        }
        let wrong = deviating(clocks);
        for clock in &wrong {
            let seconds = clock.ahead_ms.unsigned_abs() / 1000;
            let way = if clock.ahead_ms > 0 { "ahead of" } else { "behind" };
            let others = if clocks.len() == 1 {
                "this machine's"
            } else {
                "the others"
            };
            let detail = format!("its clock is {seconds} s {way} {others}");
            self.add(Verdict::Failed, "clocks", &clock.whose, detail);
            self.advise(SET);
        }
        if wrong.is_empty() {
            let detail = format!("{} and {HERE} agree", clocks.len());
            self.add(Verdict::Ok, "clocks", "nodes", detail);
        }
    }
}

/// The clocks that differ from the median of all clocks, including this machine's, and by how much.
fn deviating(clocks: &[Clock]) -> Vec<Clock> {
    let here = Clock {
        whose: HERE.to_owned(),
        ahead_ms: 0,
    };
    let mut all: Vec<Clock> = clocks.iter().cloned().chain([here]).collect();
    let mut times: Vec<i64> = all.iter().map(|clock| clock.ahead_ms).collect();
    times.sort_unstable();
    // With only two clocks, the local one counts as correct.
    let middle = times
        .get((times.len() - 1) / 2)
        .copied()
        .filter(|_| times.len() > 2);
    let right = middle.unwrap_or(0);
    for clock in &mut all {
        clock.ahead_ms = clock.ahead_ms.saturating_sub(right);
    }
    all.retain(|clock| clock.ahead_ms.saturating_abs() > DIFFERENCE_MS_MAX);
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clocks_that_differ_from_the_majority_are_reported() {
        let wrong = |ahead: &[i64]| -> Vec<(String, i64)> {
            let clocks = (1..).zip(ahead).map(|(id, seconds)| Clock {
                whose: format!("node {id}"),
                ahead_ms: seconds * 1000,
            });
            let found = deviating(&clocks.collect::<Vec<_>>()).into_iter();
            found.map(|clock| (clock.whose, clock.ahead_ms / 1000)).collect()
        };
        assert_eq!(wrong(&[0, 3, -4]), []);
        assert_eq!(wrong(&[-60]), [("node 1".to_owned(), -60)]);
        assert_eq!(wrong(&[0, 60]), [("node 2".to_owned(), 60)]);
        assert_eq!(wrong(&[60, 61, 60]), [(HERE.to_owned(), -60)]);
    }
}
