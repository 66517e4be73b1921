//! `strom.v1.BrokerMirrors`: how far this broker has copied other clusters.

use strom_broker_mirrors::BrokerMirrors;
use strom_proto::v1;
use strom_proto::v1::broker_mirrors_server;
use tonic::{Request, Response, Status};

pub(crate) struct Mirrors {
    mirrors: BrokerMirrors,
}

impl Mirrors {
    pub(crate) fn new(mirrors: BrokerMirrors) -> Self {
        Mirrors { mirrors }
    }
}

#[tonic::async_trait]
impl broker_mirrors_server::BrokerMirrors for Mirrors {
    /// A mirror that has not started here yet has no partitions.
    async fn describe_mirror(
        &self,
        request: Request<v1::DescribeMirrorRequest>,
    ) -> Result<Response<v1::DescribeMirrorReply>, Status> {
        let described = self.mirrors.describe(&request.into_inner().mirror);
        Ok(Response::new(described.unwrap_or_default()))
    }

    async fn check_source(
        &self,
        request: Request<v1::CheckSourceRequest>,
    ) -> Result<Response<v1::CheckSourceReply>, Status> {
        Ok(Response::new(
            self.mirrors.check_source(&request.into_inner().mirror).await,
        ))
    }
}
