//! Tests of the active controller with a scripted raft node.

use bytes::Bytes;
use strom_metadata::Command;
use strom_raft_node::{RaftRole, ScriptedProposal, ScriptedRaft, StateMachine};
use strom_telemetry::BuildInfo;
use strom_types::{MetadataOffset, NodeId};
use tokio::time::timeout;
use uuid::Uuid;

use super::*;
use crate::state_machine::{LogLimits, MetadataStateMachine};

fn leads_in(term: u64) -> RaftStatus {
    RaftStatus {
        role: RaftRole::Leader,
        term,
        leader: Some(NodeId(0)),
        commit: 1,
        applied: 1,
        is_member: true,
        ready_to_lead: true,
        feature_level_max: 1,
    }
}

async fn proposed(raft: &ScriptedRaft) -> ScriptedProposal {
    let proposal = async {
        loop {
            match raft.proposal() {
                Some(proposal) => return proposal,
                None => sleep(Duration::from_millis(1)).await,
            }
        }
    };
    timeout(Duration::from_secs(10), proposal)
        .await
        .expect("proposes")
}

#[tokio::test(start_paused = true)]
async fn the_outcome_of_an_earlier_term_does_not_end_the_current_leadership() {
    let (mut machine, log) = MetadataStateMachine::new(LogLimits::default());
    let (raft, handle) = ScriptedRaft::new(leads_in(5));
    let clock = Clock::system();
    let build = BuildInfo {
        version: "test",
        roles: "controller".into(),
    };
    let metrics = strom_telemetry::Metrics::new(&clock, build);
    let (active_loop, active) = ActiveController::new(Dependencies {
        core: CoreConfig::default(),
        raft: handle.clone(),
        log: log.clone(),
        clock: clock.clone(),
        cluster_id: "test".into(),
        metrics: Arc::new(Metrics::new(&metrics, log, handle, clock)),
    });
    let stop = Shutdown::new();
    let running = tokio::spawn(active_loop.run(stop.clone()));

    let old = proposed(&raft).await;
    assert_eq!(old.term, 5);
    // Another node led in term 6.
    raft.set_status(leads_in(7));
    // The loop reads the new status before it answers.
    active.is_seen_by_brokers(MetadataOffset(0)).await;
    old.end(Err(ProposeError::Indeterminate));

    let register = Command::RegisterGateway(v1::RegisterGatewayRequest {
        gateway_id: Bytes::copy_from_slice(Uuid::from_u128(1).as_bytes()),
        ..Default::default()
    });
    let mut registering = tokio::spawn(async move { active.submit(register).await });
    for index in 2.. {
        let new = tokio::select! {
            registered = &mut registering => {
                registered.expect("no panic").expect("is committed");
                break;
            }
            new = proposed(&raft) => new,
        };
        assert_eq!(new.term, 7);
        machine.apply(index, &new.data).expect("applies");
        new.end(Ok(index));
    }
    stop.trigger("test");
    running.await.expect("no panic");
}
