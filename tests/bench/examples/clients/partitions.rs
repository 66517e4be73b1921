//! One producer whose records use all partitions in turn, so that each batch has a single record.

use std::sync::Arc;

use strom_kafka_client::Deadline;
use strom_records::BatchBuilder;
use tokio::time::{Instant, sleep, sleep_until};

use crate::Error;
use crate::fleet::{CREATION_MAX, Fleet, SECOND};
use crate::producers::{record, write};

const REQUESTS_PER_SECOND: u32 = 100;

pub(crate) async fn run(fleet: Arc<Fleet>, records_per_second: usize) -> Result<!, Error> {
    let connection = fleet.connect().await?;
    let records = records_per_second / usize::try_from(REQUESTS_PER_SECOND)?;
    // A request may name each partition once.
    let records = records.min(usize::try_from(fleet.partitions)?);
    let batch = record(BatchBuilder::new())?;
    // Both servers create logs after they have reported the leaders: Kafka soon afterwards, Strom with the first record.
    let limit = Deadline::after(CREATION_MAX);
    let all = || (0..fleet.partitions).map(|partition| (partition, batch.clone()));
    while let Err(error) = write(&fleet, &connection, all().collect()).await {
        if limit.has_passed() {
            return Err(error);
        }
        sleep(SECOND).await;
    }
    let mut batches = all().cycle();
    fleet.add_ready();
    let mut due = Instant::now();
    loop {
        sleep_until(due).await;
        due += SECOND / REQUESTS_PER_SECOND;
        write(&fleet, &connection, batches.by_ref().take(records).collect()).await?;
    }
}
