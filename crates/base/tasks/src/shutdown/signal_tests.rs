//! Tests of signals, each in its own process.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::{Shutdown, listen_for_signals};

const CHILD: &str = "SIGNALS_TEST_CHILD";

/// Runs in the child process: waits for the shutdown, prints a line, and then does not exit.
#[tokio::test]
async fn child() {
    if std::env::var_os(CHILD).is_none() {
        return;
    }
    let shutdown = Shutdown::new();
    listen_for_signals(shutdown.clone()).unwrap();
    println!("\nready");
    shutdown.cancelled().await;
    println!("\nstopping: {}", shutdown.reason().unwrap());
    std::future::pending::<()>().await;
}

fn start() -> (Child, impl FnMut(&str)) {
    let exe = std::env::current_exe().expect("this test");
    let mut child = Command::new(exe)
        .args(["--exact", "shutdown::signal_tests::child", "--nocapture"])
        .env(CHILD, "1")
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .expect("started");
    let mut lines = BufReader::new(child.stdout.take().expect("piped")).lines();
    let wait_for = move |wanted: &str| {
        let found = lines.by_ref().map_while(Result::ok).any(|line| line == wanted);
        assert!(found, "the child exited before it printed {wanted}");
    };
    (child, wait_for)
}

#[test]
fn the_first_signal_triggers_the_shutdown_and_a_later_one_exits() {
    for (signal, name) in [(Signal::TERM, "SIGTERM"), (Signal::INT, "SIGINT")] {
        let (mut child, mut wait_for) = start();
        let pid = Pid::from_child(&child);
        wait_for("ready");
        let begun = Instant::now();
        kill_process(pid, signal).unwrap();
        wait_for(&format!("stopping: signal {name}"));
        kill_process(pid, signal).unwrap();
        // A slow machine may deliver the second signal late.
        let exited = child.try_wait().unwrap().is_some();
        assert!(
            !exited || begun.elapsed() >= Duration::from_millis(500),
            "signals in quick succession count as one"
        );
        let limit = Instant::now() + Duration::from_secs(60);
        let status = loop {
            if let Some(status) = child.try_wait().unwrap() {
                break status;
            }
            assert!(Instant::now() < limit, "later signals did not end the process");
            kill_process(pid, signal).unwrap();
            std::thread::sleep(Duration::from_millis(10));
        };
        assert_eq!(status.code(), Some(130));
    }
}
