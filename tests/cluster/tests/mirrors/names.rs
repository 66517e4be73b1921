//! A client cannot create an ordinary topic with the name of one in the source cluster.

use super::*;

/// A cluster whose mirror selects all names.
async fn reserving_target(source: &Cluster, folder: &TempDir) -> Cluster {
    let mut target = target(source, folder).await;
    target.allow_log("mirror");
    let mut new = RawClient::connect(&target.bootstrap()).await;
    let request = AlterMirrorRequest {
        mirror: MIRROR.into(),
        action: CREATE,
        topics: vec![".*".into()],
        timeout_ms: 10_000,
        ..Default::default()
    };
    assert_eq!(new.call(0, &request).await.error_code, NONE);
    wait_copied(source, &target).await;
    target
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_is_created_only_if_the_source_lacks_it() {
    let (source, folder) = (source().await, TempDir::new().unwrap());
    let target = reserving_target(&source, &folder).await;
    let mut new = RawClient::connect(&target.bootstrap()).await;
    let mut old = RawClient::connect(&source.bootstrap()).await;
    create_topic(&mut old, "payments", 1, &[]).await;
    let created = try_create_topic(&mut new, "payments", 1, &[]).await;
    assert_eq!(created, Err(TOPIC_ALREADY_EXISTS));
    create_topic(&mut new, "refunds", 1, &[]).await;

    let described = new.call(0, &DescribeMirrorsRequest::default()).await;
    let copies = described.mirrors[0].mirror_topics.iter();
    assert_eq!(
        Vec::from_iter(copies.map(|copy| copy.topic.as_str())),
        [TOPIC, "payments"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_that_waits_for_the_source_is_reported_and_released_by_a_failover() {
    let (source, folder) = (source().await, TempDir::new().unwrap());
    let target = reserving_target(&source, &folder).await;
    fs::remove_file(folder.path().join(format!("{MIRROR}.properties"))).unwrap();
    let mut new = RawClient::connect(&target.bootstrap()).await;
    let created = try_create_topic(&mut new, "refunds", 1, &[]).await;
    assert_eq!(created, Err(REQUEST_TIMED_OUT));
    until("the mirror names the topic", || async {
        let mut raw = RawClient::connect(&target.bootstrap()).await;
        let described = raw.call(0, &DescribeMirrorsRequest::default()).await;
        let mut problems = described.mirrors.into_iter().next()?.problems.into_iter();
        problems.find(|problem| problem.subject.as_str() == "refunds")
    })
    .await;

    assert_eq!(alter(&target, FAIL_OVER).await, NONE);
    create_topic(&mut new, "refunds", 1, &[]).await;
}
