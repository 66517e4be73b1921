//! `kafka-transactions` as `strom txn`.

use clap::{Args, Subcommand};

use super::{CommandLine, Server};

#[derive(Args)]
pub(super) struct Transactions {
    #[command(flatten)]
    server: Server,
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand)]
enum Action {
    List {
        #[arg(long, allow_negative_numbers = true)]
        duration_filter: Option<String>,
        #[arg(long)]
        transactional_id_pattern: Option<String>,
    },
    Describe {
        #[arg(long)]
        transactional_id: String,
    },
    FindHanging {
        #[arg(long)]
        broker_id: Option<String>,
        #[arg(long)]
        max_transaction_timeout: Option<String>,
        #[arg(long)]
        topic: Option<String>,
        #[arg(long)]
        partition: Option<String>,
    },
    Abort {
        #[arg(long)]
        topic: String,
        #[arg(long)]
        partition: String,
        #[arg(long)]
        start_offset: Option<String>,
        #[arg(long)]
        producer_id: Option<String>,
        #[arg(long)]
        producer_epoch: Option<String>,
        #[arg(long, allow_negative_numbers = true)]
        coordinator_epoch: Option<String>,
    },
}

impl Transactions {
    pub(super) fn translate(self) -> CommandLine {
        let verb = |name| CommandLine::of(name, self.server);
        match self.action {
            Action::List {
                duration_filter,
                transactional_id_pattern,
            } => verb("txn list")
                .option("--duration-filter", duration_filter)
                .option("--transactional-id-pattern", transactional_id_pattern),
            Action::Describe { transactional_id } => {
                verb("txn describe").option("--transactional-id", Some(transactional_id))
            }
            Action::FindHanging {
                broker_id,
                max_transaction_timeout,
                topic,
                partition,
            } => verb("txn find-hanging")
                .option("--broker-id", broker_id)
                .option("--max-transaction-timeout", max_transaction_timeout)
                .option("--topic", topic)
                .option("--partition", partition),
            Action::Abort {
                topic,
                partition,
                start_offset,
                producer_id,
                producer_epoch,
                coordinator_epoch,
            } => verb("txn abort")
                .option("--topic", Some(topic))
                .option("--partition", Some(partition))
                .option("--start-offset", start_offset)
                .option("--producer-id", producer_id)
                .option("--producer-epoch", producer_epoch)
                .option("--coordinator-epoch", coordinator_epoch)
                .flag("--yes", true),
        }
    }
}
