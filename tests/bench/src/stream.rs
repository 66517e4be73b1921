//! A stream from the model's gateway to a broker.

use strom_grpc_client::Peers;
use strom_proto::splice::{self, SplicedSender};
use strom_proto::v1::{ProduceHead, ProduceReplyHead};
use strom_types::BrokerId;
use tonic::metadata::MetadataMap;

use crate::Error;

const QUEUE_BYTES: u32 = 32 * 1024 * 1024;
const REPLY_BYTES_MAX: usize = 1024 * 1024;

/// Opens a stream. Calls `on_reply` for each reply, in order.
pub(crate) async fn open(
    broker: &str,
    path: &'static str,
    mut on_reply: impl FnMut(ProduceReplyHead) + Send + 'static,
) -> Result<SplicedSender<ProduceHead>, Error> {
    let transport = Peers::new().data(BrokerId(0), broker)?;
    let (sender, body) = splice::channel(QUEUE_BYTES);
    let mut replies = splice::open(transport, path, MetadataMap::new(), body, REPLY_BYTES_MAX).await?;
    tokio::spawn(async move {
        while let Some(Ok(reply)) = replies.next().await {
            on_reply(reply.head);
        }
    });
    Ok(sender)
}
