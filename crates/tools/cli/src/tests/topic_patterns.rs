//! Topics that are selected with wildcards or regular expressions, against a scripted broker.

use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::DeleteTopicsResponse;
use strom_kafka_codec::messages::delete_topics_response::DeletableTopicResult;

use super::fake_broker::FakeBroker;
use super::strom;
use crate::ExitCode;

#[tokio::test]
async fn only_matching_topics_are_listed_and_deleted() {
    let broker = FakeBroker::start(|call| match call.key {
        ApiKey::DeleteTopics => call.reply(&DeleteTopicsResponse {
            responses: vec![DeletableTopicResult {
                name: Some("orders".into()),
                ..Default::default()
            }],
            ..Default::default()
        }),
        _ => call.basics(&[("orders", 1), ("clicks", 1)]),
    })
    .await;
    for line in [
        "topic list --names --matching=(?!c).*",
        "topic delete --yes --regex --topic=(?!c).*",
    ] {
        let ran = strom(&broker.address, line, "").await;
        let text = ran.out + &ran.err;
        assert_eq!(ran.code, ExitCode::Ok, "{text}");
        assert!(text.contains("orders") && !text.contains("clicks"), "{text}");
    }
    let ran = strom(&broker.address, "topic describe --regex --topic=x.*", "").await;
    assert!(ran.err.contains("no topic matches x.*"), "{}", ran.err);
}

#[tokio::test]
async fn topics_are_listed_by_patterns() {
    let topics = [("prod-payments", 1), ("prod.payments", 1), ("prod.users", 1)];
    let broker = FakeBroker::start(move |call| call.basics(&topics)).await;
    for (rest, expected) in [
        ("list prod.pay*", "prod.payments\n"),
        ("list prod?payments", "prod-payments\nprod.payments\n"),
        ("list *users prod-payments", "prod-payments\nprod.users\n"),
        ("list --regex prod.pay.*", "prod-payments\nprod.payments\n"),
        ("--regex list .*user[a-z]{1,2}", "prod.users\n"),
        ("list payments[", ""),
    ] {
        let ran = strom(&broker.address, &format!("topic {rest} --names"), "").await;
        assert_eq!((ran.code, ran.out.as_str()), (ExitCode::Ok, expected), "{rest}");
        assert_eq!(ran.err.contains("no topic matches"), expected.is_empty());
    }
    let invalid = strom(&broker.address, "topic list --regex payments[", "").await;
    assert_eq!(invalid.code, ExitCode::Usage);
}
