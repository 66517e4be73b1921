//! Awaits several futures at the same time, with code that is compiled once for all types of futures.

use std::future::Future;
use std::pin::Pin;

use futures::future::{BoxFuture, FutureExt, maybe_done};

/// Like [`futures::future::join_all`], with one more allocation for each future.
pub(super) fn join_all<F>(futures: impl IntoIterator<Item = F>) -> impl Future<Output = Vec<F::Output>>
where
    F: Future<Output: Send> + Send,
{
    let mut futures: Vec<_> = futures
        .into_iter()
        .map(|future| Box::pin(maybe_done(future)))
        .collect();
    async move {
        let mut tasks: Vec<Task<'_>> = Vec::with_capacity(futures.len());
        for future in &mut futures {
            tasks.push(future.as_mut());
        }
        complete(tasks).await;
        let outputs = futures
            .iter_mut()
            .filter_map(|future| future.as_mut().take_output());
        outputs.collect()
    }
}

type Task<'a> = Pin<&'a mut (dyn Future<Output = ()> + Send + 'a)>;

fn complete(tasks: Vec<Task<'_>>) -> BoxFuture<'_, Vec<()>> {
    futures::future::join_all(tasks).boxed()
}
