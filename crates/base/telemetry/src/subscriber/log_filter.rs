//! Changes the filter of the log while the process runs.

use tracing_subscriber::filter::ParseError;
use tracing_subscriber::{EnvFilter, Registry, reload};

use super::moved_modules::with_current_names;

/// A handle to the filter of the log. The default belongs to no log, and changes nothing.
#[derive(Clone, Debug, Default)]
pub struct LogFilter {
    configured: Option<(String, reload::Handle<EnvFilter, Registry>)>,
}

impl LogFilter {
    /// Returns the filter for the log's layer, and the handle.
    pub(super) fn new(text: &str) -> Result<(reload::Layer<EnvFilter, Registry>, Self), ParseError> {
        let (filter, handle) = reload::Layer::new(EnvFilter::try_new(with_current_names(text))?);
        let configured = Some((text.to_owned(), handle));
        Ok((filter, LogFilter { configured }))
    }

    /// The filter that the process was started with.
    pub fn configured(&self) -> Option<&str> {
        self.configured.as_ref().map(|(text, _)| text.as_str())
    }

    /// Applies the configured filter with `directives` appended, each after a comma. Earlier ones are removed.
    pub fn extend(&self, directives: &str) {
        let Some((configured, handle)) = &self.configured else {
            return;
        };
        let filter = with_current_names(configured) + directives;
        // A warning, so that it is also logged with most filters that are less detailed.
        tracing::warn!(filter, "changing the log filter");
        if let Err(error) = handle.reload(EnvFilter::new(filter)) {
            tracing::warn!(%error, "cannot change the log filter");
        }
    }
}

#[cfg(test)]
mod tests {
    use tracing::Level;
    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    #[test]
    fn directives_apply_until_they_are_removed() {
        let (layer, filter) = LogFilter::new("info").unwrap();
        let _default = tracing::subscriber::set_default(tracing_subscriber::registry().with(layer));
        let logged = || {
            [
                tracing::event_enabled!(target: "strom_log::dir", Level::DEBUG),
                tracing::event_enabled!(target: "strom_gateway", Level::INFO),
            ]
        };
        assert_eq!(logged(), [false, true]);
        filter.extend(",warn,strom_log=debug");
        assert_eq!(logged(), [true, false]);
        filter.extend("");
        assert_eq!(logged(), [false, true]);
    }
}
