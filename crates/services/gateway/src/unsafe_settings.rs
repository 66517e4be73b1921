//! Settings that work, but give clients more access than the operator may expect. A gateway logs and reports them.

use std::collections::BTreeSet;
use std::fmt;

use itertools::Itertools;
use strom_metadata::Image;
use strom_proto::v1::NodeProblem;
use strom_proto::v1::node_problem::Kind;
use strom_security::authorizer::Authorizer;
use strom_settings::Settings;
use tracing::warn;

/// In Kafka, the classes in these keys can refuse clients or their requests.
const CLASS_KEYS: [&str; 6] = [
    "principal.builder.class",
    "sasl.server.callback.handler.class",
    "sasl.oauthbearer.jwt.validator.class",
    "ssl.engine.factory.class",
    "create.topic.policy.class.name",
    "alter.config.policy.class.name",
];
/// Strom does the work of Kafka's own classes.
const KAFKA_PACKAGE: &str = "org.apache.kafka.";
const AUTHORIZER: &str = "authorizer.class.name";
/// The number of users or certificates that a problem names.
pub(crate) const EXAMPLES_MAX: usize = 3;
const EXAMPLE_CHARS_MAX: usize = 200;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnsafeSetting {
    pub(crate) kind: Kind,
    /// The key as it is set, with its prefix.
    pub key: String,
    /// Clients that may describe the cluster can read it, so it never quotes the value of a key.
    pub(crate) problem: String,
    pub(crate) remedy: String,
}

impl fmt::Display for UnsafeSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.problem, self.remedy)
    }
}

/// The first names in quotes, because clients choose some of them. `None` if there are no names.
pub(crate) fn examples<'a>(names: impl Iterator<Item = &'a str>) -> Option<String> {
    let cut = |name: &str| String::from_iter(name.chars().take(EXAMPLE_CHARS_MAX));
    let mut quoted = names.take(EXAMPLES_MAX).map(|name| format!("{:?}", cut(name)));
    Some(quoted.join(", ")).filter(|text| !text.is_empty())
}

/// The keys that name a Java class whose rules do not apply.
pub fn ignored_classes(settings: &Settings) -> Vec<UnsafeSetting> {
    let ignored = settings.static_layer().iter().filter(|(key, class)| {
        let class = class.trim();
        CLASS_KEYS.iter().any(|end| key.ends_with(end))
            && !class.is_empty()
            && !class.starts_with(KAFKA_PACKAGE)
    });
    let ignored = ignored.map(|(key, _)| UnsafeSetting {
        kind: Kind::IgnoredClass,
        key: key.clone(),
        problem: format!("the rules of the class in {key} do not apply"),
        remedy: "deny with ACLs what it has denied, and remove the key".to_owned(),
    });
    ignored.collect()
}

pub(crate) fn missing_authorizer(authorizer: Option<&Authorizer>, image: &Image) -> Option<UnsafeSetting> {
    (authorizer.is_none() && !image.access_rules().is_empty()).then(|| UnsafeSetting {
        kind: Kind::NoAuthorizer,
        key: AUTHORIZER.to_owned(),
        problem: "the cluster has ACLs, but they are not enforced".to_owned(),
        remedy: format!("set {AUTHORIZER}, without which this gateway allows everything"),
    })
}

/// Remembers the problems of the last report.
#[derive(Default)]
pub(crate) struct UnsafeSettingsLog(BTreeSet<String>);

impl UnsafeSettingsLog {
    /// Logs the settings that are new, and returns all of them for a status report.
    pub(crate) fn record(&mut self, settings: Vec<UnsafeSetting>) -> Vec<NodeProblem> {
        let earlier = std::mem::take(&mut self.0);
        let problems = settings.into_iter().map(|setting| {
            if !earlier.contains(&setting.problem) {
                warn!("{setting}");
            }
            self.0.insert(setting.problem.clone());
            NodeProblem {
                kind: setting.kind.into(),
                detail: setting.problem,
                ..NodeProblem::default()
            }
        });
        problems.collect()
    }
}

#[cfg(test)]
mod tests {
    use strom_proto::v1;
    use strom_proto::v1::metadata_record::Record;
    use strom_settings::{Sources, load};
    use strom_types::MetadataOffset;

    use super::*;

    #[test]
    fn only_foreign_classes_that_can_refuse_something_are_unsafe() {
        let handler = "listener.name.clients.plain.sasl.server.callback.handler.class";
        let flags = [
            (handler, "com.example.LdapHandler"),
            (
                "principal.builder.class",
                "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
            ),
            ("sasl.login.callback.handler.class", "com.example.ClientLogin"),
        ];
        let sources = Sources {
            flags: flags
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into(),
            ..Sources::default()
        };
        let ignored = ignored_classes(&load(&sources).unwrap());
        assert_eq!(Vec::from_iter(ignored.iter().map(|one| &one.key)), [handler]);
        let problems = UnsafeSettingsLog::default().record(ignored);
        assert_eq!(problems[0].kind(), Kind::IgnoredClass);
        assert!(!problems[0].detail.contains("LdapHandler"));
    }

    #[test]
    fn an_authorizer_is_missing_only_if_the_cluster_has_acls() {
        let mut image = Image::empty();
        assert_eq!(missing_authorizer(None, &image), None);
        // Alice may read the topic.
        let acl = Record::Acl(v1::AclBinding {
            resource_type: 2,
            resource_name: "orders".into(),
            pattern_type: 3,
            principal: "User:alice".into(),
            host: "*".into(),
            operation: 3,
            permission: 3,
        });
        let batch = v1::MetadataBatch {
            records: vec![v1::MetadataRecord { record: Some(acl) }],
            ..Default::default()
        };
        image.apply(MetadataOffset(1), &batch).unwrap();
        assert!(missing_authorizer(None, &image).is_some());
        assert_eq!(missing_authorizer(Some(&Authorizer::default()), &image), None);
    }

    #[test]
    fn examples_are_few_and_stay_on_one_line() {
        assert_eq!(examples([].into_iter()), None);
        let names = ["a\nb", "c", "d", "e"];
        assert_eq!(examples(names.into_iter()).unwrap(), r#""a\nb", "c", "d""#);
    }
}
