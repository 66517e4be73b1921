//! Requests that are too large or too many are refused and leave no state behind.

use std::time::Duration;

use strom_transactions::{
    AddPartitionsToTxn, Config, EndTxn, Event, InitProducerId, MarkerOutcome, Producer, Reply,
    TopicPartition, TransactionFilter, TransactionVersion,
};
use strom_types::ErrorCode;

use crate::harness::{Shell, partitions_of};

fn init(shell: &mut Shell, transactional_id: String) -> Result<Producer, ErrorCode> {
    let request = shell.request();
    let init = InitProducerId {
        transactional_id,
        timeout_ms: 60_000,
        ..InitProducerId::default()
    };
    shell.step(Event::InitProducerId(request, init));
    shell.append_all();
    match shell.replies.pop() {
        Some((_, Reply::InitProducerId(answer))) => answer,
        other => panic!("{other:?}"),
    }
}

fn add(shell: &mut Shell, transactional_id: &str, producer: Producer) {
    let request = shell.request();
    let add = AddPartitionsToTxn {
        transactional_id: transactional_id.to_owned(),
        producer,
        partitions: vec![TopicPartition {
            topic: "t".to_owned(),
            partition: 0,
        }],
        verify_only: false,
        version: TransactionVersion::V2,
    };
    shell.step(Event::AddPartitionsToTxn(request, add));
    shell.append_all();
}

fn abort(shell: &mut Shell, transactional_id: &str, producer: Producer) {
    let request = shell.request();
    let end = EndTxn {
        transactional_id: transactional_id.to_owned(),
        producer,
        committed: false,
        version: TransactionVersion::V2,
    };
    shell.step(Event::EndTxn(request, end));
    shell.append_all();
    let marker = shell.markers.pop_front().expect("a marker");
    let written = partitions_of(&marker).into_iter();
    let written = written.map(|partition| (partition, MarkerOutcome::Written));
    shell.report(&marker, written.collect());
    shell.append_all();
}

fn with_ids_max(transactional_ids_max: usize) -> Shell {
    let mut config = Config::default();
    config.limits.transactional_ids_max = transactional_ids_max;
    Shell::new(config)
}

#[test]
fn clients_may_use_a_new_id_for_each_transaction() {
    let mut shell = with_ids_max(1_000);
    let in_use = init(&mut shell, "in use".to_owned()).unwrap();
    add(&mut shell, "in use", in_use);
    for n in 0..10_000 {
        let id = format!("id-{n}");
        let producer = init(&mut shell, id.clone()).unwrap();
        add(&mut shell, &id, producer);
        abort(&mut shell, &id, producer);
        shell.now = shell.now + Duration::from_millis(10);
        assert!(shell.coordinator.counts().transactional_ids <= 1_000);
    }
    let left = shell
        .coordinator
        .list(&TransactionFilter::default(), shell.wall());
    let left = |id: &str| left.iter().any(|listed| *listed.transactional_id == *id);
    assert!(left("in use") && left("id-9999") && left("id-9200") && !left("id-0"));
    shell.advance(Duration::from_secs(8 * 86_400));
    shell.append_all();
    assert!(shell.coordinator.counts().transactional_ids <= 1);
}

#[test]
fn ids_in_use_are_bounded() {
    let mut shell = with_ids_max(10);
    let init_and_add = |n| {
        let id = format!("id-{n}");
        let producer = init(&mut shell, id.clone())?;
        add(&mut shell, &id, producer);
        Ok(())
    };
    let refused: Vec<ErrorCode> = (0..20).map(init_and_add).filter_map(Result::err).collect();
    assert_eq!(refused, [ErrorCode::CoordinatorNotAvailable; 10]);
}

#[test]
fn tombstones_that_are_not_written_do_not_fill_the_memory() {
    let mut shell = with_ids_max(100);
    shell.config.limits.pending_max = 200;
    shell.reload();
    for n in 0..100 {
        init(&mut shell, format!("id-{n}")).unwrap();
    }
    for n in 100..10_000 {
        let request = shell.request();
        let init = InitProducerId {
            transactional_id: format!("id-{n}"),
            timeout_ms: 60_000,
            ..InitProducerId::default()
        };
        shell.step(Event::InitProducerId(request, init));
    }
    let count = shell.coordinator.counts().transactional_ids;
    assert!(count <= 300, "{count}");
}

#[test]
fn long_ids_are_refused() {
    let mut shell = Shell::new(Config::default());
    assert_eq!(
        init(&mut shell, "x".repeat(30_000)),
        Err(ErrorCode::InvalidRequest)
    );
    assert_eq!(shell.coordinator.counts().transactional_ids, 0);
}

#[test]
fn a_log_that_hangs_does_not_fill_the_memory() {
    let mut config = Config::default();
    config.limits.pending_max = 1_000;
    let mut shell = Shell::new(config);
    let producer = init(&mut shell, "x".to_owned()).unwrap();
    for partition in 0..10_000 {
        let request = shell.request();
        let add = AddPartitionsToTxn {
            transactional_id: "x".to_owned(),
            producer,
            partitions: vec![TopicPartition {
                topic: "t".to_owned(),
                partition,
            }],
            verify_only: false,
            version: TransactionVersion::V2,
        };
        shell.step(Event::AddPartitionsToTxn(request, add));
    }
    assert!(shell.in_flight.len() < 50, "{} appends", shell.in_flight.len());
    let reported = Reply::AddPartitionsToTxn(vec![ErrorCode::CoordinatorNotAvailable]);
    assert!(shell.replies.iter().all(|(_, reply)| *reply == reported));
}
