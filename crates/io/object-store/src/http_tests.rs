//! Tests with services whose answers are scripted. They stay inside the process: there is no network.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use strom_locks::Mutex;
use tokio::time::Instant;

use crate::answers::CheckedConnector;
use crate::{Error, ErrorKind, ObjectStore, RequestKind, SettingsError};

mod endless_answers;
mod evidence;
mod parallel_parts;
mod settings;
mod slow_links;

/// Status, headers and body.
type Answer = (u16, Vec<(&'static str, String)>, String);

/// Gives its answers in turn, the last one again and again. Without any, connections are refused.
#[derive(Clone, Debug, Default)]
struct Script {
    answers: Arc<Mutex<VecDeque<Answer>>>,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Script {
    fn new(answers: impl IntoIterator<Item = Answer>) -> Self {
        let script = Script::default();
        script.answers.lock().extend(answers);
        script
    }

    fn requests(&self) -> Vec<String> {
        self.requests.lock().clone()
    }
}

#[async_trait]
impl HttpService for Script {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let target = request.uri().path_and_query().map(ToString::to_string);
        let shown = format!("{} {}", request.method(), target.unwrap_or_default());
        self.requests.lock().push(shown);
        let mut answers = self.answers.lock();
        let answer = if answers.len() > 1 {
            answers.pop_front()
        } else {
            answers.front().cloned()
        };
        let Some((status, headers, body)) = answer else {
            let refused = std::io::Error::from(std::io::ErrorKind::ConnectionRefused);
            return Err(HttpError::new(HttpErrorKind::Connect, refused));
        };
        let mut response = http::Response::builder().status(status);
        if !headers.iter().any(|(name, _)| *name == "content-length") {
            response = response.header("content-length", body.len());
        }
        for (name, value) in headers {
            response = response.header(name, value);
        }
        Ok(response.body(body.into()).unwrap())
    }
}

fn ok(body: &str) -> Answer {
    (200, vec![("etag", "\"1\"".to_owned())], body.to_owned())
}

fn error(status: u16, code: &str) -> Answer {
    let body = format!("<Error><Code>{code}</Code><Message>A message.</Message></Error>");
    (status, Vec::new(), body)
}

/// Leads all connections to one service.
#[derive(Debug)]
struct Connector(HttpClient);

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(self.0.clone())
    }
}

fn connector(service: &(impl HttpService + Clone)) -> CheckedConnector {
    CheckedConnector::new(Connector(HttpClient::new(service.clone())))
}

fn open(
    url: &str,
    variables: &[(&str, &str)],
    service: &(impl HttpService + Clone),
) -> Result<ObjectStore, SettingsError> {
    let variables = variables.iter();
    let variables = variables.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    ObjectStore::connect(url, &[], variables, connector(service))
}

fn s3(service: &(impl HttpService + Clone)) -> ObjectStore {
    let keys = [("AWS_ACCESS_KEY_ID", "key"), ("AWS_SECRET_ACCESS_KEY", "hunter2")];
    open("s3://logs/strom", &keys, service).unwrap()
}

#[tokio::test(start_paused = true)]
async fn errors_have_a_kind_and_a_remedy() {
    for (status, code, kind, hint) in [
        (404, "NoSuchKey", ErrorKind::NotFound, "a/b"),
        (404, "NoSuchBucket", ErrorKind::NoBucket, "logs"),
        (403, "AccessDenied", ErrorKind::Denied, "s3:GetObject"),
        (
            403,
            "InvalidAccessKeyId",
            ErrorKind::Denied,
            "access key does not exist",
        ),
        (
            400,
            "ExpiredToken",
            ErrorKind::Denied,
            "session token has expired",
        ),
        (403, "RequestTimeTooSkewed", ErrorKind::Denied, "clock"),
        (
            403,
            "Surprise",
            ErrorKind::Denied,
            "403 Forbidden Surprise A message.",
        ),
        (301, "PermanentRedirect", ErrorKind::Denied, "set aws_region to"),
        (507, "XMinioStorageFull", ErrorKind::Full, "XMinioStorageFull"),
        (403, "QuotaExceeded", ErrorKind::Full, "QuotaExceeded"),
        (400, "InvalidArgument", ErrorKind::Unexpected, "InvalidArgument"),
        (404, "", ErrorKind::Unexpected, "404"),
        (404, "NoSuchAccessPoint", ErrorKind::Unexpected, "404"),
        (400, "KMS.DisabledException", ErrorKind::Denied, "KMS key"),
        (404, "KMS.NotFoundException", ErrorKind::Denied, "KMS key"),
        (400, "KMS.ThrottlingException", ErrorKind::Unavailable, "KMS"),
        (416, "InvalidRange", ErrorKind::Damaged, "InvalidRange"),
        (403, "InvalidObjectState", ErrorKind::Archived, "a/b is archived"),
        (409, "BlobArchived", ErrorKind::Archived, "Restore it"),
        (503, "SlowDown", ErrorKind::Unavailable, "SlowDown"),
        (400, "RequestTimeout", ErrorKind::Unavailable, "RequestTimeout"),
    ] {
        let script = Script::new([error(status, code)]);
        let found = s3(&script).get("a/b", 10).await.unwrap_err();
        assert_eq!(found.kind(), kind, "{status} {code}: {found}");
        assert!(found.to_string().contains(hint), "{found}");
        let attempts = script.requests();
        assert_eq!(attempts.len() > 1, kind == ErrorKind::Unavailable, "{attempts:?}");
        assert_eq!(attempts[0], "GET /logs/strom/a/b");
    }
}

#[tokio::test]
async fn credentials_of_a_workload_identity_are_renewed_when_they_expire() {
    let token = tempfile::NamedTempFile::new().unwrap();
    let identity = [
        ("AWS_WEB_IDENTITY_TOKEN_FILE", token.path().to_str().unwrap()),
        ("AWS_ROLE_ARN", "arn:aws:iam::1:role/strom"),
    ];
    for (year, is_renewed) in [(2000, true), (2200, false)] {
        // This is also the content of the object.
        let script = Script::new([ok(&format!(
            "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
             <AccessKeyId>a</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>\
             <Expiration>{year}-01-01T00:00:00Z</Expiration>\
             </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>"
        ))]);
        let store = open("s3://logs/strom", &identity, &script).unwrap();
        store.get("a", 1_000).await.unwrap();
        let before = script.requests().len();
        store.get("a", 1_000).await.unwrap();
        let later = script.requests().split_off(before);
        let renewed = later
            .iter()
            .any(|request| request.contains("AssumeRoleWithWebIdentity"));
        assert_eq!(renewed, is_renewed, "{later:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_right_region_is_named() {
    let mut answer = error(400, "AuthorizationHeaderMalformed");
    answer.1.push(("x-amz-bucket-region", "eu-west-1".to_owned()));
    let found = s3(&Script::new([answer]))
        .put("a", Bytes::new())
        .await
        .unwrap_err();
    assert!(
        found.to_string().contains("set aws_region to eu-west-1"),
        "{found}"
    );
}

#[tokio::test(start_paused = true)]
async fn temporary_errors_are_retried_until_the_deadline() {
    let script = Script::new([error(503, "SlowDown"), error(500, "InternalError"), ok("content")]);
    let store = s3(&script);
    assert_eq!(store.get("a", 7).await.unwrap(), "content");
    let metrics = store.metrics();
    assert_eq!(metrics.requests(RequestKind::Get), 3);
    assert_eq!(metrics.errors(RequestKind::Get, ErrorKind::Unavailable), 2);
    assert_eq!(metrics.bytes(RequestKind::Get), 7);

    let store = s3(&Script::default()).with_deadline(Duration::from_secs(30));
    let start = Instant::now();
    let found = store.get("a", 7).await.unwrap_err();
    assert_eq!(found.kind(), ErrorKind::Unavailable);
    assert!(found.to_string().contains("connection refused"), "{found}");
    assert_eq!(start.elapsed().as_secs(), 30);
    assert!((5..15).contains(&store.metrics().requests(RequestKind::Get)));
}

#[tokio::test(start_paused = true)]
async fn an_incomplete_answer_is_retried() {
    let cut = (200, vec![("content-length", "7".to_owned())], "cont".to_owned());
    let script = Script::new([cut, ok("content")]);
    assert_eq!(s3(&script).get("a", 7).await.unwrap(), "content");
    assert_eq!(script.requests().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_large_object_is_not_read() {
    let huge = (200, vec![("content-length", u64::MAX.to_string())], String::new());
    let found = s3(&Script::new([huge])).get("a", 7).await.unwrap_err();
    let (name, bytes, bytes_max) = ("a".to_owned(), u64::MAX, 7);
    assert_eq!(
        found,
        Error::TooLarge {
            name,
            bytes,
            bytes_max
        }
    );
}

#[tokio::test(start_paused = true)]
async fn missing_credentials_are_reported_soon() {
    let script = Script::new([error(404, "")]);
    // The name stands for the address where machines of AWS get credentials.
    let variables = [("AWS_METADATA_ENDPOINT", "http://credentials.test")];
    let store = open("s3://logs", &variables, &script).unwrap();
    let found = store.get("a", 7).await.unwrap_err();
    assert_eq!(found.kind(), ErrorKind::Denied);
    assert!(
        found.to_string().contains("cannot get credentials: 404"),
        "{found}"
    );
    assert_eq!(script.requests(), ["PUT /latest/api/token"; 3]);
}

#[tokio::test(start_paused = true)]
async fn incomplete_credentials_are_refused_at_the_start() {
    let variables = [("AWS_ACCESS_KEY_ID", "key")];
    let found = open("s3://logs", &variables, &Script::default()).unwrap_err();
    let text = found.to_string();
    assert!(
        text.contains("strom.object.store.url: cannot use s3://logs: Missing SecretAccessKey"),
        "{text}"
    );
}

#[tokio::test(start_paused = true)]
async fn listings_continue_where_they_were() {
    let page = |name: &str, next: &str| {
        let object = format!(
            "<Contents><Key>strom/a/{name}</Key><Size>5</Size><LastModified>2026-12-01T00:00:00.000Z</LastModified></Contents>"
        );
        ok(&format!("<ListBucketResult>{object}{next}</ListBucketResult>"))
    };
    let more = "<NextContinuationToken>token</NextContinuationToken>";
    let script = Script::new([page("1", more), error(503, "SlowDown"), page("2", "")]);
    let mut listing = s3(&script).list("a");
    let mut names = Vec::new();
    while let Some(objects) = listing.next_page().await.unwrap() {
        names.extend(
            objects
                .into_iter()
                .map(|object| (object.name, object.bytes, object.modified.0)),
        );
    }
    let modified = 1_796_083_200_000;
    assert_eq!(
        names,
        [("a/1".to_owned(), 5, modified), ("a/2".to_owned(), 5, modified)]
    );
    assert_eq!(
        script.requests(),
        [
            "GET /logs?list-type=2&prefix=strom%2Fa%2F",
            "GET /logs?continuation-token=token&list-type=2&prefix=strom%2Fa%2F",
            "GET /logs?continuation-token=token&list-type=2&prefix=strom%2Fa%2F"
        ]
    );

    for (answer, kind) in [
        ("<html>Maintenance</html>", ErrorKind::Unavailable),
        (
            "<ListBucketResult><Contents></ListBucketResult>",
            ErrorKind::Unexpected,
        ),
    ] {
        let found = s3(&Script::new([ok(answer)])).list("a").next_page().await;
        assert_eq!(found.unwrap_err().kind(), kind, "{answer}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_listing_starts_after_a_name_whether_or_not_the_service_can() {
    let objects = ["1", "2"].map(|name| {
        let modified = "<LastModified>2026-12-01T00:00:00.000Z</LastModified>";
        format!("<Contents><Key>strom/a/{name}</Key><Size>5</Size>{modified}</Contents>")
    });
    let keys = [("AWS_ACCESS_KEY_ID", "key"), ("AWS_SECRET_ACCESS_KEY", "hunter2")];
    for (url, can_seek) in [("s3://logs/strom", true), ("s3://logs--az1--x-s3/strom", false)] {
        let script = Script::new([ok(&format!(
            "<ListBucketResult>{}</ListBucketResult>",
            objects.concat()
        ))]);
        let mut listing = open(url, &keys, &script).unwrap().list_after("a", "a/1");
        let page = listing.next_page().await.unwrap().unwrap();
        assert_eq!((page.len(), page[0].name.as_str()), (1, "a/2"));
        assert_eq!(
            script.requests()[0].contains("start-after=strom%2Fa%2F1"),
            can_seek
        );
    }
}

const BEGUN: &str = "<InitiateMultipartUploadResult><UploadId>7</UploadId></InitiateMultipartUploadResult>";
const PART_BYTES: usize = 32 * 1024 * 1024;

#[tokio::test(start_paused = true)]
async fn an_upload_survives_the_loss_of_its_last_answer() {
    let size = PART_BYTES + 1;
    let head = (200, vec![("content-length", size.to_string())], String::new());
    // S3 hides this error behind the status 200.
    let hidden = ok("<Error><Code>InternalError</Code><Message>Try again.</Message></Error>");
    let script = Script::new([
        ok(BEGUN),
        ok(""),
        ok(""),
        hidden,
        error(404, "NoSuchUpload"),
        head,
    ]);
    let mut upload = s3(&script).upload("a");
    upload.write(Bytes::from(vec![1; size])).await.unwrap();
    assert_eq!(upload.finish().await.unwrap(), size as u64);
    assert_eq!(
        script.requests(),
        [
            "POST /logs/strom/a?uploads=",
            "PUT /logs/strom/a?partNumber=1&uploadId=7",
            "PUT /logs/strom/a?partNumber=2&uploadId=7",
            "POST /logs/strom/a?uploadId=7",
            "POST /logs/strom/a?uploadId=7",
            "HEAD /logs/strom/a"
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn a_dropped_upload_is_aborted() {
    let script = Script::new([ok(BEGUN), error(403, "AccessDenied"), ok("")]);
    let mut upload = s3(&script).upload("a");
    upload.write(Bytes::from(vec![1; PART_BYTES])).await.unwrap();
    let found = upload.write(Bytes::from(vec![1; PART_BYTES])).await.unwrap_err();
    assert_eq!(found.kind(), ErrorKind::Denied);
    drop(upload);
    let deadline = Instant::now() + Duration::from_secs(10);
    while script.requests().len() < 3 {
        assert!(Instant::now() < deadline, "{:?}", script.requests());
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(script.requests()[2], "DELETE /logs/strom/a?uploadId=7");
}

#[tokio::test(start_paused = true)]
async fn google_and_azure_report_errors_too() {
    let google = [("GOOGLE_BEARER_TOKEN", "hunter2")];
    let azure = [
        ("AZURE_STORAGE_ACCOUNT_NAME", "account"),
        ("AZURE_STORAGE_ACCOUNT_KEY", "aHVudGVyMg=="),
    ];
    for (url, variables, status, code, kind, hint) in [
        (
            "gs://logs",
            &google[..],
            404,
            "NoSuchBucket",
            ErrorKind::NoBucket,
            "logs",
        ),
        (
            "gs://logs",
            &google[..],
            404,
            "NoSuchKey",
            ErrorKind::NotFound,
            "a/b",
        ),
        (
            "az://logs",
            &azure[..],
            404,
            "ContainerNotFound",
            ErrorKind::NoBucket,
            "logs",
        ),
        (
            "az://logs",
            &azure[..],
            404,
            "BlobNotFound",
            ErrorKind::NotFound,
            "a/b",
        ),
        (
            "az://logs",
            &azure[..],
            403,
            "AuthorizationPermissionMismatch",
            ErrorKind::Denied,
            "Storage Blob Data Contributor",
        ),
    ] {
        let store = open(url, variables, &Script::new([error(status, code)])).unwrap();
        let found = store.get("a/b", 10).await.unwrap_err();
        assert_eq!(found.kind(), kind, "{url} {code}: {found}");
        assert!(found.to_string().contains(hint), "{found}");
        assert!(!format!("{store:?} {found:?}").contains("hunter2"));
    }
}
