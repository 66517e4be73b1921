//! The SASL exchange of one login.

use strom_metadata::Image;
use strom_security::Principal;
use strom_security::oauth_bearer::{BearerMessage, INVALID_TOKEN};
use strom_security::plain::PlainMessage;
use strom_security::scram::{ClientFirst, ScramCredential, ScramError, ScramMechanism, ServerExchange};
use strom_tasks::random_id;
use strom_types::WallMs;

use super::Sasl;
use super::token_principals::RESERVED_USERS;

/// The data for checking credentials.
pub(super) struct LoginContext<'a> {
    pub sasl: &'a Sasl,
    pub image: &'a Image,
    pub now: WallMs,
}

/// The state between two messages of a client.
pub(super) enum Exchange {
    Plain,
    Bearer,
    ScramFirst(ScramMechanism),
    ScramFinal(Box<ScramFinal>),
}

pub(super) struct ScramFinal {
    mechanism: ScramMechanism,
    exchange: ServerExchange,
    /// The client, if its proof is correct.
    client: AuthenticatedClient,
}

pub(super) enum Step {
    /// The client must send another message.
    Challenge(Vec<u8>, Exchange),
    Done(AuthenticatedClient),
}

pub(super) struct AuthenticatedClient {
    pub principal: Principal,
    pub by_token: bool,
    /// When the credential expires, in milliseconds since 1970.
    pub expires_ms: Option<i64>,
    /// The last message to the client.
    pub message: Vec<u8>,
}

#[derive(Debug)]
pub(crate) struct LoginFailure {
    /// The message to the client, which must not reveal whether the user exists.
    pub client_message: String,
    /// The reason in the audit log.
    pub reason: String,
    pub user: Option<String>,
}

impl LoginFailure {
    /// A failure whose reason the client may know.
    pub(super) fn disclosed(reason: String, user: Option<&str>) -> Self {
        LoginFailure {
            client_message: reason.clone(),
            reason,
            user: user.map(str::to_owned),
        }
    }

    fn confidential(client_message: &str, reason: &(impl ToString + ?Sized), user: Option<&str>) -> Self {
        LoginFailure {
            client_message: client_message.to_owned(),
            reason: reason.to_string(),
            user: user.map(str::to_owned),
        }
    }
}

impl Exchange {
    pub(super) fn step(self, message: &[u8], context: &LoginContext<'_>) -> Result<Step, LoginFailure> {
        match self {
            Exchange::Plain => plain(message, context).map(Step::Done),
            Exchange::Bearer => bearer(message, context).map(Step::Done),
            Exchange::ScramFirst(mechanism) => scram_first(mechanism, message, context),
            Exchange::ScramFinal(last) => {
                let client = last.client;
                match last.exchange.finish(message) {
                    Ok(message) => Ok(Step::Done(AuthenticatedClient { message, ..client })),
                    Err(error) => Err(scram_refusal(
                        last.mechanism,
                        &error,
                        Some(client.principal.name()),
                    )),
                }
            }
        }
    }
}

fn plain(message: &[u8], context: &LoginContext<'_>) -> Result<AuthenticatedClient, LoginFailure> {
    let parsed = PlainMessage::parse(message);
    let message =
        parsed.map_err(|error| LoginFailure::disclosed(format!("Authentication failed: {error}"), None))?;
    if !context.sasl.plain_users().authenticate(&message) {
        let client_message = "Authentication failed: Invalid username or password";
        return Err(LoginFailure::confidential(
            client_message,
            "wrong user name or password",
            Some(&message.username),
        ));
    }
    Ok(AuthenticatedClient {
        principal: Principal::user(&message.username),
        by_token: false,
        expires_ms: None,
        message: Vec::new(),
    })
}

fn bearer(message: &[u8], context: &LoginContext<'_>) -> Result<AuthenticatedClient, LoginFailure> {
    let verified = BearerMessage::parse(message).and_then(|message| {
        let token = context.sasl.verify_bearer(&message.token, context.now.0)?;
        Ok((message.authorization_id, token))
    });
    let (authorization_id, token) =
        verified.map_err(|error| LoginFailure::confidential(INVALID_TOKEN, &error, None))?;
    if !authorization_id.is_empty() && authorization_id != token.principal {
        let reason = "the authorization id differs from the token's principal";
        return Err(LoginFailure::confidential(
            INVALID_TOKEN,
            reason,
            Some(&token.principal),
        ));
    }
    let principal = context.sasl.bearer_principal(&token.principal, context.image);
    let principal = principal.ok_or_else(|| {
        let reason = format!("{RESERVED_USERS} does not allow tokens for this user");
        LoginFailure::confidential(INVALID_TOKEN, &reason, Some(&token.principal))
    })?;
    Ok(AuthenticatedClient {
        principal,
        by_token: false,
        expires_ms: Some(token.expires_ms),
        message: Vec::new(),
    })
}

fn scram_first(
    mechanism: ScramMechanism,
    message: &[u8],
    context: &LoginContext<'_>,
) -> Result<Step, LoginFailure> {
    let first = ClientFirst::parse(message).map_err(|error| scram_refusal(mechanism, &error, None))?;
    let (credential, client) = match first.token_authenticated {
        true => token(mechanism, &first.username, context),
        false => user(mechanism, &first.username, context),
    };
    let nonce = random_id().simple().to_string();
    let secret = context.sasl.decoy_secret(context.image.cluster_id());
    let (exchange, challenge) = ServerExchange::begin(mechanism, &first, credential, &nonce, secret);
    let next = ScramFinal {
        mechanism,
        exchange,
        client,
    };
    Ok(Step::Challenge(challenge, Exchange::ScramFinal(Box::new(next))))
}

/// Returns a user's credential from the cluster's metadata. The configuration only applies to users who are not in the
/// metadata. Otherwise, an old password would remain valid after a change.
fn user(
    mechanism: ScramMechanism,
    name: &str,
    context: &LoginContext<'_>,
) -> (Option<ScramCredential>, AuthenticatedClient) {
    let kept = context.image.scram_credential(mechanism, name);
    let is_known = |mechanism: &ScramMechanism| context.image.scram_credential(*mechanism, name).is_some();
    let credential = match ScramMechanism::VALUES.iter().any(is_known) {
        true => kept,
        false => context.sasl.scram_credential(mechanism, name),
    };
    let client = AuthenticatedClient {
        principal: Principal::user(name),
        by_token: false,
        expires_ms: None,
        message: Vec::new(),
    };
    (credential.cloned(), client)
}

/// Returns the credential of a delegation token. Its id and HMAC log a client in as the token's owner.
fn token(
    mechanism: ScramMechanism,
    id: &str,
    context: &LoginContext<'_>,
) -> (Option<ScramCredential>, AuthenticatedClient) {
    let token = context.image.delegation_token(id);
    let valid = token.filter(|token| !token.is_expired(context.now.0));
    let credential = valid.and_then(|_| context.sasl.token_credential(mechanism, id));
    let client = AuthenticatedClient {
        principal: valid.map_or_else(Principal::anonymous, |token| token.owner.clone()),
        by_token: true,
        expires_ms: valid.map(|token| token.expires_ms),
        message: Vec::new(),
    };
    (credential, client)
}

fn scram_refusal(mechanism: ScramMechanism, error: &ScramError, user: Option<&str>) -> LoginFailure {
    let client_message = format!(
        "Authentication failed during authentication due to invalid credentials with SASL mechanism {}",
        mechanism.name()
    );
    LoginFailure::confidential(&client_message, error, user)
}
