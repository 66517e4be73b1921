//! Tests of what the controller sends to the brokers when a hold begins.

use strom_proto::v1;
use strom_proto::v1::restore_point_command::Command;
use strom_proto::v1::restore_point_report::Report;
use strom_types::BrokerId;

use super::deletions::leader;
use super::{Node, at};
use crate::features::{BACKUP_LEVEL, PREPARED_HOLDS_LEVEL};
use crate::testing::World;

/// A controller with one broker.
struct Bench {
    node: Node,
    ms: u64,
}

impl Bench {
    fn new() -> Self {
        let world = World::with_active(&[1]).at_level(BACKUP_LEVEL);
        Bench {
            node: leader(world.image, 0),
            ms: 0,
        }
    }

    /// Runs until the next command, and returns it with its hold.
    fn command(&mut self) -> (u64, Command) {
        loop {
            self.ms += 10;
            let mut next = self.node.next(self.ms);
            if let Some(batch) = next.batch {
                self.node.commit(&batch, self.ms);
            }
            if let Some(sent) = next.commands.pop() {
                return (sent.command.hold, sent.command.command.unwrap());
            }
        }
    }

    fn begin(&mut self) -> (u64, v1::BeginHold) {
        let (hold, Command::Begin(begin)) = self.command() else {
            panic!("no hold begins");
        };
        (hold, begin)
    }

    fn report(&mut self, hold: u64, report: Report) {
        let report = v1::RestorePointReport {
            hold,
            report: Some(report),
        };
        self.node
            .core
            .restore_point_report(BrokerId(1), report, at(self.ms));
    }

    /// Lets the restore point of this hold fail after it is taken, and returns its id.
    fn give_up(&mut self, hold: u64, oldest: Option<v1::StoredRestorePoint>) -> v1::StoredRestorePoint {
        let held = v1::HighWatermarksHeld {
            has_changes: true,
            oldest,
            ..Default::default()
        };
        self.report(hold, Report::Held(held));
        let (_, Command::End(v1::EndHold { taken: Some(taken) })) = self.command() else {
            panic!("no restore point is taken");
        };
        self.report(hold, Report::Obstacle("too slow".to_owned()));
        assert_eq!(self.command(), (hold, Command::End(v1::EndHold { taken: None })));
        taken.id.unwrap()
    }
}

#[test]
fn a_restore_point_that_is_stored_late_counts_only_before_the_next_hold() {
    for is_during_hold in [false, true] {
        let mut bench = Bench::new();
        let (first_hold, _) = bench.begin();
        let first = bench.give_up(first_hold, None);
        let early = is_during_hold.then(|| bench.begin());
        bench.report(first_hold, Report::Stored(v1::RestorePointStored::default()));
        let (hold, begin) = early.unwrap_or_else(|| bench.begin());
        assert_eq!(begin.stored, (!is_during_hold).then_some(first));
        let continued_ms = begin.stored.map_or(0, |stored| stored.time_ms);
        assert_eq!(bench.give_up(hold, None).previous_until_ms, continued_ms);
    }
}

#[test]
fn brokers_learn_at_once_that_a_restore_point_is_stored() {
    let mut bench = Bench::new();
    let (hold, _) = bench.begin();
    let held = v1::HighWatermarksHeld {
        has_changes: true,
        ..Default::default()
    };
    bench.report(hold, Report::Held(held));
    let (_, Command::End(v1::EndHold { taken: Some(taken) })) = bench.command() else {
        panic!("no restore point is taken");
    };
    bench.report(hold, Report::Stored(v1::RestorePointStored::default()));
    assert_eq!(bench.command(), (hold, Command::Stored(taken.id.unwrap())));
}

#[test]
fn brokers_learn_how_far_the_cleanup_has_come() {
    let point = |index| {
        Some(v1::StoredRestorePoint {
            index,
            ..Default::default()
        })
    };
    let mut bench = Bench::new();
    let (mut hold, _) = bench.begin();
    for (reported, passed_on) in [(point(5), 5), (None, 5), (point(3), 5), (point(9), 9)] {
        bench.give_up(hold, reported);
        let (next, begin) = bench.begin();
        assert_eq!(begin.oldest, point(passed_on));
        hold = next;
    }
}

/// Runs three brokers for 2.5 s, which is two attempts if they fail. Brokers 1 and 2 are ready at once. Returns how often
/// a broker was asked whether it is ready, and how often one had to stop its high watermarks.
fn preparations_and_holds(level: i32, third: Option<&Report>) -> (usize, usize) {
    let mut node = leader(World::with_active(&[1, 2, 3]).at_level(level).image, 0);
    let (mut preparations, mut holds) = (0, 0);
    for ms in (10..2_500).step_by(10) {
        let next = node.next(ms);
        if let Some(batch) = next.batch {
            node.commit(&batch, ms);
        }
        for sent in next.commands {
            let report = match sent.command.command {
                Some(Command::Prepare(_)) => {
                    preparations += 1;
                    match sent.broker {
                        BrokerId(3) => third.cloned(),
                        _ => Some(Report::Ready(v1::ReadyForHold {})),
                    }
                }
                Some(Command::Begin(_)) => {
                    holds += 1;
                    None
                }
                _ => None,
            };
            let hold = sent.command.hold;
            node.core
                .restore_point_report(sent.broker, v1::RestorePointReport { hold, report }, at(ms));
        }
    }
    (preparations, holds)
}

#[test]
fn no_high_watermark_stops_while_one_broker_is_not_ready() {
    let obstacle = Report::Obstacle("no object store".to_owned());
    assert_eq!(preparations_and_holds(PREPARED_HOLDS_LEVEL, None), (6, 0));
    assert_eq!(
        preparations_and_holds(PREPARED_HOLDS_LEVEL, Some(&obstacle)),
        (6, 0)
    );
    let ready = Report::Ready(v1::ReadyForHold {});
    assert_eq!(preparations_and_holds(PREPARED_HOLDS_LEVEL, Some(&ready)), (6, 6));
}

#[test]
fn brokers_of_an_older_release_are_not_asked_whether_they_are_ready() {
    assert_eq!(preparations_and_holds(PREPARED_HOLDS_LEVEL - 1, None), (0, 6));
}
