//! The snapshots of producers that a leader sends to followers of tiered topics, and the memory that they may use.

use std::io::ErrorKind;
use std::sync::Arc;

use bytes::Bytes;
use strom_log::LogError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

/// The snapshot of about 200,000 producers. The budget of a follower has room for four.
const PRODUCERS_BYTES_MAX: u32 = 32 << 20;

/// A snapshot of producers that counts against the budget of its follower until it is sent or dropped.
pub(super) struct CountedProducers {
    snapshot: Vec<u8>,
    permit: OwnedSemaphorePermit,
}

impl CountedProducers {
    /// Waits until the budget has room for the largest snapshot. `None` if it is cancelled before.
    pub(super) async fn reserve(budget: Arc<Semaphore>, cancelled: oneshot::Receiver<()>) -> Option<Self> {
        let permit = tokio::select! {
            biased;
            permit = budget.acquire_many_owned(PRODUCERS_BYTES_MAX) => permit.ok()?,
            _ = cancelled => return None,
        };
        Some(CountedProducers {
            snapshot: Vec::new(),
            permit,
        })
    }

    /// Returns the unused room to the budget. The result is empty if the log knows no earlier producers.
    pub(super) fn fill_from(
        mut self,
        read: Result<Option<Vec<u8>>, LogError>,
    ) -> Result<Bytes, ProducersError> {
        let mut snapshot = read?.unwrap_or_default();
        let Some(permit) = self.permit.split(snapshot.len()) else {
            return Err(ProducersError::TooLarge(snapshot.len()));
        };
        snapshot.shrink_to_fit();
        Ok(Bytes::from_owner(CountedProducers { snapshot, permit }))
    }
}

impl AsRef<[u8]> for CountedProducers {
    fn as_ref(&self) -> &[u8] {
        &self.snapshot
    }
}

/// Why a follower gets no producers. Unless a retry can help, it then looks for them in the object store.
#[derive(Debug, thiserror::Error)]
pub(super) enum ProducersError {
    #[error(transparent)]
    Transient(LogError),
    #[error(transparent)]
    Damaged(LogError),
    #[error("their snapshot of {0} bytes is too large to send")]
    TooLarge(usize),
}

impl From<LogError> for ProducersError {
    fn from(error: LogError) -> Self {
        match &error {
            LogError::Io { source, .. } if source.kind() == ErrorKind::InvalidData => Self::Damaged(error),
            LogError::Corrupt { .. } | LogError::Malformed { .. } => Self::Damaged(error),
            _ => Self::Transient(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::replication::streams::PRODUCERS_BUDGET_BYTES;

    const LARGEST: usize = PRODUCERS_BYTES_MAX as usize;

    /// `None` if the snapshot would have to wait.
    fn room(budget: &Arc<Semaphore>) -> Option<CountedProducers> {
        let (_cancel, cancelled) = oneshot::channel();
        CountedProducers::reserve(budget.clone(), cancelled).now_or_never()?
    }

    fn counted(budget: &Arc<Semaphore>, len: usize) -> Option<Bytes> {
        Some(
            room(budget)?
                .fill_from(Ok(Some(vec![0; len])))
                .unwrap_or_default(),
        )
    }

    #[test]
    fn producers_that_cannot_be_sent_are_an_error() {
        let budget = Arc::new(Semaphore::new(PRODUCERS_BUDGET_BYTES));
        let error = |read| room(&budget).unwrap().fill_from(read).unwrap_err();
        let failed = |kind: ErrorKind| {
            error(Err(LogError::Io {
                action: "read",
                path: "snapshot".into(),
                source: Arc::new(kind.into()),
            }))
        };
        assert!(matches!(
            failed(ErrorKind::TimedOut),
            ProducersError::Transient(_)
        ));
        assert!(matches!(
            failed(ErrorKind::InvalidData),
            ProducersError::Damaged(_)
        ));
        let large = error(Ok(Some(vec![0; LARGEST + 1])));
        assert!(matches!(large, ProducersError::TooLarge(_)));
    }

    #[test]
    fn snapshots_wait_until_earlier_ones_are_sent() {
        let budget = Arc::new(Semaphore::new(PRODUCERS_BUDGET_BYTES));
        let mut unsent = Vec::from_iter((0..5).map_while(|_| counted(&budget, LARGEST)));
        assert_eq!(unsent.len(), 4);
        unsent.truncate(3);
        assert_eq!(counted(&budget, LARGEST).unwrap().len(), LARGEST);
    }

    #[test]
    fn a_snapshot_counts_with_its_size_and_is_omitted_if_it_is_too_large() {
        let budget = Arc::new(Semaphore::new(PRODUCERS_BUDGET_BYTES));
        let unsent = [100, LARGEST + 1].map(|len| counted(&budget, len).unwrap());
        assert_eq!(unsent.each_ref().map(Bytes::len), [100, 0]);
        assert_eq!(budget.available_permits(), PRODUCERS_BUDGET_BYTES - 100);
    }

    #[test]
    fn a_cancelled_replay_does_not_wait_for_the_budget() {
        let (cancel, cancelled) = oneshot::channel();
        drop(cancel);
        let room = CountedProducers::reserve(Arc::new(Semaphore::new(0)), cancelled);
        assert!(matches!(room.now_or_never(), Some(None)));
    }
}
