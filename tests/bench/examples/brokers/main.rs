//! Simulated brokers without logs, which load real controllers like a large cluster. `scale/run` starts this program and
//! measures the controllers meanwhile.
//!
//! Prints `ready` once all brokers are in service and have the topics. Each line on standard input then ends a period,
//! whose figures the program prints as JSON. The line has the milliseconds by which broker 0 delays its answers to
//! restore points in the next period. The program ends with its standard input.

mod broker;
mod period;
mod restore_points;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use clap::Parser;
use strom_grpc_client::{ControllerClient, MetadataCache, MetadataWatcher, Peers, RetrySafety};
use strom_locks::Mutex;
use strom_metadata::{BACKUP_LEVEL, Image};
use strom_proto::v1;
use strom_tasks::{Shutdown, random_id};
use strom_types::MetadataOffset;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use broker::SimulatedBroker;
use period::Period;

type Error = Box<dyn std::error::Error + Send + Sync>;

const STEP_MAX: Duration = Duration::from_secs(120);
const CHANGE_INTERVAL: Duration = Duration::from_secs(1);
const TOPIC_PARTITIONS_MAX: i32 = 5_000;

#[derive(Parser)]
struct Arguments {
    /// Internal addresses of the controllers of an empty cluster
    #[arg(long, value_delimiter = ',', required = true)]
    controllers: Vec<String>,
    /// Number of brokers, at least 3
    #[arg(long)]
    brokers: u16,
    /// Number of partitions, with replication factor 3
    #[arg(long)]
    partitions: i32,
    /// Port that broker 0 registers. The other brokers register the following ones, and nothing listens there
    #[arg(long)]
    first_port: u16,
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let arguments = Arguments::parse();
    let controller = ControllerClient::new(Peers::new(), arguments.controllers.clone());
    let (watcher, metadata) = MetadataWatcher::new(controller.clone(), "bench".to_owned());
    tokio::spawn(watcher.run(Shutdown::new()));
    let is_founded = |image: &Image| image.feature_level() >= BACKUP_LEVEL;
    let empty = wait_until(&metadata, "a founded cluster", is_founded).await?;
    let period = Arc::new(Mutex::new(Period::new(Duration::ZERO)));
    let (mut running, mut caches) = (JoinSet::new(), Vec::new());
    for id in 0..arguments.brokers {
        let endpoint = format!("127.0.0.1:{}", arguments.first_port + id);
        let broker = SimulatedBroker::start(id.into(), endpoint, &arguments.controllers, &empty).await?;
        caches.push(broker.metadata.clone());
        running.spawn(broker.run(period.clone()));
    }
    let measure = async {
        let in_service = |image: &Image| image.brokers().filter(|broker| !broker.fenced).count();
        let is_complete = |image: &Image| in_service(image) == caches.len();
        wait_until(&metadata, "all brokers in service", is_complete).await?;
        let mut left = arguments.partitions;
        while left > 0 {
            create_topic(&controller, &caches, left.min(TOPIC_PARTITIONS_MAX)).await?;
            left -= TOPIC_PARTITIONS_MAX;
        }
        println!("ready");
        tokio::select! {
            failed = change_metadata(&controller, &caches, &period) => failed,
            done = report_periods(&period) => done,
        }
    };
    tokio::select! {
        ended = running.join_next() => ended.ok_or("there are no brokers")??,
        done = measure => done,
    }
}

/// Returns the first image that meets the condition.
async fn wait_until(
    metadata: &MetadataCache,
    what: &str,
    condition: impl Fn(&Image) -> bool,
) -> Result<Arc<Image>, Error> {
    let mut changes = metadata.changes();
    loop {
        let image = metadata.image();
        if condition(&image) {
            return Ok(image);
        }
        let changed = timeout(STEP_MAX, changes.changed()).await;
        changed.map_err(|_| format!("timeout while waiting for {what}"))??;
    }
}

/// Returns once all brokers have the topic in their metadata.
async fn create_topic(
    controller: &ControllerClient,
    caches: &[MetadataCache],
    partitions: i32,
) -> Result<(), Error> {
    let id = random_id();
    let request = v1::CreateTopicsRequest {
        topics: vec![v1::NewTopic {
            name: format!("bench-{id}"),
            partitions,
            replication_factor: 3,
            topic_id: Bytes::copy_from_slice(id.as_bytes()),
            ..Default::default()
        }],
        validate_only: false,
    };
    let call = controller.call(
        STEP_MAX,
        RetrySafety::Idempotent,
        request,
        |mut stub, request| async move { stub.create_topics(request).await },
    );
    let reply = call.await?;
    let mut errors = reply.results.iter().filter_map(|result| result.error.as_ref());
    if let Some(error) = errors.find(|error| error.code != 0) {
        return Err(format!("cannot create a topic: {}", error.message).into());
    }
    let index = MetadataOffset(reply.metadata_offset);
    for cache in caches {
        if !cache.wait_for(index, STEP_MAX).await {
            return Err("a broker has not received a new topic".into());
        }
    }
    Ok(())
}

/// Gives the watches something to deliver. Returns only after an error.
async fn change_metadata(
    controller: &ControllerClient,
    caches: &[MetadataCache],
    period: &Mutex<Period>,
) -> Result<(), Error> {
    loop {
        sleep(CHANGE_INTERVAL).await;
        let begun = Instant::now();
        create_topic(controller, caches, 1).await?;
        period.lock().topic_creations.push(begun.elapsed());
    }
}

async fn report_periods(period: &Mutex<Period>) -> Result<(), Error> {
    let (sender, mut lines) = mpsc::channel(1);
    // The program can end while this thread still reads.
    std::thread::spawn(move || {
        let mut input = std::io::stdin().lines().map_while(Result::ok);
        input.try_for_each(|line| sender.blocking_send(line))
    });
    while let Some(line) = lines.recv().await {
        let next = Period::new(Duration::from_millis(line.trim().parse()?));
        let ended = std::mem::replace(&mut *period.lock(), next);
        println!("{}", ended.to_json());
    }
    Ok(())
}
