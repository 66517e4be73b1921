//! Lets a process hold back its requests until it knows that this is the right store.

use tokio::sync::watch;

use crate::error::Error;
use crate::request::RequestKind;
use crate::store::ObjectStore;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum Access {
    #[default]
    Granted,
    /// Requests wait.
    Undecided,
    /// Writes and deletions fail, and are not sent.
    ReadOnly(Error),
    /// Requests fail, and are not sent.
    Refused(Error),
}

/// Shared by the clones of a store.
#[derive(Clone, Default)]
pub(crate) struct AccessGate(watch::Sender<Access>);

impl AccessGate {
    pub(crate) async fn pass(&self, kind: RequestKind) -> Result<(), Error> {
        let mut access = self.0.subscribe();
        let decided = access.wait_for(|access| *access != Access::Undecided).await;
        match decided.as_deref() {
            Ok(Access::Refused(error)) => Err(error.clone()),
            Ok(Access::ReadOnly(error)) if matches!(kind, RequestKind::Put | RequestKind::Delete) => {
                Err(error.clone())
            }
            // The sender is alive, so waiting cannot fail.
            _ => Ok(()),
        }
    }
}

impl ObjectStore {
    /// Applies to all clones, from their next attempt on.
    pub fn set_access(&self, access: Access) {
        self.requests.access.0.send_replace(access);
    }

    pub fn access(&self) -> Access {
        self.requests.access.0.borrow().clone()
    }

    /// The same store for the requests that decide about the access.
    pub fn with_own_access(&self) -> ObjectStore {
        let mut store = self.clone();
        store.requests.access = AccessGate::default();
        store
    }
}

#[cfg(all(test, feature = "fault-store"))]
mod tests {
    use bytes::Bytes;
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn requests_wait_for_the_decision_and_refused_ones_have_no_effect() {
        let store = ObjectStore::in_memory();
        let (checker, refusal) = (store.with_own_access(), Error::OtherStore { cause: "x".into() });
        checker.put("kept", Bytes::new()).await.unwrap();
        store.set_access(Access::Undecided);
        let mut deletion = store.delete(vec!["kept".into()]).boxed();
        assert!((&mut deletion).now_or_never().is_none());
        store.set_access(Access::Refused(refusal.clone()));
        assert_eq!(deletion.await, Err(refusal.clone()));
        assert_eq!(store.list_all("").await, Err(refusal.clone()));
        store.set_access(Access::ReadOnly(refusal.clone()));
        assert_eq!(store.put("kept", "x".into()).await, Err(refusal.clone()));
        assert_eq!(store.delete(vec!["kept".into()]).await, Err(refusal));
        assert_eq!(store.size("kept").await, Ok(0));
    }
}
