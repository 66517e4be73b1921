//! `strom topic list`: shows topics.

use clap::Args;
use serde::Serialize;
use strom_java_regex::NameFilter;
use strom_types::kafka_uuid;

use crate::exit::Error;
use crate::kafka::admin::replica_counts::ReplicaCounts;
use crate::kafka::{Client, TopicView};
use crate::output::{Block, Output, View};

/// List topics
#[derive(Args, Clone, Debug)]
pub(crate) struct ListArgs {
    /// Names to list, in which * matches any text and ? one character, such as 'prod.pay*' [default: all]
    #[arg(value_name = "PATTERN")]
    patterns: Vec<String>,
    /// Read the patterns as regular expressions that match whole names
    #[arg(long)]
    regex: bool,
    /// Also list internal topics (__consumer_offsets, __transaction_state)
    #[arg(long, short)]
    internal: bool,
    /// Print only names, one per line
    #[arg(long)]
    names: bool,
    /// For kafka-topics: regular expressions for the names
    #[arg(long, hide = true, value_name = "REGEX", value_delimiter = ',')]
    matching: Vec<String>,
}

impl ListArgs {
    fn filter(&self) -> Result<NameFilter, Error> {
        let patterns = self.patterns.iter().map(|pattern| match self.regex {
            true => pattern.clone(),
            false => regex::escape(pattern).replace(r"\*", ".*").replace(r"\?", "."),
        });
        let mut expressions: Vec<String> = patterns.chain(self.matching.iter().cloned()).collect();
        if expressions.is_empty() {
            expressions.push(".*".to_owned());
        }
        NameFilter::new(&expressions, &[]).map_err(Error::Usage)
    }
}

#[derive(Debug, Serialize)]
struct ListedTopic {
    name: String,
    id: String,
    partitions: usize,
    replication_factor: usize,
    internal: bool,
}

#[derive(Serialize)]
#[serde(transparent)]
struct TopicList {
    topics: Vec<ListedTopic>,
    #[serde(skip)]
    names: bool,
}

impl View for TopicList {
    fn blocks(&self) -> Vec<Block> {
        if self.names {
            return self
                .topics
                .iter()
                .map(|topic| Block::Line(topic.name.clone()))
                .collect();
        }
        let rows = self.topics.iter().map(|topic| {
            vec![
                topic.name.clone(),
                topic.partitions.to_string(),
                topic.replication_factor.to_string(),
            ]
        });
        vec![Block::table(
            &["NAME", "PARTITIONS", "REPLICATION-FACTOR"],
            rows.collect(),
        )]
    }
}

pub(super) async fn run(args: &ListArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let filter = args.filter()?;
    let all = client.all_topics().await?;
    let counts = ReplicaCounts::for_display(client, &all).await;
    let shown = all
        .iter()
        .filter(|topic| (args.internal || !topic.internal) && filter.selects(&topic.name));
    let topics: Vec<ListedTopic> = shown.map(|topic| listed(topic, &counts)).collect();
    if topics.is_empty() && !args.patterns.is_empty() {
        let patterns = args.patterns.join(" or ");
        output.note(&format!(
            "no topic matches {patterns}; a pattern must match the whole name"
        ));
    }
    output.show(&TopicList {
        topics,
        names: args.names,
    })
}

fn listed(topic: &TopicView, counts: &ReplicaCounts) -> ListedTopic {
    ListedTopic {
        name: topic.name.clone(),
        id: kafka_uuid(topic.id),
        partitions: topic.partitions.len(),
        replication_factor: counts.factor(topic),
        internal: topic.internal,
    }
}
