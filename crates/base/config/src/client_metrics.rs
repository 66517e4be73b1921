//! Subscriptions to metrics of clients (KIP-714), and the patterns that select the clients.

use regex_automata::nfa::thompson::pikevm::PikeVM;
use regex_automata::nfa::thompson::{Compiler, NFA, WhichCaptures};
use regex_automata::{Anchored, Input};
use regex_syntax::ParserBuilder;
use regex_syntax::hir::{Hir, Look};
use strom_java_regex::JavaRegex;

use crate::effective::Effective;
use crate::error::ConfigError;
use crate::layers::ConfigMap;

/// Stands for all metrics in `metrics`.
pub const ALL_METRICS: &str = "*";

/// Memory for one compiled pattern. It also limits the time for matching.
const PATTERN_BYTES_MAX: usize = 64 << 10;
/// Limits for patterns that may backtrack. Clients choose the values, and longer values do not match.
const JAVA_PATTERN_BYTES_MAX: usize = 1 << 10;
const JAVA_VALUE_BYTES_MAX: usize = 1 << 10;

/// A property by which a subscription selects clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClientProperty {
    ClientInstanceId,
    ClientId,
    SoftwareName,
    SoftwareVersion,
    SourceAddress,
    SourcePort,
}

impl ClientProperty {
    const ALL: [ClientProperty; 6] = [
        ClientProperty::ClientInstanceId,
        ClientProperty::ClientId,
        ClientProperty::SoftwareName,
        ClientProperty::SoftwareVersion,
        ClientProperty::SourceAddress,
        ClientProperty::SourcePort,
    ];

    /// Kafka's name in `match`.
    pub const fn name(self) -> &'static str {
        match self {
            ClientProperty::ClientInstanceId => "client_instance_id",
            ClientProperty::ClientId => "client_id",
            ClientProperty::SoftwareName => "client_software_name",
            ClientProperty::SoftwareVersion => "client_software_version",
            ClientProperty::SourceAddress => "client_source_address",
            ClientProperty::SourcePort => "client_source_port",
        }
    }
}

#[derive(Debug)]
enum Pattern {
    /// Matches in linear time.
    Linear(PikeVM),
    /// Has syntax that only Java knows, such as look-around.
    Java(JavaRegex),
}

impl Pattern {
    fn matches(&self, value: &str) -> bool {
        match self {
            Pattern::Linear(pattern) => {
                let whole = Input::new(value).anchored(Anchored::Yes);
                pattern.is_match(&mut pattern.create_cache(), whole)
            }
            Pattern::Java(pattern) => {
                value.len() <= JAVA_VALUE_BYTES_MAX && pattern.matches(value) == Ok(true)
            }
        }
    }
}

/// A valid subscription, ready to be compared with clients.
#[derive(Debug)]
pub struct ClientMetricsSubscription {
    /// Prefixes of metric names, or [`ALL_METRICS`].
    pub metrics: Vec<String>,
    /// Between 100 ms and an hour.
    pub interval_ms: i32,
    /// At most one for each property.
    patterns: Vec<(ClientProperty, Pattern)>,
}

impl ClientMetricsSubscription {
    /// Validates the configs of a subscription like Kafka's `ClientMetricsConfigs`.
    pub fn new(own: &ConfigMap) -> Result<Self, ConfigError> {
        let from = Effective::client_metrics(own);
        let interval = from.int("interval.ms");
        let interval_ms = i32::try_from(interval)
            .ok()
            .filter(|interval| (100..=3_600_000).contains(interval));
        Ok(ClientMetricsSubscription {
            interval_ms: interval_ms.ok_or_else(|| {
                ConfigError::ClientMetrics(format!(
                    "Invalid value {interval} for interval.ms, interval must be between 100 and 3600000 (1 hour)"
                ))
            })?,
            patterns: compile_last(&from.list("match"))?,
            metrics: from.list("metrics"),
        })
    }

    /// Whether all patterns match the whole values of a client's properties.
    pub fn selects(&self, property: impl Fn(ClientProperty) -> String) -> bool {
        self.patterns
            .iter()
            .all(|(name, pattern)| pattern.matches(&property(*name)))
    }

    /// Whether a pattern has syntax that only Java knows. Earlier releases ignore such a subscription.
    pub fn has_java_syntax(&self) -> bool {
        self.patterns
            .iter()
            .any(|(_, pattern)| matches!(pattern, Pattern::Java(_)))
    }
}

/// Compiles the last pattern of each property. As in Kafka, it replaces those before it.
fn compile_last(texts: &[String]) -> Result<Vec<(ClientProperty, Pattern)>, ConfigError> {
    let illegal = |text: &str| ConfigError::Conflict(format!("Illegal client matching pattern: {text}"));
    let mut last: Vec<(ClientProperty, &str, &str)> = Vec::new();
    for text in texts {
        let (property, pattern) = parse(text).ok_or_else(|| illegal(text))?;
        last.retain(|(known, ..)| *known != property);
        last.push((property, pattern, text));
    }
    let compiled = last.into_iter().map(|(property, pattern, text)| {
        let pattern = compile(pattern).ok_or_else(|| illegal(text))?;
        Ok::<_, ConfigError>((property, pattern))
    });
    compiled.collect()
}

/// Parses `name=pattern`. As in Kafka, the pattern cannot contain another `=`.
fn parse(text: &str) -> Option<(ClientProperty, &str)> {
    let (name, pattern) = text.split_once('=')?;
    let mut known = ClientProperty::ALL.into_iter();
    let property = known.find(|known| known.name() == name.trim())?;
    let pattern = pattern.trim();
    let is_valid = !pattern.is_empty() && !pattern.contains('=');
    is_valid.then_some((property, pattern))
}

fn compile(pattern: &str) -> Option<Pattern> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return None;
    }
    let mut parser = ParserBuilder::new().unicode(false).utf8(false).build();
    let parsed = match parser.parse(pattern) {
        Ok(parsed) => parsed,
        Err(_) if pattern.len() > JAVA_PATTERN_BYTES_MAX => return None,
        Err(_) => {
            return JavaRegex::with_size_limit(pattern, PATTERN_BYTES_MAX)
                .ok()
                .map(Pattern::Java);
        }
    };
    let config = NFA::config()
        .utf8(false)
        .which_captures(WhichCaptures::None)
        .nfa_size_limit(Some(PATTERN_BYTES_MAX));
    let whole = Hir::concat(vec![Hir::look(Look::Start), parsed, Hir::look(Look::End)]);
    let compiled = Compiler::new().configure(config).build_from_hir(&whole);
    PikeVM::new_from_nfa(compiled.ok()?).ok().map(Pattern::Linear)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subscription(pairs: &[(&str, &str)]) -> Result<ClientMetricsSubscription, String> {
        let configs = pairs
            .iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        ClientMetricsSubscription::new(&configs.collect()).map_err(|error| error.to_string())
    }

    fn billing(property: ClientProperty) -> String {
        let value = match property {
            ClientProperty::ClientInstanceId => "AAAAAAAAAAAAAAAAAAAAAg",
            ClientProperty::ClientId => "billing-1",
            ClientProperty::SoftwareName => "apache-kafka-java",
            ClientProperty::SoftwareVersion => "4.3.1",
            ClientProperty::SourceAddress => "10.0.0.7",
            ClientProperty::SourcePort => "4711",
        };
        value.to_owned()
    }

    #[test]
    fn all_patterns_must_match_whole_values() {
        let selects = |patterns: &str| subscription(&[("match", patterns)]).unwrap().selects(billing);
        for yes in [
            "",
            "client_id=billing-1",
            "client_id = billing.*",
            "client_software_name=apache-kafka-java,client_software_version=4\\.3\\..*",
            "client_source_port=\\d+,client_source_address=10\\.0\\..*",
            "client_instance_id=A+g",
            "client_id=(audit|billing)-[0-9]",
            "client_id=(?!audit).*",
            "client_software_version=\\Q4.3.\\E\\p{Digit}",
        ] {
            assert!(selects(yes), "{yes}");
        }
        for no in [
            "client_id=billing",
            "client_id=illing-1",
            "client_id=(?!billing).*",
            "client_id=billing-1,client_source_port=1",
        ] {
            assert!(!selects(no), "{no}");
        }
    }

    #[test]
    fn values_that_take_too_long_to_match_are_not_selected() {
        let subscription = subscription(&[("match", r"client_id=(a|b|ab)*\1c|.*")]).unwrap();
        assert!(subscription.selects(|_| "abx".to_owned()));
        assert!(!subscription.selects(|_| "ab".repeat(40) + "x"));
        assert!(!subscription.selects(|_| "x".repeat(JAVA_VALUE_BYTES_MAX + 1)));
    }

    #[test]
    fn the_last_pattern_of_a_property_counts() {
        let parsed = |patterns: &str| subscription(&[("match", patterns)]).unwrap();
        assert!(parsed("client_id=audit,client_id=billing-1").selects(billing));
        assert!(!parsed("client_id=billing-1,client_id=audit").selects(billing));
        let many: Vec<String> = (0..1_000)
            .map(|n| format!("client_id={n},client_source_port={n}"))
            .collect();
        assert_eq!(parsed(&many.join(",")).patterns.len(), 2);
    }

    #[test]
    fn illegal_patterns_are_refused() {
        for text in [
            "client_id",
            "client_id=",
            "client_id=a=b",
            "client=a",
            "client_id=(",
            "client_id=(?=a)b",
            "client_id=(a{100}){100}",
        ] {
            let error = subscription(&[("match", text)]).unwrap_err();
            assert_eq!(error, format!("Illegal client matching pattern: {text}"));
        }
    }

    #[test]
    fn the_defaults_select_all_clients_and_no_metrics() {
        let subscription = subscription(&[]).unwrap();
        assert_eq!(
            (subscription.metrics.len(), subscription.interval_ms),
            (0, 300_000)
        );
        assert!(subscription.selects(billing));
    }
}
