//! A running `strom` process that inherits no environment variables from the test.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::process::{Child, Command, Output, Stdio};
use std::sync::Arc;

use serde_json::Value;
use tempfile::TempDir;

pub(crate) struct Node {
    process: Child,
    folder: Arc<TempDir>,
    pub(crate) kafka: SocketAddr,
    pub(crate) admin: SocketAddr,
    /// The rest of the startup message, after the addresses.
    startup_message: Option<Box<dyn Iterator<Item = String> + Send>>,
}

fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_strom"));
    command.args(arguments).env_clear();
    command
}

/// Runs a command until it exits.
pub(crate) fn strom(arguments: &[&str]) -> Output {
    command(arguments).output().expect("the binary runs")
}

impl Node {
    /// Starts a single node with this `server.properties`, and waits until it is ready.
    pub(crate) fn start(arguments: &[&str], properties: &str, environment: &[(&str, &str)]) -> Self {
        Self::try_start(arguments, properties, environment)
            .unwrap_or_else(|log| panic!("the node did not start: {log}"))
    }

    /// The same, but returns the log if the node does not start.
    pub(crate) fn try_start(
        arguments: &[&str],
        properties: &str,
        environment: &[(&str, &str)],
    ) -> Result<Self, String> {
        let folder = Arc::new(tempfile::tempdir().expect("a directory"));
        Self::start_in(folder, arguments, properties, environment)
    }

    /// Stops this node, and starts another one with its data.
    pub(crate) fn restart(self, arguments: &[&str], properties: &str) -> Self {
        let folder = Arc::clone(&self.folder);
        drop(self);
        Self::start_in(folder, arguments, properties, &[])
            .unwrap_or_else(|log| panic!("the node did not restart: {log}"))
    }

    fn start_in(
        folder: Arc<TempDir>,
        arguments: &[&str],
        properties: &str,
        environment: &[(&str, &str)],
    ) -> Result<Self, String> {
        let file = folder.path().join("server.properties");
        std::fs::write(&file, properties).expect("written");
        let log = File::create(folder.path().join("log")).expect("a log");
        let mut command = command(arguments);
        if !arguments.contains(&"--admin") {
            command.args(["--admin", "127.0.0.1:0"]);
        }
        let mut process = command
            .arg("--properties")
            .arg(&file)
            .arg("--set")
            .arg(format!("log.dirs={}", folder.path().join("data").display()))
            .envs(environment.iter().copied())
            .stdout(Stdio::piped())
            .stderr(log)
            .spawn()
            .expect("the binary runs");
        // The node prints its addresses when it is ready. If it exits instead, its output ends.
        let lines = BufReader::new(process.stdout.take().expect("a pipe")).lines();
        let mut output_lines = lines.map_while(Result::ok);
        let mut address = |what: &str| {
            let line = output_lines.find(|line| line.trim_start().starts_with(what))?;
            let word = line.split_whitespace().nth(1)?.trim_end_matches(',');
            word.trim_start_matches("http://")
                .trim_end_matches("/metrics")
                .parse()
                .ok()
        };
        let found = address("kafka").zip(address("admin"));
        let log = std::fs::read_to_string(folder.path().join("log")).unwrap_or_default();
        let Some((kafka, admin)) = found else {
            let _ = process.kill();
            let _ = process.wait();
            return Err(log);
        };
        Ok(Node {
            process,
            folder,
            kafka,
            admin,
            startup_message: Some(Box::new(output_lines)),
        })
    }

    /// The rest of the startup message.
    pub(crate) fn startup_message(&mut self) -> Vec<String> {
        let mut lines = Vec::new();
        for line in self.startup_message.take().into_iter().flatten() {
            lines.push(line);
            if lines.last().is_some_and(|line| line.contains(" consume ")) {
                break;
            }
        }
        lines
    }

    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("log")).expect("a log")
    }

    /// The brokers as clients see them.
    pub(crate) fn brokers(&self) -> Value {
        let bootstrap = format!("127.0.0.1:{}", self.kafka.port());
        let output = strom(&["broker", "list", "-o", "json", "-b", &bootstrap]);
        let answer: Value = serde_json::from_slice(&output.stdout)
            .unwrap_or_else(|_| panic!("no brokers: {}", String::from_utf8_lossy(&output.stderr)));
        answer["brokers"].clone()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
