//! Tests of the grants in the replies to heartbeats.

use super::*;

#[test]
fn a_broker_gets_no_grant_while_it_is_losing_a_leadership_and_then_one_that_names_the_entry() {
    let mut node = Node::leading(&[TestBroker::active(1), TestBroker::active(2)]);
    node.create("orders", 1, &[1, 2]);
    node.commit_all(0);
    let grants = |node: &mut Node| [1, 2].map(|id| node.heartbeat(id, 1, |_| {}).deposed_at);
    assert_eq!(grants(&mut node), [Some(200); 2], "earlier entries are unknown");

    node.heartbeat(1, 1, |request| request.want_shutdown = true);
    let batch = node.next(1).batch.expect("the controlled shutdown");
    assert_eq!(grants(&mut node), [None, Some(200)]);
    node.commit(&batch, 1);
    assert_eq!(grants(&mut node), [Some(node.image.index.get()), Some(200)]);
}

#[test]
fn a_slow_controller_steps_down_while_an_entry_is_in_flight() {
    let mut node = Node::leading(&[TestBroker::active(1)]);
    node.create("orders", 1, &[1]);
    assert!(node.next(0).batch.is_some());
    let steps_down = |second: &u64| {
        node.heartbeat(1, second * 1000, |request| request.are_grants_late = *second >= 5);
        node.core.should_step_down(at(second * 1000))
    };
    assert_eq!((0..10).find(steps_down), Some(6));
}
