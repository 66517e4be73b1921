//! Checks restore points against a small model: each broker shows a growing number of records to clients.

use std::collections::BTreeMap;
use std::time::Duration;

use strom_datadriven::Random;
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_proto::v1::restore_point_command::Command as BrokerOrder;
use strom_proto::v1::restore_point_report::Report;
use strom_types::{BrokerId, MetadataOffset, Mono, WallMs};

use super::at;
use crate::commands::{BrokerChange, Command, ControllerSettings};
use crate::controller_core::{ControllerCore, CoreConfig, RequestId, RestorePointRules};
use crate::features::{BACKUP_LEVEL, PREPARED_HOLDS_LEVEL, STROM_VERSION};
use crate::image::Image;
use crate::testing::{TestBroker, image_with_brokers};

const BROKERS: [i32; 3] = [1, 2, 3];
/// Brokers end a hold by themselves after this time.
const HOLD_MS: u64 = 100;

#[derive(Default)]
struct Broker {
    /// Whether it has a lease and the metadata has it in service.
    serves: bool,
    /// Number of records that clients have seen.
    visible: u64,
    held_until: u64,
    hold: u64,
    /// Where the records ended when the last hold began.
    noted: u64,
}

enum Message {
    ToBroker(i32, v1::RestorePointCommand),
    ToController(i32, v1::RestorePointReport),
}

struct World {
    random: Random,
    core: ControllerCore,
    image: Image,
    now: u64,
    brokers: BTreeMap<i32, Broker>,
    messages: Vec<(u64, Message)>,
    proposal: Option<(u64, v1::MetadataBatch)>,
    /// What clients had seen when each entry was committed, by broker.
    seen: BTreeMap<u64, BTreeMap<i32, u64>>,
    /// The ends that brokers have reported for a restore point. `None` = a hold ended too early.
    ends: BTreeMap<u64, BTreeMap<i32, Option<u64>>>,
    /// What clients had seen when each hold began. Other brokers lead the partitions of a fenced one, and have that.
    at_hold: BTreeMap<u64, BTreeMap<i32, u64>>,
    stored: usize,
    requests: u64,
}

impl World {
    fn new(seed: u64, rules: RestorePointRules) -> World {
        let brokers: Vec<_> = BROKERS.into_iter().map(TestBroker::active).collect();
        let mut image = image_with_brokers(&brokers);
        let level = v1::metadata_record::Record::Feature(v1::FeatureRecord {
            name: STROM_VERSION.into(),
            // Holds with and without a preparation.
            level: if seed.is_multiple_of(2) {
                PREPARED_HOLDS_LEVEL
            } else {
                BACKUP_LEVEL
            },
            level_in_use: 0,
        });
        let level = v1::MetadataRecord { record: Some(level) };
        image.apply_one(&level).expect("a known level");
        let configs = [
            ("strom.backup.enable", "true"),
            ("strom.backup.interval.ms", "1000"),
        ];
        let configs = configs.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let mut core = ControllerCore::new(CoreConfig {
            settings: ControllerSettings {
                static_configs: configs.into(),
                ..ControllerSettings::default()
            },
            session_timeout: Duration::from_secs(1_000),
            rebalance_interval: None,
            restore_point_rules: rules,
            ..CoreConfig::default()
        });
        core.became_leader(image.clone(), "unused", BACKUP_LEVEL, at(0));
        let serving = |id| {
            let broker = Broker {
                serves: true,
                ..Broker::default()
            };
            (id, broker)
        };
        for id in BROKERS.map(BrokerId) {
            core.broker_connected(id, image.broker(id).expect("registered").epoch, at(0));
        }
        World {
            random: Random(seed),
            core,
            image,
            now: 0,
            brokers: BROKERS.into_iter().map(serving).collect(),
            messages: Vec::new(),
            proposal: None,
            seen: BTreeMap::new(),
            ends: BTreeMap::new(),
            at_hold: BTreeMap::new(),
            stored: 0,
            requests: 0,
        }
    }

    fn time(&self) -> Mono {
        at(self.now)
    }

    fn send(&mut self, message: Message) {
        let delay = 1 + self.random.below(12);
        self.messages.push((self.now + delay, message));
    }

    /// One millisecond. An error describes a broken promise.
    fn step(&mut self) -> Result<(), String> {
        self.now += 1;
        for broker in self.brokers.values_mut() {
            if broker.serves && broker.held_until < self.now && self.random.chance(50) {
                broker.visible += 1;
            }
        }
        self.change_service();
        let messages = std::mem::take(&mut self.messages);
        let (due, waiting): (Vec<_>, Vec<_>) = messages.into_iter().partition(|(due, _)| *due <= self.now);
        self.messages = waiting;
        for (_, message) in due {
            match message {
                Message::ToBroker(id, command) => self.obey(id, &command)?,
                Message::ToController(id, report) => {
                    self.core.restore_point_report(BrokerId(id), report, self.time());
                }
            }
        }
        self.commit();
        let next = self
            .core
            .next_batch(self.time(), WallMs(1_000_000 + self.now as i64));
        for command in next.commands {
            self.send(Message::ToBroker(command.broker.get(), command.command));
        }
        if let Some(batch) = next.batch {
            self.proposal = Some((self.now + 1 + self.random.below(20), batch));
        }
        Ok(())
    }

    /// Broker 3 is fenced and comes back all the time. It stops to serve before it is fenced.
    fn change_service(&mut self) {
        let id = BrokerId(3);
        let registered = self.image.broker(id).expect("registered").as_ref().clone();
        let broker = self.brokers.get_mut(&3).expect("exists");
        if !self.random.chance(5) {
            return;
        }
        if registered.fenced {
            let heartbeat = v1::BrokerHeartbeatRequest {
                broker_id: 3,
                broker_epoch: registered.epoch.get(),
                metadata_offset: self.image.index.get(),
                ..Default::default()
            };
            let now = self.time();
            self.core.heartbeat(&heartbeat, now);
        } else if broker.serves {
            broker.serves = false;
            self.requests += 1;
            let fence = BrokerChange::fence(id, registered.epoch);
            let request = RequestId(self.requests);
            self.core
                .enqueue(Command::ChangeBroker(fence), request)
                .expect("queued");
        }
    }

    fn commit(&mut self) {
        let Some((_, batch)) = self.proposal.take_if(|(due, _)| *due <= self.now) else {
            return;
        };
        let index = MetadataOffset(self.image.index.get() + 1);
        let was_fenced = self.image.broker(BrokerId(3)).expect("registered").fenced;
        self.image.apply(index, &batch).expect("the log accepts it");
        self.seen.insert(index.get(), self.visible());
        if was_fenced && !self.image.broker(BrokerId(3)).expect("registered").fenced {
            self.brokers.get_mut(&3).expect("exists").serves = true;
        }
        self.core.committed(index, &self.image, at(self.now));
    }

    fn visible(&self) -> BTreeMap<i32, u64> {
        let visible = self.brokers.iter().map(|(id, broker)| (*id, broker.visible));
        visible.collect()
    }

    fn obey(&mut self, id: i32, command: &v1::RestorePointCommand) -> Result<(), String> {
        if let Some(BrokerOrder::Prepare(_)) = command.command {
            self.report(id, command.hold, Report::Ready(v1::ReadyForHold {}));
            return Ok(());
        }
        let visible = self.visible();
        self.at_hold.entry(command.hold).or_insert(visible);
        let broker = self.brokers.get_mut(&id).expect("exists");
        match &command.command {
            Some(BrokerOrder::Begin(_)) => {
                (broker.hold, broker.noted) = (command.hold, broker.visible);
                broker.held_until = self.now + HOLD_MS;
                let held = Report::Held(v1::HighWatermarksHeld {
                    has_changes: true,
                    ..Default::default()
                });
                self.report(id, command.hold, held);
            }
            Some(BrokerOrder::End(end)) if broker.hold == command.hold => {
                let held = broker.held_until >= self.now;
                let noted = held.then_some(broker.noted);
                broker.held_until = 0;
                if let Some(taken) = &end.taken {
                    return self.collect(id, command.hold, taken, noted);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn report(&mut self, id: i32, hold: u64, report: Report) {
        let report = v1::RestorePointReport {
            hold,
            report: Some(report),
        };
        self.send(Message::ToController(id, report));
    }

    /// What the writer does.
    fn collect(
        &mut self,
        id: i32,
        hold: u64,
        taken: &v1::TakenRestorePoint,
        noted: Option<u64>,
    ) -> Result<(), String> {
        let index = taken.id.expect("an id").index;
        let ends = self.ends.entry(index).or_default();
        ends.insert(id, noted);
        if !taken.broker_ids.iter().all(|id| ends.contains_key(id)) {
            return Ok(());
        }
        let ends = ends.clone();
        if ends.values().any(Option::is_none) {
            self.report(
                taken.writer,
                hold,
                Report::Obstacle("a hold was too short".to_owned()),
            );
            return Ok(());
        }
        self.stored += 1;
        self.report(
            taken.writer,
            hold,
            Report::Stored(v1::RestorePointStored::default()),
        );
        let Some(seen) = self.seen.get(&index) else {
            return Err("a restore point is stored before its record is committed".to_owned());
        };
        for (id, visible) in seen {
            let end = match ends.get(id) {
                Some(end) => *end,
                None => self.at_hold.get(&hold).and_then(|all| all.get(id).copied()),
            };
            let end = end.unwrap_or(0);
            if end < *visible {
                return Err(format!(
                    "clients saw {visible} records of broker {id}, {end} are restored"
                ));
            }
        }
        Ok(())
    }
}

/// Runs some seeds and returns the number of restore points, or the first broken promise.
fn run(rules: RestorePointRules) -> Result<usize, String> {
    let mut stored = 0;
    for seed in 0..30 {
        let mut world = World::new(seed, rules);
        for _ in 0..20_000 {
            world.step()?;
        }
        stored += world.stored;
    }
    Ok(stored)
}

#[test]
fn restore_points_have_everything_that_clients_saw() {
    let stored = run(RestorePointRules::default()).unwrap();
    assert!(stored > 100, "only {stored} restore points");
}

#[test]
fn each_rule_is_needed() {
    for name in RestorePointRules::NAMES {
        let rules = RestorePointRules::without(name).expect("a rule");
        assert!(run(rules).is_err(), "nothing breaks without {name}");
    }
}

/// Whether the record of a restore point is in flight.
fn is_recording(world: &World) -> bool {
    let batch = world.proposal.as_ref().map(|(_, batch)| batch);
    let mut records = batch.into_iter().flat_map(|batch| &batch.records);
    records.any(|record| matches!(record.record, Some(Record::RestorePoint(_))))
}

#[test]
fn a_lost_command_delays_the_next_restore_point_only_briefly() {
    let mut world = World::new(1, RestorePointRules::default());
    while !is_recording(&world) {
        world.step().unwrap();
    }
    let id = BrokerId(1);
    let epoch = world.image.broker(id).expect("registered").epoch;
    world.core.broker_disconnected(id, at(world.now));
    while is_recording(&world) {
        world.step().unwrap();
    }
    world
        .messages
        .retain(|(_, message)| !matches!(message, Message::ToBroker(1, _)));
    world.core.broker_connected(id, epoch, at(world.now));
    let before = world.stored;
    for _ in 0..10_000 {
        world.step().unwrap();
    }
    assert!(world.stored > before);
}
