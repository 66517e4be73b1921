//! Tests of supervised tasks: failure policies, panics, the order in which stages stop, and the deadline.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use strom_locks::Mutex;

use crate::{OnFailure, Shutdown, Supervisor, SupervisorError, TaskGroup};

const LONG: Duration = Duration::from_secs(60);

#[tokio::test(start_paused = true)]
async fn the_policy_decides_whether_a_failure_stops_the_process() {
    let shutdown = Shutdown::new();
    let mut supervisor = Supervisor::new(shutdown.clone());
    let group = supervisor.stage("all");
    group.spawn("harmless", OnFailure::Log, |_| async { Err("lost a packet") });
    group.spawn("harmless panic", OnFailure::Log, |_| async {
        if true {
            panic!("ouch");
        }
        Ok::<(), !>(())
    });
    group.spawn("short", OnFailure::Shutdown, |_| async { Ok::<(), !>(()) });
    while !group.running().is_empty() {
        tokio::task::yield_now().await;
    }
    assert!(!shutdown.is_triggered());
    group.spawn("disk writer", OnFailure::Shutdown, |_| async {
        Err("no space left")
    });
    shutdown.cancelled().await;
    let error = supervisor.run(LONG).await.unwrap_err();
    assert_eq!(error.to_string(), "the task disk writer failed: no space left");
    assert_eq!(shutdown.reason().unwrap(), error.to_string());
}

#[tokio::test(start_paused = true)]
async fn a_panic_counts_as_a_failure() {
    let shutdown = Shutdown::new();
    let mut supervisor = Supervisor::new(shutdown.clone());
    let group = supervisor.stage("all");
    group.spawn("raft", OnFailure::Shutdown, |_| async {
        let nothing: Option<i32> = None;
        assert!(nothing.is_some(), "term went back from {} to {}", 3, 2);
        Ok::<(), !>(())
    });
    let error = supervisor.run(LONG).await.unwrap_err();
    assert_eq!(
        error.to_string(),
        "the task raft failed: panic: term went back from 3 to 2"
    );
}

#[tokio::test(start_paused = true)]
async fn stages_stop_in_the_order_in_which_they_were_added() {
    let shutdown = Shutdown::new();
    let mut supervisor = Supervisor::new(shutdown.clone());
    let log = Arc::new(Mutex::new(Vec::new()));
    for name in ["gateway", "broker", "controller"] {
        let log = Arc::clone(&log);
        supervisor
            .stage(name)
            .spawn(name, OnFailure::Shutdown, move |stop: Shutdown| async move {
                stop.cancelled().await;
                log.lock().push(format!("{name} stops"));
                tokio::time::sleep(Duration::from_secs(1)).await;
                log.lock().push(format!("{name} stopped"));
                Ok::<(), !>(())
            });
    }
    shutdown.trigger("test");
    supervisor.run(LONG).await.unwrap();
    assert_eq!(
        *log.lock(),
        [
            "gateway stops",
            "gateway stopped",
            "broker stops",
            "broker stopped",
            "controller stops",
            "controller stopped"
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn hanging_tasks_are_aborted_and_leave_time_for_the_next_stages() {
    let shutdown = Shutdown::new();
    let mut supervisor = Supervisor::new(shutdown.clone());
    let dropped = Arc::new(());
    let held = Arc::clone(&dropped);
    supervisor
        .stage("first")
        .spawn("stuck", OnFailure::Log, move |_| async move {
            let _held = held;
            pending::<()>().await;
            Ok::<(), !>(())
        });
    let saved = Arc::new(Mutex::new(false));
    let flag = Arc::clone(&saved);
    supervisor
        .stage("second")
        .spawn("store", OnFailure::Log, move |stop: Shutdown| async move {
            stop.cancelled().await;
            tokio::time::sleep(Duration::from_secs(1)).await;
            *flag.lock() = true;
            Ok::<(), !>(())
        });
    shutdown.trigger("test");
    let begun = tokio::time::Instant::now();
    let error = supervisor.run(Duration::from_secs(5)).await.unwrap_err();
    assert_eq!(error, SupervisorError::Deadline(vec!["stuck".to_owned()]));
    assert!(begun.elapsed() <= Duration::from_secs(5));
    assert!(*saved.lock());
    while Arc::strong_count(&dropped) > 1 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_works_without_a_supervisor() {
    let process = Shutdown::new();
    let group = TaskGroup::detached("tool", process.clone());
    for _ in 0..3 {
        group.spawn("worker", OnFailure::Log, |stop: Shutdown| async move {
            stop.cancelled().await;
            Ok::<(), !>(())
        });
    }
    assert_eq!(group.running(), ["worker", "worker", "worker"]);
    assert!(group.stop(LONG).await.is_empty());
    assert!(group.running().is_empty() && !process.is_triggered());
}

#[tokio::test(start_paused = true)]
async fn stages_without_tasks_use_no_time() {
    let shutdown = Shutdown::new();
    let mut supervisor = Supervisor::new(shutdown.clone());
    let stages: Vec<_> = ["gateway", "broker", "grpc", "controller", "admin"]
        .into_iter()
        .map(|name| supervisor.stage(name))
        .collect();
    stages[1].spawn("broker", OnFailure::Shutdown, |stop| async move {
        stop.cancelled().await;
        tokio::time::sleep(Duration::from_millis(900)).await;
        Ok::<(), !>(())
    });
    shutdown.trigger("test");
    assert_eq!(supervisor.run(Duration::from_secs(1)).await, Ok(()));
}

/// Creates a stage for each name, stop time in milliseconds and grace period, and stops all of them within 5 s.
async fn stop_all(stages: &[(&'static str, u64, Duration)]) -> Result<(), SupervisorError> {
    let shutdown = Shutdown::new();
    let mut supervisor = Supervisor::new(shutdown.clone());
    for &(name, needs_ms, grace) in stages {
        let stage = supervisor.stage_with_grace(name, grace);
        stage.spawn(name, OnFailure::Shutdown, move |stop: Shutdown| async move {
            stop.cancelled().await;
            tokio::time::sleep(Duration::from_millis(needs_ms)).await;
            Ok::<(), !>(())
        });
    }
    shutdown.trigger("test");
    supervisor.run(Duration::from_secs(5)).await
}

#[tokio::test(start_paused = true)]
async fn a_slow_stage_may_use_the_time_that_others_do_not_need() {
    let stages = [
        ("gateway", 10, Duration::ZERO),
        ("broker", 3_000, Duration::ZERO),
        ("grpc", 10, Duration::ZERO),
        ("controller", 100, Duration::ZERO),
        ("admin", 10, Duration::ZERO),
    ];
    assert_eq!(stop_all(&stages).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_grace_period_does_not_shorten_the_time_of_later_stages() {
    let controller = ("controller", 100, Duration::ZERO);
    assert_eq!(stop_all(&[("broker", 30_000, LONG), controller]).await, Ok(()));
    let late = Err(SupervisorError::Deadline(vec!["broker".to_owned()]));
    assert_eq!(stop_all(&[("broker", 90_000, LONG), controller]).await, late);
}
