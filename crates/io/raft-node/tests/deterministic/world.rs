//! A deterministic simulation of raft drivers: virtual time, an unreliable network, and disks that lose unsynced
//! writes. An oracle checks every applied entry, acknowledgement and read.

mod network;
mod operator;
mod oracle;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use strom_datadriven::Random;
use strom_locks::Mutex;
use strom_raft_node::store::{FailAt, FailingStore, MemoryDisk, MemoryStore};
use strom_raft_node::{Driver, DriverConfig, RaftId, RaftRole, StorageId, Tuning};
use strom_types::NodeId;

use network::{Network, Packet, machine_of};
use operator::Operator;
pub(crate) use oracle::{Ledger, Oracle};

pub(crate) const CLUSTER: &str = "world";

type Node = Driver<Ledger, FailingStore<MemoryStore>>;

struct Machine {
    disk: MemoryDisk,
    storage: StorageId,
    starts: u64,
    node: Option<Node>,
    restart_at: u64,
    replaced: bool,
}

/// The probabilities of faults and requests in each step, per mille.
#[derive(Clone, Copy)]
pub(crate) struct LinkFaults {
    pub(crate) drop: u64,
    pub(crate) repeat: u64,
    pub(crate) delay_max: u64,
    pub(crate) crash: u64,
    pub(crate) cut: u64,
    pub(crate) propose: u64,
    pub(crate) read: u64,
    /// The disks do not sync.
    pub(crate) lying_disks: bool,
}

impl LinkFaults {
    pub(crate) const CALM: LinkFaults = LinkFaults {
        drop: 0,
        repeat: 0,
        delay_max: 1,
        crash: 0,
        cut: 0,
        propose: 0,
        read: 0,
        lying_disks: false,
    };
    pub(crate) const STORM: LinkFaults = LinkFaults {
        drop: 50,
        repeat: 50,
        delay_max: 8,
        crash: 8,
        cut: 6,
        propose: 300,
        read: 100,
        lying_disks: false,
    };
}

pub(crate) struct World {
    seed: u64,
    random: Random,
    link_faults: LinkFaults,
    now: u64,
    machines: Vec<Machine>,
    /// Number of machines that form the first quorum. They are the first ones.
    founders: usize,
    pub(crate) operator: Operator,
    network: Network,
    pub(crate) oracle: Arc<Mutex<Oracle>>,
    cut: Option<(usize, u64)>,
    /// This machine receives nothing, but the others receive its messages.
    pub(crate) deaf: Option<usize>,
    values: u64,
}

pub(crate) fn tuning() -> Tuning {
    Tuning {
        election_ticks: 10,
        heartbeat_ticks: 2,
        snapshot_every_entries: 25,
        keep_entries: 5,
        message_bytes_max: 256,
        inflight_messages_max: 4,
        ..Tuning::default()
    }
}

fn new_disk(link_faults: LinkFaults) -> MemoryDisk {
    if link_faults.lying_disks {
        MemoryDisk::lying()
    } else {
        MemoryDisk::new()
    }
}

impl World {
    pub(crate) fn new(seed: u64, size: usize, link_faults: LinkFaults) -> World {
        World::of(seed, size, size, link_faults)
    }

    pub(crate) fn of(seed: u64, founders: usize, size: usize, link_faults: LinkFaults) -> World {
        let mut world = World {
            seed,
            random: Random(seed),
            link_faults,
            now: 0,
            machines: Vec::new(),
            founders,
            operator: Operator::default(),
            network: Network::default(),
            oracle: Arc::new(Mutex::new(Oracle::new(seed))),
            cut: None,
            deaf: None,
            values: 0,
        };
        for _ in 0..size {
            let storage = StorageId::from_u128(u128::from(world.random.next_u64()));
            world.machines.push(Machine {
                disk: new_disk(link_faults),
                storage,
                starts: 0,
                node: None,
                restart_at: 0,
                replaced: false,
            });
        }
        for at in 0..size {
            world.start(at, u64::MAX);
        }
        world
    }

    /// Starts a machine whose disk fails after `writes` writes.
    pub(crate) fn start(&mut self, at: usize, writes: u64) {
        // A single founder that has lost its disk would start a second quorum, so it is started without configured
        // voters.
        let alone = self.founders == 1 && self.machines[at].replaced;
        let voters = (0..if alone { 0 } else { self.founders })
            .map(|node| NodeId(i32::try_from(node).unwrap()))
            .collect();
        let machine = &mut self.machines[at];
        machine.starts += 1;
        let seed = self.random.next_u64();
        let config = DriverConfig {
            node_id: NodeId(i32::try_from(at).unwrap()),
            cluster_id: CLUSTER.into(),
            voters,
            new_storage: machine.storage,
            seed,
            incarnation: machine.starts,
            tick: Duration::from_millis(50),
            tuning: tuning(),
            features: Default::default(),
        };
        let fail = if self.random.chance_per_mille(500) {
            FailAt::Before
        } else {
            FailAt::After
        };
        let ledger = Ledger::new(at, self.oracle.clone());
        match Driver::open(
            config,
            FailingStore::new(machine.disk.open(), writes, fail),
            ledger,
        ) {
            Ok(node) => machine.node = Some(node),
            Err(error) => {
                assert!(
                    error.to_string().contains("injected"),
                    "seed {}: {error}",
                    self.seed
                );
                self.crash(at);
            }
        }
    }

    /// Simulates a power loss, in which only the first unsynced writes survive.
    pub(crate) fn crash(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        machine.node = None;
        let kept = self
            .random
            .below(u64::try_from(machine.disk.unsynced()).unwrap() + 1);
        machine.disk.crash(usize::try_from(kept).unwrap());
        machine.restart_at = self.now + 5 + self.random.below(60);
        self.oracle.lock().crashed(at);
    }

    pub(crate) fn wipe(&mut self, at: usize) {
        self.crash(at);
        self.machines[at].disk = new_disk(self.link_faults);
        self.machines[at].replaced = true;
        self.machines[at].storage = StorageId::from_u128(u128::from(self.random.next_u64()) << 64);
    }

    pub(crate) fn disk(&mut self, at: usize) -> &mut MemoryDisk {
        &mut self.machines[at].disk
    }

    fn size(&self) -> usize {
        self.machines.len()
    }

    fn storage(&self, at: usize) -> StorageId {
        self.machines[at].storage
    }

    /// Lets the machine continue as a new member.
    fn rejoin(&mut self, at: usize, generation: u32) {
        let Some(mut node) = self.machines[at].node.take() else {
            return;
        };
        node.abandon(&mut network::PacketOutbox::new(at, self.oracle.clone()));
        self.oracle.lock().crashed(at);
        match node.join(generation) {
            Ok(joined) => self.machines[at].node = Some(joined),
            Err(_) => self.crash(at),
        }
    }

    /// Drops everything that is on its way.
    pub(crate) fn lose_packets(&mut self) {
        self.network = Network::default();
    }

    pub(crate) fn isolate(&mut self, at: Option<usize>) {
        self.cut = at.map(|at| (at, u64::MAX));
    }

    pub(crate) fn node(&self, at: usize) -> Option<&Node> {
        self.machines[at].node.as_ref()
    }

    pub(crate) fn leader(&self) -> Option<usize> {
        let status = |at: &usize| {
            self.node(*at)
                .map(Driver::status)
                .filter(|status| status.ready_to_lead)
        };
        (0..self.machines.len())
            .filter(|at| status(at).is_some())
            .max_by_key(|at| status(at).map(|s| s.term))
    }

    /// Advances time by one step: delivers messages, ticks, and adds requests and faults.
    pub(crate) fn step(&mut self) {
        self.now += 1;
        for (to, packet) in self.network.due(self.now) {
            if !self.is_cut(to) && self.deaf != Some(to) {
                self.deliver(to, packet);
            }
        }
        for at in 0..self.machines.len() {
            if self.machines[at].node.is_none() {
                if self.machines[at].restart_at <= self.now {
                    let writes = if self.link_faults.crash > 0 && self.random.chance_per_mille(300) {
                        1 + self.random.below(40)
                    } else {
                        u64::MAX
                    };
                    self.start(at, writes);
                }
                continue;
            }
            if self.random.chance_per_mille(950) {
                self.act(at, |node| node.tick());
            }
            if self.random.chance_per_mille(self.link_faults.propose) {
                self.propose(at);
            }
            if self.random.chance_per_mille(self.link_faults.read) {
                self.read(at);
            }
            if self.random.chance_per_mille(self.link_faults.crash) {
                self.crash(at);
            }
        }
        if self.cut.is_some_and(|(_, until)| until <= self.now) {
            self.cut = None;
        }
        if self.cut.is_none() && self.random.chance_per_mille(self.link_faults.cut) {
            let at = usize::try_from(self.random.below(u64::try_from(self.machines.len()).unwrap())).unwrap();
            self.cut = Some((at, self.now + 20 + self.random.below(100)));
        }
    }

    fn is_cut(&self, at: usize) -> bool {
        self.cut.is_some_and(|(cut, _)| cut == at)
    }

    fn deliver(&mut self, to: usize, packet: Packet) {
        match packet {
            Packet::Envelope(envelope) => self.act(to, |node| node.step(&envelope)),
            Packet::Snapshot(snapshot) => {
                let from = machine_of(RaftId::from_raft(snapshot.envelope.from).unwrap());
                let peer = self.machines[to].node.as_ref().map(Driver::id);
                let alive = peer.is_some();
                self.act(to, |node| node.install_snapshot(snapshot));
                if let Some(peer) = peer {
                    self.act(from, |node| {
                        node.report_snapshot(peer, alive);
                        Ok(())
                    });
                }
            }
            Packet::SnapshotLost { to: peer } => self.act(to, |node| {
                node.report_snapshot(peer, false);
                Ok(())
            }),
        }
    }

    pub(crate) fn propose(&mut self, at: usize) {
        self.values += 1;
        let data = Bytes::from(format!("{}-{}", at, self.values));
        let oracle = self.oracle.clone();
        self.act(at, |node| {
            let term = node.status().term;
            if let Ok(id) = node.propose(term, data.clone()) {
                oracle.lock().proposed(at, id, data);
            }
            Ok(())
        });
    }

    pub(crate) fn read(&mut self, at: usize) {
        let oracle = self.oracle.clone();
        self.act(at, |node| {
            if let Ok(id) = node.read_index() {
                oracle.lock().read_requested(at, id);
            }
            Ok(())
        });
    }

    /// Runs `action` on a node, then its turns until it is idle. A failed write crashes the machine.
    pub(crate) fn act(
        &mut self,
        at: usize,
        action: impl FnOnce(&mut Node) -> Result<(), strom_raft_node::DriverError>,
    ) {
        let Some(node) = self.machines[at].node.as_mut() else {
            return;
        };
        let mut outcome = action(node);
        let mut out = network::PacketOutbox::new(at, self.oracle.clone());
        let mut turns = 0;
        while outcome.is_ok() && node.has_ready() {
            outcome = node.on_ready(&mut out);
            turns += 1;
            assert!(turns < 1000, "seed {}: node {at} never becomes idle", self.seed);
        }
        let status = node.status();
        if status.role == RaftRole::Leader {
            self.oracle.lock().leads(at, status.term);
        }
        let reads = out.take_reads();
        for (id, index) in reads {
            let applied = status.applied;
            self.oracle.lock().read(at, id, index, applied);
        }
        let cut = self.is_cut(at);
        for (to, packet) in out.into_packets() {
            self.post(at, to, packet, cut);
        }
        if let Err(error) = outcome {
            assert!(
                error.to_string().contains("injected"),
                "seed {}: {error}",
                self.seed
            );
            self.crash(at);
        }
    }

    fn post(&mut self, from: usize, to: usize, packet: Packet, cut: bool) {
        if cut || self.random.chance_per_mille(self.link_faults.drop) {
            if let Packet::Snapshot(snapshot) = &packet {
                let to = strom_raft_node::RaftId::from_raft(snapshot.envelope.to).unwrap();
                let due = self.now + 10;
                self.network.post(due, from, Packet::SnapshotLost { to });
            }
            return;
        }
        if self.random.chance_per_mille(self.link_faults.repeat)
            && let Packet::Envelope(envelope) = &packet
        {
            let due = self.now + 1 + self.random.below(self.link_faults.delay_max * 4);
            self.network.post(due, to, Packet::Envelope(envelope.clone()));
        }
        let due = self.now + 1 + self.random.below(self.link_faults.delay_max);
        self.network.post(due, to, packet);
    }

    /// The machines that are members on their current disks, as the leader sees it.
    fn members(&self) -> Vec<usize> {
        let leader = self.leader().and_then(|leader| self.node(leader)).unwrap();
        let quorum = leader.describe();
        let members = quorum.voters.iter().chain(&quorum.learners);
        let at_home = members.filter(|member| {
            let node = self.node(machine_of(member.raft_id));
            node.is_some_and(|node| node.id() == member.raft_id && node.describe().is_admitted)
        });
        at_home.map(|member| machine_of(member.raft_id)).collect()
    }

    /// Steps until `done` returns true. Panics after `steps` steps.
    pub(crate) fn until(&mut self, steps: u64, what: &str, done: impl Fn(&World) -> bool) {
        for _ in 0..steps {
            if done(self) {
                return;
            }
            self.step();
        }
        let nodes = (0..self.size()).map(|at| self.node(at).map(|node| node.describe()));
        let nodes: Vec<_> = nodes.collect();
        panic!("seed {}: not within {steps} steps: {what}; {nodes:#?}", self.seed);
    }

    /// Ends all faults. All members must restart, agree on the same entries and commit new ones.
    pub(crate) fn converge(&mut self) {
        self.link_faults = LinkFaults {
            lying_disks: self.link_faults.lying_disks,
            ..LinkFaults::CALM
        };
        self.cut = None;
        for at in 0..self.machines.len() {
            // The restart also removes the faults from the disks.
            self.crash(at);
            self.start(at, u64::MAX);
        }
        self.until(3000, "a leader", |world| world.leader().is_some());
        for _ in 0..30 {
            if let Some(leader) = self.leader() {
                self.propose(leader);
                self.read(leader);
            }
            self.step();
        }
        let members = self.members();
        self.until(3000, "equal states", |world| {
            let applied = |at: usize| world.node(at).map(|node| node.status().applied);
            let last = world
                .leader()
                .and_then(|leader| world.node(leader))
                .map(|node| node.describe().log_end);
            last.is_some() && members.iter().all(|at| applied(*at) == last)
        });
        let histories: Vec<_> = members
            .iter()
            .map(|at| self.node(*at).unwrap().machine().history().clone())
            .collect();
        for history in &histories {
            assert_eq!(history, &histories[0], "seed {}: states differ", self.seed);
        }
        self.oracle.lock().finish(&histories[0]);
    }
}
