//! Work for another node. Everything that arrives while a call is under way leaves together in the next one.

use strom_locks::Mutex;

/// One task empties the queue. It runs only while there is work.
pub(super) struct CallQueue<T> {
    state: Mutex<State<T>>,
}

struct State<T> {
    items: Vec<T>,
    is_served: bool,
}

impl<T> Default for CallQueue<T> {
    fn default() -> Self {
        CallQueue {
            state: Mutex::new(State {
                items: Vec::new(),
                is_served: false,
            }),
        }
    }
}

impl<T> CallQueue<T> {
    /// Adds an item. Returns whether the caller must start the task that empties the queue.
    #[must_use]
    pub(super) fn push(&self, item: T) -> bool {
        let mut state = self.state.lock();
        state.items.push(item);
        !std::mem::replace(&mut state.is_served, true)
    }

    /// Returns up to `max` items for the next call. `None` = there are none, and the task must end.
    pub(super) fn take(&self, max: usize) -> Option<Vec<T>> {
        let mut state = self.state.lock();
        let count = state.items.len().min(max);
        state.is_served = count > 0;
        (count > 0).then(|| state.items.drain(..count).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_leave_together_and_one_task_serves_them() {
        let queue = CallQueue::default();
        assert!(queue.push(1));
        assert!(!queue.push(2), "the task is running");
        assert!(!queue.push(3));
        assert_eq!(queue.take(2), Some(vec![1, 2]));
        assert_eq!(queue.take(2), Some(vec![3]));
        assert!(!queue.push(4), "the call may be under way");
        assert_eq!(queue.take(2), Some(vec![4]));
        assert_eq!(queue.take(2), None);
        assert!(queue.push(5), "the task has ended");
    }
}
