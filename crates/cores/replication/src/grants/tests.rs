//! Tests of the lease that follows from grants.

use super::*;
use crate::lease::LeaseState::{self, Expired, Pending, Valid};

const SESSION: Duration = Duration::from_secs(5);

fn ms(millis: u64) -> Mono {
    Mono(0) + Duration::from_millis(millis)
}

fn grant(sent_ms: u64, deposed_at: u64) -> Grant {
    Grant {
        sent_at: ms(sent_ms),
        round_trip: Duration::ZERO,
        deposed_at: MetadataOffset(deposed_at),
    }
}

/// A broker in rack `a` with a grant of the controller from the time 0. The other brokers have the ids from 1 on.
fn among(racks: &[&str]) -> Grants {
    let grantor = |(rack, id): (&&str, i32)| Grantor {
        id: BrokerId(id),
        rack: Some((*rack).to_owned()),
        fenced: false,
    };
    let others = racks.iter().zip(1..).map(grantor).collect();
    let mut grants = Grants::default();
    grants.follow(Some("a".into()), others, Some(LeaseTimes::DEFAULT));
    grants.add_of_controller(grant(0, 0), SESSION);
    grants
}

fn state(grants: &Grants, now_ms: u64, successors: &[i32]) -> LeaseState {
    let successors = successors.iter().copied().map(BrokerId);
    grants.lease().state_among(ms(now_ms), successors)
}

#[test]
fn requests_wait_for_a_while_after_the_last_grant() {
    let grants = among(&["b", "c"]);
    let states = [500, 501, 2_500, 2_501].map(|now| state(&grants, now, &[1, 2]));
    assert_eq!(states, [Valid, Pending, Pending, Expired]);
    assert!(!grants.lease().needs_brokers(ms(249)) && grants.lease().needs_brokers(ms(250)));
    assert!(!grants.are_late(ms(400)) && grants.are_late(ms(401)));
}

#[test]
fn contact_is_enough_without_a_successor_and_with_long_leases() {
    let mut grants = among(&["b", "c"]);
    assert_eq!(
        [5_000, 5_001].map(|now| state(&grants, now, &[])),
        [Valid, Expired]
    );
    grants.follow(None, Vec::new(), None);
    assert_eq!(
        [5_000, 5_001].map(|now| state(&grants, now, &[1])),
        [Valid, Expired]
    );
    assert!(!grants.lease().needs_brokers(ms(4_000)));
}

#[test]
fn every_successor_must_give_a_grant_in_place_of_the_controller() {
    let mut grants = among(&["b", "c"]);
    grants.add_of_broker(BrokerId(1), grant(9_000, 0));
    assert_eq!(state(&grants, 9_100, &[1]), Valid);
    assert_eq!(state(&grants, 9_100, &[1, 2]), Expired);
    assert_eq!(grants.lease().state(ms(9_100)), Expired);
    grants.add_of_broker(BrokerId(2), grant(8_700, 0));
    assert_eq!(
        [9_200, 9_201].map(|now| state(&grants, now, &[1, 2])),
        [Valid, Pending]
    );
    assert_eq!(grants.lease().state(ms(9_200)), Valid);
}

#[test]
fn contact_needs_a_majority_of_the_brokers_and_of_the_racks() {
    let mut grants = among(&["a", "a", "b", "c"]);
    for (id, has_contact) in [(1, false), (2, false), (3, true)] {
        grants.add_of_broker(BrokerId(id), grant(9_000, 0));
        assert_eq!(grants.lease().has_contact(ms(9_000)), has_contact, "{id}");
    }
    let mut grants = among(&["b", "b", "c", "c"]);
    grants.add_of_broker(BrokerId(1), grant(9_000, 0));
    assert!(!grants.lease().has_contact(ms(9_000)), "two of five");
}

#[test]
fn the_only_broker_needs_the_controller() {
    let states = [5_000, 5_001].map(|now| among(&[]).lease().state(ms(now)));
    assert_eq!(states, [Valid, Expired]);
}

#[test]
fn a_broker_loses_contact_although_all_others_were_fenced() {
    let mut grants = among(&["b", "c"]);
    let fenced = |other: &Grantor| Grantor {
        fenced: true,
        ..other.clone()
    };
    grants.follow(
        Some("a".into()),
        grants.others.iter().map(fenced).collect(),
        Some(LeaseTimes::DEFAULT),
    );
    assert_eq!(
        [5_000, 5_001].map(|now| grants.lease().state(ms(now))),
        [Valid, Expired]
    );
}

#[test]
fn grants_that_arrive_too_late_only_show_contact() {
    let mut grants = among(&["b", "c"]);
    let late = Grant {
        round_trip: Duration::from_millis(600),
        ..grant(9_000, 0)
    };
    grants.add_of_controller(late, SESSION);
    grants.add_of_broker(BrokerId(1), late);
    grants.add_of_broker(BrokerId(2), late);
    assert_eq!(grants.lease().state(ms(9_600)), Expired);
    assert_eq!(
        [state(&grants, 9_600, &[1]), state(&grants, 9_600, &[])],
        [Expired, Valid]
    );
}

#[test]
fn a_grant_counts_once_the_lost_partitions_are_closed() {
    let mut grants = among(&["b", "c"]);
    grants.add_of_controller(grant(400, 7), SESSION);
    assert_eq!([500, 501].map(|now| state(&grants, now, &[1])), [Valid, Pending]);
    grants.add_of_controller(grant(9_000, 7), SESSION);
    grants.add_of_broker(BrokerId(1), grant(9_000, 0));
    grants.closed(MetadataOffset(6));
    assert_eq!(state(&grants, 9_000, &[1]), Expired);
    grants.closed(MetadataOffset(7));
    assert_eq!(state(&grants, 9_000, &[1, 2]), Valid);
}

#[test]
fn other_brokers_cannot_renew_a_revoked_lease() {
    let mut grants = among(&["b"]);
    grants.revoke();
    grants.add_of_broker(BrokerId(1), grant(100, 0));
    assert_eq!(state(&grants, 100, &[1]), Expired);
    assert_eq!(grants.lease().contact_age(ms(100)), None);
}

#[test]
fn a_late_reply_to_an_earlier_request_is_ignored() {
    let mut grants = among(&["b", "c"]);
    grants.add_of_controller(grant(2_000, 0), SESSION);
    grants.add_of_controller(grant(1_000, 0), SESSION * 9);
    assert_eq!(state(&grants, 2_500, &[1]), Valid);
    assert!(!grants.lease().has_contact(ms(7_001)));
}

#[test]
fn a_pause_ends_by_itself() {
    let mut grants = among(&[]);
    grants.pause_high_watermarks(ms(100));
    let moves = |grants: &Grants, now| grants.at(ms(now)).high_watermarks_move();
    assert!(!moves(&grants, 99) && moves(&grants, 100));
    assert!(grants.resume_high_watermarks(ms(99)));
    assert!(moves(&grants, 99));
    grants.pause_high_watermarks(ms(200));
    assert!(!grants.resume_high_watermarks(ms(200)), "it was over");
}
