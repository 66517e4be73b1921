//! Reads backups whose objects a lifecycle rule has archived.

use strom_object_store::{Error, Fault, RequestKind};

use super::*;

async fn with_archived(name_of: impl Fn(&TestBackup) -> String) -> TestBackup {
    let mut test = TestBackup::write(10).await;
    let name = name_of(&test);
    test.backup.store = test.backup.store.with_faults(move |request| {
        if request.kind != RequestKind::Get || request.name != name {
            return Fault::None;
        }
        let (name, cause) = (name.clone(), "InvalidObjectState".to_owned());
        Fault::Refused(Error::Archived { name, cause })
    });
    test
}

#[tokio::test]
async fn an_archived_segment_is_found_and_can_be_left_out() {
    let test = with_archived(|test| test.segments[1].clone()).await;
    let logs = test.logs().await;
    let log = logs.partition(key()).await.unwrap();
    assert!(log.first_archived(&logs, 1).await.unwrap().is_none());
    let found = log.first_archived(&logs, usize::MAX).await.unwrap().unwrap();
    assert!(found.to_string().contains(&test.segments[1]), "{found}");

    let mut records = log.records(&logs, 10);
    let error = records.next_records().await.unwrap_err();
    assert!(error.is_unreadable() && !error.is_damage(), "{error}");
    assert_eq!(records.skip_piece(), 20);
    assert_eq!(records.next_records().await.unwrap().unwrap().next_offset, 26);
}

#[tokio::test]
async fn archived_increments_and_manifests_leave_gaps() {
    let test = with_archived(|test| test.increments.clone()).await;
    assert!(test.logs().await.damaged()[0].is_archived());
    assert_eq!(test.read().await.unwrap().1, only(20..26));

    let test = with_archived(|test| test.backup.partition_folder(key()).name(test.manifest.id.into())).await;
    assert_eq!(test.read().await.unwrap(), (vec![(20, 26)], only(3..20)));
}
