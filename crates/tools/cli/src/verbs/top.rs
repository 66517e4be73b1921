//! `strom top`: shows the busiest topics, groups and brokers.

mod keys;
mod live;
mod sample;
mod screen;
mod snapshot;
mod terminal;

use std::time::Duration;

use clap::Args;
use strom_operations::examiner::Examiner;

use self::sample::ExaminedSample;
use self::snapshot::Snapshot;
use crate::args::{ConnectionArgs, TimeSpan};
use crate::exit::Error;
use crate::output::Output;

/// Time limit for one request, so that a server that hangs does not block the view for long.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

const EXAMPLES: &str = "\
Keys:
  t g b, Tab   topics, groups, brokers       s r   sort by the next column, reverse
  / Esc        search, show all again        q     quit
  arrows, PgUp, PgDn, Home                   scroll

The rates are calculated from the end offsets and sizes of the logs at two points in time, so this also works with Kafka.";

/// Watch the busiest topics, the lag of consumer groups, and the brokers
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
pub struct TopArgs {
    /// Time between two updates
    #[arg(long, short, value_name = "TIME", default_value = "2s")]
    interval: TimeSpan,
    /// Print the rates of one interval and exit; this is the default for a pipe, -o json and -o yaml
    #[arg(long)]
    once: bool,
    #[command(flatten)]
    connect: ConnectionArgs,
}

pub(crate) async fn run(args: TopArgs, output: &mut Output) -> Result<(), Error> {
    args.connect.apply(output);
    let examiner = Examiner::new(&args.connect.client_within(REQUEST_TIMEOUT));
    if !args.once && output.is_interactive() {
        return live::run(&examiner, args.interval.0, output).await;
    }
    let before = ExaminedSample::fetch(&examiner).await?;
    tokio::time::sleep(args.interval.0).await;
    let now = ExaminedSample::fetch(&examiner).await?;
    output.show(&Snapshot::between(&before, &now))?;
    output.add_findings(&now.findings)
}
