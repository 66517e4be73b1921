//! The metadata cache. A watch on any controller keeps it up to date, first with a snapshot, then with deltas by Raft
//! index.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use strom_metadata::Image;
use strom_proto::convert::error_code;
use strom_proto::status::from_status;
use strom_tasks::Shutdown;
use strom_types::{BrokerEpoch, ErrorCode, MetadataOffset, Mono};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info, warn};

use crate::watch_state::{MetadataChange, WatchError, WatchState, WatchTimes};
use crate::{CallError, ControllerClient, KnownControllers};

/// Time limit for opening a watch.
const OPEN_MAX: Duration = Duration::from_secs(3);

/// The newest metadata image. Cheap to clone and to read.
#[derive(Clone)]
pub struct MetadataCache {
    image: Arc<ArcSwap<Image>>,
    applied: watch::Receiver<MetadataOffset>,
    committed: watch::Sender<MetadataOffset>,
    promised_timeline: Arc<AtomicU64>,
}

impl MetadataCache {
    pub fn image(&self) -> Arc<Image> {
        self.image.load_full()
    }

    /// The image without its own reference count, for short reads on the hot path.
    pub fn peek(&self) -> arc_swap::Guard<Arc<Image>> {
        self.image.load()
    }

    /// The index up to which all entries have been applied. At least the image's index.
    pub fn applied(&self) -> MetadataOffset {
        *self.applied.borrow()
    }

    /// Waits until `index` is applied. Returns `false` if that takes longer than `limit`.
    pub async fn wait_for(&self, index: MetadataOffset, limit: Duration) -> bool {
        let mut applied = self.applied.clone();
        matches!(
            timeout(limit, applied.wait_for(|at| *at >= index)).await,
            Ok(Ok(_))
        )
    }

    /// Sets the index that the quorum leader has committed. If the watched controller does not reach it in time, the
    /// watch switches to another one.
    pub fn set_committed(&self, index: MetadataOffset) {
        self.committed.send_if_modified(|known| {
            let ahead = index > *known;
            *known = index.max(*known);
            ahead
        });
    }

    /// See [`WatchState::promise`].
    pub fn promise(&self, timeline: u64) {
        self.promised_timeline.fetch_max(timeline, Ordering::SeqCst);
    }

    /// Whether the image lists every controller that may lead.
    pub fn knows_controllers(&self) -> bool {
        let (applied, committed) = (self.applied(), *self.committed.borrow());
        KnownControllers::are_all_known(&self.peek(), applied, committed)
    }

    /// A receiver of the applied index, which changes with each entry.
    pub fn changes(&self) -> watch::Receiver<MetadataOffset> {
        self.applied.clone()
    }
}

/// Keeps a [`MetadataCache`] up to date while [`run`](Self::run) is running.
pub struct MetadataWatcher {
    controller: ControllerClient,
    client: String,
    state: WatchState,
    /// The origin of the state's times.
    epoch: Instant,
    image: Arc<ArcSwap<Image>>,
    applied: watch::Sender<MetadataOffset>,
    committed: watch::Receiver<MetadataOffset>,
    promised_timeline: Arc<AtomicU64>,
    changes: Option<mpsc::UnboundedSender<MetadataChange>>,
}

impl MetadataWatcher {
    /// `client` identifies this node in the controllers' logs.
    pub fn new(controller: ControllerClient, client: String) -> (Self, MetadataCache) {
        let endpoints = controller.endpoints();
        let state = WatchState::new(WatchTimes::default(), endpoints, controller.target());
        let image = Arc::new(ArcSwap::new(state.image().clone()));
        let (applied, applied_receiver) = watch::channel(state.applied());
        let (committed, committed_receiver) = watch::channel(MetadataOffset(0));
        let cache = MetadataCache {
            image: image.clone(),
            applied: applied_receiver,
            committed,
            promised_timeline: Arc::default(),
        };
        (
            MetadataWatcher {
                controller,
                client,
                state,
                epoch: Instant::now(),
                image,
                applied,
                committed: committed_receiver,
                promised_timeline: cache.promised_timeline.clone(),
                changes: None,
            },
            cache,
        )
    }

    /// Watches for the broker with this epoch: begins at its registration, and also sends every change, in order. The
    /// queue is unbounded, so the receiver must keep up.
    pub fn for_broker(mut self, epoch: BrokerEpoch) -> (Self, mpsc::UnboundedReceiver<MetadataChange>) {
        self.state.begin_at_registration(epoch);
        let (sender, receiver) = mpsc::unbounded_channel();
        self.changes = Some(sender);
        (self, receiver)
    }

    /// Runs until shutdown. `Err` = this version of Strom cannot read the cluster's metadata, so retrying is
    /// pointless and the cache would become stale.
    pub async fn run(mut self, shutdown: Shutdown) -> Result<(), WatchError> {
        tokio::select! {
            () = shutdown.cancelled() => Ok(()),
            error = self.watch() => Err(error),
        }
    }

    async fn watch(&mut self) -> WatchError {
        let mut is_lag_logged = false;
        loop {
            let controller = self.state.endpoint().to_owned();
            let Err(error) = self.watch_at(&controller).await;
            if error.needs_other_version() {
                return error;
            }
            if self.state.is_up() {
                warn!(%controller, %error, "the metadata watch broke; trying another controller");
            } else if matches!(error, WatchError::BeforeRegistration(_)) && !is_lag_logged {
                is_lag_logged = true;
                warn!(%controller, %error, "the broker waits for a controller with newer metadata");
            } else {
                debug!(%controller, %error, "cannot watch the metadata at a controller");
            }
            sleep(self.state.ended()).await;
        }
    }

    /// Follows one controller until the stream breaks or falls behind.
    async fn watch_at(&mut self, controller: &str) -> Result<!, WatchError> {
        let request = self.state.begin(self.now(), &self.client);
        let mut stub = self.controller.stub_at(controller)?;
        let opened = timeout(OPEN_MAX, stub.watch_metadata(request)).await;
        let mut updates = opened.map_err(|_| WatchError::Silent)??.into_inner();
        let mut links = self.controller.links().report();
        links.mark_changed();
        loop {
            let left = self.time_left();
            tokio::select! {
                message = updates.message() => {
                    let message = message?.ok_or_else(|| WatchError::Stream("the controller closed the stream".into()))?;
                    let Some(update) = message.update else { continue };
                    let is_first = !self.state.is_up();
                    self.state.promise(self.promised_timeline.load(Ordering::SeqCst));
                    let change = self.state.take(self.now(), update)?;
                    if is_first {
                        info!(%controller, "watching the metadata");
                    }
                    self.publish(change);
                }
                Ok(()) = self.committed.changed() => {
                    let index = *self.committed.borrow_and_update();
                    self.state.committed(self.now(), index);
                }
                Ok(()) = links.changed() => self.state.check_link(&links.borrow_and_update())?,
                () = sleep(left) => {
                    if let Some(why) = self.state.overdue(self.now()) {
                        return Err(why);
                    }
                }
            }
        }
    }

    fn now(&self) -> Mono {
        Mono(0) + self.epoch.elapsed()
    }

    fn time_left(&self) -> Duration {
        self.state.due().since(self.now())
    }

    fn publish(&mut self, change: Option<MetadataChange>) {
        let changed = change.is_some();
        if let Some(change) = change {
            if change.delta.cluster || !change.delta.brokers.is_empty() {
                self.controller.follow(&change.image);
                self.state.follow(self.controller.endpoints());
            }
            self.image.store(change.image.clone());
            if let Some(changes) = &self.changes {
                // The receiver ends before the watch only at shutdown.
                let _ = changes.send(change);
            }
        }
        let applied = self.state.applied();
        self.applied.send_if_modified(|at| {
            let ahead = applied > *at;
            *at = applied;
            changed || ahead
        });
    }
}

impl From<CallError> for WatchError {
    fn from(error: CallError) -> Self {
        WatchError::Stream(error.to_string())
    }
}

impl From<tonic::Status> for WatchError {
    fn from(status: tonic::Status) -> Self {
        // This error is final only if a controller returned it, not a proxy in front of it.
        let error = (!status.details().is_empty()).then(|| from_status(&status));
        match error.filter(|error| error_code(error.code) == ErrorCode::UnsupportedVersion) {
            Some(error) => WatchError::UnsupportedVersion(error.message),
            None => WatchError::Stream(status.message().to_owned()),
        }
    }
}
