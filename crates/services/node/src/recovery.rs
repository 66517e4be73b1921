//! `strom.v1.Recovery`: answers for the controller and the broker of this process, and coordinates a recovery on request.

mod client;
mod coordinator;
mod survivors;
mod unattended;

use std::sync::Arc;

use strom_broker::BrokerRecovery;
use strom_controller::ControllerRecovery;
use strom_proto::v1;
use strom_proto::v1::read_metadata_request::Source;
use strom_proto::v1::recovery_server::{Recovery, RecoveryServer};
use strom_transport::InternalTls;
use tokio::sync::Mutex;
use tonic::service::Routes;
use tonic::{Code, Request, Response, Status};

pub use client::recovery_client;
use coordinator::Coordinator;

pub(crate) const SERVICES: &[&str] = &["strom.v1.Recovery"];

type Answer<T> = Result<Response<T>, Status>;

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct RecoveryService {
    controller: Option<ControllerRecovery>,
    broker: Option<BrokerRecovery>,
    tls: Option<InternalTls>,
    /// Held while this process coordinates.
    coordinating: Arc<Mutex<()>>,
}

impl RecoveryService {
    pub(crate) fn new(
        controller: Option<ControllerRecovery>,
        broker: Option<BrokerRecovery>,
        tls: Option<InternalTls>,
    ) -> Self {
        RecoveryService {
            controller,
            broker,
            tls,
            coordinating: Arc::default(),
        }
    }

    pub(crate) fn routes(&self) -> Routes {
        Routes::new(RecoveryServer::new(self.clone()).max_decoding_message_size(client::MESSAGE_BYTES_MAX))
    }

    pub(crate) fn coordinator(&self) -> Option<Coordinator> {
        let controller = self.controller.clone()?;
        Some(Coordinator::new(
            controller,
            self.routes(),
            self.tls.clone(),
            self.coordinating.clone(),
        ))
    }

    fn controller_of(&self, cluster_id: &str) -> Result<Option<&ControllerRecovery>, Status> {
        match &self.controller {
            Some(controller) if controller.cluster_id() != cluster_id => Err(Status::failed_precondition(
                format!("this is cluster {}", controller.cluster_id()),
            )),
            controller => Ok(controller.as_ref()),
        }
    }
}

#[tonic::async_trait]
impl Recovery for RecoveryService {
    async fn recover(&self, request: Request<v1::RecoverRequest>) -> Answer<v1::RecoverReply> {
        let coordinator = self.coordinator();
        let coordinator =
            coordinator.ok_or_else(|| Status::failed_precondition("this node is not a controller"))?;
        let is_confirmed = request.get_ref().confirmed.is_some();
        let recovery = Box::pin(async move { coordinator.recover(request.get_ref()).await });
        let outcome = match is_confirmed {
            // The nodes stop serving in between, so the recovery must not end with its caller.
            true => strom_tasks::join(tokio::spawn(recovery)).await,
            false => recovery.await,
        };
        let plan = outcome.map_err(|error| Status::failed_precondition(error.to_string()))?;
        Ok(Response::new(v1::RecoverReply { plan }))
    }

    async fn survey(&self, request: Request<v1::SurveyRequest>) -> Answer<v1::SurveyReply> {
        let v1::SurveyRequest {
            cluster_id,
            with_logs,
        } = request.into_inner();
        let broker = match &self.broker {
            Some(broker) => match broker.survey(&cluster_id, with_logs).await {
                // It is still opening its directories. The first call only has to show that the process runs.
                Err(status) if !with_logs && status.code() == Code::Unavailable => None,
                outcome => Some(outcome?),
            },
            None => None,
        };
        let controller = match self.controller_of(&cluster_id)? {
            Some(controller) => Some(controller.survey().await?),
            None => None,
        };
        Ok(Response::new(v1::SurveyReply { controller, broker }))
    }

    async fn read_metadata(&self, request: Request<v1::ReadMetadataRequest>) -> Answer<v1::MetadataImage> {
        let (source, cluster_id) = (request.get_ref().source(), request.into_inner().cluster_id);
        let image = match (source, &self.broker) {
            (Source::Controller, _) => self.controller_of(&cluster_id)?.map(|it| Arc::new(it.image())),
            (Source::Broker, Some(broker)) => broker.metadata(&cluster_id).await?,
            (Source::Backup, Some(broker)) => broker.backup_metadata(&cluster_id).await?,
            (_, None) => None,
        };
        let image = image.unwrap_or_default();
        Ok(Response::new(v1::MetadataImage {
            index: image.index.get(),
            records: image.to_records().collect(),
        }))
    }

    async fn promise(&self, request: Request<v1::PromiseRequest>) -> Answer<v1::PromiseReply> {
        let v1::PromiseRequest {
            cluster_id,
            timeline,
            endpoint,
        } = request.into_inner();
        if let Some(controller) = self.controller_of(&cluster_id)? {
            controller.promise(timeline, Some(endpoint))?;
        }
        if let Some(broker) = &self.broker {
            broker.promise(&cluster_id, timeline).await?;
        }
        Ok(Response::new(v1::PromiseReply {}))
    }
}
