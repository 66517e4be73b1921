//! `strom backup list`: shows the times that can be restored.

use std::time::Duration;

use serde::Serialize;
use strom_backup_reader::{Backup, Timeline};

use crate::datetime::rfc3339;
use crate::exit::Error;
use crate::output::{Block, Output, View};

#[derive(Serialize)]
struct RestorableTimes {
    cluster_id: String,
    first: String,
    last: String,
    interval_ms: u64,
    restore_points: usize,
    /// Times that cannot be restored.
    gaps: Vec<Gap>,
}

#[derive(Serialize)]
struct Gap {
    from: String,
    until: String,
    duration_ms: u64,
}

impl RestorableTimes {
    fn of(cluster_id: &str, timeline: &Timeline) -> Option<Self> {
        let (first, last) = timeline.points().first().zip(timeline.points().last())?;
        let gaps = timeline.gaps().map(|gap| Gap {
            from: rfc3339(gap.start.0),
            until: rfc3339(gap.end.0),
            duration_ms: u64::try_from(gap.end.0 - gap.start.0).unwrap_or(0),
        });
        Some(RestorableTimes {
            cluster_id: cluster_id.to_owned(),
            first: rfc3339(first.time.0),
            last: rfc3339(last.time.0),
            interval_ms: u64::try_from(timeline.interval().as_millis()).unwrap_or(u64::MAX),
            restore_points: timeline.points().len(),
            gaps: gaps.collect(),
        })
    }
}

impl View for RestorableTimes {
    fn blocks(&self) -> Vec<Block> {
        let missing = match self.gaps.len() {
            0 => "",
            _ => ", except:",
        };
        let headline = format!(
            "{} to {}, every {}{missing}",
            self.first,
            self.last,
            duration(self.interval_ms)
        );
        let gap = |gap: &Gap| {
            let length = duration(gap.duration_ms);
            vec![gap.from.clone(), gap.until.clone(), length]
        };
        let mut blocks = vec![
            Block::Line(format!("cluster {}", self.cluster_id)),
            Block::Line(headline),
        ];
        if !self.gaps.is_empty() {
            let gaps = self.gaps.iter().map(gap).collect();
            blocks.push(Block::table(&["FROM", "UNTIL", "DURATION"], gaps));
        }
        blocks
    }
}

pub(super) async fn run(backup: &Backup, output: &mut Output) -> Result<(), Error> {
    let timeline = backup.timeline().await?;
    match RestorableTimes::of(backup.cluster_id(), &timeline) {
        Some(times) => output.show(&times),
        None => Err(Error::failed(
            format!(
                "the backup of cluster {} has no restore points yet",
                backup.cluster_id()
            ),
            "the first one follows when all older records are in the object store; `strom cluster doctor` shows what prevents it",
        )),
    }
}

/// The two largest units, such as `2 h 5 min`.
fn duration(ms: u64) -> String {
    let seconds = Duration::from_millis(ms).as_secs();
    let units = [
        (seconds / 86_400, "d"),
        (seconds / 3_600 % 24, "h"),
        (seconds / 60 % 60, "min"),
        (seconds % 60, "s"),
    ];
    let first = units.iter().position(|(count, _)| *count > 0);
    let shown = units.iter().skip(first.unwrap_or(units.len())).take(2);
    let shown: Vec<String> = shown
        .filter(|(count, _)| *count > 0)
        .map(|(count, unit)| format!("{count} {unit}"))
        .collect();
    match shown.is_empty() {
        true => format!("{ms} ms"),
        false => shown.join(" "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_two_units() {
        for (ms, text) in [
            (500, "500 ms"),
            (10_000, "10 s"),
            (3_600_000, "1 h"),
            (2_460_000, "41 min"),
            (7_505_000, "2 h 5 min"),
            (90_000_000, "1 d 1 h"),
        ] {
            assert_eq!(duration(ms), text);
        }
    }
}
