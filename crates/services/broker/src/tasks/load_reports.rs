//! Reports the usage of the disks and the sizes of the replicas to the balancer, while it needs them.

use std::time::Duration;

use strom_broker_core::broker::Broker;
use strom_config::{BalancerConfig, BalancerMode};
use strom_grpc_client::RetrySafety;
use strom_log::LogDir;
use strom_metadata::{BALANCER_LEVEL, Image};
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_tasks::Shutdown;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tracing::debug;

use crate::disk_space::DiskSpace;

const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Changes when the balancer needs a report at once: it has begun, has a new request, or runs on another controller.
fn occasion(image: &Image) -> (bool, u64, Option<u64>) {
    let leadership = image.position().map(|position| position.leadership);
    (image.moves().is_paced, image.moves().version, leadership)
}

pub(crate) async fn report_load(broker: Broker, stop: Shutdown) {
    let reports = async {
        let mut changes = broker.metadata().changes();
        loop {
            let image = broker.metadata().image();
            let config = broker.partitions().with_layers(&image, BalancerConfig::of);
            let is_on = config.mode != BalancerMode::Off && image.feature_level() >= BALANCER_LEVEL;
            let is_wanted = is_on || image.moves().is_paced || image.has_move_requests();
            let rate = image.reassignment_rate(&config, broker.config().default_reassignment_rate);
            let reported = occasion(&image);
            drop(image);
            let pause = match is_wanted && !send(&broker, rate).await {
                true => config.interval.min(RETRY_PAUSE),
                false => config.interval,
            };
            let next_occasion = async {
                while occasion(&broker.metadata().image()) == reported {
                    if changes.changed().await.is_err() {
                        std::future::pending::<()>().await;
                    }
                }
            };
            let _ = timeout(pause, next_occasion).await;
        }
    };
    tokio::select! {
        () = stop.cancelled() => {}
        () = reports => {}
    }
}

/// Returns whether the controller has the report.
async fn send(broker: &Broker, rate: Option<u64>) -> bool {
    let measured = broker.clone();
    // The file system may be slow to answer.
    let measure = move || {
        let loads = measured.dirs().online().filter_map(|dir| load_of(&measured, dir));
        (loads.collect(), measured.dirs().keeps_strays())
    };
    let Ok((directories, keeps_strays)) = spawn_blocking(measure).await else {
        return false;
    };
    let request = v1::ReportLoadRequest {
        broker_id: broker.id().get(),
        broker_epoch: broker.epoch().get(),
        directories,
        reassignment_rate: rate.unwrap_or(0),
        keeps_strays,
    };
    let reply = broker.controller().call(
        CALL_TIMEOUT,
        RetrySafety::Idempotent,
        request,
        |mut stub, request| async move { stub.report_load(request).await },
    );
    // The balancer names the brokers whose reports are missing.
    if let Err(error) = reply.await {
        debug!(%error, "cannot report the sizes of the replicas");
        return false;
    }
    true
}

fn load_of(broker: &Broker, dir: &LogDir) -> Option<v1::DirectoryLoad> {
    let space = DiskSpace::of(dir)?;
    let image = broker.metadata().image();
    let is_in_sync = |key| {
        image
            .partition(key)
            .is_some_and(|state| state.isr.contains(&broker.id()))
    };
    let mut hosted = broker.partitions().all();
    hosted.retain(|partition| partition.log().data_dir() == dir.path());
    let unrepaired = broker.context().damaged_logs().unrepaired();
    let replicas = hosted.iter().map(|partition| v1::ReplicaSize {
        topic_id: topic_id_bytes(partition.key().topic_id),
        partition: partition.key().partition,
        bytes: partition.log().size_bytes(),
        is_catching_up: !is_in_sync(partition.key()),
        is_damaged: unrepaired.contains_key(&partition.key()),
    });
    Some(v1::DirectoryLoad {
        index: dir.index().get().into(),
        used_bytes: space.used_bytes.unsigned_abs(),
        usable_bytes: space.usable_bytes.unsigned_abs(),
        replicas: replicas.collect(),
    })
}
