//! Passes the W3C trace context between services, and creates the spans of requests.
//!
//! Only recorded spans are passed on. Without a collector there are no spans, and a call only checks a thread-local
//! variable and the headers. `tracestate` is not passed on, since no trace starts outside of Strom.

use http::header::{HeaderMap, HeaderValue};
use opentelemetry::propagation::{Extractor, TextMapPropagator};
use opentelemetry::trace::TraceContextExt;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt;

/// The target of request spans. Usual log filters disable them, so they cost nothing unless traces are exported.
pub const SPANS: &str = "strom::request";

const TRACEPARENT: &str = "traceparent";

/// Creates the span of a request. It is disabled unless traces are exported.
#[macro_export]
macro_rules! request_span {
    ($($span:tt)*) => {
        tracing::trace_span!(target: $crate::trace_context::SPANS, $($span)*)
    };
}

/// Creates the span of a request that arrived with a `traceparent`. It is disabled if the `traceparent` is empty.
#[macro_export]
macro_rules! continued_span {
    ($traceparent:expr, $($span:tt)*) => {{
        let traceparent: &str = $traceparent;
        if traceparent.is_empty() {
            tracing::Span::none()
        } else {
            let span = $crate::request_span!($($span)*);
            $crate::trace_context::adopt(&span, traceparent);
            span
        }
    }};
}

/// Returns the `traceparent` of the current span, if it is recorded.
pub fn current_traceparent() -> Option<String> {
    traceparent_of(&Span::current())
}

/// Whether a span belongs to an exported trace.
pub fn is_recorded(span: &Span) -> bool {
    !span.is_disabled() && span.context().span().span_context().is_sampled()
}

/// Returns the `traceparent` of a span, if it is recorded.
pub fn traceparent_of(span: &Span) -> Option<String> {
    if span.is_disabled() {
        return None;
    }
    let context = span.context();
    let span = context.span();
    let span = span.span_context();
    span.is_sampled()
        .then(|| format!("00-{}-{}-01", span.trace_id(), span.span_id()))
}

/// Sets the parent of `span`, which must not have been entered yet. A malformed `traceparent` is ignored.
pub fn adopt(span: &Span, traceparent: &str) {
    if span.is_disabled() || traceparent.is_empty() {
        return;
    }
    let context = TraceContextPropagator::new().extract(&TraceparentExtractor(traceparent));
    if context.span().span_context().is_valid() {
        // Fails only without an exporter, when there are no traces.
        let _ = span.set_parent(context);
    }
}

/// Adds the current span to the headers of an outgoing call.
pub fn inject(headers: &mut HeaderMap) {
    if let Some(Ok(value)) = current_traceparent().map(HeaderValue::try_from) {
        headers.insert(TRACEPARENT, value);
    }
}

/// Creates the span of an incoming gRPC call. It is disabled unless the caller's span is recorded.
pub fn span_of_call(headers: &HeaderMap, path: &str) -> Span {
    let Some(Ok(traceparent)) = headers.get(TRACEPARENT).map(HeaderValue::to_str) else {
        return Span::none();
    };
    continued_span!(
        traceparent,
        "call",
        otel.name = path,
        otel.kind = "server",
        rpc.system = "grpc"
    )
}

struct TraceparentExtractor<'a>(&'a str);

impl Extractor for TraceparentExtractor<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        (key == TRACEPARENT).then_some(self.0)
    }

    fn keys(&self) -> Vec<&str> {
        vec![TRACEPARENT]
    }
}

#[cfg(test)]
mod tests {
    use opentelemetry::trace::TracerProvider;
    use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};
    use strom_locks::Mutex;
    use tracing_subscriber::layer::SubscriberExt;
    use tracing_subscriber::{EnvFilter, Layer};

    use super::*;

    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    const PATH: &str = "/strom.v1.Controller/CreateTopics";

    /// Only one test at a time may set a subscriber, because call sites cache the decisions of all subscribers in the
    /// process.
    static TURN: Mutex<()> = Mutex::new(());

    fn with_traces(sampler: Sampler, test: impl FnOnce()) {
        let provider = SdkTracerProvider::builder()
            .with_sampler(Sampler::ParentBased(Box::new(sampler)))
            .build();
        let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("test"));
        let _turn = TURN.lock();
        tracing::subscriber::with_default(tracing_subscriber::registry().with(layer), test);
    }

    fn headers(traceparent: &'static str) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(TRACEPARENT, HeaderValue::from_static(traceparent));
        headers
    }

    #[test]
    fn a_trace_continues_in_the_next_service() {
        with_traces(Sampler::AlwaysOff, || {
            let mut outgoing = HeaderMap::new();
            span_of_call(&headers(PARENT), PATH).in_scope(|| inject(&mut outgoing));
            let text = outgoing.get(TRACEPARENT).unwrap().to_str().unwrap();
            // The trace and the sampling decision are the same, but the span is new.
            assert!(
                text.starts_with("00-0af7651916cd43dd8448eb211c80319c-") && text.ends_with("-01"),
                "{text}"
            );
            assert_ne!(text, PARENT);
        });
    }

    #[test]
    fn a_malformed_traceparent_starts_a_new_trace() {
        with_traces(Sampler::AlwaysOn, || {
            for bad in [
                "x",
                "00-zz-b7ad6b7169203331-01",
                "00-00000000000000000000000000000000-b7ad6b7169203331-01",
            ] {
                assert!(
                    traceparent_of(&span_of_call(&headers(bad), PATH)).is_some(),
                    "{bad}"
                );
            }
        });
    }

    #[test]
    fn spans_that_are_not_recorded_are_not_passed_on() {
        with_traces(Sampler::AlwaysOff, || {
            let mut outgoing = HeaderMap::new();
            request_span!("request").in_scope(|| inject(&mut outgoing));
            assert!(outgoing.is_empty());
        });
        let mut outgoing = HeaderMap::new();
        request_span!("request").in_scope(|| inject(&mut outgoing));
        assert!(outgoing.is_empty(), "there is no exporter");
    }

    #[test]
    fn logging_alone_creates_no_request_spans() {
        let _turn = TURN.lock();
        let log = tracing_subscriber::fmt::layer().with_filter(EnvFilter::new("debug"));
        tracing::subscriber::with_default(tracing_subscriber::registry().with(log), || {
            assert!(
                !tracing::info_span!("other").is_disabled(),
                "the log enables other spans"
            );
            assert!(request_span!("request").is_disabled());
            assert!(span_of_call(&headers(PARENT), PATH).is_disabled());
        });
    }

    #[test]
    fn a_call_without_a_recorded_caller_creates_no_span() {
        with_traces(Sampler::AlwaysOn, || {
            assert!(span_of_call(&HeaderMap::new(), PATH).is_disabled());
        });
    }
}
