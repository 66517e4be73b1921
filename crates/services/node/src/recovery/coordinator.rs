//! The steps of a recovery: survey, plan, freeze, survey and plan again, and begin the new timeline.

use std::sync::Arc;

use strom_controller::ControllerRecovery;
use strom_grpc_client::Peers;
use strom_metadata::recovery::{RecoveryOptions, is_confirmed, plan};
use strom_proto::v1;
use strom_transport::InternalTls;
use strom_types::BrokerId;
use tokio::sync::Mutex;
use tonic::service::Routes;
use tracing::warn;

use super::survivors::{RecoveryFailure, Survivors};

/// The service of this process, which may have no socket.
const OWN_ENDPOINT: &str = "local:recovery";

pub(crate) struct Coordinator {
    pub(super) controller: ControllerRecovery,
    /// Not those of the process, whose tunnels follow the metadata.
    peers: Peers,
    coordinating: Arc<Mutex<()>>,
}

impl Coordinator {
    pub(super) fn new(
        controller: ControllerRecovery,
        own: Routes,
        tls: Option<InternalTls>,
        coordinating: Arc<Mutex<()>>,
    ) -> Self {
        let peers = Peers::secured(tls);
        peers.serve_local(OWN_ENDPOINT, own);
        Coordinator {
            controller,
            peers,
            coordinating,
        }
    }

    pub(super) fn survivors(&self) -> Survivors<'_> {
        Survivors::new(&self.peers, self.controller.cluster_id())
    }

    /// Returns the plan, or `None` if there is nothing to recover. Only a confirmed request changes anything.
    pub(super) async fn recover(
        &self,
        request: &v1::RecoverRequest,
    ) -> Result<Option<v1::RecoveryPlan>, RecoveryFailure> {
        let _coordinating = self.coordinating.lock().await;
        let mut survivors = self.survivors();
        survivors.discover(vec![OWN_ENDPOINT.to_owned()]).await?;
        let (source, newest) = survivors.newest_metadata().await?;
        if survivors.survey.has_intact_quorum() {
            return Ok(None);
        }
        let options = RecoveryOptions {
            coordinator: self.controller.node(),
            timeline: survivors.survey.timeline().saturating_add(1),
            leadership: strom_tasks::random_id().as_u64_pair().0,
            lost_brokers: request.lost_brokers.iter().copied().map(BrokerId).collect(),
            accepts_loss: request.accept_loss,
        };
        let (proposed, _) =
            plan(&survivors.survey, source, &newest, &options).map_err(|error| survivors.refusal(error))?;
        match &request.confirmed {
            None => Ok(Some(proposed)),
            Some(confirmed) if !is_confirmed(&proposed, confirmed) => Err(RecoveryFailure::Outdated),
            Some(confirmed) => self.carry_out(survivors, &options, confirmed).await.map(Some),
        }
    }

    async fn carry_out(
        &self,
        mut survivors: Survivors<'_>,
        options: &RecoveryOptions,
        confirmed: &v1::RecoveryPlan,
    ) -> Result<v1::RecoveryPlan, RecoveryFailure> {
        survivors
            .freeze(options.timeline, self.controller.endpoint())
            .await?;
        let (source, newest) = survivors.newest_metadata().await?;
        let (plan, first) =
            plan(&survivors.survey, source, &newest, options).map_err(|error| survivors.refusal(error))?;
        if !survivors.survey.have_all_promised(options.timeline) || !is_confirmed(&plan, confirmed) {
            return Err(RecoveryFailure::Outdated);
        }
        let begun = self.controller.begin_timeline(&first).await;
        begun.map_err(|status| RecoveryFailure::of_call("this controller", &status))?;
        warn!(
            source = plan.source,
            index = plan.index,
            lost_brokers = ?plan.lost_brokers,
            partitions_at_risk = plan.risks.len(),
            "the cluster is recovered, and is in safe mode"
        );
        Ok(plan)
    }
}
