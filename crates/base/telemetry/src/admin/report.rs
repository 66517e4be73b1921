//! A JSON report of a role for the admin server.

use std::fmt;
use std::future::{Future, ready};
use std::sync::{Arc, OnceLock};

use futures::FutureExt;
use futures::future::BoxFuture;
use serde_json::Value;

type ReportFn = Box<dyn Fn() -> BoxFuture<'static, Value> + Send + Sync>;

/// Creates the report for each request. Cheap to clone.
#[derive(Clone, Default)]
pub struct Report(Arc<OnceLock<ReportFn>>);

impl Report {
    /// Sets the function that creates the report. Only the first call has an effect.
    pub fn answer_with(&self, make: impl Fn() -> Value + Send + Sync + 'static) {
        self.answer_later(move || ready(make()));
    }

    /// The same for a report that has to wait for others.
    pub fn answer_later<F>(&self, make: impl Fn() -> F + Send + Sync + 'static)
    where
        F: Future<Output = Value> + Send + 'static,
    {
        let _ = self.0.set(Box::new(move || make().boxed()));
    }

    /// Creates the report. `None` if no role of this process provides it.
    pub async fn get(&self) -> Option<Value> {
        match self.0.get() {
            Some(make) => Some(make().await),
            None => None,
        }
    }
}

/// The reports of a gateway.
#[derive(Clone, Debug, Default)]
pub struct GatewayReports {
    /// The slowest requests of its clients.
    pub slow_requests: Report,
    /// The connected clients.
    pub clients: Report,
    /// The bytes of records that clients have written and read.
    pub traffic: Report,
    /// The times to which the cluster's backup can restore.
    pub backup: Report,
}

impl fmt::Debug for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Report")
    }
}
