//! Commands of the scenario files.
//!
//! `init ID WHO [by=P timeout=MS 2pc keep]`, `add ID WHO by=P [v2] topic:partition …`, `verify ID WHO by=P
//! topic:partition …`, `offsets ID WHO by=P group=G`, `commit ID WHO by=P [v2]`, `abort ID WHO by=P [v2]`, `marked
//! [topic:partition[=ERROR|=gone] …]` (reports on the newest marker; without partitions, the oldest one is written
//! everywhere), `late N` (the N-th marker that was sent is written now), `topics-gone TOPIC …`, `describe ID`, `list
//! [state= id= longer= pattern=]`, `ok` (commit the oldest append), `fail ERROR`, `auto [markers]` (commit all appends
//! immediately from now on), `after MS`, `reload`, `unload`, `given ID STATE by=P topic:partition …` (add a record to
//! the log, then reload), `ids N` (allocate N producer ids now, and none automatically from now on), `config k=v`. WHO
//! is the label of the reply. P is a producer id and epoch, such as `1000/0`. `hold all|none|MS` holds the expiry,
//! with MS for a jump of the clocks that begins now.

use std::collections::BTreeMap;
use std::time::Duration;

use strom_datadriven::{Command, error_named};
use strom_transactions::{
    AddOffsetsToTxn, AddPartitionsToTxn, Config, Effect, EndTxn, Event, IdPattern, InitProducerId,
    MarkerOutcome, Producer, RequestId, TopicPartition, TransactionFilter, TransactionState,
    TransactionVersion, TxnMarker,
};
use strom_types::{ExpiryHold, ProducerEpoch, ProducerId};

use super::print::{print_effect, print_partitions, print_reply};
use super::{Shell, partitions_of, record};

pub(crate) struct Runner {
    shell: Shell,
    labels: BTreeMap<RequestId, String>,
    markers: Vec<TxnMarker>,
    auto: bool,
    auto_markers: bool,
}

const FLAGS: [&str; 3] = ["v2", "2pc", "keep"];

fn producer(command: &Command<'_>) -> Option<Producer> {
    let (id, epoch) = command.options.get("by")?.split_once('/').expect("id/epoch");
    Some(Producer {
        id: ProducerId(id.parse().expect("id")),
        epoch: ProducerEpoch(epoch.parse().expect("epoch")),
    })
}

fn version(command: &Command<'_>) -> TransactionVersion {
    match command.has_flag("v2") {
        true => TransactionVersion::V2,
        false => TransactionVersion::V0,
    }
}

fn topic_partition(text: &str) -> TopicPartition {
    let (topic, partition) = text.split_once(':').expect("topic:partition");
    TopicPartition {
        topic: topic.to_owned(),
        partition: partition.parse().expect("partition"),
    }
}

impl Runner {
    pub(crate) fn new() -> Runner {
        Runner {
            shell: Shell::new(Config::default()),
            labels: BTreeMap::new(),
            markers: Vec::new(),
            auto: false,
            auto_markers: false,
        }
    }

    fn hold_expiry(&mut self, hold: &str) {
        let hold = match hold {
            "all" => ExpiryHold::All,
            "none" => ExpiryHold::None,
            ms => ExpiryHold::Jump {
                from: self.shell.wall(),
                length_ms: ms.parse().expect("milliseconds"),
            },
        };
        self.shell.coordinator.hold_expiry(hold);
    }

    pub(crate) fn run(&mut self, line: &str) -> Vec<String> {
        self.shell.effects.clear();
        let command = Command::parse(line, &FLAGS);
        let mut out = Vec::new();
        match command.arguments.as_slice() {
            ["config"] => self.configure(&command),
            ["hold", hold] => self.hold_expiry(hold),
            ["auto", rest @ ..] => {
                self.auto = true;
                self.auto_markers = !rest.is_empty();
            }
            ["ok"] if !self.shell.append_one() => out.push("  nothing in flight".to_owned()),
            ["fail", error] if !self.shell.fail_one(error_named(error)) => {
                out.push("  nothing in flight".to_owned());
            }
            ["ok"] | ["fail", _] => {}
            ["after", ms] => {
                let ms = ms.parse().expect("milliseconds");
                self.shell.advance(Duration::from_millis(ms));
            }
            ["reload"] => {
                self.shell.markers.clear();
                self.shell.reload();
            }
            ["unload"] => {
                let mut effects = Vec::new();
                self.shell.coordinator.unload(&mut effects);
                self.shell.effects = effects;
                assert_eq!(self.shell.coordinator.next_deadline(), None);
            }
            ["ids", count] => {
                self.shell.gives_ids = false;
                self.shell.give_ids(count.parse().expect("a number"));
            }
            ["given", id, state, partitions @ ..] => {
                let state = TransactionState::from_name(state).expect("a state");
                let producer = producer(&command).expect("by=ID/EPOCH");
                let partitions: Vec<_> = partitions.iter().map(|text| topic_partition(text)).collect();
                self.shell.log.push(record(id, state, producer, &partitions));
                self.shell.markers.clear();
                self.shell.reload();
            }
            ["describe", id] => out.push(self.describe(id)),
            ["list"] => out.extend(self.list(&command)),
            ["marked", ..] if self.shell.markers.is_empty() => out.push("  no marker under way".to_owned()),
            ["marked", partitions @ ..] => self.marked(partitions),
            ["late", number] => {
                let marker = self.markers[number.parse::<usize>().expect("a number")].clone();
                self.report(&marker, &[]);
            }
            [verb, id, who, partitions @ ..] => {
                let event = self.request(verb, id, who, partitions, &command);
                self.shell.step(event);
            }
            other => panic!("unknown command {other:?}"),
        }
        self.settle();
        let effects = std::mem::take(&mut self.shell.effects);
        out.extend(effects.iter().map(|effect| self.print(effect)));
        out
    }

    fn settle(&mut self) {
        loop {
            let new = self.shell.effects.iter().filter_map(|effect| match effect {
                Effect::WriteMarker(marker) => Some(marker.clone()),
                _ => None,
            });
            for marker in new.collect::<Vec<_>>() {
                if !self.markers.contains(&marker) {
                    self.markers.push(marker);
                }
            }
            if self.auto && self.shell.append_one() {
                continue;
            }
            let Some(marker) = self.shell.markers.pop_front_if(|_| self.auto_markers) else {
                return;
            };
            self.report(&marker, &[]);
        }
    }

    fn configure(&mut self, command: &Command<'_>) {
        let config = &mut self.shell.config;
        config.limits.transactional_ids_max = command.number("ids", usize::MAX);
        config.limits.partitions_max = command.number("partitions", usize::MAX);
        config.limits.pending_max = command.number("pending", usize::MAX);
        self.shell.reload();
    }

    fn request(
        &mut self,
        verb: &str,
        id: &str,
        who: &str,
        partitions: &[&str],
        command: &Command<'_>,
    ) -> Event {
        let request = self.shell.request();
        self.labels.insert(request, who.to_owned());
        let transactional_id = if id == "-" { String::new() } else { id.to_owned() };
        if verb == "init" {
            let init = InitProducerId {
                transactional_id,
                timeout_ms: command.number("timeout", 60_000),
                producer: producer(command),
                enable_two_phase_commit: command.has_flag("2pc"),
                keep_prepared_txn: command.has_flag("keep"),
            };
            return Event::InitProducerId(request, init);
        }
        let producer = producer(command).expect("by=ID/EPOCH");
        let version = version(command);
        match verb {
            "add" | "verify" => {
                let add = AddPartitionsToTxn {
                    transactional_id,
                    producer,
                    partitions: partitions.iter().map(|text| topic_partition(text)).collect(),
                    verify_only: verb == "verify",
                    version,
                };
                Event::AddPartitionsToTxn(request, add)
            }
            "offsets" => {
                let add = AddOffsetsToTxn {
                    transactional_id,
                    producer,
                    group_id: command.options["group"].to_owned(),
                    offsets_partitions: 50,
                };
                Event::AddOffsetsToTxn(request, add)
            }
            "commit" | "abort" => {
                let end = EndTxn {
                    transactional_id,
                    producer,
                    committed: verb == "commit",
                    version,
                };
                Event::EndTxn(request, end)
            }
            other => panic!("unknown command {other}"),
        }
    }

    fn marked(&mut self, partitions: &[&str]) {
        let marker = match partitions {
            [] => self.shell.markers.pop_front(),
            _ => self.markers.last().cloned(),
        };
        self.report(&marker.expect("a marker"), partitions);
    }

    fn report(&mut self, marker: &TxnMarker, partitions: &[&str]) {
        let outcomes = partitions.iter().map(|text| {
            let (partition, outcome) = text.split_once('=').unwrap_or((text, "NONE"));
            let outcome = match outcome {
                "NONE" => MarkerOutcome::Written,
                "gone" => MarkerOutcome::Deleted,
                error => MarkerOutcome::Failed(error_named(error)),
            };
            (topic_partition(partition), outcome)
        });
        let mut outcomes: Vec<_> = outcomes.collect();
        if outcomes.is_empty() {
            let all = partitions_of(marker).into_iter();
            outcomes.extend(all.map(|partition| (partition, MarkerOutcome::Written)));
        }
        self.shell.report(marker, outcomes);
    }

    fn describe(&self, id: &str) -> String {
        let id = if id == "-" { "" } else { id };
        match self.shell.coordinator.describe(id) {
            Ok(d) => {
                let started = d.started.map_or(-1, |at| at.0);
                let partitions = print_partitions(&d.partitions);
                let (state, producer, timeout_ms) = (d.state, d.producer, d.timeout_ms);
                format!("  {state} {producer} timeout={timeout_ms} started={started} {partitions}")
            }
            Err(error) => format!("  {error}"),
        }
    }

    fn list(&self, command: &Command<'_>) -> Vec<String> {
        let texts = |key: &str| {
            let named = command.options.get(key).copied().unwrap_or("").split(',');
            named.filter(|text| !text.is_empty()).map(str::to_owned)
        };
        let ids = texts("id").map(|id| ProducerId(id.parse().expect("a producer id")));
        let pattern = command.options.get("pattern");
        let filter = TransactionFilter {
            states: texts("state").collect(),
            producer_ids: ids.collect(),
            duration_ms: command.has_flag("longer").then(|| command.number("longer", 0)),
            id_pattern: pattern.map(|pattern| IdPattern::parse(pattern).expect("a pattern")),
        };
        let unknown = filter.unknown_states().into_iter();
        let unknown = unknown.map(|name| format!("  unknown state {name}"));
        let listed = self.shell.coordinator.list(&filter, self.shell.wall());
        let transactions = listed.iter();
        let lines = transactions.map(|t| format!("  {} {} {}", t.transactional_id, t.producer_id, t.state));
        unknown.chain(lines).collect()
    }

    fn print(&self, effect: &Effect) -> String {
        match effect {
            Effect::Reply { request, reply } => {
                format!("  {} <- {}", self.labels[request], print_reply(reply))
            }
            effect => format!("  {}", print_effect(effect)),
        }
    }
}
