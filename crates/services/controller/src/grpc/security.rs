//! The `Security` gRPC service.

use strom_metadata::{Command, DelegationTokenChange, Reply};
use strom_proto::v1;
use strom_proto::v1::security_server::Security;
use strom_tasks::random_id;
use tonic::{Request, Response};

use super::{Answer, Service, mismatch};

#[tonic::async_trait]
impl Security for Service {
    async fn create_acls(&self, request: Request<v1::CreateAclsRequest>) -> Answer<v1::CreateAclsReply> {
        change!(self, request.into_inner(), CreateAcls)
    }

    async fn delete_acls(&self, request: Request<v1::DeleteAclsRequest>) -> Answer<v1::DeleteAclsReply> {
        change!(self, request.into_inner(), DeleteAcls)
    }

    async fn alter_user_scram_credentials(
        &self,
        request: Request<v1::AlterUserScramCredentialsRequest>,
    ) -> Answer<v1::AlterUserScramCredentialsReply> {
        change!(self, request.into_inner(), AlterUserScramCredentials)
    }

    async fn alter_client_quotas(
        &self,
        request: Request<v1::AlterClientQuotasRequest>,
    ) -> Answer<v1::AlterClientQuotasReply> {
        change!(self, request.into_inner(), AlterClientQuotas)
    }

    async fn create_delegation_token(
        &self,
        request: Request<v1::CreateDelegationTokenRequest>,
    ) -> Answer<v1::DelegationTokenReply> {
        let mut request = request.into_inner();
        if request.token_id.is_empty() {
            request.token_id = random_id().to_string();
        }
        self.change_token(DelegationTokenChange::Create(request)).await
    }

    async fn renew_delegation_token(
        &self,
        request: Request<v1::RenewDelegationTokenRequest>,
    ) -> Answer<v1::DelegationTokenReply> {
        self.change_token(DelegationTokenChange::Renew(request.into_inner()))
            .await
    }

    async fn expire_delegation_token(
        &self,
        request: Request<v1::ExpireDelegationTokenRequest>,
    ) -> Answer<v1::DelegationTokenReply> {
        self.change_token(DelegationTokenChange::Expire(request.into_inner()))
            .await
    }

    async fn share_quotas(&self, request: Request<v1::ShareQuotasRequest>) -> Answer<v1::ShareQuotasReply> {
        let answer = self.inner.active.share_quotas(request.into_inner()).await;
        answer.map(Response::new).map_err(|error| self.refusal(error))
    }
}

impl Service {
    async fn change_token(&self, change: DelegationTokenChange) -> Answer<v1::DelegationTokenReply> {
        let now = self.inner.clock.wall();
        let command = Command::ChangeDelegationToken { change, now };
        match self.submit(command).await? {
            Reply::DelegationToken(reply) => Ok(Response::new(reply)),
            other => Err(mismatch(&other)),
        }
    }
}
