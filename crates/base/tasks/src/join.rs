//! Waits for a task as if its code ran in the caller.

use std::future::Future;

use tokio::task::JoinError;

/// Returns the result of a task, or continues its panic in the caller.
///
/// A task that is never aborted is cancelled only when the runtime shuts down. Then this function never returns,
/// because the caller is dropped as well.
pub async fn join<T>(task: impl Future<Output = Result<T, JoinError>>) -> T {
    match task.await.map_err(JoinError::try_into_panic) {
        Ok(done) => done,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        Err(Err(_cancelled)) => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::task::{spawn, spawn_blocking};
    use tokio::time::timeout;

    use super::join;

    #[tokio::test]
    async fn a_panic_continues_in_the_caller() {
        assert_eq!(join(spawn_blocking(|| 7)).await, 7);
        let waiting = spawn(join(spawn(async { panic!("lost") })));
        let error = waiting.await.unwrap_err();
        assert_eq!(error.into_panic().downcast_ref(), Some(&"lost"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_cancelled_task_causes_no_panic() {
        let task = spawn(std::future::pending::<()>());
        task.abort();
        assert!(timeout(Duration::from_secs(1), join(task)).await.is_err());
    }
}
