//! A replica without a broker: a leader commits a record once its follower has it.
//!
//! `cargo run -p strom-replication --example replicated_append`

use std::time::Duration;

use strom_replication::{
    AckWait, Acks, AcksState, BrokerState, Effect, EpochEnd, EpochStart, Event, FetchPosition, FollowerFetch,
    Grant, Grants, LogUnreadable, LogView, PartitionState, RecoveryState, Replica, ReplicaConfig,
    TimeWithLease, end_offset_for, step_and_carry_out,
};
use strom_types::{
    BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Mono, Offset, PartitionEpoch, TopicId, TopicIdPartition,
};

const LEADER: BrokerId = BrokerId(1);
const FOLLOWER: BrokerId = BrokerId(2);
const PARTITION: TopicIdPartition = TopicIdPartition {
    topic_id: TopicId::from_bytes([7; 16]),
    partition: 0,
};

/// The replica needs only facts about the log, so this one stores no records.
#[derive(Default)]
struct CountingLog {
    end: Offset,
    epochs: Vec<EpochStart>,
}

impl LogView for CountingLog {
    fn log_start(&self) -> Offset {
        0
    }
    fn log_end(&self) -> Offset {
        self.end
    }
    fn durable_end(&self) -> Offset {
        self.end
    }
    fn latest_epoch(&self) -> LeaderEpoch {
        self.epochs.last().map_or(LeaderEpoch::NONE, |entry| entry.epoch)
    }
    fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Result<Option<EpochEnd>, LogUnreadable> {
        Ok(end_offset_for(&self.epochs, self.end, epoch))
    }
}

struct Broker {
    log: CountingLog,
    replica: Replica,
    at: TimeWithLease,
}

impl Broker {
    /// Passes an event to the replica and carries out the effects. Real brokers also answer followers, for example.
    fn handle(&mut self, event: Event) {
        let step = |broker: &mut Broker, event| {
            let mut effects = Vec::new();
            broker.replica.step(&broker.at, &broker.log, event, &mut effects);
            effects
        };
        step_and_carry_out(self, event, step, |broker, effect| match effect {
            Effect::AssignEpochStart { epoch, offset } => {
                let start_offset = offset;
                broker.log.epochs.push(EpochStart { epoch, start_offset });
                Some(Event::EpochStartPersisted { epoch })
            }
            _ => None,
        });
    }
}

fn main() -> Result<(), ErrorCode> {
    let mut grants = Grants::default();
    grants.add_of_controller(Grant::default(), Duration::from_secs(6));
    let log = CountingLog::default();
    let config = ReplicaConfig::new(PARTITION, LEADER, BrokerEpoch(1));
    let mut broker = Broker {
        replica: Replica::new(config, &log, 0),
        log,
        at: grants.at(Mono(0)),
    };
    broker.handle(elected());

    // The leader accepts the record, but does not acknowledge it yet.
    let leader_epoch = broker.replica.admit_produce(&broker.at, Acks::All, None)?;
    broker.log.end = 1;
    broker.handle(Event::LogAdvanced);
    let append = AckWait {
        acks: Acks::All,
        leader_epoch,
        last_offset: 0,
    };
    assert_eq!(broker.replica.acks_state(&broker.at, &append), AcksState::Pending);

    // The follower's next fetch shows that it has the record, so the high watermark advances.
    broker.handle(Event::FollowerFetch(FollowerFetch {
        topic_id: PARTITION.topic_id,
        follower: FOLLOWER,
        broker_epoch: BrokerEpoch(1),
        position: FetchPosition {
            leader_epoch,
            fetch_offset: 1,
            last_fetched_epoch: leader_epoch,
            durable_offset: 1,
            log_start: 0,
        },
    }));
    assert_eq!(broker.replica.high_watermark(), 1);
    assert_eq!(broker.replica.acks_state(&broker.at, &append), AcksState::Done);
    println!("the record is committed");
    Ok(())
}

/// The metadata after the election of the leader.
fn elected() -> Event {
    let registration = |id| BrokerState {
        id,
        epoch: BrokerEpoch(1),
        fenced: false,
        shutting_down: false,
        demoted: false,
    };
    Event::MetadataApplied {
        partition: PartitionState {
            leader: Some(LEADER),
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(1),
            replicas: vec![LEADER, FOLLOWER],
            isr: vec![LEADER, FOLLOWER],
            elr: Vec::new(),
            started_empty: Vec::new(),
            recovery_state: RecoveryState::Recovered,
            unclean_epoch: None,
            min_isr: 2,
            is_compacted: false,
            may_be_only_copy: false,
        },
        brokers: vec![registration(LEADER), registration(FOLLOWER)],
    }
}
