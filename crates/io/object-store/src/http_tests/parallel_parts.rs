//! Uploads that send several parts at a time.

use tokio::time::sleep;

use super::*;

const COMPLETED: &str = "<CompleteMultipartUploadResult><ETag>all</ETag></CompleteMultipartUploadResult>";

/// Answers earlier parts later.
#[derive(Clone, Debug, Default)]
struct SlowParts(Arc<Mutex<PartCounts>>);

#[derive(Debug, Default)]
struct PartCounts {
    in_flight: usize,
    in_flight_max: usize,
    /// The body of the last request that has completed an upload.
    completion: String,
}

#[async_trait]
impl HttpService for SlowParts {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let query = request.uri().query().unwrap_or_default().to_owned();
        let (mut response, mut body) = (http::Response::builder(), "");
        if let Some(rest) = query.strip_prefix("partNumber=") {
            let number: u64 = rest.split('&').next().unwrap().parse().unwrap();
            {
                let mut counts = self.0.lock();
                counts.in_flight += 1;
                counts.in_flight_max = counts.in_flight_max.max(counts.in_flight);
            }
            sleep(Duration::from_secs(10 - number)).await;
            self.0.lock().in_flight -= 1;
            response = response.header("etag", format!("tag{number}"));
        } else if query.starts_with("uploads") {
            body = BEGUN;
        } else {
            let content = request.body().as_bytes().unwrap();
            self.0.lock().completion = String::from_utf8_lossy(content).into_owned();
            body = COMPLETED;
        }
        let response = response.header("content-length", body.len());
        Ok(response.body(body.to_owned().into()).unwrap())
    }
}

fn store(service: &SlowParts, shared_parts: usize) -> ObjectStore {
    let variables = [
        ("AWS_ACCESS_KEY_ID", "key"),
        ("AWS_SECRET_ACCESS_KEY", "hunter2"),
        ("AWS_UNSIGNED_PAYLOAD", "true"),
    ];
    let store = open("s3://logs/strom", &variables, service);
    store.unwrap().with_parallel_parts(shared_parts * PART_BYTES)
}

async fn upload_five_parts(store: &ObjectStore, name: &str) {
    let (mut upload, part) = (store.upload(name), Bytes::from(vec![0; PART_BYTES]));
    for _ in 0..5 {
        upload.write(part.clone()).await.unwrap();
    }
    assert_eq!(upload.finish().await.unwrap(), 5 * PART_BYTES as u64);
}

#[tokio::test(start_paused = true)]
async fn parts_overtake_each_other_and_keep_their_order_in_the_object() {
    for shared_parts in [0, 2] {
        let service = SlowParts::default();
        upload_five_parts(&store(&service, shared_parts), "a").await;
        let counts = service.0.lock();
        assert_eq!(counts.in_flight_max, 1 + shared_parts);
        let positions =
            [1, 2, 3, 4, 5].map(|number| counts.completion.find(&format!("tag{number}")).unwrap());
        assert!(positions.is_sorted(), "{}", counts.completion);
    }
}

#[tokio::test(start_paused = true)]
async fn all_uploads_share_the_memory_for_further_parts() {
    let service = SlowParts::default();
    let store = store(&service, 2);
    let clone = store.with_deadline(Duration::from_secs(600));
    tokio::join!(upload_five_parts(&store, "a"), upload_five_parts(&clone, "b"));
    assert_eq!(service.0.lock().in_flight_max, 4);
}

#[tokio::test(start_paused = true)]
async fn an_object_with_a_failed_part_is_never_completed() {
    let script = Script::new([ok(BEGUN), error(403, "AccessDenied"), ok("")]);
    let mut upload = s3(&script).with_parallel_parts(PART_BYTES).upload("a");
    upload.write(Bytes::from(vec![0; PART_BYTES + 1])).await.unwrap();
    assert_eq!(upload.finish().await.unwrap_err().kind(), ErrorKind::Denied);
    assert!(
        !script
            .requests()
            .contains(&"POST /logs/strom/a?uploadId=7".to_owned())
    );
}
