//! Suggests an existing name if a command fails because a topic, a group or a user does not exist.

use strom_config::nearest;
use strom_types::ErrorCode;

use crate::exit::Error;
use crate::kafka::admin::groups::list_groups;
use crate::kafka::{Client, KafkaError};

/// Adds the most similar name to the error.
pub(crate) async fn with_similar_name(client: &Client, result: Result<(), Error>) -> Result<(), Error> {
    match result {
        Err(Error::Kafka(error)) => Err(explained(client, error).await.into()),
        other => other,
    }
}

async fn explained(client: &Client, error: KafkaError) -> KafkaError {
    let KafkaError::Server {
        subject,
        code,
        message,
    } = error
    else {
        return error;
    };
    let similar = similar(client, &subject, code).await;
    let suggestion = similar.map(|name| format!("did you mean {name}?"));
    let message = match (message, suggestion) {
        (Some(message), Some(suggestion)) => Some(format!("{message} {suggestion}")),
        (message, suggestion) => suggestion.or(message),
    };
    KafkaError::Server {
        subject,
        code,
        message,
    }
}

/// `subject` is the subject of the error, such as `configs of topic ordrs`.
async fn similar(client: &Client, subject: &str, code: ErrorCode) -> Option<String> {
    let (kind, names) = match code {
        ErrorCode::UnknownTopicOrPartition => ("topic ", topic_names(client).await?),
        ErrorCode::GroupIdNotFound => ("group ", group_names(client).await?),
        ErrorCode::ResourceNotFound => ("user ", user_names(client).await?),
        _ => return None,
    };
    let (_, wrong) = subject.split_once(kind)?;
    nearest(wrong, names.iter().map(String::as_str)).map(str::to_owned)
}

/// The names of all topics except internal ones, or `None` if the cluster does not return them.
pub(crate) async fn topic_names(client: &Client) -> Option<Vec<String>> {
    let topics = client.all_topics().await.ok()?.into_iter();
    Some(
        topics
            .filter(|topic| !topic.internal)
            .map(|topic| topic.name)
            .collect(),
    )
}

pub(crate) async fn group_names(client: &Client) -> Option<Vec<String>> {
    let groups = list_groups(client).await.ok()?.into_iter();
    Some(groups.map(|group| group.group).collect())
}

pub(crate) async fn user_names(client: &Client) -> Option<Vec<String>> {
    let users = client.describe_users(&[]).await.ok()?.into_iter();
    let mut names: Vec<String> = users.map(|credential| credential.user).collect();
    names.dedup();
    Some(names)
}
