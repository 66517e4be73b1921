//! Tests of the `Security` service.

use strom_grpc_client::{CallError, RetrySafety};
use strom_metadata::SUPPORTED_FEATURES;
use strom_proto::v1;
use strom_types::{ErrorCode, MetadataOffset};
use uuid::Uuid;

use super::{LIMIT, Node, eventually};

async fn share(node: &Node, gateway: Uuid) -> Result<Vec<f64>, CallError> {
    let request = v1::ShareQuotasRequest {
        gateway_id: bytes::Bytes::copy_from_slice(gateway.as_bytes()),
        uses: vec![v1::QuotaUse {
            key: "producer_byte_rate".into(),
            user: "alice".into(),
            used: 0.5,
            limited: true,
            ..Default::default()
        }],
    };
    let call = node.client.call_security(
        LIMIT,
        RetrySafety::Idempotent,
        request,
        |mut stub, request| async move { stub.share_quotas(request).await },
    );
    call.await.map(|reply| reply.shares)
}

#[tokio::test]
async fn acls_and_tokens_reach_watchers() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Node::start(dir.path());
    let request = v1::CreateAclsRequest {
        acls: vec![v1::AclBinding {
            resource_type: 2,
            resource_name: "t".into(),
            pattern_type: 3,
            principal: "User:alice".into(),
            host: "*".into(),
            operation: 3,
            permission: 3,
        }],
    };
    let call = node.client.call_security(
        LIMIT,
        RetrySafety::Idempotent,
        request,
        |mut stub, request| async move { stub.create_acls(request).await },
    );
    let created = call.await.expect("creates");
    assert_eq!(created.results, [v1::CreateAclResult { error: None }]);

    let request = v1::CreateDelegationTokenRequest {
        owner: "User:alice".into(),
        requester: "User:alice".into(),
        lifetimes: Some(v1::DelegationTokenLifetimes {
            max_ms: 600_000,
            renew_ms: 500_000,
        }),
        ..Default::default()
    };
    let call = node.client.call_security(
        LIMIT,
        RetrySafety::Once,
        request,
        |mut stub, request| async move { stub.create_delegation_token(request).await },
    );
    let made = call.await.expect("creates");
    let token = made.token.expect("a token");
    assert_eq!(token.expires_ms, token.issued_ms + 500_000);
    assert!(
        node.metadata
            .wait_for(MetadataOffset(made.metadata_offset), LIMIT)
            .await
    );
    let image = node.metadata.image();
    assert_eq!(image.access_rules().len(), 1);
    assert!(image.delegation_token(&token.token_id).is_some());
    node.stop().await;
}

#[tokio::test]
async fn registered_gateways_share_quotas() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Node::start(dir.path());
    eventually("a leader", || node.probes.ready().ok()).await;
    let id = Uuid::new_v4();
    let unknown = share(&node, id).await.expect_err("not registered");
    assert_eq!(unknown.code(), ErrorCode::InvalidRequest);
    let (requests, stream) = tokio::sync::mpsc::channel(1);
    let stream = tokio_stream::wrappers::ReceiverStream::new(stream);
    let mut stub = node.client.stub().expect("a stub");
    let mut replies = stub.register_gateway(stream).await.expect("opens").into_inner();
    let registration = v1::RegisterGatewayRequest {
        gateway_id: bytes::Bytes::copy_from_slice(id.as_bytes()),
        features: Some(SUPPORTED_FEATURES.to_proto()),
        ..Default::default()
    };
    requests.send(registration).await.expect("open");
    replies.message().await.expect("open").expect("registered");
    // A new leader assigns no shares until it knows all gateways.
    let deadline = tokio::time::Instant::now() + LIMIT;
    let shares = loop {
        let shares = share(&node, id).await.expect("registered");
        if !shares.is_empty() {
            break shares;
        }
        assert!(tokio::time::Instant::now() < deadline, "no shares");
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    };
    assert_eq!(shares, [1.0], "it is the only one");
    node.stop().await;
}
