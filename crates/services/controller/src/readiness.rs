//! Reports a controller's readiness to the health probes.

use std::time::Duration;

use strom_metadata::RestorePointStatus;
use strom_raft_node::RaftHandle;
use strom_tasks::Shutdown;
use strom_telemetry::Probes;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::state_machine::MetadataLog;

/// Interval of the checks of the raft thread.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The raft thread answers late only if its disk is slow. This is longer than a slow sync.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// The answer of the raft thread to a request. Its published status does not show that the thread hangs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RaftAnswer {
    Member,
    Removed,
    Silent,
}

/// A controller is ready if its disk answers, it is a member, the quorum has a leader, and the metadata has arrived.
pub(crate) async fn report(
    component: &'static str,
    probes: Probes,
    raft: RaftHandle,
    log: MetadataLog,
    restore_points: watch::Receiver<RestorePointStatus>,
    stop: Shutdown,
) {
    let (answers, answer) = watch::channel(RaftAnswer::Member);
    tokio::select! {
        () = stop.cancelled() => {}
        () = watch_raft(&raft, &answers) => {}
        () = update_probes(component, &probes, &raft, &log, answer, restore_points) => {}
    }
}

async fn update_probes(
    component: &'static str,
    probes: &Probes,
    raft: &RaftHandle,
    log: &MetadataLog,
    mut answer: watch::Receiver<RaftAnswer>,
    mut restore_points: watch::Receiver<RestorePointStatus>,
) {
    let (mut status, mut changes) = (raft.status(), log.changes());
    loop {
        let answered = *answer.borrow_and_update();
        let leader = status.borrow_and_update().leader;
        changes.mark_unchanged();
        let obstacle = restore_points.borrow_and_update().obstacle.clone();
        if answered == RaftAnswer::Silent {
            let silence = SILENCE_MAX.as_secs();
            probes.set_not_ready(
                component,
                format!("its disk hangs: raft has not answered for {silence} s"),
            );
        } else if answered == RaftAnswer::Removed {
            probes.set_not_ready(component, "it is not a member of the quorum");
        } else if leader.is_none() {
            probes.set_not_ready(component, "the quorum has no leader. If most controllers have lost their disks, run strom cluster recover");
        } else if log.image().cluster_id().is_empty() {
            probes.set_not_ready(component, "the metadata has not arrived yet");
        } else if let Some(obstacle) = obstacle {
            probes.set_degraded(component, format!("there are no new restore points: {obstacle}"));
        } else {
            probes.set_ready(component);
        }
        tokio::select! {
            Ok(()) = restore_points.changed() => {}
            Ok(()) = status.changed() => {}
            Ok(()) = changes.changed() => {}
            Ok(()) = answer.changed() => {}
            else => return,
        }
    }
}

/// Checks the raft thread until it ends.
async fn watch_raft(raft: &RaftHandle, answers: &watch::Sender<RaftAnswer>) {
    loop {
        let mut description = std::pin::pin!(raft.describe());
        let described = match timeout(SILENCE_MAX, &mut description).await {
            Ok(described) => described,
            Err(_) => {
                answers.send_replace(RaftAnswer::Silent);
                description.await
            }
        };
        let Ok(quorum) = described else {
            return;
        };
        let answer = if quorum.status.is_member {
            RaftAnswer::Member
        } else {
            RaftAnswer::Removed
        };
        answers.send_if_modified(|last| std::mem::replace(last, answer) != answer);
        sleep(CHECK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use strom_raft_node::transport::NoPeers;
    use strom_raft_node::{RaftConfig, RaftNode};
    use strom_tasks::Clock;
    use strom_types::NodeId;

    use super::*;
    use crate::state_machine::{LogLimits, MetadataStateMachine};

    #[tokio::test(start_paused = true)]
    async fn a_raft_thread_that_does_not_answer_is_not_ready_until_it_does() {
        let dir = tempfile::tempdir().expect("a directory");
        let (machine, log) = MetadataStateMachine::new(LogLimits::default());
        let config = RaftConfig::new(NodeId(1), "test", dir.path(), vec![(NodeId(1), "here".into())]);
        let (node, raft) = RaftNode::open(&config, machine, Arc::new(NoPeers)).expect("opens");
        let (probes, stop) = (Probes::new(Clock::system()), Shutdown::new());
        let (_status, restore_points) = watch::channel(RestorePointStatus::default());
        probes.set_started();
        let reporting = tokio::spawn(report(
            "controller",
            probes.clone(),
            raft,
            log,
            restore_points,
            stop.clone(),
        ));
        let wait_reported = async |what: &str| {
            while !probes.ready().is_err_and(|why| why[0].contains(what)) {
                sleep(Duration::from_millis(100)).await;
            }
        };
        // The node does not run yet, which looks like a write that hangs.
        wait_reported("controller: its disk hangs").await;
        let running = tokio::spawn(node.run({
            let stop = stop.clone();
            async move { stop.cancelled().await }
        }));
        wait_reported("controller: the metadata has not arrived yet").await;
        stop.trigger("test");
        reporting.await.expect("no panic");
        running.await.expect("no panic").expect("ends in order");
    }
}
