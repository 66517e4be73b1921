//! Names from the cluster complete a command line.

use super::fake_broker::FakeBroker;
use super::golden::answer;
use super::scripted_cluster::nowhere;
use super::{CapturedOutput, Cli};
use crate::{ExitCode, Output};

async fn completed(server: &str, line: &str) -> (ExitCode, Vec<String>) {
    use clap::CommandFactory;

    let out = CapturedOutput::default();
    let mut output = Output::to_writers(out.clone(), CapturedOutput::default());
    let line = line.replace("SERVER", server);
    let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
    let code = crate::completion::complete(Cli::command(), &words, &mut output).await;
    let words = out.text();
    let words = words
        .lines()
        .map(|line| line.split('\t').next().unwrap_or_default());
    (code, words.map(str::to_owned).collect())
}

#[tokio::test]
async fn names_from_the_cluster_are_offered() {
    let broker = FakeBroker::start(answer).await;
    for (line, expected) in [
        ("strom topic -b SERVER delete or", &["orders"][..]),
        ("strom topic describe -b SERVER --topic or", &["orders"]),
        ("strom group describe -b SERVER rea", &["readers"]),
        ("strom topic rm -b SERVER none", &[]),
        ("strom topic cre", &["create"]),
    ] {
        assert_eq!(
            completed(&broker.address, line).await,
            (
                ExitCode::Ok,
                expected.iter().map(|word| (*word).to_owned()).collect()
            ),
            "{line}"
        );
    }
}

#[tokio::test]
async fn an_unreachable_cluster_offers_nothing() {
    let nowhere = format!("127.0.0.1:{}", nowhere());
    let offered = completed(&nowhere, "strom topic delete -b SERVER or").await;
    assert_eq!(offered, (ExitCode::Ok, Vec::new()));
    let path = completed(&nowhere, "strom topic list -b SERVER --command-config cl").await;
    assert_eq!(path, (ExitCode::Failed, Vec::new()));
}
