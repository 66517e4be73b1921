//! Tests that an object counts as missing, damaged or copied only if the service's answers prove it.

use super::*;

/// The answer to a HEAD request, with the headers that Azure's client requires.
fn head(status: u16, bytes: u64) -> Answer {
    let headers = vec![
        ("content-length", bytes.to_string()),
        ("etag", "\"1\"".to_owned()),
        ("last-modified", "Tue, 01 Dec 2026 00:00:00 GMT".to_owned()),
    ];
    (status, headers, String::new())
}

fn azure(script: &Script) -> ObjectStore {
    let variables = [
        ("AZURE_STORAGE_ACCOUNT_NAME", "account"),
        ("AZURE_STORAGE_ACCOUNT_KEY", "aHVudGVyMg=="),
    ];
    open("az://logs", &variables, script).unwrap()
}

#[tokio::test(start_paused = true)]
async fn an_answer_that_ignores_the_range_is_not_damage() {
    let store = s3(&Script::new([ok("<html>Please log in</html>")]));
    let found = store.get_range("a", 2..5).await.unwrap_err();
    assert_eq!(found.kind(), ErrorKind::Unexpected, "{found}");
}

#[tokio::test(start_paused = true)]
async fn the_page_of_a_proxy_does_not_show_that_an_object_exists() {
    let (status, mut headers, body) = head(200, 50);
    headers.push(("content-type", "text/html; charset=utf-8".to_owned()));
    let found = s3(&Script::new([(status, headers, body)])).size("a").await;
    assert_eq!(found.unwrap_err().kind(), ErrorKind::Unavailable);
}

#[tokio::test(start_paused = true)]
async fn a_size_is_missing_only_if_the_object_is() {
    let script = Script::new([head(200, 7)]);
    assert_eq!(s3(&script).size("a").await, Ok(7));
    assert_eq!(script.requests(), ["HEAD /logs/strom/a"]);
    for (code, kind) in [
        ("NoSuchKey", ErrorKind::NotFound),
        ("NoSuchBucket", ErrorKind::NoBucket),
        ("", ErrorKind::Unexpected),
    ] {
        let store = s3(&Script::new([head(404, 0), error(404, code)]));
        assert_eq!(store.size("a").await.unwrap_err().kind(), kind);
    }
    let written_meanwhile = Script::new([head(404, 0), ok("content")]);
    assert_eq!(s3(&written_meanwhile).size("a").await, Ok(7));
}

#[tokio::test(start_paused = true)]
async fn a_lost_upload_is_not_a_missing_object() {
    let script = Script::new([ok(BEGUN), ok(""), error(404, "NoSuchUpload"), head(404, 0)]);
    let mut upload = s3(&script).upload("a");
    upload.write(Bytes::from(vec![1; PART_BYTES])).await.unwrap();
    assert_eq!(upload.finish().await.unwrap_err().kind(), ErrorKind::Unexpected);
}

#[tokio::test(start_paused = true)]
async fn a_missing_blob_counts_as_deleted() {
    let script = Script::new([error(202, "BlobNotFound")]);
    assert_eq!(
        azure(&script)
            .delete(vec!["a".to_owned()], crate::DeletionReason::Requested)
            .await,
        Ok(())
    );
}

#[tokio::test(start_paused = true)]
async fn a_locked_object_is_tried_once() {
    let (in_azure, in_google) = (
        Script::new([error(202, "BlobImmutableDueToPolicy")]),
        Script::new([error(403, "RetentionPolicyNotMet")]),
    );
    let google = open("gs://logs", &[("GOOGLE_BEARER_TOKEN", "hunter2")], &in_google).unwrap();
    for (store, script) in [(azure(&in_azure), &in_azure), (google, &in_google)] {
        let found = store
            .delete(vec!["a".to_owned()], crate::DeletionReason::Requested)
            .await
            .unwrap_err();
        assert_eq!(found.kind(), ErrorKind::Locked, "{found}");
        assert_eq!(script.requests().len(), 1);
    }
    assert_eq!(in_google.requests(), ["DELETE /logs/a"]);
}

#[tokio::test(start_paused = true)]
async fn a_locked_object_does_not_hide_other_errors() {
    let script = Script::new([error(403, "RetentionPolicyNotMet"), error(403, "AccessDenied")]);
    let found = s3(&script)
        .delete(
            vec!["a".to_owned(), "b".to_owned()],
            crate::DeletionReason::Requested,
        )
        .await;
    assert_eq!(found.unwrap_err().kind(), ErrorKind::Denied);
}

#[tokio::test(start_paused = true)]
async fn the_option_for_object_lock_is_named() {
    let body = "<Error><Code>InvalidRequest</Code><Message>Content-MD5 OR x-amz-checksum- HTTP header is required \
                for Put Object requests with Object Lock parameters</Message></Error>";
    let store = s3(&Script::new([(400, Vec::new(), body.to_owned())]));
    let found = store.put("a", Bytes::new()).await.unwrap_err();
    assert_eq!(found.kind(), ErrorKind::Denied);
    assert!(
        found.to_string().contains("aws_checksum_algorithm=sha256"),
        "{found}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_fails_with_the_status_200_is_repeated() {
    let script = Script::new([error(200, "ServiceUnavailable"), ok(""), head(200, 7)]);
    let store = s3(&script);
    assert_eq!(store.copy(&store, "a", "b", 7).await, Ok(()));
    assert_eq!(
        script.requests(),
        ["PUT /logs/strom/b", "PUT /logs/strom/b", "HEAD /logs/strom/b"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_copy_must_have_the_expected_size() {
    for (heads, kind) in [
        (vec![head(404, 0)], ErrorKind::Unexpected),
        (vec![head(200, 5), head(200, 5)], ErrorKind::Damaged),
    ] {
        let store = s3(&Script::new([ok("")].into_iter().chain(heads)));
        let found = store.copy(&store, "a", "b", 7).await.unwrap_err();
        assert_eq!(found.kind(), kind, "{found}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_asynchronous_copy_is_awaited() {
    let pending = (
        202,
        vec![("x-ms-copy-status", "pending".to_owned())],
        String::new(),
    );
    let script = Script::new([pending, head(200, 0), head(200, 7)]);
    let store = azure(&script);
    assert_eq!(store.copy(&store, "a", "b", 7).await, Ok(()));
    assert_eq!(
        script.requests(),
        ["PUT /logs/b", "HEAD /logs/b", "HEAD /logs/a", "HEAD /logs/b"]
    );
}
