//! Tests that slow transfers finish.

use futures::{StreamExt, stream};
use http_body::Frame;
use http_body_util::StreamBody;
use object_store::client::HttpResponseBody;
use tokio::time::sleep;

use super::*;

const MEGABYTE: usize = 1_000_000;
const DEADLINE: Duration = Duration::from_secs(60);

/// A proxy before a link that carries 1 MB/s. It takes a request's body at once. Its objects have 200 MB.
#[derive(Clone, Debug)]
struct SlowLink;

#[async_trait]
impl HttpService for SlowLink {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        sleep(Duration::from_micros(request.body().content_length() as u64)).await;
        let megabytes = if request.method() == http::Method::GET {
            200
        } else {
            0
        };
        let frames = stream::iter(0..megabytes).then(|_| async {
            sleep(Duration::from_secs(1)).await;
            Ok(Frame::data(Bytes::from(vec![0; MEGABYTE])))
        });
        let answer = http::Response::builder().header("etag", "\"1\"");
        let answer = answer.header("content-length", megabytes * MEGABYTE);
        Ok(answer
            .body(HttpResponseBody::new(StreamBody::new(frames)))
            .unwrap())
    }
}

fn store() -> ObjectStore {
    s3(&SlowLink).with_deadline(DEADLINE)
}

#[tokio::test(start_paused = true)]
async fn a_download_may_take_longer_than_the_deadline() {
    let store = store();
    assert_eq!(store.get("a", u64::MAX).await.unwrap().len(), 200 * MEGABYTE);
    assert_eq!(store.metrics().requests(RequestKind::Get), 1);
}

#[tokio::test(start_paused = true)]
async fn uploads_through_a_buffering_proxy_time_out_once() {
    let store = store();
    for name in ["a", "b", "c"] {
        store.put(name, vec![0; 28 * MEGABYTE].into()).await.unwrap();
    }
    assert_eq!(store.metrics().requests(RequestKind::Put), 4);
}
