//! Appends that a coordinator has given to its log and whose outcome is not known yet.

use std::collections::BTreeMap;

use crate::AppendToken;

/// Appends without an outcome, in the order of their tokens, which is that of the log.
///
/// The log may report commits in any order. [`pop_committed`](Self::pop_committed) returns an append only when every
/// earlier one has its outcome, so that records take effect in the order in which a replay would read them.
#[derive(Debug)]
pub struct AppendQueue<T> {
    next: u64,
    pending: BTreeMap<AppendToken, PendingAppend<T>>,
}

#[derive(Debug)]
struct PendingAppend<T> {
    append: T,
    is_committed: bool,
}

impl<T> Default for AppendQueue<T> {
    fn default() -> Self {
        AppendQueue {
            next: 0,
            pending: BTreeMap::new(),
        }
    }
}

impl<T> AppendQueue<T> {
    pub fn push(&mut self, append: T) -> AppendToken {
        let token = AppendToken(self.next);
        self.next = self.next.saturating_add(1);
        let is_committed = false;
        self.pending.insert(token, PendingAppend { append, is_committed });
        token
    }

    pub fn get(&self, token: AppendToken) -> Option<&T> {
        self.pending.get(&token).map(|pending| &pending.append)
    }

    pub fn get_mut(&mut self, token: AppendToken) -> Option<&mut T> {
        self.pending.get_mut(&token).map(|pending| &mut pending.append)
    }

    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.pending.values().map(|pending| &pending.append)
    }

    pub fn mark_committed(&mut self, token: AppendToken) {
        if let Some(pending) = self.pending.get_mut(&token) {
            pending.is_committed = true;
        }
    }

    /// The oldest append, if it is committed.
    pub fn pop_committed(&mut self) -> Option<(AppendToken, T)> {
        let oldest = self.pending.first_entry()?;
        oldest.get().is_committed.then(|| {
            let (token, pending) = oldest.remove_entry();
            (token, pending.append)
        })
    }

    pub fn remove(&mut self, token: AppendToken) -> Option<T> {
        self.pending.remove(&token).map(|pending| pending.append)
    }

    /// Removes all appends. Tokens are not used again.
    pub fn drain(&mut self) -> impl Iterator<Item = T> + use<T> {
        let pending = std::mem::take(&mut self.pending).into_values();
        pending.map(|pending| pending.append)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn committed_appends_wait_for_the_outcome_of_earlier_ones() {
        let mut queue = AppendQueue::default();
        let [first, second, third] = ["a", "b", "c"].map(|append| queue.push(append));
        queue.mark_committed(second);
        queue.mark_committed(third);
        assert_eq!(queue.pop_committed(), None);
        assert_eq!(queue.remove(first), Some("a"));
        assert_eq!(queue.pop_committed(), Some((second, "b")));
        assert_eq!(queue.pop_committed(), Some((third, "c")));
        assert_eq!(queue.pop_committed(), None);
        assert!(queue.push("d") > third);
    }
}
