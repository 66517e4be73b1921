//! What the history reports about the cluster, topics, brokers and groups.

use std::cmp::Ordering;

use serde::Serialize;
use strom_diagnosis::Pace;

use super::line::rounded;
use super::rates::Rate;

/// The traffic of a topic or broker. `None` until it has been measured.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct Traffic {
    pub(crate) records_per_second: Option<f64>,
    pub(crate) bytes_per_second: Option<f64>,
}

/// The records of a topic. Values are `None` until they have been measured.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct TopicActivity {
    #[serde(flatten)]
    pub(crate) traffic: Traffic,
    /// Number of offsets in the logs. Compaction and transactions leave gaps.
    pub(crate) records: Option<i64>,
    /// When the newest record was written, in milliseconds since 1970.
    pub(crate) newest_record: Option<i64>,
}

/// How a group's lag changes. Values are `None` until they have been measured.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct Progress {
    pub(crate) read_per_second: Option<f64>,
    /// Negative while the group catches up.
    pub(crate) lag_per_second: Option<f64>,
    pub(crate) falls_behind: bool,
    pub(crate) pace: Pace,
}

impl Progress {
    /// The diagnosis decides whether the group falls behind, once it has observed the group.
    pub(crate) fn with_pace(self, pace: Option<&Pace>) -> Self {
        let pace = pace.copied().unwrap_or_default();
        let falls_behind = match pace {
            Pace::Unknown => self.falls_behind,
            Pace::Stalled | Pace::FallsBehind { .. } => true,
            Pace::KeepsUp | Pace::NoCommits | Pace::Stopped | Pace::Constant | Pace::CatchesUp { .. } => {
                false
            }
        };
        Progress {
            falls_behind,
            pace,
            ..self
        }
    }
}

/// A line of the chart on the first page.
#[derive(Debug, Serialize)]
pub(crate) struct Series {
    /// The rate between the last two samples.
    pub(super) now: Option<f64>,
    pub(super) points: Vec<f32>,
}

/// The traffic of all clients.
#[derive(Debug, Serialize)]
pub(crate) struct ClusterTraffic {
    pub(super) as_of: Option<i64>,
    /// When the first point began.
    pub(super) since: Option<i64>,
    /// When each point ended. The last one is unfinished.
    pub(super) times: Vec<i64>,
    pub(crate) records_in: Series,
    /// Read by consumer groups.
    pub(super) records_out: Series,
    pub(super) bytes_in: Series,
    /// `None` if the gateways do not report it.
    pub(super) bytes_out: Option<Series>,
    /// Includes replication. `None` if none was measured in the last hour.
    pub(super) bytes_cross_rack: Option<Series>,
}

impl Traffic {
    pub(super) fn of(rate: Option<&Rate>) -> Self {
        Traffic {
            records_per_second: rate.map(|rate| rounded(rate.records)),
            bytes_per_second: rate.map(|rate| rounded(rate.bytes)),
        }
    }

    pub(crate) fn by_records(&self, other: &Self) -> Ordering {
        let order = self.records_per_second.partial_cmp(&other.records_per_second);
        order.unwrap_or(Ordering::Equal)
    }
}
