//! Exposes the links of this process that have a problem.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use strom_links::LinkReport;
use strom_proto::v1::link_problem::State;
use strom_telemetry::SeriesWriter;
use tokio::sync::watch;

const STATES: [(State, &str); 5] = [
    (State::Bypassed, "bypassed"),
    (State::Slow, "slow"),
    (State::Silent, "silent"),
    (State::StalledDisk, "stalled_disk"),
    (State::Flapping, "flapping"),
];

#[derive(Debug)]
pub(crate) struct LinkMetrics(pub(crate) watch::Receiver<LinkReport>);

impl Collector for LinkMetrics {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let count = |(state, label)| {
            let report = self.0.borrow();
            let links = report.problems.iter().filter(|problem| problem.state() == state);
            (
                [("state", label)],
                i64::try_from(links.count()).unwrap_or(i64::MAX),
            )
        };
        SeriesWriter::new(encoder).gauges(
            "strom_link_problems",
            "Links from this process to brokers and controllers that do not work well",
            STATES.into_iter().map(count),
        )
    }
}
