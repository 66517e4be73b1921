//! Whether the cluster may have records of another cluster, with schema ids that its own registry has never seen.

use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;

use crate::image::{Image, SCHEMA_IDS_LEVEL, SchemaIds, TopicRestore};

/// From [`SCHEMA_IDS_LEVEL`] on, this stays true when the mirror or the restored topic is deleted. Consumers may have
/// copied its records to any topic.
pub fn has_foreign_records(image: &Image) -> bool {
    let is_foreign =
        |restore: &TopicRestore| restore.trash.is_none() && *restore.origin.cluster_id != *image.cluster_id();
    image.schema_ids.record().has_foreign_records
        || image.restored_cluster().is_some()
        || image.mirrors().iter().next().is_some()
        || image.topic_restores().any(|(_, restore)| is_foreign(restore))
}

/// Call this after each record that the image has applied.
pub(crate) fn remember_foreign_records(image: &mut Image, applied: &Record) {
    let is_relevant = matches!(
        applied,
        Record::Feature(_) | Record::Mirror(_) | Record::RestoredCluster(_) | Record::TopicRestore(_)
    );
    if !is_relevant {
        return;
    }
    if image.feature_level() < SCHEMA_IDS_LEVEL {
        image.schema_ids = SchemaIds::default();
    } else if has_foreign_records(image) {
        image.schema_ids.apply(&v1::SchemaIdsRecord {
            has_foreign_records: true,
            ..Default::default()
        });
    }
}
