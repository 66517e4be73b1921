//! Random bytes after valid headers, and valid requests with a few changed bytes: the server always replies or closes
//! the connection.

use std::time::Duration;

use bytes::{Buf, Bytes};
use strom_cluster::raw::RawClient;
use strom_cluster::requests::*;
use strom_datadriven::Random;
use strom_kafka_codec::messages::{ApiVersionsRequest, MetadataRequest};
use strom_kafka_codec::{ApiKey, Request, encode_request_frame};

use crate::frames::{framed, header};
use crate::target::Target;

/// `len` bytes with values below `end`.
fn random_bytes(noise: &mut Random, len: usize, end: u64) -> Vec<u8> {
    (0..len)
        .map(|_| u8::try_from(noise.below(end)).unwrap())
        .collect()
}

/// Requests that may legitimately wait for records or members, or that have no reply (acks=0).
const PATIENT: [ApiKey; 4] = [
    ApiKey::Produce,
    ApiKey::Fetch,
    ApiKey::JoinGroup,
    ApiKey::SyncGroup,
];

#[tokio::test]
async fn random_bytes_in_every_api_and_version() {
    let mut target = Target::start().await;
    let mut noise = Random(20_260_929);
    let served = target
        .connect()
        .await
        .call(0, &ApiVersionsRequest::default())
        .await
        .api_keys;
    for api in served {
        let key = ApiKey::from_i16(api.api_key).unwrap();
        if key == ApiKey::UnregisterBroker {
            continue; // zeros ask in good order for the removal of broker 0
        }
        let mut frames = Vec::new();
        for version in api.min_version..=api.max_version {
            for len in [0, 1, 4, 17, 64, 300] {
                // Zeros, arbitrary bytes, or small numbers, which are more likely to be valid lengths.
                let end = [1, 256, 8][noise.index(3)];
                let body = random_bytes(&mut noise, len, end);
                frames.push(framed(&[&header(api.api_key, version), &[0, 1, b'c'], &body]));
            }
        }
        let bootstrap = target.cluster.bootstrap();
        target
            .survives(&format!("random bytes as {}", key.name()), async {
                for frame in frames {
                    let mut raw = RawClient::connect(&bootstrap).await;
                    raw.send_bytes(&frame).await;
                    if PATIENT.contains(&key) {
                        raw.hang_up().await;
                    }
                    raw.answer_within(Duration::from_secs(10)).await;
                }
            })
            .await;
    }
}

fn bytes_of<R: Request>(version: i16, request: &R) -> Bytes {
    let mut frame = encode_request_frame(7, version, Some("c"), request).unwrap();
    frame.copy_to_bytes(frame.remaining())
}

#[tokio::test]
async fn valid_requests_with_a_few_changed_bytes() {
    let mut target = Target::start().await;
    let mut noise = Random(7);
    create_topic(&mut target.known().await, "changed", 1, &[]).await;
    let requests = [
        bytes_of(
            PRODUCE,
            &produce_request("changed", 0, batch(&["x", "y", "z"]), -1),
        ),
        bytes_of(FETCH, &fetch_request("changed", 0, 0)),
        bytes_of(METADATA, &MetadataRequest::default()),
        bytes_of(LIST_OFFSETS, &list_offsets_request("changed", 0, -1)),
    ];
    for request in requests {
        let bootstrap = target.cluster.bootstrap();
        target
            .survives("250 requests with a few changed bytes", async {
                for _ in 0..250 {
                    let mut bytes = request.to_vec();
                    for _ in 0..=noise.below(3) {
                        // Change only bytes after the length and the API key.
                        let at = 6 + noise.index(bytes.len() - 6);
                        bytes[at] = u8::try_from(noise.below(256)).unwrap();
                    }
                    let mut raw = RawClient::connect(&bootstrap).await;
                    raw.send_bytes(&bytes).await;
                    // A request that waits ends when its client disconnects.
                    raw.hang_up().await;
                    raw.answer_within(Duration::from_secs(10)).await;
                }
            })
            .await;
    }
}
