//! Faults between a store and its users, for tests: requests and answers that are lost, late or repeated.

use std::sync::Arc;
use std::time::Duration;

use strom_locks::Mutex;
use tokio::time::sleep;

use crate::error::Error;
use crate::failure::Failure;
use crate::request::Request;

/// What happens to one attempt at a request. Lost requests and answers are `Unavailable` for their sender, who retries.
#[derive(Clone, Debug)]
pub enum Fault {
    None,
    /// The request does not take effect.
    RequestLost,
    /// The request takes effect.
    AnswerLost,
    /// The request takes effect, and is answered, after this time.
    Delayed(Duration),
    /// The sender gets an error now, and the request takes effect after this time.
    Late(Duration),
    /// The request is answered now, and takes effect now and again after this time.
    Repeated(Duration),
    /// The store answers with this error. The request does not take effect.
    Refused(Error),
}

type Decide = dyn FnMut(&Request<'_>) -> Fault + Send;

/// Decides about the fault of each attempt.
#[derive(Clone)]
pub(crate) struct Faults(Arc<Mutex<Decide>>);

impl Faults {
    pub(crate) fn new(decide: impl FnMut(&Request<'_>) -> Fault + Send + 'static) -> Self {
        Faults(Arc::new(Mutex::new(decide)))
    }

    pub(crate) async fn send<T, F>(&self, request: Request<'_>, send: impl Fn() -> F) -> Result<T, Failure>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Failure>> + Send + 'static,
    {
        let fault = (self.0.lock())(&request);
        match fault {
            Fault::None => send().await,
            Fault::RequestLost => Err(lost()),
            Fault::AnswerLost => {
                let _ = send().await;
                Err(lost())
            }
            Fault::Delayed(time) => {
                sleep(time).await;
                send().await
            }
            Fault::Late(time) => {
                send_later(time, send());
                Err(lost())
            }
            Fault::Repeated(time) => {
                let answer = send().await;
                send_later(time, send());
                answer
            }
            Fault::Refused(error) => Err(error.into()),
        }
    }
}

fn lost() -> Failure {
    let cause = "injected fault".to_owned();
    Error::Unavailable { cause }.into()
}

/// Survives the sender, like a request that is in the network.
fn send_later<T: Send + 'static>(
    time: Duration,
    sent: impl Future<Output = Result<T, Failure>> + Send + 'static,
) {
    tokio::spawn(async move {
        sleep(time).await;
        let _ = sent.await;
    });
}
