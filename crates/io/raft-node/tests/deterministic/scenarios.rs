//! Single scenarios: restarts, wiped disks, lost leadership, lagging members, early reads, the order within a turn.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protobuf::Message as _;
use raft::eraftpb::{Message, MessageType};
use strom_locks::Mutex;
use strom_proto::v1::RaftEnvelope;
use strom_raft_node::store::{MemoryDisk, MemoryStore, Store};
use strom_raft_node::{
    Driver, DriverConfig, OpenError, Outbox, OutgoingSnapshot, PeerUnreachable, ProposalId, ProposeError,
    RaftId, RaftRole, ReadError, ReadId, StorageId,
};
use strom_types::NodeId;

use crate::deterministic::world::{CLUSTER, Ledger, LinkFaults, Oracle, World, tuning};

fn calm(size: usize) -> World {
    let mut world = World::new(11, size, LinkFaults::CALM);
    world.until(500, "a leader", |world| world.leader().is_some());
    world
}

fn propose_many(world: &mut World, count: usize) {
    for _ in 0..count {
        let leader = world.leader().unwrap();
        world.propose(leader);
        world.step();
    }
}

#[test]
fn a_killed_leader_is_replaced_and_rejoins() {
    let mut world = calm(3);
    propose_many(&mut world, 10);
    let old = world.leader().unwrap();
    world.crash(old);
    world.until(500, "another leader", |world| {
        world.leader().is_some_and(|leader| leader != old)
    });
    propose_many(&mut world, 10);
    world.converge();
    assert!(world.oracle.lock().acknowledged() >= 18);
}

#[test]
fn a_member_with_an_old_copy_of_its_disk_catches_up_with_an_idle_leader() {
    // With entries, and with a snapshot.
    for lost in [5, 100] {
        let mut world = calm(3);
        propose_many(&mut world, 5);
        let leader = world.leader().unwrap();
        let member = (leader + 1) % 3;
        let old = world.disk(member).copy();
        propose_many(&mut world, lost);
        (0..50).for_each(|_| world.step());
        let before = world.node(leader).unwrap().status();
        world.crash(member);
        *world.disk(member) = old;
        world.start(member, u64::MAX);
        world.until(200, "the lost entries", |world| {
            world.node(member).unwrap().status().applied == before.applied
        });
        assert_eq!(world.node(leader).unwrap().status(), before);
        world.converge();
    }
}

#[test]
fn a_lagging_member_catches_up_by_snapshot() {
    let mut world = calm(3);
    let behind = (world.leader().unwrap() + 1) % 3;
    world.isolate(Some(behind));
    propose_many(&mut world, 100);
    world.isolate(None);
    world.converge();
    let node = world.node(behind).unwrap();
    assert!(node.describe().snapshot > 50);
    assert!(world.oracle.lock().snapshots_restored > 0);
}

#[test]
fn a_member_that_does_not_hear_the_leader_is_not_in_contact() {
    let mut world = calm(3);
    let leader = world.leader().unwrap();
    let deaf = (leader + 1) % 3;
    world.deaf = Some(deaf);
    for _ in 0..200 {
        world.step();
    }
    let silence = |at: usize| {
        let id = world.node(at).unwrap().id();
        let voters = world.node(leader).unwrap().describe().voters;
        let voter = voters.into_iter().find(|voter| voter.raft_id == id);
        voter.unwrap().last_contact.unwrap()
    };
    assert!(silence(deaf) > Duration::from_secs(8));
    assert!(silence((leader + 2) % 3) < Duration::from_millis(500));
}

#[test]
fn an_isolated_leader_steps_down_and_its_proposals_are_indeterminate() {
    let mut world = calm(3);
    let old = world.leader().unwrap();
    world.isolate(Some(old));
    world.propose(old);
    assert_eq!(world.oracle.lock().indeterminate, 0);
    world.until(200, "the leader steps down", |world| {
        world.node(old).unwrap().status().role != RaftRole::Leader
    });
    assert_eq!(world.oracle.lock().indeterminate, 1);
    world.until(500, "another leader", |world| {
        world.leader().is_some_and(|leader| leader != old)
    });
    world.converge();
}

#[test]
fn all_members_refuse_a_wiped_disk() {
    let mut world = calm(3);
    let victim = (world.leader().unwrap() + 1) % 3;
    world.wipe(victim);
    world.start(victim, u64::MAX);
    let term = world.node(world.leader().unwrap()).unwrap().status().term;
    for _ in 0..300 {
        world.step();
    }
    let wiped = world.node(victim).unwrap();
    let description = wiped.describe();
    assert_eq!(description.unconfirmed_by.len(), 2);
    assert_eq!(
        (
            description.status.term,
            description.status.leader,
            description.status.applied
        ),
        (1, None, 1)
    );
    assert!(
        description
            .dropped
            .iter()
            .any(|(reason, _)| *reason == "refused_by_peer")
    );
    // The other two continue. Without a vote of the wiped member, the loss of one more stops them.
    let leader = world.leader().unwrap();
    assert_eq!(world.node(leader).unwrap().status().term, term);
    let refusals = world.node(leader).unwrap().describe().dropped;
    assert!(
        refusals
            .iter()
            .any(|(reason, count)| *reason == "other_storage" && *count > 5)
    );
    propose_many(&mut world, 5);
    world.isolate(Some(leader));
    for _ in 0..300 {
        world.step();
    }
    assert_eq!(world.leader(), None, "the wiped member voted");
}

#[test]
fn no_voter_takes_part_before_all_first_voters_have_pinned_each_other() {
    let mut world = World::new(3, 3, LinkFaults::CALM);
    world.isolate(Some(2));
    for _ in 0..300 {
        world.step();
    }
    assert!((0..3).all(|at| world.node(at).unwrap().status().term == 1));
    assert_eq!(world.node(0).unwrap().describe().unconfirmed_by, vec![NodeId(2)]);
    world.isolate(None);
    world.until(500, "a leader", |world| world.leader().is_some());
    // From then on a majority is enough, also after a restart of all nodes.
    for at in 0..3 {
        world.crash(at);
    }
    world.start(0, u64::MAX);
    world.start(1, u64::MAX);
    world.until(40, "a leader", |world| {
        world.leader().is_some() || world.node(2).is_some()
    });
}

#[test]
fn reads_before_the_first_commit_are_answered() {
    let mut world = World::new(5, 3, LinkFaults::CALM);
    for at in 0..3 {
        world.read(at);
    }
    world.until(300, "three reads", |world| world.oracle.lock().reads_served == 3);
}

fn single(
    disk: &MemoryDisk,
    change: impl FnOnce(&mut DriverConfig),
) -> Result<Driver<Ledger, MemoryStore>, OpenError> {
    let mut config = DriverConfig {
        node_id: NodeId(0),
        cluster_id: CLUSTER.into(),
        voters: vec![NodeId(0)],
        new_storage: StorageId::from_u128(1),
        seed: 1,
        incarnation: 1,
        tick: Duration::from_millis(50),
        tuning: tuning(),
        features: Default::default(),
    };
    change(&mut config);
    Driver::open(
        config,
        disk.open(),
        Ledger::new(0, Arc::new(Mutex::new(Oracle::default()))),
    )
}

#[test]
fn a_storage_opens_only_for_its_own_node_cluster_and_voters() {
    let disk = MemoryDisk::new();
    assert!(single(&disk, |_| {}).is_ok());
    assert!(single(&disk, |_| {}).is_ok());
    assert!(matches!(
        single(&disk, |config| {
            config.node_id = NodeId(1);
            config.voters = vec![NodeId(1)];
        }),
        Err(OpenError::Identity(_))
    ));
    assert!(matches!(
        single(&disk, |config| config.cluster_id = "other".into()),
        Err(OpenError::Identity(_))
    ));
    // Once the quorum has formed, the configured voters are ignored.
    let reconfigured = single(&disk, |config| config.voters.push(NodeId(1))).unwrap();
    assert_eq!(reconfigured.describe().voters.len(), 1);
    let forming = MemoryDisk::new();
    assert!(single(&forming, |config| config.voters.push(NodeId(1))).is_ok());
    assert!(matches!(
        single(&forming, |config| config.voters.push(NodeId(2))),
        Err(OpenError::VotersChanged { .. })
    ));
    let fresh = MemoryDisk::new();
    let outsider = single(&fresh, |config| config.voters = vec![NodeId(4)]).unwrap();
    let described = outsider.describe();
    assert!(!described.is_admitted && described.voters.is_empty() && !outsider.has_ready());
    assert!(matches!(
        single(&fresh, |config| config.voters.push(NodeId(0))),
        Err(OpenError::Config(_))
    ));
    assert!(matches!(
        single(&fresh, |config| config.cluster_id.clear()),
        Err(OpenError::Config(_))
    ));
}

/// Checks that votes and acknowledgements are sent only after the write that they depend on is synced.
struct Order {
    disk: MemoryDisk,
    vouched: u64,
}

impl Outbox for Order {
    fn send(&mut self, _to: RaftId, envelope: RaftEnvelope) -> Result<(), PeerUnreachable> {
        for bytes in &envelope.messages {
            let message = Message::parse_from_bytes(bytes).unwrap();
            let store = self.disk.durable();
            match message.get_msg_type() {
                MessageType::MsgAppendResponse if !message.reject => {
                    self.vouched += 1;
                    let last = raft::Storage::last_index(&store).unwrap();
                    assert!(message.index <= last, "acknowledged {} of {last}", message.index);
                }
                MessageType::MsgRequestVoteResponse if !message.reject => {
                    self.vouched += 1;
                    let hard_state = &store.header().hard_state;
                    assert_eq!(
                        (hard_state.term, hard_state.vote),
                        (message.term, message.to),
                        "an unsynced vote"
                    );
                }
                _ => {}
            }
        }
        Ok(())
    }
    fn send_snapshot(&mut self, _snapshot: OutgoingSnapshot) {}
    fn proposed(&mut self, _id: ProposalId, _outcome: Result<u64, ProposeError>) {}
    fn read_ready(&mut self, _id: ReadId, _outcome: Result<u64, ReadError>) {}
}

#[test]
fn votes_and_acknowledgements_are_sent_only_after_their_write_is_synced() {
    let disk = MemoryDisk::new();
    let mut driver = single(&disk, |config| {
        config.voters = vec![NodeId(0), NodeId(1), NodeId(2)];
    })
    .unwrap();
    let mut order = Order {
        disk: disk.clone(),
        vouched: 0,
    };
    let envelope = |from: u64, hello: bool, message: Option<Message>| RaftEnvelope {
        cluster_id: CLUSTER.into(),
        from,
        to: 1,
        messages: message
            .map(|message| message.write_to_bytes().unwrap().into())
            .into_iter()
            .collect(),
        from_storage: vec![u8::try_from(from).unwrap(); 16].into(),
        to_storage: StorageId::from_u128(1).as_bytes().to_vec().into(),
        hello: hello.then(|| strom_proto::v1::RaftHello {
            voters: vec![1, 2, 3],
            kind: 1,
        }),
        features: None,
    };
    for peer in [2, 3] {
        driver.step(&envelope(peer, true, None)).unwrap();
    }
    let mut last = (1, 1);
    for turn in 0..10_000u64 {
        let (from, term) = (2 + turn / 50 % 2, 2 + turn / 50);
        let mut message = Message::default();
        message.from = from;
        message.to = 1;
        message.term = term;
        (message.index, message.log_term) = last;
        if turn % 50 == 0 {
            // The lease of the previous leader has to expire first.
            for _ in 0..10 {
                driver.tick().unwrap();
            }
            message.set_msg_type(MessageType::MsgRequestVote);
        } else {
            message.set_msg_type(MessageType::MsgAppend);
            let mut entry = raft::eraftpb::Entry::default();
            (entry.index, entry.term) = (last.0 + 1, term);
            entry.data = Bytes::from_static(b"x");
            // Some entries stay uncommitted and are overwritten by the next leader.
            message.commit = if turn % 50 > 45 { 0 } else { entry.index };
            last = (entry.index, term);
            message.set_entries(vec![entry].into());
        }
        driver.step(&envelope(from, false, Some(message))).unwrap();
        while driver.has_ready() {
            driver.on_ready(&mut order).unwrap();
        }
    }
    assert!(
        order.vouched >= 9_900,
        "only {} votes and acknowledgements",
        order.vouched
    );
}

/// A node leads in one term, another node in the next one, then the first node again.
#[test]
fn proposals_decided_in_an_earlier_term_are_refused() {
    let mut world = calm(3);
    let node = world.leader().unwrap();
    let decided_in = world.node(node).unwrap().status().term;
    world.isolate(Some(node));
    world.until(500, "another leader", |world| {
        world.leader().is_some_and(|leader| leader != node)
    });
    propose_many(&mut world, 5);
    world.isolate(None);
    let id = NodeId(i32::try_from(node).unwrap());
    for _ in 0..2000 {
        match world.leader() {
            Some(leader) if leader == node => break,
            // Raft aborts the transfer while the first node has not caught up.
            Some(leader) => world.act(leader, |leader| {
                let _ = leader.transfer_leadership(id);
                Ok(())
            }),
            None => {}
        }
        world.step();
    }
    assert_eq!(world.leader(), Some(node), "it leads again");
    world.act(node, |node| {
        assert!(node.status().term > decided_in + 1);
        let refused = node.propose(decided_in, Bytes::from_static(b"old"));
        assert!(
            matches!(refused, Err(ProposeError::NotLeader { .. })),
            "{refused:?}"
        );
        Ok(())
    });
    propose_many(&mut world, 5);
    world.converge();
}

#[test]
fn a_leader_steps_down_only_if_another_voter_can_take_over() {
    for (size, stays) in [(1, true), (3, false)] {
        let mut world = calm(size);
        propose_many(&mut world, 5);
        let old = world.leader().unwrap();
        world.act(old, |node| {
            node.step_down();
            Ok(())
        });
        assert_eq!(world.leader().is_some(), stays);
        world.until(500, "a leader", |world| world.leader().is_some());
        assert_eq!(world.leader() == Some(old), stays);
        world.converge();
    }
}

#[test]
fn the_proposed_successor_is_a_voter_that_responds() {
    for dead in [1, 2] {
        let mut world = calm(3);
        propose_many(&mut world, 5);
        let leader = world.leader().unwrap();
        let dead = (leader + dead) % 3;
        let alive = 3 - leader - dead;
        world.isolate(Some(dead));
        // Longer than an election takes. Nothing is written, so the isolated voter has the whole log.
        for _ in 0..60 {
            world.step();
        }
        let successor = world.node(leader).unwrap().describe().successor;
        assert_eq!(successor, Some(NodeId(i32::try_from(alive).unwrap())));
    }
}
