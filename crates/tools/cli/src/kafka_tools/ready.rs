//! `cub kafka-ready` of Confluent's images: waits until a cluster has enough brokers.

use std::time::Duration;

use clap::{Args, Subcommand};
use tokio::time::{Instant, sleep};

use crate::args::ConnectionArgs;
use crate::exit::Error;
use crate::verbs::broker::describe_cluster;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Args, Clone, Debug)]
pub(super) struct ReadyTool {
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand, Clone, Debug)]
enum Action {
    KafkaReady {
        /// Number of brokers to wait for
        brokers: usize,
        /// Time limit in seconds
        seconds: u64,
    },
}

impl ReadyTool {
    pub(super) async fn run(&self, connect: &ConnectionArgs) -> Result<(), Error> {
        let Action::KafkaReady { brokers, seconds } = self.action;
        let deadline = Instant::now() + Duration::from_secs(seconds.clamp(1, 86_400));
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let found = match describe_cluster(&connect.client_within(left.max(POLL_INTERVAL))).await {
                Ok(found) => {
                    let up = found.brokers.iter().filter(|broker| !broker.is_fenced).count();
                    if up >= brokers {
                        return Ok(());
                    }
                    format!("{up} of {brokers} brokers are up")
                }
                Err(error) => error.to_string(),
            };
            if Instant::now() >= deadline {
                return Err(Error::Failed {
                    message: format!("not ready after {seconds} s: {found}"),
                    hint: None,
                });
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
