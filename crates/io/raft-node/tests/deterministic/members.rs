//! Membership changes: one by one, and at random with faults.

use strom_raft_node::{MemberChange, MemberChangeError, RaftId};
use strom_types::NodeId;

use crate::deterministic::world::{LinkFaults, World};

fn ids(world: &World) -> (Vec<u64>, Vec<u64>) {
    let quorum = world.node(world.leader().unwrap()).unwrap().describe();
    let ids = |members: &[strom_raft_node::Member]| {
        let mut ids: Vec<u64> = members.iter().map(|member| member.raft_id.get()).collect();
        ids.sort_unstable();
        ids
    };
    (ids(&quorum.voters), ids(&quorum.learners))
}

fn work(world: &mut World, proposals: usize) {
    for _ in 0..proposals {
        if let Some(leader) = world.leader() {
            world.propose(leader);
        }
        world.step();
    }
}

/// Retries until the change is accepted, then waits until it is done.
fn carry_out(world: &mut World, change: &MemberChange) {
    for _ in 0..500 {
        match world.change(change) {
            Ok(()) => {
                work(world, 30);
                return;
            }
            Err(MemberChangeError::Pending | MemberChangeError::Behind(_) | MemberChangeError::NotLeader) => {
                world.step();
            }
            Err(error) => panic!("{change:?}: {error}"),
        }
    }
    panic!("not accepted: {change:?}");
}

/// Adds a machine as a learner. Returns the change that makes it a voter instead of these members.
fn admit(world: &mut World, at: usize, instead_of: Vec<RaftId>) -> MemberChange {
    let admission = world.join(at);
    let MemberChange::Add { member, .. } = admission else {
        unreachable!()
    };
    carry_out(world, &admission);
    MemberChange::Promote {
        learner: member,
        instead_of,
    }
}

fn grown(seed: u64, founders: usize, size: usize) -> World {
    let mut world = World::of(seed, founders, size, LinkFaults::CALM);
    world.until(500, "a leader", |world| world.leader().is_some());
    work(&mut world, 60);
    for at in founders..size {
        let promotion = admit(&mut world, at, Vec::new());
        carry_out(&mut world, &promotion);
    }
    world
}

#[test]
fn a_quorum_grows_from_one_voter_and_shrinks_back() {
    let mut world = grown(1, 1, 3);
    assert_eq!(ids(&world), (vec![1, 1 << 32 | 2, 2 << 32 | 3], vec![]));
    // The other two continue without the first.
    world.crash(0);
    world.until(500, "another leader", |world| {
        world.leader().is_some_and(|leader| leader != 0)
    });
    work(&mut world, 30);
    let leader = world.leader().unwrap();
    for at in 0..3 {
        if at != leader {
            let (voters, _) = ids(&world);
            let node = NodeId(i32::try_from(at).unwrap());
            let is_of = |id: &RaftId| id.node() == Some(node);
            let member = voters.iter().filter_map(|id| RaftId::from_raft(*id)).find(is_of);
            carry_out(&mut world, &MemberChange::Remove(member.unwrap()));
        }
    }
    assert_eq!(world.leader(), Some(leader));
    work(&mut world, 10);
    let own = world.node(leader).unwrap().id();
    assert_eq!(
        world.change(&MemberChange::Remove(own)),
        Err(MemberChangeError::LastVoter)
    );
    world.converge();
}

#[test]
fn a_lagging_learner_is_not_promoted_and_does_not_count() {
    let mut world = World::of(5, 3, 4, LinkFaults::CALM);
    world.until(500, "a leader", |world| world.leader().is_some());
    let admission = world.join(3);
    carry_out(&mut world, &admission);
    world.isolate(Some(3));
    work(&mut world, 200);
    let MemberChange::Add { member, .. } = admission else {
        unreachable!()
    };
    let promotion = MemberChange::Promote {
        learner: member,
        instead_of: Vec::new(),
    };
    let refused = world.change(&promotion);
    assert!(
        matches!(refused, Err(MemberChangeError::Behind(_))),
        "{refused:?}"
    );
    // The isolated learner does not count, so the quorum still tolerates the loss of one voter.
    let leader = world.leader().unwrap();
    assert_eq!(ids(&world).0.len(), 3);
    world.isolate(None);
    world.crash(leader);
    world.until(500, "another leader", |world| {
        world.leader().is_some_and(|other| other != leader)
    });
    world.converge();
}

#[test]
fn a_change_that_would_leave_no_responding_majority_is_refused() {
    let mut world = World::new(7, 3, LinkFaults::CALM);
    world.until(500, "a leader", |world| world.leader().is_some());
    let leader = world.leader().unwrap();
    let (silent, other) = ((leader + 1) % 3, (leader + 2) % 3);
    world.isolate(Some(silent));
    work(&mut world, 60);
    let id = |at: usize| RaftId::first(NodeId(i32::try_from(at).unwrap())).unwrap();
    let refused = world.change(&MemberChange::Remove(id(other)));
    let names_it = matches!(&refused, Err(MemberChangeError::NoMajority { voters: 2, silent: named })
        if *named == [id(silent).node().unwrap()]);
    assert!(names_it, "{refused:?}");
    assert_eq!(
        world.change(&MemberChange::Remove(id(leader))),
        Err(MemberChangeError::NoMajority {
            voters: 2,
            silent: vec![id(silent).node().unwrap()],
        })
    );
    carry_out(&mut world, &MemberChange::Remove(id(silent)));
    assert_eq!(
        world.change(&MemberChange::Remove(id(leader))),
        Err(MemberChangeError::Leads)
    );
    world.isolate(None);
    world.converge();
}

/// Empties a voter's disk, and begins to give its vote to the new one. Returns both members.
fn replace_disk(world: &mut World, at: usize) -> (RaftId, RaftId) {
    let lost = world.node(at).unwrap().id();
    world.wipe(at);
    world.start(at, u64::MAX);
    let replacement = admit(world, at, vec![lost]);
    while world.change(&replacement).is_err() {
        world.step();
    }
    let MemberChange::Promote { learner, .. } = replacement else {
        unreachable!()
    };
    (learner, lost)
}

/// Waits until the leader reports three voters and no pending change. Then it loses its disk, and its last messages.
fn lose_leader_after_change(world: &mut World) {
    world.until(500, "the change's end", |world| {
        let quorum = world.node(world.leader().unwrap()).unwrap().describe();
        quorum.voters.len() == 3 && !quorum.has_pending_change
    });
    let leader = world.leader().unwrap();
    world.wipe(leader);
    world.lose_packets();
    world.until(1000, "another leader", |world| {
        world.leader().is_some_and(|other| other != leader)
    });
}

#[test]
fn a_complete_change_tolerates_the_loss_of_the_leaders_disk() {
    let mut third_voter = World::of(21, 1, 3, LinkFaults::CALM);
    third_voter.until(500, "a leader", |world| world.leader().is_some());
    let promotion = admit(&mut third_voter, 1, Vec::new());
    carry_out(&mut third_voter, &promotion);
    let promotion = admit(&mut third_voter, 2, Vec::new());
    while third_voter.change(&promotion).is_err() {
        third_voter.step();
    }
    lose_leader_after_change(&mut third_voter);

    let mut new_disk = grown(20, 3, 3);
    let victim = (new_disk.leader().unwrap() + 1) % 3;
    replace_disk(&mut new_disk, victim);
    lose_leader_after_change(&mut new_disk);
}

/// The leader crashes at each moment of a joint change, which the next leader must finish.
#[test]
fn a_new_leader_finishes_the_replacement_of_a_disk() {
    for moment in 0..12 {
        let mut world = World::new(100 + moment, 3, LinkFaults::CALM);
        world.until(500, "a leader", |world| world.leader().is_some());
        work(&mut world, 20);
        let leader = world.leader().unwrap();
        let (member, lost) = replace_disk(&mut world, (leader + 1) % 3);
        for _ in 0..moment {
            world.step();
        }
        world.crash(leader);
        world.until(2000, "the change's end", |world| {
            let quorum = world
                .leader()
                .and_then(|leader| world.node(leader))
                .map(|node| node.describe());
            quorum.is_some_and(|quorum| {
                let both = quorum.voters.iter().any(|voter| voter.raft_id == member)
                    && quorum.voters.iter().any(|voter| voter.raft_id == lost);
                assert!(!both, "both disks of one node vote");
                !quorum.has_pending_change
            })
        });
        world.converge();
    }
}

#[test]
fn random_membership_changes_with_faults_lose_no_acknowledged_entry() {
    let (mut promoted, mut removed, mut replaced, mut acknowledged) = (0, 0, 0, 0);
    for seed in 0..24 {
        let faults = LinkFaults {
            crash: 4,
            cut: 3,
            ..LinkFaults::STORM
        };
        let mut world = World::of(seed, 1 + usize::try_from(seed % 3).unwrap(), 5, faults);
        for step in 0..2500 {
            if step % 10 == 0 {
                world.administer();
            }
            world.step();
        }
        world.converge();
        promoted += world.operator.promoted;
        removed += world.operator.removed;
        replaced += world.operator.replaced;
        acknowledged += world.oracle.lock().acknowledged();
    }
    println!("{promoted} promoted, {removed} removed, {replaced} replaced, {acknowledged} acked");
    assert!(promoted > 60 && removed > 20 && replaced > 20 && acknowledged > 1_500);
}
