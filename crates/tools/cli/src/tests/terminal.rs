//! Results and questions on a terminal.

use unicode_width::UnicodeWidthStr;

use super::fake_broker::FakeBroker;
use super::golden::{answer, check, mask_port};
use super::scripted_cluster::{ScriptedCluster, nowhere};
use super::{parse, run_with};

const COMMANDS: [&str; 14] = [
    "topic list",
    "topic describe orders --offsets",
    "topic offsets orders",
    "config describe --topic orders",
    "broker list",
    "broker describe",
    "group list",
    "group describe readers",
    "group describe movers --members",
    "acl list",
    "user list",
    "quota describe",
    "quorum status",
    "features describe",
];

/// The output on a terminal of this width, without the ports of the test.
async fn shown(broker: &FakeBroker, line: &str, width: usize) -> String {
    let verb = parse(&broker.address, line);
    let ran = run_with(verb, "", None, |output| output.on_terminal(width)).await;
    for line in ran.out.lines() {
        assert!(line.width() <= width, "{width}: {line}");
    }
    let port = broker.address.rsplit(':').next().unwrap();
    let masked = mask_port(&ran.out, port).replace(&format!(":{}", nowhere()), ":NOWHERE");
    format!("$ strom {line}\n{masked}\n")
}

/// The golden files are what people see.
#[tokio::test]
async fn tables_fit_the_width_of_the_terminal() {
    let broker = FakeBroker::start(answer).await;
    let sick = ScriptedCluster::sick().start().await;
    for width in [80, 160] {
        let mut text = String::new();
        for line in COMMANDS {
            text += &shown(&broker, line, width).await;
        }
        for line in ["cluster health", "cluster doctor"] {
            text += &shown(&sick, line, width).await;
        }
        check(&format!("terminal-{width}.txt"), &text);
    }
    for width in [1, 20, 40] {
        let verb = parse(&broker.address, "group describe readers");
        let ran = run_with(verb, "", None, |output| output.on_terminal(width)).await;
        assert!(ran.out.contains("orders"), "names are not broken: {}", ran.out);
    }
}
