//! Runs one fetcher for each stream to a leader, and replaces them all when the partitions are divided again.

use std::sync::Arc;

use strom_tasks::{Shutdown, join};
use strom_types::BrokerId;
use tokio::sync::{Notify, RwLock};
use tokio::task::JoinSet;

use super::ReplicationParts;
use super::follower::Fetcher;
use crate::fetch_outbox::FetcherId;

pub(super) async fn run(
    parts: Arc<ReplicationParts>,
    leader: BrokerId,
    streams_changed: Arc<Notify>,
    stop: Shutdown,
) {
    let blocking_work = Arc::new(RwLock::new(()));
    let mut fetchers = JoinSet::new();
    let mut running_generation = 0;
    let follow = async {
        loop {
            let (generation, wakes) = parts.context.fetch_outbox().streams(leader);
            if std::mem::replace(&mut running_generation, generation) != generation {
                // A partition may move to another stream. Its messages must not be handled by two at once.
                fetchers.shutdown().await;
                drop(blocking_work.write().await);
                parts.context.metrics().replica_lag(leader, 0);
            }
            for (stream, wake) in wakes.into_iter().enumerate().skip(fetchers.len()) {
                let fetcher = Fetcher {
                    parts: parts.clone(),
                    id: FetcherId {
                        leader,
                        generation,
                        stream,
                    },
                    wake,
                    blocking_work: blocking_work.clone(),
                };
                fetchers.spawn(fetcher.run());
            }
            tokio::select! {
                () = streams_changed.notified() => {}
                // A fetcher ends only with a panic.
                Some(ended) = fetchers.join_next() => return join(async { ended }).await,
            }
        }
    };
    tokio::select! {
        () = stop.cancelled() => {}
        () = follow => {}
    }
    fetchers.shutdown().await;
}
