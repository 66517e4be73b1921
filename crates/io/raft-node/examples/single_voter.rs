//! A raft driver without a thread, disk or network: a single voter commits entries and recovers them after a crash.
//!
//! `cargo run -p strom-raft-node --example single_voter`

use std::error::Error;

use bytes::Bytes;
use strom_proto::v1::RaftEnvelope;
use strom_raft_node::store::{MemoryDisk, MemoryStore};
use strom_raft_node::{
    ApplyError, Driver, DriverConfig, Outbox, OutgoingSnapshot, PeerUnreachable, ProposalId, ProposeError,
    RaftConfig, RaftId, ReadError, ReadId, RestoreError, StateMachine, StorageId,
};
use strom_types::NodeId;

/// The state machine: a list of words.
#[derive(Default)]
struct WordList(Vec<Bytes>);

impl StateMachine for WordList {
    fn apply(&mut self, _index: u64, data: &[u8]) -> Result<(), ApplyError> {
        self.0.push(Bytes::copy_from_slice(data));
        Ok(())
    }

    fn snapshot(&self) -> Vec<Bytes> {
        self.0.clone()
    }

    fn restore(&mut self, _index: u64, chunks: Vec<Bytes>) -> Result<(), RestoreError> {
        self.0 = chunks;
        Ok(())
    }
}

/// Receives what a turn produces. A single voter has no peers, so only the outcomes of proposals matter.
#[derive(Default)]
struct Outcomes(Vec<(ProposalId, Result<u64, ProposeError>)>);

impl Outbox for Outcomes {
    fn send(&mut self, _to: RaftId, _envelope: RaftEnvelope) -> Result<(), PeerUnreachable> {
        Err(PeerUnreachable)
    }
    fn send_snapshot(&mut self, _snapshot: OutgoingSnapshot) {}
    fn proposed(&mut self, id: ProposalId, outcome: Result<u64, ProposeError>) {
        self.0.push((id, outcome));
    }
    fn read_ready(&mut self, _id: ReadId, _outcome: Result<u64, ReadError>) {}
}

fn start(disk: &MemoryDisk) -> Result<Driver<WordList, MemoryStore>, Box<dyn Error>> {
    let voters = vec![(NodeId(0), String::new())];
    let config = RaftConfig::new(NodeId(0), "example", "", voters);
    let config = DriverConfig::new(&config, StorageId::from_u128(1), 1);
    let mut driver = Driver::open(config, disk.open(), WordList::default())?;
    // Elects the node, and applies the committed entries that the disk contains.
    run_turns(&mut driver)?;
    Ok(driver)
}

fn run_turns(driver: &mut Driver<WordList, MemoryStore>) -> Result<Outcomes, Box<dyn Error>> {
    let mut outcomes = Outcomes::default();
    while driver.has_ready() {
        driver.on_ready(&mut outcomes)?;
    }
    Ok(outcomes)
}

fn main() -> Result<(), Box<dyn Error>> {
    let disk = MemoryDisk::new();
    let mut driver = start(&disk)?;
    let term = driver.status().term;
    let proposal = driver.propose(term, Bytes::from("hello"))?;
    let outcomes = run_turns(&mut driver)?;
    // The entry was written, committed and applied at this index.
    assert_eq!(outcomes.0, [(proposal, Ok(driver.status().applied))]);
    assert_eq!(driver.machine().0, ["hello"]);

    // A proposal that was decided in another term is refused before anything is written.
    let refused = driver.propose(term + 1, Bytes::from("late"));
    assert!(matches!(refused, Err(ProposeError::NotLeader { .. })));

    // A power loss keeps only synced writes. The acknowledged entry is among them.
    drop(driver);
    disk.crash(0);
    assert_eq!(start(&disk)?.machine().0, ["hello"]);
    println!("the acknowledged entry survived the crash");
    Ok(())
}
