//! Regular expressions for topics and groups on the command line.

use std::collections::BTreeSet;

use clap::Args;
use regex::RegexSet;

use crate::exit::Error;
use crate::kafka::mirrors::MirroredNames;

/// What a mirror copies.
#[derive(Args, Clone, Debug)]
pub(super) struct MirroredArgs {
    /// Topics to copy, as regular expressions for whole names, comma-separated
    #[arg(long, value_name = "REGEX", value_delimiter = ',', default_value = ".*")]
    topics: Vec<String>,
    /// Topics to leave out
    #[arg(long, value_name = "REGEX", value_delimiter = ',')]
    exclude_topics: Vec<String>,
    /// Groups whose committed offsets are copied
    #[arg(long, value_name = "REGEX", value_delimiter = ',', default_value = ".*")]
    groups: Vec<String>,
    /// Groups to leave out
    #[arg(long, value_name = "REGEX", value_delimiter = ',')]
    exclude_groups: Vec<String>,
}

impl MirroredArgs {
    pub(super) fn names(&self) -> MirroredNames {
        MirroredNames {
            topics: self.topics.clone(),
            excluded_topics: self.exclude_topics.clone(),
            groups: self.groups.clone(),
            excluded_groups: self.exclude_groups.clone(),
        }
    }

    pub(super) fn topic_filter(&self) -> Result<NameFilter, Error> {
        NameFilter::new(&self.topics, &self.exclude_topics)
    }

    pub(super) fn group_filter(&self) -> Result<NameFilter, Error> {
        NameFilter::new(&self.groups, &self.exclude_groups)
    }
}

/// Restricts a command to some topics of a mirror.
#[derive(Args, Clone, Debug)]
pub(super) struct TopicFilter {
    /// Topics, as regular expressions for whole names, comma-separated
    #[arg(long, value_name = "REGEX", value_delimiter = ',', default_value = ".*")]
    topics: Vec<String>,
}

impl TopicFilter {
    pub(super) fn filter(&self) -> Result<NameFilter, Error> {
        NameFilter::new(&self.topics, &[])
    }
}

/// Some or all topics of a mirror, where a change needs a decision.
#[derive(Args, Clone, Debug)]
#[group(required = true, multiple = false)]
pub(super) struct TopicChoice {
    /// Topics, as regular expressions for whole names, comma-separated
    #[arg(long, value_name = "REGEX", value_delimiter = ',')]
    topics: Vec<String>,
    /// All topics of the mirror
    #[arg(long)]
    all: bool,
}

impl TopicChoice {
    pub(super) fn filter(&self) -> Result<NameFilter, Error> {
        let everything = [".*".to_owned()];
        let topics = if self.all { &everything[..] } else { &self.topics };
        NameFilter::new(topics, &[])
    }
}

/// Selects names like the cluster does.
pub(super) struct NameFilter {
    patterns: Vec<String>,
    included: RegexSet,
    excluded: RegexSet,
}

impl NameFilter {
    fn new(included: &[String], excluded: &[String]) -> Result<Self, Error> {
        let compile = |patterns: &[String]| {
            let whole = patterns.iter().map(|pattern| format!("^(?:{pattern})$"));
            RegexSet::new(whole).map_err(|error| Error::Usage(error.to_string()))
        };
        Ok(NameFilter {
            patterns: included.to_vec(),
            included: compile(included)?,
            excluded: compile(excluded)?,
        })
    }

    pub(super) fn selects(&self, name: &str) -> bool {
        self.included.is_match(name) && !self.excluded.is_match(name)
    }

    /// The included patterns that match none of the names. They may be misspelled.
    pub(super) fn unmatched<'a>(&self, names: impl Iterator<Item = &'a str>) -> Vec<String> {
        let matched = BTreeSet::from_iter(names.flat_map(|name| self.included.matches(name)));
        let patterns = self.patterns.iter().enumerate();
        let unmatched = patterns.filter(|(index, pattern)| !matched.contains(index) && *pattern != ".*");
        unmatched.map(|(_, pattern)| pattern.clone()).collect()
    }
}
