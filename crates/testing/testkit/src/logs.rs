//! Collects the warnings, errors and panics of all processes, separately for each cluster.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt::{self, Write};
use std::path::PathBuf;
use std::sync::{Arc, LazyLock, Once};

use strom_locks::Mutex;
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::{EnvFilter, Layer};

/// Set this variable to a filter like in `RUST_LOG`, to see the logs of all clusters on standard error.
const FILTER_VARIABLE: &str = "STROM_TEST_LOG";

thread_local! {
    static CLUSTER: Cell<Option<u64>> = const { Cell::new(None) };
}

static WATCHED: LazyLock<Mutex<WatchedClusters>> = LazyLock::new(Mutex::default);

#[derive(Default)]
struct WatchedClusters {
    next: u64,
    clusters: BTreeMap<u64, WatchedCluster>,
}

struct WatchedCluster {
    dirs: Vec<PathBuf>,
    lines: Arc<Mutex<Vec<LogLine>>>,
}

/// A warning, an error or a panic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogLine {
    /// `WARN`, `ERROR` or `PANIC`.
    pub level: String,
    /// The target, the message and the fields.
    pub text: String,
}

impl fmt::Display for LogLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.level, self.text)
    }
}

/// Collects the lines of one cluster. It stays registered after its end: the threads of a killed log may still find their
/// directory deleted, and that error must not count for another cluster.
pub(crate) struct LogWatch {
    id: u64,
    lines: Arc<Mutex<Vec<LogLine>>>,
}

impl LogWatch {
    /// `dirs` are the directories of the cluster. They identify log lines from threads of libraries.
    pub(crate) fn start(dirs: Vec<PathBuf>) -> Self {
        install();
        let mut watched = WATCHED.lock();
        watched.next += 1;
        let (id, lines) = (watched.next, Arc::default());
        watched.clusters.insert(
            id,
            WatchedCluster {
                dirs,
                lines: Arc::clone(&lines),
            },
        );
        LogWatch { id, lines }
    }

    /// Returns a function that assigns the current thread to this cluster.
    pub(crate) fn marker(&self) -> impl Fn() + Send + Sync + 'static {
        let id = self.id;
        move || CLUSTER.set(Some(id))
    }

    pub(crate) fn lines(&self) -> Vec<LogLine> {
        self.lines.lock().clone()
    }
}

/// Runs once per test process, because the subscriber and the panic hook are global.
fn install() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let shown = std::env::var(FILTER_VARIABLE).ok().map(|filter| {
            tracing_subscriber::fmt::layer()
                .with_writer(std::io::stderr)
                .with_filter(EnvFilter::new(filter))
        });
        let subscriber = tracing_subscriber::registry()
            .with(WarningLayer.with_filter(LevelFilter::WARN))
            .with(shown);
        // Fails if the test has set its own subscriber.
        let _ = tracing::subscriber::set_global_default(subscriber);
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            if CLUSTER.get().is_some() {
                record_line("PANIC", panic.to_string());
            }
            before(panic);
        }));
    });
}

fn record_line(level: &str, text: String) {
    let line = LogLine {
        level: level.to_owned(),
        text,
    };
    let watched = WATCHED.lock();
    let owner = CLUSTER.get().or_else(|| {
        let names = |dir: &PathBuf| line.text.contains(&*dir.to_string_lossy());
        let mut named = watched.clusters.iter();
        named
            .find(|(_, cluster)| cluster.dirs.iter().any(names))
            .map(|(id, _)| *id)
    });
    for (id, cluster) in &watched.clusters {
        // A line of an unknown cluster counts for all clusters.
        if owner.is_none_or(|owner| owner == *id) {
            cluster.lines.lock().push(line.clone());
        }
    }
}

struct WarningLayer;

impl<S: Subscriber> Layer<S> for WarningLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let metadata = event.metadata();
        let mut text = EventText(metadata.target().to_owned());
        event.record(&mut text);
        let level = if *metadata.level() == Level::ERROR {
            "ERROR"
        } else {
            "WARN"
        };
        record_line(level, text.0);
    }
}

struct EventText(String);

impl Visit for EventText {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Writing to a string cannot fail.
        let _ = match field.name() {
            "message" => write!(self.0, ": {value:?}"),
            name => write!(self.0, " {name}={value:?}"),
        };
    }
}
