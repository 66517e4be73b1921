//! Committed offsets expire by a clock without jumps.

use std::sync::Arc;
use std::time::Duration;

use strom_log::{FaultStorage, LogDirConfig};
use strom_tasks::{Clock, ManualClock};
use strom_types::{Mono, WallMs};

use super::client::{Client, OK};
use super::node::{Lead, Node, data};

const NOW: i64 = 1_800_000_000_000;
const YEAR_MS: i64 = 365 * 24 * 3_600_000;
/// `offsets.retention.check.interval.ms`
const CHECK_INTERVAL: Duration = Duration::from_secs(600);

/// Lets the coordinator check for expired offsets, and waits for its records.
async fn check(node: &Node, hand: &ManualClock) {
    hand.advance(CHECK_INTERVAL);
    let other = Client::new(&node.groups, "other");
    for offset in 0..2 {
        assert_eq!(other.commit("t", offset).await, OK);
    }
}

#[tokio::test]
async fn after_a_clock_jump_offsets_expire_only_if_it_lasts() {
    let (clock, hand) = Clock::manual(Mono(0), WallMs(NOW));
    let disk = Arc::new(FaultStorage::default());
    let leads = [Lead::alone(1)];
    let node = Node::start_by(clock, disk, data(), LogDirConfig::default(), &leads, &[]);
    node.loaded().await;
    let client = Client::new(&node.groups, "g");
    assert_eq!(client.commit("t", 5).await, OK);

    hand.set_wall(WallMs(NOW + YEAR_MS));
    check(&node, &hand).await;
    assert_eq!(client.committed("t").await, Ok(5));

    node.context.expiry_clock().compare();
    hand.advance(CHECK_INTERVAL);
    node.context.expiry_clock().compare();
    check(&node, &hand).await;
    assert_eq!(client.committed("t").await, Ok(-1));
}
