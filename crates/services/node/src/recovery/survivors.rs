//! Finds the surviving nodes, and fetches their answers and the newest metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use strom_grpc_client::Peers;
use strom_metadata::Image;
use strom_metadata::recovery::{MetadataSource, RecoveryError, Survey};
use strom_proto::v1;
use strom_proto::v1::read_metadata_request::Source;
use strom_types::MetadataOffset;
use thiserror::Error;
use tokio::time::timeout;
use tonic::{Response, Status};

use super::client::recovery_client;

const ANSWER_MAX: Duration = Duration::from_secs(3);
/// For calls that wait for a disk or the object store.
const CALL_MAX: Duration = Duration::from_secs(30);
/// A broker that has crashed must recover its logs first.
const LOGS_MAX: Duration = Duration::from_secs(30 * 60);

#[derive(Debug, Error)]
pub(crate) enum RecoveryFailure {
    /// With a line for each address that has not answered.
    #[error("{0}{1}")]
    Refused(RecoveryError, String),
    #[error("{endpoint}: {message}. If this lasts, stop that node, and name its broker with --lost")]
    Call { endpoint: String, message: String },
    #[error("the cluster has changed since the plan was made. Run strom cluster recover again")]
    Outdated,
}

impl RecoveryFailure {
    pub(super) fn of_call(endpoint: &str, status: &Status) -> Self {
        let (endpoint, message) = (endpoint.to_owned(), status.message().to_owned());
        RecoveryFailure::Call { endpoint, message }
    }
}

async fn within<T>(
    limit: Duration,
    endpoint: &str,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, RecoveryFailure> {
    let outcome = timeout(limit, call).await;
    let outcome = outcome.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer")));
    outcome
        .map(Response::into_inner)
        .map_err(|status| RecoveryFailure::of_call(endpoint, &status))
}

pub(super) struct Survivors<'a> {
    peers: &'a Peers,
    cluster_id: &'a str,
    pub(super) survey: Survey,
    asked: BTreeSet<String>,
    /// Why addresses have not answered.
    silences: Vec<String>,
    /// Where each role has answered.
    endpoints: BTreeMap<MetadataSource, String>,
}

impl<'a> Survivors<'a> {
    pub(super) fn new(peers: &'a Peers, cluster_id: &'a str) -> Self {
        Survivors {
            peers,
            cluster_id,
            survey: Survey::default(),
            asked: BTreeSet::new(),
            silences: Vec::new(),
            endpoints: BTreeMap::new(),
        }
    }

    /// Surveys these nodes, and all that they know of. Returns whether one of them had not answered before.
    pub(super) async fn discover(&mut self, mut endpoints: Vec<String>) -> Result<bool, RecoveryFailure> {
        let before = self.endpoints.len();
        while !endpoints.is_empty() {
            endpoints.retain(|endpoint| self.asked.insert(endpoint.clone()));
            let replies = try_join_all(endpoints.iter().map(|endpoint| self.ask_with_logs(endpoint))).await?;
            for (endpoint, reply) in std::mem::take(&mut endpoints).into_iter().zip(replies) {
                let reply = reply.unwrap_or_else(|reason| {
                    self.silences.push(format!("\n  {endpoint}: {reason}"));
                    v1::SurveyReply::default()
                });
                endpoints.extend(reply.controller.iter().flat_map(|it| it.known_endpoints.clone()));
                let roles = self.survey.add(&endpoint, reply);
                self.endpoints
                    .extend(roles.into_iter().map(|role| (role, endpoint.clone())));
            }
        }
        Ok(self.endpoints.len() > before)
    }

    pub(super) fn refusal(&self, error: RecoveryError) -> RecoveryFailure {
        RecoveryFailure::Refused(error, self.silences.concat())
    }

    /// The inner error says why no node of this cluster answers. A node that runs never counts as lost.
    async fn ask_with_logs(
        &self,
        endpoint: &str,
    ) -> Result<Result<v1::SurveyReply, String>, RecoveryFailure> {
        match self.ask(endpoint, false).await {
            Ok(_) => self.ask(endpoint, true).await.map(Ok),
            Err(RecoveryFailure::Call { message, .. }) => Ok(Err(message)),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn ask(
        &self,
        endpoint: &str,
        with_logs: bool,
    ) -> Result<v1::SurveyReply, RecoveryFailure> {
        let cluster_id = self.cluster_id.to_owned();
        let request = v1::SurveyRequest {
            cluster_id,
            with_logs,
        };
        let call = async { recovery_client(self.peers, endpoint)?.survey(request).await };
        within(if with_logs { LOGS_MAX } else { ANSWER_MAX }, endpoint, call).await
    }

    /// Also surveys the nodes that this metadata names, which may have even newer metadata.
    pub(super) async fn newest_metadata(&mut self) -> Result<(MetadataSource, Image), RecoveryFailure> {
        let mut backup = None;
        loop {
            let source = self.survey.newest().map_err(|error| self.refusal(error))?;
            let endpoint = self.endpoints.get(&source).map_or("", String::as_str);
            let image = match source {
                MetadataSource::Backup => backup.clone().unwrap_or_default(),
                MetadataSource::Broker(_) => self.read(endpoint, Source::Broker).await?,
                MetadataSource::Controller(_) => self.read(endpoint, Source::Controller).await?,
            };
            let mut named = Vec::from_iter(image.brokers().map(|broker| broker.endpoint.clone()));
            named.extend(image.controllers().map(|controller| controller.endpoint.clone()));
            if self.discover(named).await? {
                continue;
            }
            if backup.is_some() || !self.survey.needs_backup(&image) {
                return Ok((source, image));
            }
            backup = Some(self.read_backup().await);
        }
    }

    /// Asks two brokers, because one may have the address of a wrong store. Empty if there is no backup.
    async fn read_backup(&mut self) -> Image {
        let mut brokers = Vec::new();
        for (role, endpoint) in &self.endpoints {
            if matches!(role, MetadataSource::Broker(_)) && brokers.len() < 2 {
                brokers.push(self.read(endpoint, Source::Backup));
            }
        }
        let mut newest = Image::empty();
        for outcome in join_all(brokers).await {
            match outcome {
                Ok(image) if image.index > newest.index => {
                    self.survey.add_backup(&image);
                    newest = image;
                }
                Ok(_) => {}
                Err(error) => self.survey.backup_error = error.to_string(),
            }
        }
        newest
    }

    async fn read(&self, endpoint: &str, source: Source) -> Result<Image, RecoveryFailure> {
        let request = v1::ReadMetadataRequest {
            cluster_id: self.cluster_id.to_owned(),
            source: source.into(),
        };
        let call = async {
            recovery_client(self.peers, endpoint)?
                .read_metadata(request)
                .await
        };
        let reply = within(CALL_MAX, endpoint, call).await?;
        Image::from_records(MetadataOffset(reply.index), reply.records)
            .map_err(|error| self.refusal(error.into()))
    }

    /// Has all survivors promise the timeline, and surveys them again. No record is acknowledged after that survey.
    pub(super) async fn freeze(&mut self, timeline: u64, coordinator: &str) -> Result<(), RecoveryFailure> {
        let request = v1::PromiseRequest {
            cluster_id: self.cluster_id.to_owned(),
            timeline,
            endpoint: coordinator.to_owned(),
        };
        let endpoints = BTreeSet::from_iter(std::mem::take(&mut self.endpoints).into_values());
        try_join_all(
            endpoints
                .iter()
                .map(|endpoint| self.promise(endpoint, request.clone())),
        )
        .await?;
        self.survey = Survey::default();
        self.asked.retain(|endpoint| !endpoints.contains(endpoint));
        self.discover(Vec::from_iter(endpoints)).await.map(drop)
    }

    async fn promise(&self, endpoint: &str, request: v1::PromiseRequest) -> Result<(), RecoveryFailure> {
        let call = async { recovery_client(self.peers, endpoint)?.promise(request).await };
        within(CALL_MAX, endpoint, call).await.map(drop)
    }
}
