//! Writes numbered records with `acks=all` in the background, and checks them afterwards.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::client::{strom, until};

const BATCH_RECORDS: u64 = 200;
const KEYS: u64 = 50;

/// Runs one producer after another. Its records are acknowledged if its process succeeds.
pub(crate) struct Load {
    /// The topic and the bootstrap servers, as arguments.
    target: String,
    acknowledged: watch::Receiver<Vec<Range<u64>>>,
    /// Returns the number of records that it has sent.
    task: JoinHandle<u64>,
}

impl Load {
    pub(crate) fn start(topic: &str, bootstrap: &str) -> Self {
        let target = format!("{topic} -b {bootstrap}");
        let command = format!("produce {target} -K : --acks all");
        let (batches, acknowledged) = watch::channel(Vec::new());
        let task = tokio::spawn(async move {
            let mut sent = 0;
            while !batches.is_closed() {
                let batch = sent..sent + BATCH_RECORDS;
                sent = batch.end;
                let lines: String = batch.clone().map(|n| format!("{}:{n}\n", n % KEYS)).collect();
                match strom(&command, &lines).await {
                    Ok(_) => batches.send_modify(|batches| batches.push(batch)),
                    Err(error) => eprintln!("records {batch:?} are not acknowledged: {error}"),
                }
            }
            sent
        });
        Load {
            target,
            acknowledged,
            task,
        }
    }

    /// Waits until records are acknowledged that were sent after this call.
    pub(crate) async fn wait_for_progress(&self) {
        let batches = || self.acknowledged.borrow().len();
        let goal = batches() + 2;
        until("records are acknowledged", async || batches() >= goal).await;
    }

    /// Stops writing. Each acknowledged record must be in the topic, none twice, and those of each key in order.
    pub(crate) async fn check(self) {
        let acknowledged = self.acknowledged.borrow().clone();
        drop(self.acknowledged);
        let sent = self.task.await.expect("the load ends");
        let lines = strom(&format!("consume {} --from-beginning -e", self.target), "").await;
        let (mut read, mut last) = (BTreeSet::new(), BTreeMap::new());
        for line in lines.expect("the topic is read").lines() {
            let number: u64 = line.parse().expect("a number");
            assert!(number < sent, "{number} was never sent");
            let before = last.insert(number % KEYS, number);
            assert!(before < Some(number), "{number} comes after {before:?}");
            read.insert(number);
        }
        let lost = acknowledged
            .into_iter()
            .flatten()
            .find(|number| !read.contains(number));
        assert_eq!(lost, None, "an acknowledged record is lost");
    }
}
