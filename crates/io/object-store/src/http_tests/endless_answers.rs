//! A service that sends more than it announces.

use futures::{StreamExt, stream};
use http_body::Frame;
use http_body_util::StreamBody;
use object_store::client::HttpResponseBody;

use super::*;

/// Announces 7 bytes, and repeats them for as long as they are read.
#[derive(Clone, Debug)]
struct Endless;

#[async_trait]
impl HttpService for Endless {
    async fn call(&self, _: HttpRequest) -> Result<HttpResponse, HttpError> {
        let frames = stream::iter(0..).map(|number| {
            assert!(number < 10, "the whole answer is read");
            Ok(Frame::data(Bytes::from_static(b"content")))
        });
        let response = http::Response::builder().header("content-length", 7);
        Ok(response
            .body(HttpResponseBody::new(StreamBody::new(frames)))
            .unwrap())
    }
}

#[tokio::test(start_paused = true)]
async fn an_answer_is_not_read_far_beyond_its_announced_size() {
    let found = s3(&Endless).get("a", 7).await.unwrap_err();
    assert_eq!(found.kind(), ErrorKind::Unavailable, "{found}");
    assert!(found.to_string().contains("14 of 7 bytes arrived"), "{found}");
}
