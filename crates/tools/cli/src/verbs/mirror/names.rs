//! Regular expressions for topics and groups on the command line.

use clap::Args;

use crate::exit::Error;
use crate::kafka::admin::mirrors::MirroredNames;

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
    pub(super) fn only(topics: &[String]) -> Self {
        TopicChoice {
            topics: topics.iter().map(|topic| topic.replace('.', r"\.")).collect(),
            all: false,
        }
    }

    /// Whether the topic is chosen by its name, and not only by a pattern.
    pub(super) fn names(&self, topic: &str) -> bool {
        self.topics.iter().any(|one| one.replace(r"\.", ".") == topic)
    }

    pub(super) fn filter(&self) -> Result<NameFilter, Error> {
        let everything = [".*".to_owned()];
        let topics = if self.all { &everything[..] } else { &self.topics };
        NameFilter::new(topics, &[])
    }
}

/// Selects names like the cluster does.
pub(super) struct NameFilter {
    patterns: Vec<String>,
    filter: strom_java_regex::NameFilter,
}

impl NameFilter {
    pub(super) fn new(included: &[String], excluded: &[String]) -> Result<Self, Error> {
        Ok(NameFilter {
            patterns: included.to_vec(),
            filter: strom_java_regex::NameFilter::new(included, excluded).map_err(Error::Usage)?,
        })
    }

    /// From the patterns in the description of a mirror.
    pub(super) fn of_mirror<T: ToString>(included: &[T], excluded: &[T]) -> Result<Self, Error> {
        let texts = |patterns: &[T]| Vec::from_iter(patterns.iter().map(T::to_string));
        Self::new(&texts(included), &texts(excluded))
    }

    pub(super) fn selects(&self, name: &str) -> bool {
        self.filter.selects(name)
    }

    /// The included patterns that match none of the names. They may be misspelled.
    pub(super) fn unmatched<'a>(&self, names: impl Iterator<Item = &'a str>) -> Vec<String> {
        let names: Vec<&str> = names.collect();
        let mut patterns = self.patterns.clone();
        patterns.retain(|pattern| {
            let alone = Self::new(std::slice::from_ref(pattern), &[]);
            pattern != ".*" && !alone.is_ok_and(|alone| names.iter().any(|name| alone.selects(name)))
        });
        patterns
    }
}
