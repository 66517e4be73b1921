//! Limits the memory for the large bodies of the registry's requests or responses.

use std::sync::Arc;

use bytes::Bytes;
use strom_schema_registry::RegistryError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The memory for the bodies of all requests, and again for all responses. A larger response is sent alone.
const BODIES_BYTES_MAX: usize = 32 << 20;
/// Each connection may use this much without asking, so large bodies never delay lookups.
const SMALL_BODY_BYTES: usize = 32 << 10;

/// One permit for each byte.
pub(super) struct BodyMemory(Arc<Semaphore>);

/// A body that keeps its share of the memory until it has been sent.
struct CountedBody {
    text: String,
    _memory: Option<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for CountedBody {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

impl BodyMemory {
    pub(super) fn new() -> Self {
        BodyMemory(Arc::new(Semaphore::new(BODIES_BYTES_MAX)))
    }

    pub(super) fn count(&self, text: String) -> Result<Bytes, RegistryError> {
        let memory = self.reserve(text.len())?;
        Ok(Bytes::from_owner(CountedBody {
            text,
            _memory: memory,
        }))
    }

    pub(super) fn reserve(&self, bytes: usize) -> Result<Option<OwnedSemaphorePermit>, RegistryError> {
        if bytes <= SMALL_BODY_BYTES {
            return Ok(None);
        }
        let permits = u32::try_from(bytes.min(BODIES_BYTES_MAX)).unwrap_or(u32::MAX);
        let permit = self.0.clone().try_acquire_many_owned(permits);
        permit
            .map(Some)
            .map_err(|_| RegistryError::Unavailable("too many large requests are in progress".to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unsent_body_holds_up_only_other_large_ones() {
        let memory = BodyMemory::new();
        let body = |bytes| memory.count("x".repeat(bytes));
        let unsent = body(BODIES_BYTES_MAX + 1).unwrap();
        assert_eq!(body(SMALL_BODY_BYTES + 1).unwrap_err().status(), 503);
        assert_eq!(body(SMALL_BODY_BYTES).unwrap().len(), SMALL_BODY_BYTES);
        drop(unsent);
        assert_eq!(body(SMALL_BODY_BYTES + 1).unwrap().len(), SMALL_BODY_BYTES + 1);
    }
}
