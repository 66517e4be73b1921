//! Reads the types, labels and roles of the metrics that a cluster serves.

use std::collections::BTreeMap;

use strom_cluster::until;
use strom_testkit::{Cluster, Member};

pub(super) const BROKERS: u16 = 3;

/// What all series of a metric have in common.
#[derive(Default)]
pub(super) struct Family {
    pub(super) kind: String,
    pub(super) labels: Vec<String>,
    pub(super) roles: Vec<&'static str>,
}

/// The metrics that have had a series, by their names without `_total`.
#[derive(Default)]
pub(super) struct ServedMetrics {
    pub(super) families: BTreeMap<String, Family>,
}

impl ServedMetrics {
    /// Scrapes the cluster until this metric has had a series, and adds all metrics of that scrape.
    pub(super) async fn wait_for(&mut self, cluster: &Cluster, name: &str) {
        if self.families.contains_key(name) {
            return;
        }
        let what = format!("{name} has a series. Let this test use its feature");
        let with_series = || async {
            let scraped = Self::scrape(cluster).await;
            scraped.families.contains_key(name).then_some(scraped.families)
        };
        self.families.extend(until(&what, with_series).await);
    }

    async fn scrape(cluster: &Cluster) -> Self {
        let mut served = Self::default();
        served.add("controller", &cluster.scrape(Member::Controller(0)).await);
        for id in 0..BROKERS {
            served.add("broker", &cluster.scrape(Member::Broker(id)).await);
        }
        served.add("gateway", &cluster.scrape(Member::Gateway(0)).await);
        served
    }

    fn add(&mut self, role: &'static str, open_metrics: &str) {
        for section in open_metrics.split("# TYPE ").skip(1) {
            let mut lines = section.lines();
            let (name, kind) = lines.next().unwrap().split_once(' ').unwrap();
            for series in lines.filter(|line| !line.starts_with('#')) {
                let family = self.families.entry(name.to_owned()).or_default();
                family.kind = kind.to_owned();
                push_new(&mut family.roles, role);
                for label in label_names(series).filter(|label| *label != "le") {
                    push_new(&mut family.labels, label.to_owned());
                }
            }
        }
    }
}

/// No value in this test contains a quote.
fn label_names(series: &str) -> impl Iterator<Item = &str> {
    let outside_of_values = series.split('"').step_by(2);
    outside_of_values.filter_map(|text| text.strip_suffix('=')?.rsplit(['{', ',']).next())
}

fn push_new<T: PartialEq>(items: &mut Vec<T>, item: T) {
    if !items.contains(&item) {
        items.push(item);
    }
}
