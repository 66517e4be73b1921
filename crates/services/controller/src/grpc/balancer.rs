//! ReportLoad and DescribeBalancer, which only the active controller answers.

use strom_metadata::ControllerSettings;
use strom_proto::convert::service_error;
use strom_proto::v1;
use strom_types::{BrokerId, ErrorCode};
use tonic::Status;

use super::Service;
use crate::balancer::BalancerTask;

impl Service {
    /// The task that reads the reports of this service.
    pub(crate) fn balancer_task(&self, settings: ControllerSettings) -> BalancerTask {
        BalancerTask {
            handle: self.inner.balancer.clone(),
            settings,
            raft: self.inner.raft.clone(),
            log: self.inner.log.clone(),
            active: self.inner.active.clone(),
            clock: self.inner.clock.clone(),
        }
    }

    pub(super) fn load_report(&self, report: v1::ReportLoadRequest) -> Result<v1::ChangeReply, Status> {
        if !self.inner.balancer.is_running() {
            return Err(self.not_controller());
        }
        let (id, epoch) = (BrokerId(report.broker_id), report.broker_epoch);
        let image = self.inner.log.image();
        if image.broker(id).is_none_or(|broker| broker.epoch.get() != epoch) {
            let message = format!("broker {id} is not registered under epoch {epoch}");
            return Err(self.refusal(service_error(ErrorCode::StaleBrokerEpoch, message)));
        }
        self.inner.balancer.report(report, self.inner.clock.mono());
        Ok(v1::ChangeReply::default())
    }

    pub(super) fn balancer_status(&self) -> Result<v1::DescribeBalancerReply, Status> {
        let mut status = self
            .inner
            .balancer
            .status()
            .ok_or_else(|| self.not_controller())?;
        // The balancer's last step may be older than the caller's request.
        status.requests = Some(self.inner.log.image().moves().clone());
        Ok(status)
    }
}
