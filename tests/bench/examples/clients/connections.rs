//! A connection with one request per second.

use std::sync::Arc;

use tokio::time::sleep_until;

use crate::Error;
use crate::fleet::{Fleet, SECOND, first_turn};

pub(crate) async fn run(fleet: Arc<Fleet>, number: usize) -> Result<!, Error> {
    let connection = fleet.connect().await?;
    fleet.add_ready();
    let mut due = first_turn(number, SECOND);
    loop {
        sleep_until(due).await;
        due += SECOND;
        fleet.describe_topic(&connection).await?;
    }
}
