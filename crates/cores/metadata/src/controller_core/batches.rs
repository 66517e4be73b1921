//! Builds the next batch from the queued commands and the work that is due.

use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::{Mono, WallMs};

use super::in_flight::{Entries, InFlight, Waiting, leaving};
use super::restore_points::{MetadataWork, RestorePointContext};
use super::unclean_elections::ELECTIONS_MAX;
use super::{Answer, ControllerCore, CoreEvent, NextBatch, QueuedCommand, RequestId, changed_broker};
use crate::commands::{BrokerChange, Command, Context, Outcome, Reply, evaluate};
use crate::image::{Delta, Image};
use crate::unclean_election::describe_election;

/// A batch that is being built.
struct Work {
    image: Image,
    entries: Entries,
    waiting: Waiting,
    now: Mono,
    wall: WallMs,
}

impl ControllerCore {
    /// Returns the next entry to propose, if none is in flight. It contains either the fencing of one broker, a restore
    /// point, or all queued commands.
    pub fn next_batch(&mut self, now: Mono, wall: WallMs) -> NextBatch {
        let mut next = NextBatch::default();
        if !self.leading {
            return next;
        }
        self.safeguards.clock.update(&self.image, now, wall);
        let wall = self.safeguards.clock.correct(wall);
        if self.in_flight.is_none() && !self.restore_points.is_holding() {
            self.in_flight = self
                .safeguards
                .take_due(&self.image, now)
                .map(InFlight::of_record);
        }
        if self.in_flight.is_some() {
            next.batch = self.next_entry(wall);
            return next;
        }
        let restore_point = self.restore_points.advance(&RestorePointContext {
            image: &self.image,
            settings: &self.config.settings,
            now,
            wall,
            is_awaited: self.deletions.awaits_point(),
        });
        next.commands = self.restore_points.take_commands();
        match restore_point {
            MetadataWork::Continue => {}
            MetadataWork::Wait => return next,
            MetadataWork::Commit(record) => {
                self.in_flight = Some(InFlight::of_record(Record::RestorePoint(record)));
                next.batch = self.next_entry(wall);
                return next;
            }
        }
        let mut work = Work {
            image: self.image.clone(),
            entries: Entries::new(self.config.entry_bytes_max),
            waiting: Vec::new(),
            now,
            wall,
        };
        if let Some((broker, epoch)) = self.sessions.next_to_fence(&self.image, now) {
            next.events.push(if self.shutdown_at.contains_key(&broker) {
                CoreEvent::BrokerStopped(broker)
            } else {
                CoreEvent::Fencing { broker, epoch }
            });
            let command = Command::ChangeBroker(BrokerChange::fence(broker, epoch));
            self.run(command, None, &mut work, &mut next);
        } else {
            self.complete_deletions(&mut work, &mut next);
            self.push_due(now, &mut next);
            self.drain_queue(&mut work, &mut next);
        }
        if !work.entries.is_empty() {
            self.leaving = leaving(&self.image, &work.image);
            let changes = Delta::between(&self.image, &work.image).leader_changes;
            self.deposed = changes.iter().map(|change| change.from).collect();
        }
        self.in_flight = InFlight::begin(work.entries, work.waiting);
        next.batch = self.next_entry(wall);
        next
    }

    fn next_entry(&mut self, wall: WallMs) -> Option<v1::MetadataBatch> {
        let records = self.in_flight.as_mut()?.next_entry()?;
        Some(v1::MetadataBatch {
            records: self.safeguards.begin_entry(records),
            timestamp_ms: wall.0,
            previous: self.image.position().map(Into::into),
        })
    }

    fn complete_deletions(&mut self, work: &mut Work, next: &mut NextBatch) {
        let at = RestorePointContext {
            image: &self.image,
            settings: &self.config.settings,
            now: work.now,
            wall: work.wall,
            is_awaited: self.deletions.awaits_point(),
        };
        let (topics, stored) = self.deletions.due(&at, self.restore_points.stored());
        if !topics.is_empty() {
            self.run(Command::CompleteDeletions(topics, stored), None, work, next);
        }
    }

    /// Queues commands that are due by time.
    fn push_due(&mut self, now: Mono, next: &mut NextBatch) {
        for id in self.gateways.take_expired(now) {
            next.events.push(CoreEvent::GatewayGone(id));
            self.push(Command::RemoveGateway(id), None);
        }
        for demotion in self.demotions.take_due(&self.image, now) {
            next.events.push(CoreEvent::Demotion(demotion));
            self.push(Command::DemoteBroker(demotion), None);
        }
        for (election, request) in self
            .unclean_elections
            .take_due(&self.image, &self.config.settings, now)
        {
            self.push(Command::ElectUncleanly(election), request);
        }
        if let Some(time) = self.safeguards.take_trash_expiry(&self.image, now) {
            self.push(Command::ExpireTrash(time), None);
        }
        if self.next_rebalance.is_some_and(|due| due <= now) {
            self.next_rebalance = self.config.rebalance_interval.map(|interval| now + interval);
            self.push(Command::RebalanceLeaders, None);
        }
    }

    fn drain_queue(&mut self, work: &mut Work, next: &mut NextBatch) {
        while work.entries.bytes() < self.config.batch_bytes {
            let Some(QueuedCommand { command, request }) = self.queue.pop_front() else {
                return;
            };
            // The epoch of a registration is known only after the commit, and later commands may depend on it. A new
            // feature level may need a lineage first.
            let last = matches!(
                command,
                Command::RegisterBroker(_) | Command::FoundCluster(_) | Command::UpdateFeatures { .. }
            );
            self.run(command, request, work, next);
            if last && !work.entries.is_empty() {
                return;
            }
        }
    }

    fn run(&mut self, command: Command, request: Option<RequestId>, work: &mut Work, next: &mut NextBatch) {
        let context = Context {
            settings: &self.config.settings,
            sessions: &self.sessions,
            now: work.now,
            wall: work.wall,
        };
        if let Some(broker) = changed_broker(&command) {
            self.changing.remove(&broker);
        }
        let Outcome {
            records,
            mut reply,
            image,
            unclean,
        } = evaluate(command, &work.image, &context);
        if !unclean.is_empty() {
            next.events.push(CoreEvent::UncleanElection(unclean));
        }
        let added = work.entries.add(records, &work.image);
        match added {
            Ok(()) => work.image = image,
            Err(too_large) => reply = Err(too_large),
        }
        if let Ok(Reply::ElectLeaders(reply)) = &reply {
            next.events.extend(
                reply
                    .results
                    .iter()
                    .filter_map(election_event)
                    .take(ELECTIONS_MAX),
            );
        }
        if work.entries.is_empty() {
            if let Ok(reply) = &mut reply {
                reply.committed_at(self.image.index, &self.image);
            }
            next.answers
                .extend(request.map(|request| Answer { request, reply }));
            return;
        }
        // The answer may depend on earlier records of this batch, so it waits for the commit even if the command wrote
        // none.
        work.waiting.push((request, reply));
    }
}

fn election_event(result: &v1::ElectLeadersResult) -> Option<CoreEvent> {
    let (named, elected) = (result.partition.as_ref()?, result.elected.as_ref()?);
    Some(CoreEvent::LogElected {
        partition: format!("{}-{}", named.topic, named.partition),
        outcome: describe_election(elected),
    })
}
