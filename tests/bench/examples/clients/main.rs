//! Many clients with little traffic each, to measure what each of them costs a server. `servers/run` starts this program
//! and measures the server meanwhile.
//!
//! Prints `ready` once all clients work. They continue until standard input has a line or ends. The consumers of `share`
//! begin to read then, and the program prints the time that they needed.

mod connections;
mod fleet;
mod groups;
mod partitions;
mod producers;
mod share;

use std::sync::Arc;

use clap::{Parser, ValueEnum};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use fleet::Fleet;

type Error = Box<dyn std::error::Error + Send + Sync>;

#[derive(Parser)]
struct Arguments {
    load: Load,
    /// Address of a single node
    #[arg(long)]
    bootstrap: String,
    /// Existing topic
    #[arg(long)]
    topic: String,
    /// Number of clients, or of records per second for `partitions`
    #[arg(long)]
    count: usize,
    /// Number of records that the share group has to read
    #[arg(long, default_value_t = 0)]
    records: u64,
}

#[derive(Clone, Copy, ValueEnum)]
enum Load {
    /// Connections that send one Metadata request per second
    Connections,
    /// Idempotent producers that write two records per second
    Producers,
    /// Consumer groups with one member, which waits for records and commits its offset every second
    Groups,
    /// One producer that writes to all partitions in turn
    Partitions,
    /// Consumers of one share group, which read the topic as fast as possible
    Share,
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let arguments = Arguments::parse();
    let fleet = Arc::new(Fleet::new(&arguments.bootstrap, &arguments.topic).await?);
    fleet.find_coordinator().await?;
    let count = arguments.count;
    match arguments.load {
        Load::Connections => run(&fleet, count, connections::run).await,
        Load::Producers => run(&fleet, count, producers::run).await,
        Load::Groups => run(&fleet, count, groups::run).await,
        Load::Partitions => run(&fleet, 1, move |fleet, _| partitions::run(fleet, count)).await,
        Load::Share => share::run(&fleet, count, arguments.records).await,
    }
}

/// Runs `count` clients until standard input has a line or ends. The first failure ends all of them.
async fn run<F>(
    fleet: &Arc<Fleet>,
    count: usize,
    client: impl Fn(Arc<Fleet>, usize) -> F,
) -> Result<(), Error>
where
    F: Future<Output = Result<!, Error>> + Send + 'static,
{
    let mut clients = JoinSet::new();
    for number in 0..count {
        clients.spawn(client(fleet.clone(), number));
    }
    tokio::select! {
        failed = clients.join_next() => failed.ok_or("there are no clients")??.map(|never| match never {}),
        line = wait_for_line(fleet, count) => line,
    }
}

/// Reports that all clients work, and waits for the next step.
async fn wait_for_line(fleet: &Fleet, count: usize) -> Result<(), Error> {
    fleet.all_ready(count).await?;
    println!("ready");
    let (sender, line) = oneshot::channel();
    // The program can end while this thread still reads.
    std::thread::spawn(move || sender.send(std::io::stdin().read_line(&mut String::new())));
    line.await??;
    Ok(())
}
