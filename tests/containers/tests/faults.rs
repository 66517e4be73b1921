//! Containers are killed, paused and cut off from the network under load, and their names resolve to other nodes.

use serde_json::Value;

use crate::client::{strom, until};
use crate::cluster::{Cluster, Fault, bootstrap};
use crate::load::Load;

const TOPIC: &str = "load";

async fn wait_for_isr_size(size: usize) {
    until(&format!("each ISR has {size} replicas"), async || {
        let described = strom(&format!("topic describe {TOPIC} -o json -b {}", bootstrap()), "").await;
        let topics: Value = described.map_or(Value::Null, |json| serde_json::from_str(&json).expect("JSON"));
        let has_size = |partition: &Value| partition["isr"].as_array().is_some_and(|isr| isr.len() == size);
        topics[0]["partitions"]
            .as_array()
            .is_some_and(|partitions| partitions.iter().all(has_size))
    })
    .await;
}

#[tokio::test]
async fn no_acknowledged_record_is_lost() {
    let cluster = Cluster::start().await;
    let create = format!(
        "topic create {TOPIC} -p 6 -r 3 --if-not-exists -b {}",
        bootstrap()
    );
    until("the topic is created", async || strom(&create, "").await.is_ok()).await;
    wait_for_isr_size(3).await;
    let load = Load::start(TOPIC, &bootstrap());
    for fault in [Fault::ReuseAddress, Fault::Kill, Fault::Pause, Fault::Disconnect] {
        // The active controller stays until it is a victim, so each fault hits it at least once.
        for n in 0..3 {
            let victims = [format!("broker-{n}"), format!("controller-{n}")];
            eprintln!("{fault:?}: {victims:?}");
            load.wait_for_progress().await;
            for victim in &victims {
                cluster.cause(fault, victim).await;
            }
            wait_for_isr_size(2).await;
            load.wait_for_progress().await;
            for victim in &victims {
                cluster.repair(fault, victim).await;
            }
            wait_for_isr_size(3).await;
        }
    }
    load.check().await;
}
