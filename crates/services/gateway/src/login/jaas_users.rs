//! Reads users from JAAS configurations, where Kafka looks for them:
//! `listener.name.<listener>.<mechanism>.sasl.jaas.config`, or the file in `strom.jaas.file`.
//!
//! Kafka ignores a `sasl.jaas.config` without a mechanism. Here, it adds users if the file has none.

use std::collections::BTreeMap;
use std::io::ErrorKind;

use strom_security::jaas::{self, LoginModule};
use strom_security::scram::{self, ITERATIONS, ScramCredential, ScramMechanism};
use strom_settings::read_text;
use strom_tasks::random_id;
use tracing::warn;

use super::SaslError;
use crate::listener_settings::ListenerSettings;

const LINE: &str = "sasl.jaas.config";
const FILE: &str = "strom.jaas.file";
/// The section for servers in a JAAS file.
const SECTION: &str = "KafkaServer";

/// Prefixes of the options that Kafka's `OAuthBearerLoginModule` has on a server.
const KNOWN_OPTIONS: [&str; 6] = [
    "ssl.",
    "unsecured",
    "extension_",
    "clientId",
    "clientSecret",
    "scope",
];

/// Passwords by name.
pub(super) type Users = BTreeMap<String, String>;

/// `settings` = the settings of the mechanism.
pub(super) fn read(settings: &ListenerSettings<'_>, mechanism: &str) -> Result<Users, SaslError> {
    let of_others = match mechanism {
        "PLAIN" => "ScramLoginModule",
        _ => "PlainLoginModule",
    };
    let users = |modules: Vec<LoginModule>| {
        let own = modules.into_iter().filter(|module| !module.is(of_others));
        let options = own.flat_map(|module| module.options);
        let users = options.filter_map(|(option, password)| {
            let name = option.strip_prefix("user_")?;
            // An unset variable results in an empty password, which must not be accepted. SCRAM would accept it.
            (!password.is_empty()).then(|| (name.to_owned(), password))
        });
        Some(users.collect::<Users>()).filter(|users| !users.is_empty())
    };
    Ok(first(settings, users)?.unwrap_or_default())
}

/// Returns the options of a login module for connecting to an OAuth server. Logs the options that have no effect.
pub(super) fn options(settings: &ListenerSettings<'_>, class: &str) -> BTreeMap<String, String> {
    let of_class = |modules: Vec<LoginModule>| modules.into_iter().find(|module| module.is(class));
    let module = first(settings, of_class).unwrap_or_else(|problem| {
        warn!(listener = settings.listener(), %problem, "the JAAS configuration is not used");
        None
    });
    let options = module.map(|module| module.options).unwrap_or_default();
    let is_known = |option: &str| KNOWN_OPTIONS.iter().any(|known| option.starts_with(known));
    let unknown: Vec<&String> = options.keys().filter(|option| !is_known(option)).collect();
    if !unknown.is_empty() {
        warn!(listener = settings.listener(), options = ?unknown, "these options in the JAAS configuration have no effect");
    }
    options
}

/// Returns the first match of `find` in the configurations, in their order of precedence.
pub(super) fn first<T>(
    settings: &ListenerSettings<'_>,
    find: impl Fn(Vec<LoginModule>) -> Option<T>,
) -> Result<Option<T>, SaslError> {
    let parse = |line: String| {
        jaas::parse(&line).map_err(|source| SaslError::Jaas {
            key: LINE.to_owned(),
            source,
        })
    };
    if let Some(own) = settings.own_text(LINE) {
        return Ok(find(parse(own)?));
    }
    let shared = settings.text(LINE);
    if let Some(found) = find(from_file(settings, shared.is_some())?) {
        if shared.is_some() {
            warn!(
                listener = settings.listener(),
                "{LINE} without a mechanism is ignored, as in Kafka: the JAAS file applies"
            );
        }
        return Ok(Some(found));
    }
    Ok(shared.map(parse).transpose()?.and_then(find))
}

fn from_file(settings: &ListenerSettings<'_>, may_be_missing: bool) -> Result<Vec<LoginModule>, SaslError> {
    let Some(path) = settings.text(FILE) else {
        return Ok(Vec::new());
    };
    let text = match read_text(&path) {
        Ok(text) => text,
        // The start scripts of Kafka's container images name files that they would create themselves.
        Err(error) if may_be_missing && error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        Err(source) => return Err(SaslError::JaasFile { path, source }),
    };
    let mut sections = jaas::parse_file(&text).map_err(|source| SaslError::Jaas {
        key: format!("{FILE} ({path})"),
        source,
    })?;
    let own = format!("{}.{SECTION}", settings.listener().to_ascii_lowercase());
    let section = sections.remove(&own).or_else(|| sections.remove(SECTION));
    let mut modules = section.unwrap_or_default();
    for module in &mut modules {
        module.options.retain(|option, value| {
            // Java would insert a system property. Without it, the text itself would become a password that everyone
            // can guess.
            let is_whole = !value.contains("${");
            if !is_whole {
                warn!(
                    path,
                    option,
                    "an option of the JAAS file is ignored because it refers to a Java system property"
                );
            }
            is_whole
        });
    }
    Ok(modules)
}

/// Creates SCRAM credentials for these users. This way, the first user of a cluster can log in and create others.
pub(super) fn scram_credentials(
    mechanism: ScramMechanism,
    users: Users,
) -> impl Iterator<Item = ((ScramMechanism, String), ScramCredential)> {
    users.into_iter().filter_map(move |(name, password)| {
        let random = [random_id(), random_id()].map(|id| *id.as_bytes()).concat();
        let salt = scram::salt(random.first_chunk()?);
        let credential = ScramCredential::from_password(mechanism, &password, &salt, *ITERATIONS.start());
        Some(((mechanism, name), credential.ok()?))
    })
}
