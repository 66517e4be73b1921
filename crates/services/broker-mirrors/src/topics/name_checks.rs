//! Asks the source whether it has the topics that clients want to create here. The controllers refuse them until then.

use std::collections::BTreeMap;
use std::time::Duration;

use strom_kafka_client::{Client, KafkaError};
use strom_kafka_codec::messages::MetadataResponse;
use strom_metadata::Image;
use strom_types::Mono;

use super::TopicProblems;

/// The controllers renew a question sooner than this while a client still waits.
const QUESTION_LIFETIME: Duration = Duration::from_secs(60);
const UNANSWERED: &str = "clients cannot create it here until the source cluster answers; if that cluster is gone, \
                          fail over all topics, or delete the mirror";

/// A name, and the time by the controllers' clock at which a client asked for it.
type Question = (String, i64);

/// The open questions, and when this broker first saw each of them.
#[derive(Default)]
pub(super) struct NameChecks(BTreeMap<Question, Mono>);

impl NameChecks {
    pub(super) fn has_new(&self, image: &Image, mirror: &str) -> bool {
        questions(image, mirror).any(|question| !self.0.contains_key(&question))
    }

    /// Returns the names for which clients may still wait.
    pub(super) fn update(&mut self, image: &Image, mirror: &str, now: Mono) -> Vec<String> {
        let seen = questions(image, mirror).map(|question| {
            let since = self.0.get(&question).copied().unwrap_or(now);
            (question, since)
        });
        self.0 = seen.collect();
        let recent = self
            .0
            .iter()
            .filter(|(_, since)| now.since(**since) < QUESTION_LIFETIME);
        recent.map(|((name, _), _)| name.clone()).collect()
    }
}

fn questions<'a>(image: &'a Image, mirror: &str) -> impl Iterator<Item = Question> + use<'a> {
    let mirror = image.mirrors().get(mirror).into_iter();
    mirror
        .flat_map(|mirror| &mirror.name_checks)
        .filter(|(name, check)| !check.is_absent && image.topic_by_name(name).is_none())
        .map(|(name, check)| (name.clone(), check.time_ms))
}

/// The names that the source lacks. Its list of all topics cannot show that, because it leaves out those that the
/// mirror's user may not describe.
pub(super) async fn absent(
    client: &Client,
    names: &[String],
    problems: &mut TopicProblems,
) -> Result<Vec<String>, KafkaError> {
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let response = client.metadata_once(Some(names), client.deadline()).await?;
    Ok(absent_in(&response, problems))
}

/// The problem of the whole mirror, and the names that it blocks. A client that creates its topic with a Metadata request
/// gets no error message, so only operators can see why it waits.
pub(super) fn unanswered(problem: String, names: &[String]) -> TopicProblems {
    let mut problems = vec![(String::new(), problem)];
    problems.extend(names.iter().map(|name| (name.clone(), UNANSWERED.to_owned())));
    problems
}

fn absent_in(response: &MetadataResponse, problems: &mut TopicProblems) -> Vec<String> {
    let mut absent = Vec::new();
    for topic in &response.topics {
        let name = topic.name.as_deref().unwrap_or_default().to_owned();
        match KafkaError::from_code(
            "the source does not show whether it has it",
            topic.error_code,
            None,
        ) {
            Some(error) if error.is_unknown_topic() => absent.push(name),
            Some(error) => problems.push((name, format!("it cannot be created here, because {error}"))),
            None => {}
        }
    }
    absent
}

#[cfg(test)]
mod tests {
    use strom_kafka_codec::messages::metadata_response::MetadataResponseTopic;

    use super::*;

    #[test]
    fn a_hidden_topic_is_not_absent() {
        // No error, UNKNOWN_TOPIC_OR_PARTITION and TOPIC_AUTHORIZATION_FAILED.
        let topics =
            [("orders", 0), ("new", 3), ("payroll", 29)].map(|(name, error_code)| MetadataResponseTopic {
                name: Some(name.into()),
                error_code,
                ..Default::default()
            });
        let response = MetadataResponse {
            topics: topics.into(),
            ..Default::default()
        };
        let mut problems = Vec::new();
        assert_eq!(absent_in(&response, &mut problems), ["new"]);
        assert_eq!(Vec::from_iter(problems.iter().map(|(name, _)| name)), ["payroll"]);
    }
}
