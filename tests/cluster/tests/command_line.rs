//! Runs commands of `strom` against a cluster in this process.

use std::io::{self, Write};
use std::sync::{Arc, Mutex};

use clap::Parser;
use strom_cli::{ExitCode, Output, Verb};
use strom_testkit::Cluster;

#[derive(Parser)]
struct Cli {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Clone, Default)]
struct CapturedOutput(Arc<Mutex<Vec<u8>>>);

impl Write for CapturedOutput {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Runs a `strom` command line and returns its exit code and output.
pub(crate) async fn strom(cluster: &Cluster, line: &str) -> (ExitCode, String) {
    let bootstrap = cluster.bootstrap();
    let words = ["strom"].into_iter().chain(line.split(' '));
    let cli = Cli::parse_from(words.chain(["--bootstrap-server", &bootstrap]));
    let written = CapturedOutput::default();
    let mut output = Output::to_writers(written.clone(), written.clone());
    let code = strom_cli::run(cli.verb, None, &mut output).await;
    let text = String::from_utf8(written.0.lock().unwrap().clone()).unwrap();
    (code, text)
}

pub(crate) async fn succeeds(cluster: &Cluster, line: &str) -> String {
    let (code, text) = strom(cluster, line).await;
    assert_eq!(code, ExitCode::Ok, "{line}: {text}");
    text
}
