//! Commands to a coordinator's task, with the channels for their replies.

use strom_types::{ErrorCode, RequestId};
use tokio::sync::oneshot;

use super::Core;

pub(super) type Answer<C> = Result<<C as Core>::Reply, ErrorCode>;
type MakeEvent<C> = Box<dyn FnOnce(RequestId) -> <C as Core>::Event + Send>;
type ReadState<C> = Box<dyn FnOnce(Result<&C, ErrorCode>) + Send>;

pub(super) enum Command<C: Core> {
    /// An event that gets a reply, possibly much later. The reply is dropped if the caller has gone.
    Request {
        make_event: MakeEvent<C>,
        answer: oneshot::Sender<Answer<C>>,
    },
    /// Reads the state.
    ReadState(ReadState<C>),
}

impl<C: Core> Command<C> {
    pub(super) fn request(
        make_event: impl FnOnce(RequestId) -> C::Event + Send + 'static,
    ) -> (Self, oneshot::Receiver<Answer<C>>) {
        let (answer, receiver) = oneshot::channel();
        let make_event = Box::new(make_event);
        (Command::Request { make_event, answer }, receiver)
    }

    pub(super) fn read_state<T: Send + 'static>(
        read_state: impl FnOnce(&C) -> T + Send + 'static,
    ) -> (Self, oneshot::Receiver<Result<T, ErrorCode>>) {
        let (sender, receiver) = oneshot::channel();
        let read_state = move |core: Result<&C, ErrorCode>| {
            // The caller may be gone.
            let _ = sender.send(core.map(read_state));
        };
        (Command::ReadState(Box::new(read_state)), receiver)
    }

    pub(super) fn refuse(self, error: ErrorCode) {
        match self {
            Command::Request { answer, .. } => {
                let _ = answer.send(Err(error));
            }
            Command::ReadState(read_state) => read_state(Err(error)),
        }
    }
}
