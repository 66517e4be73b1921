//! Users with SCRAM credentials (KIP-554).

use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use strom_kafka_codec::messages::describe_user_scram_credentials_request::UserName;
use strom_kafka_codec::messages::describe_user_scram_credentials_response::DescribeUserScramCredentialsResult;
use strom_kafka_codec::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
};
use strom_security::scram::{self, ScramMechanism};
use uuid::Uuid;

use crate::{Client, Deadline, KafkaError, Target};

/// A SCRAM credential, without its secret part.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Credential {
    pub user: String,
    /// Kafka's code of the mechanism.
    pub mechanism: i8,
    pub iterations: i32,
}

/// A salted password. The server never sees the password itself.
pub struct NewCredential {
    mechanism: ScramMechanism,
    iterations: u32,
    salt: Vec<u8>,
    salted_password: Vec<u8>,
}

impl NewCredential {
    /// The salt is random.
    pub fn new(mechanism: ScramMechanism, password: &str, iterations: u32) -> Self {
        let salt = scram::salt(&random_bytes());
        NewCredential {
            mechanism,
            iterations,
            salted_password: mechanism.salted_password(password, &salt, iterations),
            salt,
        }
    }
}

/// The name of the mechanism with Kafka's code `mechanism`, for messages.
pub fn mechanism_name(mechanism: i8) -> String {
    ScramMechanism::from_code(mechanism).map_or_else(
        || format!("unknown ({mechanism})"),
        |mechanism| mechanism.name().to_owned(),
    )
}

fn subject(user: &str) -> String {
    format!("user {user}")
}

/// Bytes of random UUIDs, for salts and passwords. Each UUID has 122 random bits.
pub fn random_bytes<const N: usize>() -> [u8; N] {
    let mut bytes = std::iter::repeat_with(Uuid::new_v4).flat_map(Uuid::into_bytes);
    std::array::from_fn(|_| bytes.next().unwrap_or_default())
}

impl Client {
    /// The credentials of these users, sorted. An empty list means all users.
    pub async fn describe_users(&self, users: &[String]) -> Result<Vec<Credential>, KafkaError> {
        let all = "users";
        let build = |_: i16, _: Deadline| DescribeUserScramCredentialsRequest {
            users: (!users.is_empty()).then(|| {
                let name = |user: &String| UserName {
                    name: ByteStr::from(user.clone()),
                };
                users.iter().map(name).collect()
            }),
        };
        let refused = |result: &DescribeUserScramCredentialsResult| {
            let message = result.error_message.as_deref();
            KafkaError::from_code(subject(&result.user), result.error_code, message)
        };
        let failure = |response: &DescribeUserScramCredentialsResponse| {
            KafkaError::from_code(all, response.error_code, response.error_message.as_deref())
                .or_else(|| response.results.iter().find_map(refused))
        };
        let response = self.request_ok(Target::Any, all, build, failure).await?;
        let credentials = response.results.iter().flat_map(|result| {
            result.credential_infos.iter().map(|info| Credential {
                user: result.user.to_string(),
                mechanism: info.mechanism,
                iterations: info.iterations,
            })
        });
        let mut credentials: Vec<Credential> = credentials.collect();
        credentials.sort();
        Ok(credentials)
    }

    /// Sets the password of a new or existing user.
    pub async fn set_credential(&self, user: &str, new: &NewCredential) -> Result<(), KafkaError> {
        let upsertion = ScramCredentialUpsertion {
            name: ByteStr::from(user.to_owned()),
            mechanism: new.mechanism.code(),
            iterations: i32::try_from(new.iterations).unwrap_or(i32::MAX),
            salt: new.salt.clone().into(),
            salted_password: new.salted_password.clone().into(),
        };
        let request = AlterUserScramCredentialsRequest {
            upsertions: vec![upsertion],
            deletions: Vec::new(),
        };
        self.alter_credentials(user, request).await
    }

    pub async fn remove_credential(&self, user: &str, mechanism: i8) -> Result<(), KafkaError> {
        let deletion = ScramCredentialDeletion {
            name: ByteStr::from(user.to_owned()),
            mechanism,
        };
        let request = AlterUserScramCredentialsRequest {
            upsertions: Vec::new(),
            deletions: vec![deletion],
        };
        self.alter_credentials(user, request).await
    }

    async fn alter_credentials(
        &self,
        user: &str,
        request: AlterUserScramCredentialsRequest,
    ) -> Result<(), KafkaError> {
        let subject = subject(user);
        let failure = |response: &AlterUserScramCredentialsResponse| {
            let mut results = response.results.iter();
            results.find_map(|result| {
                KafkaError::from_code(&subject, result.error_code, result.error_message.as_deref())
            })
        };
        let build = |_: i16, _: Deadline| request.clone();
        self.request_ok(Target::Any, &subject, build, failure).await?;
        Ok(())
    }
}
