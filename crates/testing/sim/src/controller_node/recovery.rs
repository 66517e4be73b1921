//! A controller's part in a recovery, as in `crates/services/controller/src/recovery.rs`.

use strom_controller::{StoppedRecoveryError, SurvivingController, controller_survey, new_quorum};
use strom_metadata::recovery::FirstSnapshot;
use strom_metadata::{Image, unconfirmed_heartbeat};
use strom_proto::convert::service_error;
use strom_proto::v1;
use strom_types::{ErrorCode, NodeId};

use super::{ControllerNode, Running, node_id};
use crate::message::{ControllerReply, ControllerRequest};
use crate::node_context::NodeContext;

impl Running {
    fn own_timeline(&self) -> u64 {
        self.raft.machine().image().index.timeline()
    }

    /// The latest timeline that it has seen or promised.
    fn timeline(&self) -> u64 {
        self.own_timeline().max(self.promised_timeline)
    }

    fn promise(&mut self, timeline: u64) {
        if timeline > self.timeline() {
            self.raft.suspend();
            self.promised_timeline = timeline;
        }
    }

    /// A controller with metadata also learns of a later timeline from the brokers that call it.
    pub(super) fn refuse_if_superseded(&mut self, request: &ControllerRequest) -> Option<ControllerReply> {
        let seen = match request {
            ControllerRequest::Register(request) => request.timeline,
            ControllerRequest::Heartbeat(request) => request.timeline,
            ControllerRequest::Watch(_) => 0,
            _ => return None,
        };
        if !self.raft.machine().image().cluster_id().is_empty() {
            self.promise(seen);
        }
        (self.timeline() > self.own_timeline()).then(|| match request {
            // This stands for the end of the stream.
            ControllerRequest::Heartbeat(_) => {
                ControllerReply::Heartbeat(unconfirmed_heartbeat(&v1::BrokerHeartbeatReply::default()))
            }
            _ => ControllerReply::Refused(service_error(ErrorCode::ControllerUnavailable, "superseded")),
        })
    }
}

impl ControllerNode {
    pub(crate) fn id(&self) -> NodeId {
        node_id(self.index)
    }

    /// The reply to a survey, and the metadata that it describes. `None` while the controller is down.
    pub(crate) fn survey(&self) -> Option<(v1::SurveyReply, Image)> {
        let running = self.running.as_ref()?;
        let image = running.raft.machine().image();
        let controller = Some(v1::ControllerSurvey {
            endpoint: self.addr().endpoint(),
            ..controller_survey(&running.raft.describe(), image, running.timeline())
        });
        Some((
            v1::SurveyReply {
                controller,
                broker: None,
            },
            image.clone(),
        ))
    }

    pub(crate) fn promise(&mut self, ctx: &mut NodeContext, timeline: u64) {
        if let Some(running) = &mut self.running {
            running.promise(timeline);
        }
        self.act(ctx, |_| Ok(()));
    }

    pub(crate) fn begin_timeline(&mut self, ctx: &mut NodeContext, first: &FirstSnapshot) {
        self.reopen(ctx, |raft| raft.become_sole_voter(&new_quorum(first)));
        self.act(ctx, |_| Ok(()));
    }

    /// Does what `strom controller recover` does below feature level 10, on the controller's disk.
    pub(crate) fn recover_alone(&self) -> Result<(), StoppedRecoveryError> {
        SurvivingController::read(self.disk.open())?.recover_alone()
    }
}
