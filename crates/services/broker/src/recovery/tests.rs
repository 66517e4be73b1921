//! Tests what an unregistered broker remembers for a recovery.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use strom_broker_core::log_events::LogEvents;
use strom_grpc_client::MetadataChange;
use strom_log::LogDirConfig;
use strom_metadata::{SAFE_MODE_LEVEL, STROM_VERSION};
use strom_proto::v1::metadata_record::Record;
use strom_tasks::Shutdown;
use strom_types::{BrokerId, MetadataOffset};
use tonic::Code;

use super::*;

fn open(recovery: &BrokerRecovery, path: &Path) -> Arc<RecoveryParticipant> {
    let settings = strom_settings::load(&strom_settings::Sources::default()).unwrap();
    let config = BrokerConfig::from_settings(&settings, BrokerId(1), "local:1".into(), vec![path.into()]);
    let events = LogEvents::new(Arc::default(), Metrics::default(), Shutdown::new());
    let of_dir = LogDirConfig {
        cluster_id: Some("ours".into()),
        threads: false,
        ..LogDirConfig::default()
    };
    let dir = Arc::new(LogDir::open(path, of_dir, events.listener(path)).unwrap());
    recovery.open(Arc::new(config), Clock::system(), Arc::new(dir.into()), None)
}

fn feature(is_downgrade: bool) -> Record {
    let level = if is_downgrade {
        SAFE_MODE_LEVEL - 1
    } else {
        SAFE_MODE_LEVEL
    };
    Record::Feature(v1::FeatureRecord {
        name: STROM_VERSION.into(),
        level,
        level_in_use: 0,
    })
}

fn first_records(id: u64) -> Vec<Record> {
    let cluster = v1::ClusterRecord {
        cluster_id: "ours".into(),
        ..Default::default()
    };
    vec![
        Record::Cluster(cluster),
        feature(false),
        Record::Leadership(v1::LeadershipRecord { id }),
    ]
}

fn store(participant: &RecoveryParticipant, image: &mut Image, index: u64, records: Vec<Record>) -> bool {
    let batch = v1::MetadataBatch {
        records: records
            .into_iter()
            .map(|record| v1::MetadataRecord { record: Some(record) })
            .collect(),
        timestamp_ms: 0,
        previous: image.position().map(Into::into),
    };
    let delta = Arc::new(image.apply(MetadataOffset(index), &batch).unwrap());
    participant.copies[0].push(&MetadataChange {
        image: Arc::new(image.clone()),
        delta,
        is_snapshot: false,
        batch: Some(Arc::new(batch)),
    });
    participant.copies[0].write(index == 1)
}

#[tokio::test]
async fn each_timeline_is_promised_once_also_after_a_restart() {
    let (recovery, folder) = (BrokerRecovery::default(), tempfile::tempdir().unwrap());
    let participant = open(&recovery, folder.path());
    assert_eq!(
        recovery.promise("theirs", 2).await.unwrap_err().code(),
        Code::FailedPrecondition
    );
    recovery.promise("ours", 2).await.unwrap();
    drop(participant);
    assert_eq!(
        recovery.promise("ours", 3).await.unwrap_err().code(),
        Code::Unavailable
    );
    let _participant = open(&recovery, folder.path());
    assert_eq!(
        recovery.promise("ours", 2).await.unwrap_err().code(),
        Code::Aborted
    );
    let survey = recovery.survey("ours", true).await.unwrap();
    assert_eq!(
        (survey.timeline, survey.broker_epoch, survey.directories.len()),
        (2, -1, 1)
    );
}

#[test]
fn only_a_recovery_or_a_downgrade_gives_up_the_stored_metadata() {
    let (recovery, folder) = (BrokerRecovery::default(), tempfile::tempdir().unwrap());
    let (participant, mut image) = (open(&recovery, folder.path()), Image::empty());
    let file = || std::fs::metadata(folder.path().join("cluster-metadata"));
    assert!(store(&participant, &mut image, 1, first_records(7)));
    let first = file().unwrap();
    assert_eq!(first.mode() & 0o777, 0o600);
    assert!(store(&participant, &mut image, 2, vec![feature(false); 1_000]));
    assert!(file().unwrap().len() > first.len(), "the entry is appended");
    assert!(store(&participant, &mut image, 3, Vec::new()));
    assert_eq!(file().unwrap().len(), first.len(), "it has outgrown the snapshot");
    assert!(store(&participant, &mut image, 4, Vec::new()));
    drop(participant);

    let (participant, mut other) = (open(&recovery, folder.path()), Image::empty());
    assert_eq!(participant.copies[0].dir.metadata_position(), image.position());
    assert!(!store(&participant, &mut other, 9, first_records(8)));
    assert_eq!(participant.metadata().unwrap().position(), image.position());
    let next = other.index.in_next_timeline().get();
    assert!(store(&participant, &mut other, next, Vec::new()));
    assert_eq!(participant.metadata().unwrap().position(), other.position());
    store(&participant, &mut other, next + 1, vec![feature(true)]);
    assert!(file().is_err());
}
