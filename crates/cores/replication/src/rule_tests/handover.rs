//! Short leases, and the handover from one leader to the next (rules L1-L3).

use super::*;

const TIMES: LeaseTimes = LeaseTimes::DEFAULT;
const WAIT: Duration = Duration::from_millis(510);
const NOT_LEADER: ErrorCode = ErrorCode::NotLeaderOrFollower;

impl Bench {
    /// Moves the clock. The controller's last grant has this age, and these brokers have just given theirs.
    fn pass_with_grants(&mut self, time: Duration, controller_age: Duration, brokers: &[BrokerId]) {
        let now = self.at.now + time;
        let grant = |sent_at| Grant {
            sent_at,
            ..Grant::default()
        };
        let other = |id| Grantor {
            id,
            rack: None,
            fenced: false,
        };
        let mut grants = Grants::default();
        grants.follow(None, [B2, B3].map(other).to_vec(), Some(TIMES));
        grants.add_of_controller(grant(Mono(0) + now.since(Mono(0) + controller_age)), SESSION);
        brokers
            .iter()
            .for_each(|id| grants.add_of_broker(*id, grant(now)));
        self.at = grants.at(now);
    }

    fn pass_in_contact(&mut self, time: Duration) {
        self.pass_with_grants(time, Duration::ZERO, &[]);
    }

    fn may_read(&self) -> bool {
        self.replica.admit_fetch(&self.at, None).is_ok()
    }

    fn ack_of_first_record(&self, acks: Acks) -> AcksState {
        let wait = AckWait {
            acks,
            leader_epoch: self.partition.leader_epoch,
            last_offset: 0,
        };
        self.replica.acks_state(&self.at, &wait)
    }
}

/// A follower of broker 2 in epoch 0.
fn follower(rules: Rules) -> Bench {
    let mut bench = Bench::with(ToyLog::default(), rules, |_| {});
    bench.pass_in_contact(SESSION);
    bench.follow(B2, 0);
    bench
}

/// The leader in epoch 1, with a durable record that no follower has.
fn leader(rules: Rules) -> Bench {
    let mut bench = follower(rules);
    bench.lead(1, &[ME, B2, B3]);
    bench.pass_in_contact(WAIT);
    bench.step(Event::Tick);
    bench.append(1, 1);
    bench.flush();
    bench
}

#[test]
fn a_new_leader_appends_at_once_but_answers_only_after_the_old_lease() {
    let mut bench = follower(Rules::default());
    bench.lead(1, &[ME, B3]);
    assert_eq!(bench.replica.next_tick(), Some(bench.at.now + WAIT));
    assert!(bench.replica.admit_produce(&bench.at, Acks::All, None).is_ok());
    bench.append(1, 1);
    bench.flush();
    bench.pass_in_contact(WAIT - Duration::from_nanos(1));
    bench.fetch(B3, 1, 1, 1, 1);
    let effects = bench.fetch(B2, 1, 1, 1, 1);
    let proposes = |effects: &[Effect]| {
        effects
            .iter()
            .any(|effect| matches!(effect, Effect::AlterPartition(_)))
    };
    assert!(!proposes(&effects) && !bench.may_read());
    assert_eq!(
        (bench.hw(), bench.ack_of_first_record(Acks::Leader)),
        (0, AcksState::Pending)
    );

    bench.pass_in_contact(Duration::from_nanos(1));
    assert!(proposes(&bench.step(Event::Tick)) && bench.may_read());
    assert_eq!(bench.ack_of_first_record(Acks::All), AcksState::Done);
}

#[test]
fn only_the_release_of_every_predecessor_spares_the_wait() {
    let answers_at_once = |rules, released: Option<i32>, epoch| {
        let mut bench = follower(rules);
        if let Some(epoch) = released.map(LeaderEpoch) {
            bench.step(Event::Released { epoch });
        }
        bench.lead(epoch, &[ME, B3]);
        bench.may_read()
    };
    assert!(answers_at_once(Rules::default(), Some(0), 1));
    assert!(!answers_at_once(Rules::default(), Some(1), 1));
    assert!(
        !answers_at_once(Rules::default(), Some(0), 2),
        "the leader of epoch 1 is unknown"
    );
    assert!(answers_at_once(
        Rules::without("wait_for_predecessors").unwrap(),
        None,
        1
    ));
}

#[test]
fn the_wait_outlasts_a_released_leader_in_between() {
    let mut bench = follower(Rules::default());
    bench.follow(B3, 1);
    bench.step(Event::Released {
        epoch: LeaderEpoch(1),
    });
    bench.lead(2, &[ME, B3]);
    assert!(!bench.may_read());
}

#[test]
fn a_gap_between_grants_delays_acknowledgements_before_it_fails_them() {
    let mut bench = leader(Rules::default());
    bench.pass_with_grants(Duration::ZERO, TIMES.grant * 2, &[B2]);
    assert_eq!(bench.ack_of_first_record(Acks::Leader), AcksState::Pending);
    assert!(!bench.may_read());
    bench.pass_with_grants(Duration::ZERO, SESSION, &[B2]);
    assert_eq!(
        bench.ack_of_first_record(Acks::Leader),
        AcksState::Failed(OUTCOME_UNKNOWN)
    );
    assert_eq!(
        bench.replica.admit_produce(&bench.at, Acks::Leader, None),
        Err(NOT_LEADER)
    );
    bench.pass_with_grants(Duration::ZERO, SESSION, &[B2, B3]);
    assert_eq!(bench.ack_of_first_record(Acks::Leader), AcksState::Done);
}

#[test]
fn a_leader_whose_records_wait_for_a_grant_looks_again_by_itself() {
    let mut bench = leader(Rules::default());
    bench.pass_with_grants(Duration::ZERO, TIMES.grant * 2, &[]);
    bench.fetch(B2, 1, 1, 1, 1);
    bench.fetch(B3, 1, 1, 1, 1);
    let soon = bench.at.now + TIMES.interval();
    assert!(bench.hw() == 0 && bench.replica.next_tick().is_some_and(|due| due <= soon));
    bench.pass_in_contact(TIMES.interval());
    bench.step(Event::Tick);
    assert_eq!(bench.hw(), 1);
}

#[test]
fn a_fenced_replica_is_a_successor_only_while_it_is_eligible() {
    let needs_grant = |rules, elr: &[BrokerId]| {
        let mut bench = leader(rules);
        bench.apply(|state| (state.isr, state.elr) = (vec![ME], elr.to_vec()));
        bench.step(Event::BrokerChanged(BrokerState {
            fenced: true,
            ..registration(B3)
        }));
        bench.pass_with_grants(Duration::ZERO, SESSION, &[B2]);
        !bench.may_read()
    };
    assert!(needs_grant(Rules::default(), &[B3]));
    assert!(!needs_grant(Rules::default(), &[]));
    assert!(!needs_grant(Rules::without("lease_needs_elr").unwrap(), &[B3]));
}

#[test]
fn a_replica_outside_the_isr_is_no_successor_if_either_broker_is_demoted() {
    for demoted in [ME, B3] {
        let mut bench = leader(Rules::default());
        bench.apply(|state| state.isr = vec![ME, B2]);
        bench.pass_with_grants(Duration::ZERO, SESSION, &[B2]);
        assert!(!bench.may_read());
        bench.step(Event::BrokerChanged(BrokerState {
            demoted: true,
            ..registration(demoted)
        }));
        assert!(bench.may_read(), "{demoted}");
    }
}

#[test]
fn a_deposed_leader_acknowledges_only_what_its_followers_have() {
    let mut bench = leader(Rules::default());
    bench.step(Event::Deposed {
        epoch: LeaderEpoch(1),
    });
    assert_eq!(
        bench.replica.admit_produce(&bench.at, Acks::Leader, None),
        Err(NOT_LEADER)
    );
    assert!(!bench.may_read());
    bench.fetch(B2, 1, 1, 1, 1);
    assert!(
        bench.replica.has_sent_all(LeaderEpoch(1), &[B2])
            && !bench.replica.has_sent_all(LeaderEpoch(1), &[B2, B3])
    );
    assert_eq!(bench.ack_of_first_record(Acks::Leader), AcksState::Pending);
    bench.fetch(B3, 1, 1, 1, 1);
    assert!(bench.replica.has_sent_all(LeaderEpoch(1), &[B2, B3]));
    assert_eq!(bench.ack_of_first_record(Acks::Leader), AcksState::Done);
}

#[test]
fn a_leadership_that_has_already_ended_never_answers() {
    let mut bench = follower(Rules::default());
    bench.step(Event::Deposed {
        epoch: LeaderEpoch(1),
    });
    for (epoch, may_read) in [(1, false), (2, true)] {
        bench.lead(epoch, &[ME, B2, B3]);
        bench.pass_in_contact(WAIT);
        assert_eq!(bench.may_read(), may_read);
    }
}

#[test]
fn a_demoted_broker_joins_only_an_isr_that_is_too_small() {
    for (isr, joins) in [(vec![ME, B2], false), (vec![ME], true)] {
        let mut bench = leader(Rules::default());
        bench.apply(|state| state.isr = isr);
        bench.step(Event::BrokerChanged(BrokerState {
            demoted: true,
            ..registration(B3)
        }));
        bench.fetch(B3, 1, 1, 1, 1);
        assert_eq!(bench.replica.maximal_isr().contains(&B3), joins);
    }
}
