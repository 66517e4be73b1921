//! Merges the assignments with figment, which tracks the source of each value.

use std::collections::BTreeMap;

use figment::value::{Dict, Map, Value};
use figment::{Figment, Metadata, Profile, Provider};
use strom_config::{ConfigMap, CorrectedValue, Verdict, contradictions, correct_group_bounds};

use super::Assignment;
use super::error::{LoadError, Mistake};
use crate::settings::{Setting, Settings};

/// Each assignment is a provider of its own, so that the metadata of a value names its file or variable.
impl Provider for Assignment {
    fn metadata(&self) -> Metadata {
        Metadata::named(self.place.clone())
    }

    fn data(&self) -> Result<Map<Profile, Dict>, figment::Error> {
        // Keys are not split into nested tables, because Kafka has both `max.connections` and `max.connections.per.ip`.
        let entry = (self.key.clone(), Value::from(self.value.clone()));
        Ok(Profile::Default.collect(Dict::from([entry])))
    }
}

/// Later assignments override earlier ones. Fails if any assignment is invalid, and returns all invalid ones.
pub(super) fn merge(assignments: Vec<Assignment>) -> Result<Settings, LoadError> {
    let mut layers = Figment::new();
    let mut unknown = BTreeMap::new();
    let mut mistakes = Vec::new();
    for assignment in assignments {
        match &assignment.verdict {
            Verdict::Wrong(problem) => mistakes.push(Mistake {
                problem: problem.clone(),
                place: assignment.place,
            }),
            Verdict::Unknown(problem) => {
                let message = format!("{problem} (from {})", assignment.place);
                unknown.insert(assignment.key, message);
            }
            Verdict::Honoured | Verdict::WithoutEffect(_) => {
                layers = layers.merge(assignment);
            }
        }
    }
    if !mistakes.is_empty() {
        return Err(LoadError::Mistakes(mistakes));
    }
    let mut set = values(&layers)?;
    let corrected = correct(&mut set);
    let mistakes = mistakes_together(&set);
    if !mistakes.is_empty() {
        return Err(LoadError::Mistakes(mistakes));
    }
    Ok(Settings::new(set, unknown, corrected))
}

fn correct(set: &mut BTreeMap<String, Setting>) -> Vec<CorrectedValue> {
    let corrected = correct_group_bounds(&mut config_map(set));
    for value in &corrected {
        let setting = Setting {
            value: value.corrected.to_string(),
            place: value.bound.to_owned(),
        };
        set.insert(value.key.to_owned(), setting);
    }
    corrected
}

fn mistakes_together(set: &BTreeMap<String, Setting>) -> Vec<Mistake> {
    let found = contradictions(&config_map(set)).into_iter().map(|found| {
        let mut places = found.keys.iter().filter_map(|key| set.get(*key));
        Mistake {
            problem: found.problem,
            place: places
                .next()
                .map_or_else(String::new, |first| first.place.clone()),
        }
    });
    found.collect()
}

fn config_map(set: &BTreeMap<String, Setting>) -> ConfigMap {
    let values = set.iter();
    values
        .map(|(key, setting)| (key.clone(), setting.value.clone()))
        .collect()
}

fn values(layers: &Figment) -> Result<BTreeMap<String, Setting>, LoadError> {
    let merged = layers
        .data()
        .map_err(|error| LoadError::Merge(error.to_string()))?;
    let setting = |(key, value): (String, Value)| {
        let metadata = layers.get_metadata(value.tag());
        let place = metadata.map_or_else(String::new, |metadata| metadata.name.to_string());
        let value = value.into_string().unwrap_or_default();
        (key, Setting { value, place })
    };
    Ok(merged.into_values().flatten().map(setting).collect())
}
