//! Errors of schema registries and Kafka Connect.

use strom_config::nearest;
use strom_http_clients::RestError;

use crate::exit::Error;

/// `service` begins the message, such as "the schema registry".
pub(crate) fn service_error(service: &str, error: RestError) -> Error {
    let (message, hint) = match error {
        RestError::Refused(status, body) => {
            let message = match body.message.as_str() {
                "" => format!("{service} returned {status}"),
                explanation => format!("{service}: {explanation}"),
            };
            let needs_login = [401, 403].contains(&status.as_u16());
            let hint = needs_login.then_some("set its login in the file of --command-config");
            (message, hint)
        }
        RestError::KafkaLoginFailed(_) => (
            format!("{service} {error}"),
            Some(
                "check the registry's listener, or set schema.registry.url and its login in the file of --command-config",
            ),
        ),
        RestError::AclMissing(_) => (
            format!("{service} {error}"),
            Some("an administrator can grant this with `strom acl add`"),
        ),
        error => (
            format!("{service} {error}"),
            Some("check that it is running, and that its address is right"),
        ),
    };
    Error::Failed {
        message,
        hint: hint.map(str::to_owned),
    }
}

pub(crate) fn registry_error(error: RestError) -> Error {
    service_error("the schema registry", error)
}

/// Suggests the most similar name if the service has refused a request about `name`, and does not have this name.
pub(crate) async fn with_similar_name(
    result: Result<(), Error>,
    name: Option<&str>,
    names: impl Future<Output = Result<Vec<String>, RestError>>,
) -> Result<(), Error> {
    match (result, name) {
        (Err(Error::Failed { message, hint: None }), Some(name)) => {
            let names = names.await.unwrap_or_default();
            let similar = nearest(name, names.iter().map(String::as_str)).filter(|similar| *similar != name);
            let hint = similar.map(|similar| format!("did you mean {similar}?"));
            Err(Error::Failed { message, hint })
        }
        (result, _) => result,
    }
}
