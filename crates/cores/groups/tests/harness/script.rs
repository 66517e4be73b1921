//! Commands of the scenario files. `harness/consumer.rs`, `harness/share.rs` and `harness/streams.rs` have those for
//! consumer groups, share groups and Streams groups.
//!
//! WHO is the client id, and the label of the reply. Member ids are `WHO-N`, where N counts joins.
//!
//! | command | request or event |
//! |---|---|
//! | `join GROUP WHO [id= inst= proto=a,b type= topics=t,u session= rebalance= reqid skip meta=]` | JoinGroup |
//! | `sync GROUP WHO id= gen= [inst= give=member:text,…]` | SyncGroup |
//! | `hb GROUP WHO id= gen= [inst=]` | Heartbeat |
//! | `leave GROUP WHO id[/inst] …` | LeaveGroup |
//! | `commit GROUP WHO [id= gen= inst= keep= meta=N tid=] topic:partition=offset …` | OffsetCommit |
//! | `fetch GROUP [stable tid=] [topic:partition …]` | OffsetFetch. `tid=N` is the N-th topic of `topics` |
//! | `forget GROUP WHO topic:partition …` | OffsetDelete |
//! | `describe GROUP`, `list [state=… type=…]`, `drop WHO GROUP …` | DescribeGroups, ListGroups, DeleteGroups |
//! | `ask WHO pid= epoch=` | Asks the transaction coordinator about a transaction |
//! | `tcommit GROUP WHO pid= epoch= [known] topic:partition=offset …` | TxnOffsetCommit. `known` = without the guard of `ask` |
//! | `end commit\|abort WHO pid= epoch= [tv=]` | The end of a transaction |
//! | `topics-gone [tid=] TOPIC …` | The deletion of topics |
//! | `ok`, `fail ERROR` | The oldest append is committed, or fails |
//! | `auto` | All appends are committed immediately from now on |
//! | `after MS` | Time passes |
//! | `stall MS` | Time passes, and everything that became due happens in one step |
//! | `unload`, `reload`, `down MS` | The coordinator stops, restarts, or restarts after this time |
//! | `config k=v` | Changes the configuration |

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use strom_datadriven::{Command, error_named};
use strom_groups::{
    Config, DeletedTopic, Effect, EndTransaction, Event, GroupFilter, Heartbeat, JoinGroup, LeaveGroup,
    LeavingMember, MemberAssignment, MigrationPolicy, OffsetCommit, OffsetCommitPartition, OffsetDelete,
    Producer, Protocol, Record, RequestId, RequestedOffset, SyncGroup, TopicPartition, TxnOffsetCommit,
    VerificationGuard,
};
use strom_types::{ErrorCode, LeaderEpoch, ProducerEpoch, ProducerId, TopicId};

use super::consumer::{self, Cluster};
use super::print::{instance, print_record, print_reply, text};
use super::{Shell, share, streams, subscription};

pub(crate) struct Runner {
    shell: Shell,
    labels: BTreeMap<RequestId, String>,
    joins: u32,
    auto: bool,
    cluster: Cluster,
    guards: BTreeMap<ProducerId, Option<VerificationGuard>>,
}

const FLAGS: [&str; 6] = ["reqid", "skip", "full", "stable", "known", "shutdown"];

pub(crate) fn topic_partition(text: &str) -> TopicPartition {
    let (topic, partition) = text.split_once(':').expect("topic:partition");
    TopicPartition {
        topic: topic.to_owned(),
        partition: partition.parse().expect("partition"),
    }
}

impl Runner {
    pub(crate) fn new() -> Runner {
        let config = Config {
            group_initial_rebalance_delay_ms: 0,
            ..Config::default()
        };
        Runner {
            shell: Shell::new(config),
            labels: BTreeMap::new(),
            joins: 0,
            auto: false,
            cluster: Cluster::default(),
            guards: BTreeMap::new(),
        }
    }

    pub(crate) fn run(&mut self, line: &str) -> Vec<String> {
        self.shell.effects.clear();
        let command = Command::parse(line, &FLAGS);
        let mut out = Vec::new();
        match command.arguments.as_slice() {
            ["config"] => self.configure(&command),
            ["auto"] => self.auto = true,
            ["ok"] => {
                if !self.shell.append_one() {
                    out.push("  nothing in flight".to_owned());
                }
            }
            ["fail", error] => {
                if !self.shell.fail_one(error_named(error)) {
                    out.push("  nothing in flight".to_owned());
                }
            }
            ["after", ms] => self
                .shell
                .advance(Duration::from_millis(ms.parse().expect("milliseconds"))),
            ["reload"] => self.shell.reload(),
            ["down", ms] => {
                self.shell.now = self.shell.now + Duration::from_millis(ms.parse().expect("milliseconds"));
                self.shell.reload();
            }
            ["stall", ms] => {
                self.shell.now = self.shell.now + Duration::from_millis(ms.parse().expect("milliseconds"));
                self.shell.step(Event::Tick);
            }
            ["unload"] => {
                let mut effects = Vec::new();
                self.shell.coordinator.unload(&mut effects);
                self.shell.effects = effects;
                assert_eq!(self.shell.coordinator.next_deadline(), None);
            }
            ["topics"] => self.set_topics(&command),
            ["cdescribe", group] => out.extend(consumer::describe(&self.shell.coordinator, group)),
            ["sdescribe", group] => out.extend(share::describe(&self.shell.coordinator, group)),
            ["soffsets", group] => out.extend(share::offsets(&self.shell.coordinator, group)),
            ["stream-describe", group] => out.extend(streams::describe(&self.shell.coordinator, group)),
            ["stream-config", group] => {
                let (group_id, config) = ((*group).to_owned(), streams::group_config(&command));
                self.shell.step(Event::GroupConfigChanged { group_id, config });
            }
            ["can-fetch", group] => {
                let id = command.option("id");
                let epoch = command.number("gen", -1);
                let checked = self
                    .shell
                    .coordinator
                    .check_offset_fetch(group, id.as_deref(), epoch);
                out.push(format!("  {}", checked.err().unwrap_or(ErrorCode::None)));
            }
            ["gconfig", group] => {
                let (group_id, config) = ((*group).to_owned(), consumer::group_config(&command));
                self.shell.step(Event::GroupConfigChanged { group_id, config });
            }
            ["fetch", group, partitions @ ..] => {
                out.extend(self.fetch(group, partitions, &command));
            }
            ["ask", _] => {
                let producer = producer(&command);
                let guard = self.shell.coordinator.begin_verification(producer);
                let need = if guard.is_some() { "needed" } else { "not needed" };
                out.push(format!("  {need}"));
                self.guards.insert(producer.id, guard);
            }
            ["end", result, who] => {
                let marker = EndTransaction {
                    producer: producer(&command),
                    committed: *result == "commit",
                    coordinator_epoch: 1,
                    transaction_version: command.number("tv", 2),
                };
                let request = self.label(who);
                self.shell.step(Event::EndTransaction(request, marker));
            }
            ["describe", group] => out.extend(self.describe(group)),
            ["list"] => out.extend(self.list(&command)),
            ["topics-gone", topics @ ..] => {
                let topics = topics.iter().map(|name| DeletedTopic {
                    id: topic_id(&command),
                    name: (*name).to_owned(),
                });
                self.shell.step(Event::TopicsDeleted(topics.collect()));
            }
            ["drop", who, groups @ ..] => {
                let request = self.label(who);
                let groups = groups.iter().map(|group| (*group).to_owned()).collect();
                self.shell.step(Event::DeleteGroups(request, groups));
            }
            [verb, group, who, rest @ ..] => {
                let request = self.label(who);
                let event = self.request_event(verb, (group, who, rest), &command, request);
                self.shell.step(event);
            }
            other => panic!("unknown command {other:?}"),
        }
        if self.auto {
            self.shell.append_all();
        }
        let effects = std::mem::take(&mut self.shell.effects);
        out.extend(effects.iter().map(|effect| self.print(effect)));
        out
    }

    fn label(&mut self, who: &str) -> RequestId {
        let request = self.shell.request();
        self.labels.insert(request, who.to_owned());
        request
    }

    fn set_topics(&mut self, command: &Command<'_>) {
        for (name, value) in &command.options {
            let (partitions, racks) = value.split_once('@').unwrap_or((value, ""));
            let racks: Vec<&str> = racks.split('+').filter(|rack| !rack.is_empty()).collect();
            self.cluster
                .set(name, partitions.parse().expect("partitions"), &racks);
        }
        self.shell.topics = self.cluster.topics.clone();
        let changed: Vec<&str> = command.options.keys().copied().collect();
        self.shell.tell_topics(&changed);
    }

    fn configure(&mut self, command: &Command<'_>) {
        let config = &mut self.shell.config;
        config.group_initial_rebalance_delay_ms = command.number("delay", 0);
        config.group_max_size = command.number("size", usize::MAX);
        config.limits.groups_max = command.number("groups", usize::MAX);
        config.limits.all_members_max = command.number("members", usize::MAX);
        config.limits.all_members_bytes_max = command.number("bytes", usize::MAX);
        config.limits.pending_records_max = command.number("pending", usize::MAX);
        config.limits.transactional_offsets_max = command.number("txn", usize::MAX);
        config.offsets_retention_ms = command.number("retention", 10_080) * 60_000;
        config.consumer.max_size = command.number("csize", usize::MAX);
        config.consumer.assignment_interval_ms.default = command.number("interval", 0);
        config.streams.assignment_interval_ms.default = command.number("interval", 0);
        config.streams.initial_rebalance_delay_ms = command.number("delay", 0);
        config.streams.max_size = command.number("ssize", usize::MAX);
        config.limits.streams_tasks_max = command.number("tasks", 50_000);
        config.share.max_size = command.number("ssize", usize::MAX);
        config.share.assignment_interval_ms.default = command.number("interval", 0);
        config.consumer.migration_policy = match command.option("policy").as_deref() {
            Some("disabled") => MigrationPolicy::Disabled,
            Some("upgrade") => MigrationPolicy::Upgrade,
            Some("downgrade") => MigrationPolicy::Downgrade,
            _ => MigrationPolicy::Bidirectional,
        };
        self.shell.reload();
    }

    fn request_event(
        &mut self,
        verb: &str,
        target: (&str, &str, &[&str]),
        command: &Command<'_>,
        request: RequestId,
    ) -> Event {
        let (group, who, rest) = target;
        let group_id = if group == "-" {
            String::new()
        } else {
            group.to_owned()
        };
        let member_id = command.text("id");
        let group_instance_id = command.option("inst");
        let generation = command.number("gen", -1);
        match verb {
            "join" => Event::JoinGroup(request, self.join(group_id, who, command)),
            "chb" => {
                let heartbeat = consumer::heartbeat(&group_id, who, command, &self.cluster);
                Event::ConsumerGroupHeartbeat(request, heartbeat)
            }
            "stream" => {
                let heartbeat = streams::heartbeat(&group_id, who, command);
                Event::StreamsGroupHeartbeat(request, Box::new(heartbeat))
            }
            "sync" => Event::SyncGroup(
                request,
                SyncGroup {
                    group_id,
                    member_id,
                    group_instance_id,
                    generation,
                    protocol_type: command.option("type"),
                    protocol_name: command.option("proto"),
                    assignments: command.list("give", "").into_iter().map(assignment).collect(),
                },
            ),
            "hb" => Event::Heartbeat(
                request,
                Heartbeat {
                    group_id,
                    member_id,
                    group_instance_id,
                    generation,
                },
            ),
            "leave" => {
                let members = rest.iter().map(|text| leaving(text)).collect();
                Event::LeaveGroup(request, LeaveGroup { group_id, members })
            }
            "commit" | "tcommit" => {
                let commit = OffsetCommit {
                    group_id,
                    member_id,
                    group_instance_id,
                    generation,
                    partitions: rest.iter().map(|text| commit(text, command)).collect(),
                    retention_ms: command.number("keep", -1),
                };
                if verb == "commit" {
                    return Event::OffsetCommit(request, commit);
                }
                let producer = producer(command);
                let guard = self.guards.get(&producer.id).copied().flatten();
                let txn = TxnOffsetCommit {
                    producer,
                    guard: guard.filter(|_| !command.has_flag("known")),
                    commit,
                };
                Event::TxnOffsetCommit(request, txn)
            }
            "forget" => {
                let partitions = rest.iter().map(|text| topic_partition(text)).collect();
                Event::OffsetDelete(request, OffsetDelete { group_id, partitions })
            }
            other => share::event(other, (group_id, who, rest), command, request, &self.cluster),
        }
    }

    fn join(&mut self, group_id: String, who: &str, command: &Command<'_>) -> JoinGroup {
        self.joins += 1;
        let topics = command.list("topics", "t");
        let metadata = match command.options.get("meta") {
            Some(length) => Bytes::from(vec![7; length.parse().expect("length")]),
            None => subscription(&topics),
        };
        let protocols = command.list("proto", "range").into_iter().map(|name| Protocol {
            name: name.to_owned(),
            metadata: metadata.clone(),
        });
        JoinGroup {
            group_id,
            member_id: command.text("id"),
            group_instance_id: command.option("inst"),
            client_id: who.to_owned(),
            client_host: "/host".to_owned(),
            protocol_type: command.option("type").unwrap_or_else(|| "consumer".to_owned()),
            protocols: protocols.collect(),
            session_timeout_ms: command.number("session", 10_000),
            rebalance_timeout_ms: command.number("rebalance", 60_000),
            require_known_member_id: command.has_flag("reqid"),
            supports_skipping_assignment: command.has_flag("skip"),
            member_id_suffix: self.joins.to_string(),
            reason: String::new(),
        }
    }

    fn fetch(&self, group: &str, partitions: &[&str], command: &Command<'_>) -> Vec<String> {
        let (coordinator, require_stable) = (&self.shell.coordinator, command.has_flag("stable"));
        let wanted = partitions.iter().map(|text| {
            let TopicPartition { topic, partition } = topic_partition(text);
            RequestedOffset {
                topic,
                topic_id: topic_id(command),
                partition,
            }
        });
        let wanted: Vec<_> = wanted.collect();
        let offsets = match wanted.is_empty() {
            true => Ok(coordinator.fetch_all_offsets(group, require_stable)),
            false => coordinator.fetch_offsets(group, &wanted, require_stable),
        };
        let offsets = match offsets {
            Ok(offsets) => offsets,
            Err(error) => return vec![format!("  {error}")],
        };
        let lines = offsets.iter().map(|o| {
            if !o.error.is_none() {
                return format!("  {}:{} {}", o.topic, o.partition, o.error);
            }
            let metadata = if o.metadata.len() > 20 {
                "(long)"
            } else {
                &*o.metadata
            };
            format!("  {}:{}={} {metadata}", o.topic, o.partition, o.offset)
                .trim_end()
                .to_owned()
        });
        lines.collect()
    }

    fn describe(&self, group: &str) -> Vec<String> {
        let d = self.shell.coordinator.describe(group);
        let head = format!(
            "  {} {} type={} proto={} {}",
            d.error, d.state, d.protocol_type, d.protocol, d.error_message
        );
        let members = d.members.iter().map(|m| {
            format!(
                "  {}{} client={} host={} topics={} has={}",
                m.member_id,
                instance(m.group_instance_id.as_ref()),
                m.client_id,
                m.client_host,
                strom_groups::parse_subscribed_topics(&m.metadata)
                    .map_or_else(|_| "?".to_owned(), |topics| topics.join("+")),
                text(&m.assignment)
            )
        });
        std::iter::once(head.trim_end().to_owned())
            .chain(members)
            .collect()
    }

    fn list(&self, command: &Command<'_>) -> Vec<String> {
        let owned = |key| command.list(key, "").into_iter().map(str::to_owned).collect();
        let filter = GroupFilter {
            states: owned("state"),
            types: owned("type"),
        };
        let groups = self.shell.coordinator.list(&filter);
        let lines = groups.iter().map(|g| {
            format!(
                "  {} {} type={} {}",
                g.group_id, g.state, g.protocol_type, g.group_type
            )
        });
        lines.collect()
    }

    fn print_records(&self, records: &[Record]) -> String {
        let records = records.iter().map(|one| print_record(one, &self.cluster));
        records.collect::<Vec<_>>().join("; ")
    }

    fn print(&self, effect: &Effect) -> String {
        match effect {
            Effect::Reply { request, reply } => {
                format!(
                    "  {} <- {}",
                    self.labels[request],
                    print_reply(reply, &self.cluster)
                )
            }
            Effect::Append { token, records } => format!("  append {token}: {}", self.print_records(records)),
            Effect::AppendInTransaction {
                token,
                producer,
                records,
            } => format!(
                "  append {token} of {}/{}: {}",
                producer.id,
                producer.epoch,
                self.print_records(records)
            ),
            Effect::WriteMarker { token, marker } => {
                let Producer { id, epoch } = marker.producer;
                let result = if marker.committed { "commit" } else { "abort" };
                format!("  append {token}: {result} {id}/{epoch}")
            }
            Effect::DeadLettersDropped { group, records, .. } => {
                format!("  {group}: {records} letters dropped")
            }
            Effect::Transition {
                group,
                from,
                to,
                generation,
                reason,
            } => format!("  {group}: {from} -> {to}, generation {generation} ({reason})"),
        }
    }
}

fn topic_id(command: &Command<'_>) -> TopicId {
    TopicId::from_bytes([command.number("tid", 0); 16])
}

fn producer(command: &Command<'_>) -> Producer {
    Producer {
        id: ProducerId(command.number("pid", 7)),
        epoch: ProducerEpoch(command.number("epoch", 0)),
    }
}

fn assignment(text: &str) -> MemberAssignment {
    let (member_id, assignment) = text.split_once(':').expect("member:assignment");
    MemberAssignment {
        member_id: member_id.to_owned(),
        assignment: Bytes::copy_from_slice(assignment.as_bytes()),
    }
}

fn leaving(text: &str) -> LeavingMember {
    let (member_id, inst) = match text.split_once('/') {
        Some((id, inst)) => (id, Some(inst.to_owned())),
        None => (text, None),
    };
    LeavingMember {
        member_id: member_id.to_owned(),
        group_instance_id: inst,
        reason: "test".to_owned(),
    }
}

fn commit(text: &str, command: &Command<'_>) -> OffsetCommitPartition {
    let (key, offset) = text.split_once('=').expect("topic:partition=offset");
    let TopicPartition { topic, partition } = topic_partition(key);
    OffsetCommitPartition {
        topic,
        topic_id: topic_id(command),
        partition,
        offset: offset.parse().expect("offset"),
        leader_epoch: LeaderEpoch(3),
        metadata: "m".repeat(command.number("meta", 0)),
    }
}
