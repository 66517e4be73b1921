//! The security service of the fake controller.

use strom_metadata::{Command, DelegationTokenChange, Reply};
use strom_proto::v1;
use strom_proto::v1::security_server::Security;
use strom_tasks::Clock;
use tonic::{Request, Response, Status};

use super::controller::{FakeController, change};

type Answer<T> = Result<Response<T>, Status>;

impl FakeController {
    fn change_token(&self, change: DelegationTokenChange) -> Answer<v1::DelegationTokenReply> {
        let now = Clock::system().wall();
        match self.run(Command::ChangeDelegationToken { change, now })? {
            Reply::DelegationToken(reply) => Ok(Response::new(reply)),
            other => panic!("{other:?}"),
        }
    }
}

#[tonic::async_trait]
impl Security for FakeController {
    async fn create_acls(&self, request: Request<v1::CreateAclsRequest>) -> Answer<v1::CreateAclsReply> {
        change!(self, request, CreateAcls, CreateAcls)
    }

    async fn delete_acls(&self, request: Request<v1::DeleteAclsRequest>) -> Answer<v1::DeleteAclsReply> {
        change!(self, request, DeleteAcls, DeleteAcls)
    }

    async fn alter_user_scram_credentials(
        &self,
        request: Request<v1::AlterUserScramCredentialsRequest>,
    ) -> Answer<v1::AlterUserScramCredentialsReply> {
        change!(
            self,
            request,
            AlterUserScramCredentials,
            AlterUserScramCredentials
        )
    }

    async fn alter_client_quotas(
        &self,
        request: Request<v1::AlterClientQuotasRequest>,
    ) -> Answer<v1::AlterClientQuotasReply> {
        change!(self, request, AlterClientQuotas, AlterClientQuotas)
    }

    async fn create_delegation_token(
        &self,
        request: Request<v1::CreateDelegationTokenRequest>,
    ) -> Answer<v1::DelegationTokenReply> {
        self.change_token(DelegationTokenChange::Create(request.into_inner()))
    }

    async fn renew_delegation_token(
        &self,
        request: Request<v1::RenewDelegationTokenRequest>,
    ) -> Answer<v1::DelegationTokenReply> {
        self.change_token(DelegationTokenChange::Renew(request.into_inner()))
    }

    async fn expire_delegation_token(
        &self,
        request: Request<v1::ExpireDelegationTokenRequest>,
    ) -> Answer<v1::DelegationTokenReply> {
        self.change_token(DelegationTokenChange::Expire(request.into_inner()))
    }

    async fn share_quotas(&self, _: Request<v1::ShareQuotasRequest>) -> Answer<v1::ShareQuotasReply> {
        Err(Status::unimplemented("there is one gateway"))
    }
}
