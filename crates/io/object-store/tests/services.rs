//! Tests with real S3 servers, which `tests/object-store/run` starts. It passes addresses and credentials in the
//! environment.

use std::env;

use bytes::Bytes;
use futures::future::try_join_all;
use strom_object_store::{CacheConfig, CachedObject, DeletionReason, DiskCache, Error, ObjectStore};
use tempfile::TempDir;

const MIB: usize = 1024 * 1024;

fn variable(name: &str) -> String {
    env::var(name).unwrap_or_else(|_| panic!("{name} is not set: run tests/object-store/run"))
}

fn open() -> ObjectStore {
    let endpoint = format!("aws_endpoint={}", variable("STROM_TEST_ENDPOINT"));
    ObjectStore::open(&variable("STROM_TEST_URL"), &[endpoint]).expect("valid settings")
}

async fn names(store: &ObjectStore, folder: &str) -> Vec<String> {
    let mut listing = store.list(folder);
    let mut names = Vec::new();
    while let Some(page) = listing.next_page().await.expect("a page") {
        names.extend(page.into_iter().map(|object| object.name));
    }
    names.sort_unstable();
    names
}

/// An answer that is cut off does not prove that an object is missing, so the request is repeated.
async fn assert_missing<T>(request: impl AsyncFn() -> Result<T, Error>) {
    for _ in 0..20 {
        match request().await.err() {
            Some(Error::NotFound { .. }) => return,
            Some(Error::Unexpected { .. } | Error::Unavailable { .. }) => {}
            other => panic!("expected a missing object: {other:?}"),
        }
    }
    panic!("no answer shows that the object is missing");
}

#[tokio::test]
#[ignore = "tests/object-store/run starts the servers"]
async fn objects_are_kept() {
    let store = open();
    assert!(names(&store, "").await.is_empty());
    store.put("a/small", "content".into()).await.unwrap();
    assert_eq!(store.get("a/small", 7).await.unwrap(), "content");
    assert!(matches!(
        store.get("a/small", 6).await,
        Err(Error::TooLarge { bytes: 7, .. })
    ));
    assert_missing(async || store.get("a/none", 6).await).await;
    assert!(matches!(
        store.get_range("a/small", 3..8).await,
        Err(Error::Damaged { .. })
    ));
    assert!(matches!(
        store.get_range("a/small", 9..10).await,
        Err(Error::Damaged { .. })
    ));

    let content = Bytes::from((0..70 * MIB).map(|at| (at / 1_000) as u8).collect::<Vec<u8>>());
    let mut upload = store.upload("a/large");
    for start in (0..content.len()).step_by(7 * MIB) {
        upload.write(content.slice(start..start + 7 * MIB)).await.unwrap();
    }
    assert_eq!(names(&store, "a").await, ["a/small"]);
    assert_eq!(upload.finish().await.unwrap(), content.len() as u64);
    let bytes = content.len() as u64;
    store.copy(&open(), "a/large", "copy", bytes).await.unwrap();
    assert!(store.get("copy", bytes).await.unwrap() == content);
    store
        .delete(vec!["copy".to_owned()], DeletionReason::Requested)
        .await
        .unwrap();

    let directory = TempDir::new().unwrap();
    let config = CacheConfig {
        folder: directory.path().to_owned(),
        bytes_max: 100 * MIB as u64,
        disk_free_bytes_min: 0,
        fetches_max: 4,
    };
    let cache = DiskCache::open(store.clone(), config);
    let object = CachedObject {
        name: "a/large".into(),
        bytes: content.len() as u64,
    };
    for _ in 0..2 {
        assert!(cache.reader().read(&object, 0..object.bytes).await.unwrap() == content);
    }
    assert_eq!(cache.metrics().fetches(), 18);

    let count: usize = variable("STROM_TEST_OBJECTS").parse().unwrap();
    let many: Vec<String> = (0..count).map(|number| format!("b/{number:04}")).collect();
    for some in many.chunks(100) {
        let writes = some.iter().map(|name| store.put(name, Bytes::new()));
        try_join_all(writes).await.unwrap();
    }
    assert_eq!(names(&store, "b").await, many);
    let all = names(&store, "").await;
    assert_eq!(all.len(), count + 2);
    store.delete(all, DeletionReason::Requested).await.unwrap();
    assert!(names(&store, "").await.is_empty());
}

#[tokio::test]
#[ignore = "tests/object-store/run starts the servers"]
async fn errors_name_their_cause() {
    let (store, expected) = (open(), variable("STROM_TEST_ERROR"));
    let errors = [
        store.put("a", "b".into()).await.unwrap_err(),
        store.get("a", 1).await.unwrap_err(),
        store.list("a").next_page().await.unwrap_err(),
        store
            .delete(vec!["a".to_owned()], DeletionReason::Requested)
            .await
            .unwrap_err(),
    ];
    for error in errors {
        assert!(error.to_string().contains(&expected), "{error}");
    }
}
