//! Random requests, with compaction and restores in between. No id may get a second schema, and none may be lost.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use strom_datadriven::Random;

use super::scenario::avro_record;
use super::topic::Topic;

const SUBJECTS: [&str; 5] = ["a", "b", "c", ":.x:a", ":.y:b"];

struct History {
    random: Random,
    topic: Topic,
    /// An earlier state of the topic. A restore makes it unusable, since two restores of one state would diverge.
    backup: Option<Topic>,
    /// The acknowledged schemas, by context and id.
    schemas: BTreeMap<(String, i64), Value>,
}

impl History {
    fn step(&mut self) {
        let subject = SUBJECTS[self.random.index(SUBJECTS.len())];
        let version = self.random.range(1, 4);
        let flag = if self.random.chance(50) {
            "?permanent=true"
        } else {
            ""
        };
        match self.random.below(20) {
            0 => self.backup = Some(self.topic.clone()),
            1 => self.restore(),
            2 | 3 => self.topic = self.topic.compacted(),
            4..=6 => self.delete(&format!("/subjects/{subject}{flag}"), !flag.is_empty()),
            7..=9 => self.delete(
                &format!("/subjects/{subject}/versions/{version}{flag}"),
                !flag.is_empty(),
            ),
            _ => self.register(subject, version),
        }
    }

    fn check(&self) {
        assert_eq!(self.topic.compacted().contents(), self.topic.contents());
        for version in self.topic.registry.versions.all() {
            let versions = &self.topic.registry.versions;
            versions.parse_stored(version).expect("no reference is lost");
        }
    }

    fn restore(&mut self) {
        if let Some(backup) = self.backup.take() {
            let id = format!("{}+", self.topic.origin.id);
            self.topic = backup;
            (self.topic.origin.id, self.topic.origin.incidents) = (id, "restored".to_owned());
            // Until its first change, a restored cluster has the same state as the backup.
            self.topic
                .call("PUT", "/config", r#"{"compatibility":"NONE"}"#)
                .unwrap();
        }
    }

    fn delete(&mut self, target: &str, is_permanent: bool) {
        let before = self.topic.registry.version_count();
        let deleted = self.topic.call("DELETE", target, "");
        let has_removed = self.topic.registry.version_count() < before;
        assert_eq!(has_removed, is_permanent && deleted.is_ok(), "{target}");
    }

    fn register(&mut self, subject: &str, version: u64) {
        let mut request = json!({ "schema": avro_record(&format!("f{}=0", self.random.below(30))) });
        if self.random.chance(25) {
            let reference = json!({ "name": "R", "subject": ":.:c", "version": version });
            request = json!({ "schema": ["null", "R"], "references": [reference] });
        }
        let Ok(response) = self.topic.call(
            "POST",
            &format!("/subjects/{subject}/versions"),
            &request.to_string(),
        ) else {
            return;
        };
        let id = serde_json::from_str::<Value>(&response).unwrap()["id"]
            .as_i64()
            .unwrap();
        let context = subject.rsplit_once(':').unwrap_or_default().0.to_owned();
        let first = self
            .schemas
            .entry((context, id))
            .or_insert_with(|| request.clone());
        assert_eq!(*first, request, "the id {id} has two schemas");
        let stored = self
            .topic
            .call("GET", &format!("/schemas/ids/{id}/schema?subject={subject}"), "")
            .unwrap();
        assert_eq!(serde_json::from_str::<Value>(&stored).unwrap(), request["schema"]);
    }
}

#[test]
fn no_id_has_two_schemas() {
    let mut ids = 0;
    for seed in 0..10 {
        let mut history = History {
            random: Random(seed),
            topic: Topic::new(),
            backup: None,
            schemas: BTreeMap::new(),
        };
        for _ in 0..16 {
            (0..5).for_each(|_| history.step());
            history.check();
        }
        ids += history.schemas.len();
    }
    assert!(ids > 150, "only {ids} ids were used");
}
