//! `strom top` without a terminal.

use super::fake_broker::FakeBroker;
use super::{golden, strom};
use crate::ExitCode;

#[tokio::test]
async fn top_prints_one_interval_without_a_terminal() {
    let broker = FakeBroker::start(golden::answer).await;
    let ran = strom(&broker.address, "top --interval 10ms -o json", "").await;
    assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
    let found: serde_json::Value = serde_json::from_str(&ran.out).unwrap();
    let topics = found["topics"].as_array().unwrap();
    let orders = topics.iter().find(|topic| topic["topic"] == "orders").unwrap();
    assert_eq!(orders["records_per_second"], 0.0);
    assert_eq!(orders["bytes"], 4 << 20);
    let states: Vec<_> = found["brokers"]
        .as_array()
        .unwrap()
        .iter()
        .map(|broker| &broker["state"])
        .collect();
    assert_eq!(states, ["up", "fenced"]);
    let readers = found["groups"]
        .as_array()
        .unwrap()
        .iter()
        .find(|group| group["group"] == "readers")
        .unwrap();
    assert_eq!(readers["lag"], 10);
    let table = strom(&broker.address, "top --interval 10ms", "").await;
    assert!(table.out.contains("CAUGHT UP IN"), "{}", table.out);
}
