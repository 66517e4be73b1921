//! The first two stages of a metadata change: the broker closes the partitions that it has lost, and lets planned leader
//! changes wait for the last records. They are ahead of the replicas, so that opening logs does not delay the lease.

use std::collections::BTreeMap;
use std::future::pending;
use std::time::Duration;

use futures::future::join_all;
use strom_broker_core::broker::Broker;
use strom_broker_core::lease::is_planned;
use strom_grpc_client::{MetadataChange, Peers};
use strom_metadata::{Image, LeaderChange};
use strom_proto::v1;
use strom_proto::v1::broker_control_client::BrokerControlClient;
use strom_replication::Event;
use strom_tasks::Shutdown;
use strom_types::{BrokerId, MetadataOffset};
use tokio::sync::mpsc;
use tokio::task::coop::consume_budget;
use tokio::time::{Instant, sleep, timeout_at};
use tracing::{debug, warn};

/// How long a former leader sends its last records, and how long the other replicas wait for that.
const SEND_MAX: Duration = Duration::from_secs(2);
const RELEASE_MAX: Duration = Duration::from_millis(2200);
const SEND_CHECK: Duration = Duration::from_millis(1);

/// A change, and the time at which this broker closed the partitions that it lost in it.
type Handover = (MetadataChange, Instant);

pub(crate) struct Handovers {
    pub broker: Broker,
    pub peers: Peers,
    pub to_apply: mpsc::UnboundedSender<MetadataChange>,
}

impl Handovers {
    pub(crate) async fn run(self, received: mpsc::UnboundedReceiver<MetadataChange>, stop: Shutdown) {
        let (to_hand_over, closed) = mpsc::unbounded_channel();
        tokio::select! {
            () = stop.cancelled() => {}
            () = self.close_partitions(received, to_hand_over) => {}
            () = self.pass_on_changes(closed) => {}
        }
    }

    /// Waits for no other node and no disk, because the lease of all partitions depends on it.
    async fn close_partitions(
        &self,
        mut received: mpsc::UnboundedReceiver<MetadataChange>,
        to_hand_over: mpsc::UnboundedSender<Handover>,
    ) {
        let mut progress = self.broker.metadata().changes();
        let mut last = MetadataOffset(0);
        loop {
            tokio::select! {
                biased;
                change = received.recv() => {
                    let Some(change) = change else { return };
                    self.resign(&change).await;
                    last = change.image.index;
                    self.close_up_to(last);
                    if to_hand_over.send((change, Instant::now())).is_err() {
                        return;
                    }
                }
                // Entries without records change only the index. It is read first, since later changes have a higher one.
                Ok(()) = progress.changed() => {
                    let index = self.broker.metadata().applied();
                    if self.broker.metadata().peek().index <= last {
                        self.close_up_to(index);
                    }
                }
            }
        }
    }

    async fn resign(&self, change: &MetadataChange) {
        let (own, lease) = (self.broker.id(), self.broker.context().lease());
        lease.update(|exchange| exchange.follow(own, change));
        for ended in change
            .delta
            .leader_changes
            .iter()
            .filter(|ended| ended.from == own)
        {
            self.broker.partitions().resign(ended);
            consume_budget().await;
        }
    }

    fn close_up_to(&self, index: MetadataOffset) {
        self.broker
            .context()
            .lease()
            .update_grants(|grants| grants.closed(index));
    }

    async fn pass_on_changes(&self, mut closed: mpsc::UnboundedReceiver<Handover>) {
        while let Some((change, closed_at)) = closed.recv().await {
            self.hand_over(&change, closed_at).await;
            if self.to_apply.send(change).is_err() {
                return;
            }
        }
    }

    /// The deadlines count from `closed_at`, so the waits of several changes do not add up.
    async fn hand_over(&self, change: &MetadataChange, closed_at: Instant) {
        let image = &change.image;
        let mut by_leader = BTreeMap::<BrokerId, Vec<LeaderChange>>::new();
        for ended in &change.delta.leader_changes {
            by_leader.entry(ended.from).or_default().push(*ended);
        }
        let lost = by_leader.remove(&self.broker.id()).unwrap_or_default();
        if timeout_at(closed_at + SEND_MAX, self.send_last_records(image, &lost))
            .await
            .is_err()
        {
            warn!("the next leaders lack records of this broker; records with acks=1 may be lost");
        }
        self.broker.context().lease().released().send_replace(image.index);
        let (others, deadline) = (by_leader.into_iter(), closed_at + RELEASE_MAX);
        join_all(others.map(|(leader, ended)| self.await_release(image, leader, ended, deadline))).await;
    }

    async fn send_last_records(&self, image: &Image, lost: &[LeaderChange]) {
        for ended in lost.iter().filter(|ended| is_planned(image, ended)) {
            let both = self
                .broker
                .partitions()
                .get(ended.key)
                .zip(image.partition(ended.key));
            while both.as_ref().is_some_and(|(partition, state)| {
                !partition.as_leader().has_sent_all(ended.epoch, &state.isr)
            }) {
                sleep(SEND_CHECK).await;
            }
            consume_budget().await;
        }
    }

    /// Until then, the replicas on this broker follow the former leader.
    async fn await_release(
        &self,
        image: &Image,
        leader: BrokerId,
        mut ended: Vec<LeaderChange>,
        deadline: Instant,
    ) {
        ended.retain(|ended| is_planned(image, ended) && self.broker.partitions().get(ended.key).is_some());
        let Some(leader) = image.broker(leader).filter(|_| !ended.is_empty()) else {
            return;
        };
        let request = v1::AwaitReleaseRequest {
            cluster_id: image.cluster_id().to_owned(),
            broker_id: leader.id.get(),
            broker_epoch: leader.epoch.get(),
            metadata_offset: image.index.get(),
        };
        let call = async {
            let transport = self
                .peers
                .control(leader.id, &leader.endpoint)
                .map_err(|error| error.to_string())?;
            let reply = BrokerControlClient::new(transport).await_release(request).await;
            reply.map_err(|status| status.message().to_owned())
        };
        let outcome = tokio::select! {
            outcome = timeout_at(deadline, call) => outcome.unwrap_or_else(|_| Err("timed out".to_owned())),
            () = self.await_demotion(leader.id) => Err("it is demoted".to_owned()),
        };
        if let Err(reason) = outcome {
            return debug!(broker = %leader.id, reason, "a former leader has not released its partitions");
        }
        for LeaderChange { key, epoch, .. } in ended {
            if let Some(partition) = self.broker.partitions().get(key) {
                partition.step(Event::Released { epoch });
            }
            consume_budget().await;
        }
    }

    /// The change that replaces a slow broker must not queue behind a wait for that broker.
    async fn await_demotion(&self, id: BrokerId) {
        let metadata = self.broker.metadata();
        let mut changes = metadata.changes();
        while !metadata.peek().broker(id).is_some_and(|broker| broker.demoted) {
            if changes.changed().await.is_err() {
                return pending().await;
            }
        }
    }
}
