//! Checks regularly whether this controller is in contact with a quorum.

use std::time::Duration;

use strom_raft_node::RaftHandle;
use strom_tasks::{OnFailure, Shutdown, TaskGroup};
use strom_types::Mono;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::quorum_check::{QuorumCheckTimes, QuorumLiveness};

/// Pause between two checks without a quorum. Each check also waits until there is a leader.
const LOST_PAUSE: Duration = Duration::from_millis(100);

pub(super) fn spawn(tasks: &TaskGroup, raft: RaftHandle) -> watch::Receiver<bool> {
    let (holds, receiver) = watch::channel(false);
    tasks.spawn(
        "quorum contact",
        OnFailure::Log,
        move |stop: Shutdown| async move {
            tokio::select! {
                () = stop.cancelled() => Ok::<(), !>(()),
                never = check(&raft, &holds) => match never {},
            }
        },
    );
    receiver
}

async fn check(raft: &RaftHandle, holds: &watch::Sender<bool>) -> ! {
    let times = QuorumCheckTimes::default();
    let mut liveness = QuorumLiveness::new(times);
    let began = Instant::now();
    let now = || Mono(0) + began.elapsed();
    loop {
        let asked = now();
        // The raft thread does not answer at all while its disk hangs.
        if let Ok(Ok(_)) = timeout(times.silence_max, raft.read_index()).await {
            liveness.confirmed(asked);
        }
        let is_held = liveness.holds(now());
        holds.send_if_modified(|known| std::mem::replace(known, is_held) != is_held);
        sleep(if is_held { times.check_interval } else { LOST_PAUSE }).await;
    }
}
