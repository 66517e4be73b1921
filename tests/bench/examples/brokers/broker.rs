//! One simulated broker. It has its own connections, and a real broker's metadata watch and pings.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use strom_grpc_client::{
    ControllerClient, HeartbeatAnswer, LinkMonitor, MetadataCache, MetadataWatcher, Peers, RetrySafety,
};
use strom_locks::Mutex;
use strom_metadata::{Image, LINKS_LEVEL, SUPPORTED_FEATURES};
use strom_proto::v1;
use strom_replication::LeaseTimes;
use strom_tasks::{Clock, Shutdown, random_id};
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;

use crate::period::Period;
use crate::restore_points::Participant;
use crate::{Error, STEP_MAX};

/// Without short leases, a broker sends this number of heartbeats in each session timeout.
const HEARTBEATS_PER_SESSION: u32 = 6;
static CLOCK: Clock = Clock::system();

pub(crate) struct SimulatedBroker {
    pub(crate) metadata: MetadataCache,
    controller: ControllerClient,
    registration: v1::RegisterBrokerRequest,
    epoch: i64,
}

impl SimulatedBroker {
    /// Registers the broker, and starts its watch and its pings. `empty` is the metadata before the first broker.
    pub(crate) async fn start(
        id: i32,
        endpoint: String,
        controllers: &[String],
        empty: &Image,
    ) -> Result<Self, Error> {
        let controller = ControllerClient::new(Peers::new(), controllers.to_vec());
        let registration = v1::RegisterBrokerRequest {
            cluster_id: empty.cluster_id().to_owned(),
            broker_id: id,
            incarnation: Bytes::copy_from_slice(random_id().as_bytes()),
            endpoint,
            directories: vec![v1::LogDirectory {
                directory_id: Bytes::copy_from_slice(random_id().as_bytes()),
                online: true,
                ..Default::default()
            }],
            previous_clean_epoch: -1,
            features: Some(SUPPORTED_FEATURES.to_proto()),
            ..Default::default()
        };
        let call = controller.call(
            STEP_MAX,
            RetrySafety::Idempotent,
            registration.clone(),
            |mut stub, request| async move { stub.register_broker(request).await },
        );
        let epoch = call.await?.broker_epoch;
        let (watcher, metadata) = MetadataWatcher::new(controller.clone(), format!("broker {id}"));
        tokio::spawn(watcher.run(Shutdown::new()));
        // The monitor knows no brokers, so it pings only the controllers. Pings between 200 brokers would need 80,000
        // sockets in this process, and cost the controllers nothing.
        let pinged = Peers::new();
        ControllerClient::new(pinged.clone(), controllers.to_vec()).follow(empty);
        tokio::spawn(LinkMonitor::new(pinged, CLOCK.clone(), false).run(Shutdown::new()));
        Ok(SimulatedBroker {
            metadata,
            controller,
            registration,
            epoch,
        })
    }

    /// Returns only after an error. A new active controller is one, because the figures would mix two controllers.
    pub(crate) async fn run(self, period: Arc<Mutex<Period>>) -> Result<(), Error> {
        let participant = Participant {
            id: self.registration.broker_id,
            epoch: self.epoch,
            controller: &self.controller,
            metadata: &self.metadata,
            period: &period,
        };
        let Err(error) = tokio::select! {
            failed = self.send_heartbeats(&period) => failed,
            failed = participant.run() => failed,
        };
        Err(format!("broker {}: {error}", participant.id).into())
    }

    async fn send_heartbeats(&self, period: &Mutex<Period>) -> Result<!, Error> {
        let (sender, requests) = mpsc::channel(1);
        sender.send(self.heartbeat()).await?;
        let mut stub = self.controller.stub()?;
        let opened = stub.broker_heartbeat(ReceiverStream::new(requests)).await?;
        let mut replies = opened.into_inner();
        loop {
            let reply = replies.message().await?;
            let reply = reply.ok_or("the controller has ended the heartbeats")?;
            let session = match HeartbeatAnswer::new(&reply, None) {
                HeartbeatAnswer::Counted(session) => session,
                refusal => return Err(format!("a heartbeat was refused: {refusal:?}").into()),
            };
            let round_trip = CLOCK.mono().since(session.sent_at);
            self.metadata.set_committed(session.committed);
            period.lock().heartbeats.push(round_trip);
            period.lock().fenced += u64::from(session.fenced);
            let interval = self.heartbeat_interval(session.fenced, session.timeout);
            sleep(interval.saturating_sub(round_trip)).await;
            sender.send(self.heartbeat()).await?;
        }
    }

    fn heartbeat_interval(&self, is_fenced: bool, session_timeout: Duration) -> Duration {
        match is_fenced || self.metadata.peek().feature_level() >= LINKS_LEVEL {
            true => LeaseTimes::DEFAULT.interval(),
            false => session_timeout / HEARTBEATS_PER_SESSION,
        }
    }

    fn heartbeat(&self) -> v1::BrokerHeartbeatRequest {
        let own = &self.registration;
        v1::BrokerHeartbeatRequest {
            broker_id: own.broker_id,
            broker_epoch: self.epoch,
            sent_at: CLOCK.mono().0,
            metadata_offset: self.metadata.applied().get(),
            features: own.features,
            directories: own.directories.clone(),
            cluster_id: own.cluster_id.clone(),
            position: self.metadata.peek().position().map(Into::into),
            wall_ms: Some(CLOCK.wall().0),
            endpoint: own.endpoint.clone(),
            ..Default::default()
        }
    }
}
