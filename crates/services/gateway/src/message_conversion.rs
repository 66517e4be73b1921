//! Converts records between formats for old clients. This can take seconds, so it runs on blocking threads.

use std::sync::Arc;

use bytes::Bytes;
use strom_settings::cores;
use strom_types::ErrorCode;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::spawn_blocking;
use tracing::error;

use crate::net::MemoryBudget;

/// The memory that a conversion uses, as a multiple of the records' size. Compressed records are decompressed in part
/// or as a whole, and the result is about as large as they were.
const MEMORY_FACTOR: usize = 4;

/// Limits the number of requests whose records are converted at once, and with it the memory for decompressed batches.
/// Small Produce requests must not wait for large fetches, so each API has its own permits.
pub(crate) struct MessageConversion {
    produce: Arc<Semaphore>,
    fetch: Arc<Semaphore>,
}

impl Default for MessageConversion {
    fn default() -> Self {
        MessageConversion::new(cores().div_ceil(2))
    }
}

impl MessageConversion {
    /// `requests_max` applies to each API.
    fn new(requests_max: usize) -> Self {
        MessageConversion {
            produce: Arc::new(Semaphore::new(requests_max)),
            fetch: Arc::new(Semaphore::new(requests_max)),
        }
    }

    pub(crate) fn of_produce(&self, memory: &MemoryBudget) -> RequestConversion {
        RequestConversion::new(&self.produce, memory)
    }

    pub(crate) fn of_fetch(&self, memory: &MemoryBudget) -> RequestConversion {
        RequestConversion::new(&self.fetch, memory)
    }
}

/// The conversions of one request. Requests wait for their turn in the order of their arrival, and only once.
pub(crate) struct RequestConversion {
    permits: Arc<Semaphore>,
    /// Taken before the first conversion.
    permit: Option<Arc<OwnedSemaphorePermit>>,
    memory: MemoryBudget,
}

impl RequestConversion {
    fn new(permits: &Arc<Semaphore>, memory: &MemoryBudget) -> Self {
        RequestConversion {
            permits: permits.clone(),
            permit: None,
            memory: memory.clone(),
        }
    }

    /// Converts the records of one partition.
    pub(crate) async fn run<T: Send + 'static>(
        &mut self,
        records: Bytes,
        convert: impl FnOnce(Bytes) -> Result<T, ErrorCode> + Send + 'static,
    ) -> Result<T, ErrorCode> {
        if self.permit.is_none() {
            // The semaphore is never closed.
            self.permit = self.permits.clone().acquire_owned().await.ok().map(Arc::new);
        }
        // The thread goes on if the request is dropped.
        let permit = self.permit.clone();
        let in_use = self.memory.take(records.len().saturating_mul(MEMORY_FACTOR));
        let converted = spawn_blocking(move || {
            let _in_use = (permit, in_use);
            convert(records)
        });
        converted.await.unwrap_or_else(|error| {
            error!(%error, "the conversion of records has panicked");
            Err(ErrorCode::UnknownServerError)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use strom_locks::Mutex;
    use tokio::task::yield_now;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn a_request_waits_for_its_turn_only_once() {
        let (conversion, memory) = (MessageConversion::new(1), MemoryBudget::new(1 << 20));
        let order = Arc::new(Mutex::new(Vec::new()));
        let convert = |number: i32| {
            let order = order.clone();
            move |_: Bytes| {
                order.lock().push(number);
                Ok::<_, ErrorCode>(())
            }
        };
        let mut first = conversion.of_fetch(&memory);
        first.run(Bytes::new(), convert(1)).await.unwrap();
        let (mut second, last) = (conversion.of_fetch(&memory), convert(3));
        let waiting = tokio::spawn(async move { second.run(Bytes::new(), last).await });
        yield_now().await;
        first.run(Bytes::new(), convert(2)).await.unwrap();
        drop(first);
        waiting.await.unwrap().unwrap();
        assert_eq!(*order.lock(), [1, 2, 3]);
    }

    #[tokio::test]
    async fn producers_do_not_wait_for_consumers() {
        let (conversion, memory) = (MessageConversion::new(1), MemoryBudget::new(1 << 20));
        let (mut fetch, mut produce) = (conversion.of_fetch(&memory), conversion.of_produce(&memory));
        fetch.run(Bytes::new(), Ok).await.unwrap();
        let produced = timeout(Duration::from_secs(20), produce.run(Bytes::new(), Ok));
        produced.await.expect("a free permit").unwrap();
        drop(fetch);
    }
}
