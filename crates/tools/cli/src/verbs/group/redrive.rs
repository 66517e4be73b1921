//! `strom group redrive`: sends the dead letters of a share group back to their original topics.

use clap::Args;
use futures::FutureExt;
use strom_operations::redrive::{Redrive, RedriveError, RedriveOptions, RedriveReport, TopicReport};
use strom_types::{WallMs, quantity};

use crate::datetime::Timestamp;
use crate::exit::Error;
use crate::interrupt::Interrupts;
use crate::kafka::Client;
use crate::output::{Block, Output, View};
use crate::progress::Progress;

const CONTINUE_HINT: &str = "run the command again to continue; it sends nothing twice";
const SKIP_HINT: &str = "remove the cause, or add --skip-unsendable to leave out such letters permanently";

/// Send the dead letters of a share group back to their original topics
///
/// The command shows a preview and asks for confirmation. Without a terminal, it only shows the preview unless --yes is
/// set. A second run sends only new dead letters, also after an interruption.
#[derive(Args, Clone, Debug)]
pub(crate) struct RedriveArgs {
    /// Id of the share group
    #[arg(value_name = "GROUP")]
    group: String,
    /// Dead-letter topic to read instead of the one in the group's settings
    #[arg(long, value_name = "TOPIC")]
    dead_letter_topic: Option<String>,
    /// Leave out dead letters that cannot be sent back, also in later runs
    #[arg(long)]
    skip_unsendable: bool,
    /// Only show the preview
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Send the records without asking for confirmation
    #[arg(long, short, visible_alias = "execute")]
    yes: bool,
}

impl From<RedriveError> for Error {
    fn from(error: RedriveError) -> Self {
        let hint = match error {
            RedriveError::Kafka(error) => return Error::Kafka(error),
            RedriveError::NoDeadLetterTopic(_) => {
                "check the group's id, or name the topic with --dead-letter-topic"
            }
            RedriveError::Unsendable { .. } | RedriveError::RecordRefused { .. } => SKIP_HINT,
            RedriveError::Fenced | RedriveError::TopicReplaced(_) | RedriveError::OpenTransaction(_) => {
                CONTINUE_HINT
            }
            RedriveError::NotCompacted(_) => "change the setting with `strom topic alter`",
            RedriveError::InvalidCheckpoint(..) => "check which clients write to this topic",
        };
        Error::failed(error.to_string(), hint)
    }
}

impl View for RedriveReport {
    fn blocks(&self) -> Vec<Block> {
        let mut blocks = Vec::new();
        if !self.topics.is_empty() {
            let row = |topic: &TopicReport| vec![topic.topic.clone(), topic.records.to_string()];
            blocks.push(Block::table(
                &["TOPIC", "RECORDS"],
                self.topics.iter().map(row).collect(),
            ));
        }
        let (records, source) = (quantity(self.records, "record"), &self.dead_letter_topic);
        blocks.push(Block::Line(match self.executed {
            true => format!("Sent {records} back from {source}."),
            false => format!("{records} to send back from {source}."),
        }));
        blocks.extend(self.notes.iter().cloned().map(Block::Line));
        for unsendable in &self.unsendable {
            let examples = unsendable.examples.iter();
            let examples: Vec<String> = examples
                .map(|at| format!("{}:{}", at.partition, at.offset))
                .collect();
            blocks.push(Block::Line(format!(
                "{} cannot be sent back: {}. The first are at (partition:offset) {}.",
                quantity(unsendable.letters, "dead letter"),
                unsendable.message,
                examples.join(", ")
            )));
        }
        blocks
    }
}

pub(super) async fn run(args: &RedriveArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let mut options = RedriveOptions {
        group: args.group.clone(),
        dead_letter_topic: args.dead_letter_topic.clone(),
        execute: false,
        skip_unsendable: args.skip_unsendable,
        until: None,
    };
    let progress = Progress::new("reading dead letters", None, output);
    let preview = Box::pin(run_steps(client, &options, progress, output)).await?;
    if preview.is_empty() {
        return output.show(&preview);
    }
    if args.dry_run || !(args.yes || output.is_attended()) {
        output.show(&preview)?;
        output.note("nothing was changed; add --yes to send these records");
        return Ok(());
    }
    output.show_as_note(&preview);
    if !preview.unsendable.is_empty() && !args.skip_unsendable {
        let letters = quantity(preview.unsendable_count(), "dead letter");
        return Err(Error::failed(
            format!("{letters} cannot be sent back, so nothing was sent"),
            SKIP_HINT,
        ));
    }
    output.ask("This cannot be undone. Continue?", args.yes, "")?;
    let progress = Progress::new("sending", Some(preview.records), output);
    // Letters that have arrived since the preview wait for the next run.
    options.until = Some(preview.until);
    options.dead_letter_topic = Some(preview.dead_letter_topic);
    options.execute = true;
    let report = Box::pin(run_steps(client, &options, progress, output)).await?;
    output.show(&report)?;
    match report.complete {
        true => Ok(()),
        false => Err(Error::failed("interrupted", CONTINUE_HINT)),
    }
}

/// Ctrl-C waits for the end of a step, because an open transaction would block consumers until its timeout.
async fn run_steps(
    client: &Client,
    options: &RedriveOptions,
    mut progress: Progress,
    output: &mut Output,
) -> Result<RedriveReport, Error> {
    let now = || WallMs(Timestamp::now().0);
    let started = Redrive::start(client, options, now()).await;
    let mut redrive = started.inspect_err(|_| progress.finish())?;
    let mut interrupts = options.execute.then(Interrupts::listen).transpose()?;
    let outcome = loop {
        let before = redrive.records();
        let has_more = match redrive.step(now()).await {
            Ok(has_more) => has_more,
            Err(error) => break Err((error, before)),
        };
        progress.add(redrive.records() - before, 0, output);
        let signal = interrupts
            .as_mut()
            .and_then(|interrupts| interrupts.recv().now_or_never());
        if !has_more || signal.is_some() {
            break Ok(());
        }
    };
    progress.finish();
    if let Err((error, sent)) = outcome {
        if options.execute && sent > 0 {
            output.note(&format!(
                "sent back before the error: at least {}",
                quantity(sent, "record")
            ));
        }
        return Err(error.into());
    }
    Ok(redrive.finish().await)
}
