//! Tests with stores in a folder and in memory.

use std::fs;

use tempfile::TempDir;
use tokio::time::sleep;

use super::*;
use crate::{ErrorKind, Fault};

fn folder(directory: &TempDir) -> ObjectStore {
    let url = format!("file://{}", directory.path().display());
    ObjectStore::open(&url, &[]).unwrap()
}

async fn names(store: &ObjectStore, folder: &str) -> Vec<String> {
    let mut listing = store.list(folder);
    let mut names = Vec::new();
    while let Some(page) = listing.next_page().await.unwrap() {
        assert!(page.len() <= 1_000);
        names.extend(page.into_iter().map(|object| object.name));
    }
    names.sort_unstable();
    names
}

#[tokio::test]
async fn objects_are_copied_within_a_store_and_between_two() {
    let (one, other) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (one, other) = (folder(&one), folder(&other));
    let content = "x".repeat(20 << 20);
    one.put("a/1", content.clone().into()).await.unwrap();
    for target in [&one, &other] {
        let bytes = content.len() as u64;
        target.copy(&one, "a/1", "b/2", bytes).await.unwrap();
        assert_eq!(target.get("b/2", bytes).await.unwrap(), content);
        let missing = target.copy(&one, "a/3", "b/3", bytes).await.unwrap_err();
        assert_eq!(missing.kind(), ErrorKind::NotFound);
    }
}

#[tokio::test]
async fn objects_are_written_read_listed_and_deleted() {
    let directory = TempDir::new().unwrap();
    for store in [ObjectStore::in_memory(), folder(&directory)] {
        for name in ["a/b/1", "a/b/c/2", "a/bc/3"] {
            store.put(name, name.into()).await.unwrap();
        }
        assert_eq!(store.get("a/b/1", 5).await.unwrap(), "a/b/1");
        assert_eq!(
            store.get("a/b/1", 4).await.unwrap_err().kind(),
            ErrorKind::TooLarge
        );
        assert_eq!(store.get("a/b", 4).await.unwrap_err().kind(), ErrorKind::NotFound);
        assert_eq!(store.size("a/b/1").await, Ok(5));
        assert_eq!(store.size("a/b").await.unwrap_err().kind(), ErrorKind::NotFound);
        assert_eq!(store.get_range("a/b/1", 2..5).await.unwrap(), "b/1");
        assert_eq!(store.get_range("a/b/1", 2..2).await.unwrap(), "");
        for beyond in [2..6, 5..6, 9..10] {
            let error = store.get_range("a/b/1", beyond).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Damaged, "{error}");
        }
        assert_eq!(names(&store, "a/b").await, ["a/b/1", "a/b/c/2"]);
        assert_eq!(names(&store, "").await.len(), 3);
        assert_eq!(store.folders("").await.unwrap(), ["a"]);
        let mut folders = store.folders("a").await.unwrap();
        folders.sort_unstable();
        assert_eq!(folders, ["b", "bc"]);
        assert!(names(&store, "missing").await.is_empty());

        let all = ["a/b/1", "a/b/c/2", "a/bc/3", "missing"].map(str::to_owned);
        store
            .delete(all.to_vec(), crate::DeletionReason::Requested)
            .await
            .unwrap();
        assert!(names(&store, "").await.is_empty());
    }
    assert_eq!(
        fs::read_dir(directory.path()).unwrap().count(),
        0,
        "empty folders are deleted"
    );
}

#[tokio::test]
async fn long_listings_have_several_pages() {
    let store = ObjectStore::in_memory();
    for number in 0..2_000 {
        store.put(&format!("a/{number:04}"), Bytes::new()).await.unwrap();
    }
    let expected: Vec<String> = (0..2_000).map(|number| format!("a/{number:04}")).collect();
    assert_eq!(names(&store, "a").await, expected);
}

#[tokio::test]
async fn a_folder_is_read_once_for_a_listing() {
    let directory = TempDir::new().unwrap();
    fs::create_dir(directory.path().join("a")).unwrap();
    let expected: Vec<String> = (0..2_001).map(|number| format!("a/{number:04}")).collect();
    for name in &expected {
        fs::write(directory.path().join(name), "").unwrap();
    }
    let store = folder(&directory);
    assert_eq!(names(&store, "a").await, expected);
    assert_eq!(store.list_all("a").await.unwrap().len(), expected.len());
    assert_eq!(store.metrics().requests(RequestKind::List), 2);
}

#[tokio::test]
async fn a_listing_starts_after_a_name() {
    let directory = TempDir::new().unwrap();
    for store in [ObjectStore::in_memory(), folder(&directory)] {
        for name in ["a/10", "a/20", "b/30"] {
            store.put(name, Bytes::new()).await.unwrap();
        }
        for (after, count) in [("", 2), ("a/1", 2), ("a/10", 1), ("a/20", 0)] {
            let page = store.list_after("a", after).next_page().await.unwrap();
            assert_eq!(page.unwrap().len(), count, "{after}");
        }
    }
}

#[tokio::test]
async fn a_missing_folder_is_a_missing_bucket() {
    let directory = TempDir::new().unwrap();
    let store = folder(&directory);
    directory.close().unwrap();
    let error = store.put("a", "b".into()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::NoBucket, "{error}");
    assert!(error.to_string().contains("does not exist. Create it"), "{error}");
    assert_eq!(store.get("a", 1).await.unwrap_err(), error);
    assert_eq!(store.size("a").await.unwrap_err(), error);
}

#[tokio::test]
async fn uploads_have_parts() {
    const MIB: usize = 1024 * 1024;
    let directory = TempDir::new().unwrap();
    for store in [ObjectStore::in_memory(), folder(&directory)] {
        let content = Bytes::from((0..65 * MIB).map(|at| (at / 1_000) as u8).collect::<Vec<u8>>());
        let store = store.with_parallel_parts(64 * MIB);
        let mut upload = store.upload("large");
        for start in (0..content.len()).step_by(5 * MIB) {
            upload.write(content.slice(start..start + 5 * MIB)).await.unwrap();
        }
        assert!(
            names(&store, "").await.is_empty(),
            "it exists only when it is complete"
        );
        assert_eq!(upload.finish().await.unwrap(), content.len() as u64);
        assert!(store.get("large", u64::MAX).await.unwrap() == content);
        assert_eq!(store.metrics().bytes(RequestKind::Put), content.len() as u64);

        let empty = store.upload("empty");
        assert_eq!(empty.finish().await.unwrap(), 0);
        assert_eq!(names(&store, "").await, ["empty", "large"]);
    }
}

#[tokio::test(start_paused = true)]
async fn lost_requests_and_answers_are_repeated() {
    let store = ObjectStore::in_memory();
    let mut faults = vec![Fault::None, Fault::AnswerLost, Fault::RequestLost];
    let faulty = store.with_faults(move |_| faults.pop().unwrap_or(Fault::None));
    faulty.put("a", "b".into()).await.unwrap();
    assert_eq!(store.get("a", 1).await.unwrap(), "b");
    assert_eq!(store.metrics().requests(RequestKind::Put), 3);
}

#[tokio::test(start_paused = true)]
async fn late_requests_survive_their_sender() {
    let store = ObjectStore::in_memory();
    let late = Duration::from_secs(100);
    let faulty = store.with_faults(move |request| match request.kind {
        RequestKind::Put => Fault::Late(late),
        RequestKind::Delete => Fault::Repeated(late),
        _ => Fault::None,
    });
    let faulty = faulty.with_deadline(Duration::from_millis(50));
    assert_eq!(
        faulty.put("a", "b".into()).await.unwrap_err().kind(),
        ErrorKind::Unavailable
    );
    assert_eq!(store.get("a", 1).await.unwrap_err().kind(), ErrorKind::NotFound);
    sleep(late * 2).await;
    assert_eq!(store.get("a", 1).await.unwrap(), "b");

    faulty
        .delete(vec!["a".to_owned()], crate::DeletionReason::Requested)
        .await
        .unwrap();
    store.put("a", "c".into()).await.unwrap();
    sleep(late * 2).await;
    assert_eq!(store.get("a", 1).await.unwrap_err().kind(), ErrorKind::NotFound);
}

#[tokio::test(start_paused = true)]
async fn refused_requests_are_not_repeated() {
    let cause = "no".to_owned();
    let refused = Error::Full { cause };
    let store = ObjectStore::in_memory().with_faults({
        let refused = refused.clone();
        move |_| Fault::Refused(refused.clone())
    });
    assert_eq!(store.put("a", "b".into()).await.unwrap_err(), refused);
    assert_eq!(store.metrics().errors(RequestKind::Put, ErrorKind::Full), 1);
}

#[tokio::test]
async fn requests_wait_for_the_decision_and_refused_ones_have_no_effect() {
    let store = ObjectStore::in_memory();
    let (checker, refusal) = (store.with_own_access(), Error::OtherStore { cause: "x".into() });
    checker.put("kept", Bytes::new()).await.unwrap();
    store.set_access(Access::Undecided);
    let mut deletion = Box::pin(store.delete(vec!["kept".into()], crate::DeletionReason::Requested));
    assert!(futures::poll!(&mut deletion).is_pending());
    store.set_access(Access::Refused(refusal.clone()));
    assert_eq!(deletion.await, Err(refusal.clone()));
    assert_eq!(store.list_all("").await, Err(refusal.clone()));
    store.set_access(Access::ReadOnly(refusal.clone()));
    assert_eq!(store.put("kept", "x".into()).await, Err(refusal.clone()));
    assert_eq!(
        store
            .delete(vec!["kept".into()], crate::DeletionReason::Requested)
            .await,
        Err(refusal)
    );
    assert_eq!(store.size("kept").await, Ok(0));
}
