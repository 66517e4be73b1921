//! ReportStatus and DescribeNodes: the active controller keeps the reports of brokers and gateways in memory.
//! Only their losses are stored in the metadata log.

use std::mem::take;
use std::net::{IpAddr, SocketAddr};

use strom_config::{configured_keys, is_controller_key};
use strom_history::{EventHistory, NodeHistory, NodeName, UnstoredEvents, is_same_event};
use strom_metadata::{Command, REPORTED_EVENTS_LEVEL, RestoredCluster};
use strom_proto::v1;
use strom_transport::Caller;
use strom_types::{BrokerId, Mono};
use tokio::sync::watch;
use tonic::{Status, Streaming};

use super::gateway::{leadership_lost, leading_term};
use super::{Service, settings};

/// The reports of one term.
#[derive(Default)]
pub(super) struct NodeReports {
    term: u64,
    began: Mono,
    streams: u64,
    history: NodeHistory,
    /// They outlast the term, and the processes that have reported them. The metadata log may not have them.
    events: EventHistory,
}

/// Records the end of a stream when it is dropped, because the server drops a call whose connection breaks.
struct ReportStream<'a> {
    service: &'a Service,
    number: u64,
    node: Option<NodeName>,
}

impl Drop for ReportStream<'_> {
    fn drop(&mut self) {
        if let Some(node) = &self.node {
            let now = self.service.inner.clock.mono();
            self.service
                .nodes
                .lock()
                .history
                .end_stream(now, self.number, node);
        }
    }
}

impl NodeReports {
    /// While another controller was active, the nodes have reported to that one.
    fn of_term(&mut self, term: u64, now: Mono) -> &mut Self {
        if term > self.term {
            (self.term, self.began, self.history) = (term, now, NodeHistory::default());
        }
        self
    }
}

impl Service {
    pub(super) async fn receive_statuses(
        &self,
        caller: &Caller,
        peer: Option<IpAddr>,
        mut statuses: Streaming<v1::NodeStatus>,
    ) -> Result<(), Status> {
        let mut raft = self.inner.raft.status();
        let term = leading_term(&raft).ok_or_else(|| self.not_controller())?;
        let number = {
            let mut nodes = self.nodes.lock();
            nodes.streams += 1;
            nodes.streams
        };
        // A slow commit must not delay the reports, or the broker would seem to hang.
        let (reported, to_store) = watch::channel(Vec::new());
        let mut storing = Box::pin(self.store_events(to_store));
        let mut stream = ReportStream {
            service: self,
            number,
            node: None,
        };
        loop {
            let status = tokio::select! {
                status = statuses.message() => status?,
                _ = leadership_lost(&mut raft, term) => return Err(self.not_controller()),
                never = &mut storing => match never {},
            };
            let Some(mut status) = status else { return Ok(()) };
            if let Some(id) = status.broker_id {
                caller.check_broker(BrokerId(id), "ReportStatus")?;
                reported.send_replace(status.events.clone());
            }
            if let Some(address) = peer.and_then(|peer| at_peer(&status.admin_address, peer)) {
                status.admin_address = address.to_string();
            }
            stream.node = Some(NodeName::of(&status));
            let (now, wall) = (self.inner.clock.mono(), self.inner.clock.wall());
            let mut nodes = self.nodes.lock();
            for event in take(&mut status.events) {
                nodes.events.merge(wall, event);
            }
            nodes.of_term(term, now).history.record(now, number, status);
        }
    }

    /// Writes the events of one broker to the metadata log. Its next report repeats those that have failed.
    async fn store_events(&self, mut reported: watch::Receiver<Vec<v1::ClusterEvent>>) -> ! {
        let (log, mut unstored) = (&self.inner.log, UnstoredEvents::default());
        while reported.changed().await.is_ok() {
            let report = reported.borrow_and_update().clone();
            let events = unstored.select(report, || log.events(self.inner.clock.wall()));
            if events.is_empty() || log.image().feature_level() < REPORTED_EVENTS_LEVEL {
                continue;
            }
            let record = v1::ReportedEventsRecord {
                events: events.clone(),
            };
            if self
                .inner
                .active
                .submit(Command::RecordEvents(record))
                .await
                .is_ok()
            {
                unstored.confirm(events);
            }
        }
        std::future::pending().await
    }

    pub(super) fn config_description(&self) -> Result<v1::DescribeNodesReply, Status> {
        leading_term(&self.inner.raft.status()).ok_or_else(|| self.not_controller())?;
        let mut values = self.inner.static_configs.clone();
        values.retain(|name, _| is_controller_key(name));
        Ok(v1::DescribeNodesReply {
            controller_config: Some(v1::ControllerConfigValues { values }),
            ..Default::default()
        })
    }

    pub(super) fn node_descriptions(&self) -> Result<v1::DescribeNodesReply, Status> {
        let term = leading_term(&self.inner.raft.status()).ok_or_else(|| self.not_controller())?;
        let (now, restore_points) = (
            self.inner.clock.mono(),
            self.inner.restore_points.borrow().clone(),
        );
        let image = self.inner.log.image();
        let demoted = image.live_brokers().filter(|broker| broker.demoted);
        let mut nodes = self.nodes.lock();
        let nodes = nodes.of_term(term, now);
        let mut described = nodes.history.describe(now);
        let misplaced_keys =
            settings::misplaced(&image, &configured_keys(&self.inner.static_configs), &described);
        for status in described.iter_mut().filter_map(|node| node.status.as_mut()) {
            status.configured_keys = None;
        }
        let mut events = self.inner.log.events(self.inner.clock.wall());
        let mut reported = nodes.events.report(self.inner.clock.wall());
        reported.retain(|event| !events.iter().any(|stored| is_same_event(stored, event)));
        events.extend(reported);
        Ok(v1::DescribeNodesReply {
            nodes: described,
            events,
            misplaced_keys,
            controller_config: None,
            setting_disputes: settings::disputes(&image),
            observed_ms: now.ms_since(nodes.began),
            time_ms: Some(self.inner.clock.wall().0),
            demoted_brokers: demoted.map(|broker| broker.id.get()).collect(),
            safe_mode: image.safeguards().safe_mode,
            clock_jump: image
                .safeguards()
                .cluster_time
                .as_ref()
                .and_then(|time| time.jump),
            postponed_partitions: restore_points.postponed,
            restored_cluster: image.restored_cluster().map(RestoredCluster::to_record),
            is_restoring: Some(image.has_unfinished_restores()),
            restore_losses: image.recent_restore_losses(self.inner.clock.wall()),
            restore_point_obstacle: restore_points.obstacle,
            restore_point_age_ms: restore_points.age.and_then(|age| age.as_millis().try_into().ok()),
        })
    }
}

/// Where others reach a server of the peer. `None` unless it listens on all interfaces.
fn at_peer(bound: &str, peer: IpAddr) -> Option<SocketAddr> {
    let bound: SocketAddr = bound.parse().ok()?;
    bound
        .ip()
        .is_unspecified()
        .then(|| SocketAddr::new(peer.to_canonical(), bound.port()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_wildcard_is_replaced_by_the_address_of_the_peer() {
        let peer = "::ffff:10.0.0.7".parse().unwrap();
        for bound in ["0.0.0.0:9644", "[::]:9644"] {
            assert_eq!(at_peer(bound, peer), "10.0.0.7:9644".parse().ok());
        }
        for bound in ["127.0.0.1:9644", ""] {
            assert_eq!(at_peer(bound, peer), None);
        }
    }
}
