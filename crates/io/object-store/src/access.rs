//! Lets a process hold back its requests until it knows that this is the right store.

use tokio::sync::watch;

use crate::error::Error;
use crate::request::RequestKind;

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
    pub(crate) fn set(&self, access: Access) {
        self.0.send_replace(access);
    }

    pub(crate) fn get(&self) -> Access {
        self.0.borrow().clone()
    }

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
