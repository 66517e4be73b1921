//! The topic configs of schema validation.

use strom_config::SubjectNameStrategy::{Record, Topic, TopicRecord};
use strom_config::{BrokerLayers, ConfigError, ConfigMap, SchemaValidation, validate_topic};

const KEYS: (&str, &str) = ("confluent.key.schema.validation", "true");
const VALUES: (&str, &str) = ("confluent.value.schema.validation", " TRUE");
const KEY_STRATEGY: &str = "confluent.key.subject.name.strategy";

fn validation(configs: &[(&str, &str)]) -> Result<Option<SchemaValidation>, ConfigError> {
    let own = configs
        .iter()
        .map(|&(key, value)| (key.to_owned(), value.to_owned()));
    let own: ConfigMap = own.collect();
    validate_topic(&ConfigMap::new(), &own, BrokerLayers::default())?;
    Ok(SchemaValidation::of(|key| own.get(key)))
}

#[test]
fn validation_needs_keys_or_values() {
    let options = [
        ("strom.schema.validation.payload", "true"),
        ("strom.schema.validation.action", "report"),
    ];
    assert_eq!(validation(&options).unwrap(), None);
    let of_values = SchemaValidation {
        key: None,
        value: Some(Topic),
        context: None,
        checks_payload: false,
        rejects: true,
    };
    assert_eq!(validation(&[VALUES]).unwrap(), Some(of_values.clone()));
    let with_options = SchemaValidation {
        checks_payload: true,
        rejects: false,
        ..of_values
    };
    assert_eq!(
        validation(&[VALUES, options[0], options[1]]).unwrap(),
        Some(with_options)
    );
}

#[test]
fn only_the_three_strategies_of_confluent_are_valid() {
    for (name, strategy) in [("Topic", Topic), ("Record", Record), ("TopicRecord", TopicRecord)] {
        let class = format!("io.confluent.kafka.serializers.subject.{name}NameStrategy");
        let both = validation(&[KEYS, VALUES, (KEY_STRATEGY, &class)])
            .unwrap()
            .unwrap();
        assert_eq!((both.key, both.value), (Some(strategy), Some(Topic)));
    }
    assert!(validation(&[(KEY_STRATEGY, "TopicNameStrategy")]).is_err());
    assert!(validation(&[("strom.schema.validation.action", "drop")]).is_err());
}

#[test]
fn default_is_not_the_name_of_a_context() {
    for (name, context) in [("default", None), ("", None), (" .staging", Some(".staging"))] {
        let config = ("confluent.schema.validation.context.name", name);
        let settings = validation(&[VALUES, config]).unwrap().unwrap();
        assert_eq!(settings.context.as_deref(), context);
    }
}
