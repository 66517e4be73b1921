//! Traces of requests that turned out to be slow. They are created after the request has ended.

use std::time::{Duration, SystemTime};

use opentelemetry::trace::{Link, Span, SpanKind, TraceContextExt, TraceId, Tracer};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::trace::{Sampler, SamplingResult, SdkTracer, ShouldSample};

/// The attribute that marks such traces.
const AFTERWARDS: &str = "strom.recorded.afterwards";

/// Sends such traces to the collector, if there is one. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct PastTraces(Option<SdkTracer>);

/// A finished operation.
#[derive(Clone, Debug)]
pub struct PastSpan {
    pub name: &'static str,
    pub start: SystemTime,
    pub took: Duration,
    pub attributes: Vec<(&'static str, String)>,
}

impl PastTraces {
    pub(crate) fn new(tracer: SdkTracer) -> Self {
        PastTraces(Some(tracer))
    }

    pub fn are_sent(&self) -> bool {
        self.0.is_some()
    }

    /// Sends one trace, which consists of a request and its parts.
    pub fn send(&self, request: PastSpan, parts: Vec<PastSpan>) {
        let Some(tracer) = &self.0 else { return };
        let begin = |span: PastSpan, kind, parent: &Context| {
            let attributes = span
                .attributes
                .into_iter()
                .map(|(key, value)| KeyValue::new(key, value));
            let marked = attributes.chain([KeyValue::new(AFTERWARDS, true)]);
            let builder = tracer
                .span_builder(span.name)
                .with_kind(kind)
                .with_start_time(span.start)
                .with_attributes(marked);
            tracer.build_with_context(builder, parent)
        };
        let end = request.start + request.took;
        let root = Context::new().with_span(begin(request, SpanKind::Server, &Context::new()));
        for part in parts {
            let end = part.start + part.took;
            begin(part, SpanKind::Internal, &root).end_with_timestamp(end);
        }
        root.span().end_with_timestamp(end);
    }
}

/// Samples the traces that start in this process: a fraction of the normal ones, and all that are created after the
/// fact.
#[derive(Clone, Debug)]
pub(crate) struct RootSampler(pub(crate) f64);

impl ShouldSample for RootSampler {
    fn should_sample(
        &self,
        parent: Option<&Context>,
        trace_id: TraceId,
        name: &str,
        kind: &SpanKind,
        attributes: &[KeyValue],
        links: &[Link],
    ) -> SamplingResult {
        let is_chosen = attributes.iter().any(|known| known.key.as_str() == AFTERWARDS);
        let sampler = match is_chosen {
            true => Sampler::AlwaysOn,
            false => Sampler::TraceIdRatioBased(self.0),
        };
        sampler.should_sample(parent, trace_id, name, kind, attributes, links)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::UNIX_EPOCH;

    use opentelemetry::trace::{SpanId, TracerProvider};
    use opentelemetry_sdk::error::OTelSdkResult;
    use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};
    use strom_locks::Mutex;

    use super::*;

    #[derive(Clone, Debug, Default)]
    struct CollectedSpans(Arc<Mutex<Vec<SpanData>>>);

    impl SpanExporter for CollectedSpans {
        async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
            self.0.lock().extend(batch);
            Ok(())
        }
    }

    #[test]
    fn traces_created_afterwards_are_always_sent() {
        let collected = CollectedSpans::default();
        let provider = SdkTracerProvider::builder()
            .with_simple_exporter(collected.clone())
            .with_sampler(Sampler::ParentBased(Box::new(RootSampler(0.0))))
            .build();
        let tracer = provider.tracer("test");
        drop(tracer.start("as it happened"));
        assert!(collected.0.lock().is_empty());

        let at = |millis| UNIX_EPOCH + Duration::from_millis(millis);
        let span = |name, start, took| PastSpan {
            name,
            start: at(start),
            took: Duration::from_millis(took),
            attributes: vec![("client", "billing".to_owned())],
        };
        let parts = vec![span("leader", 1_100, 300), span("followers", 1_400, 600)];
        PastTraces::new(tracer).send(span("Produce", 1_000, 1_000), parts);
        let spans = collected.0.lock().clone();
        let times: Vec<_> = spans
            .iter()
            .map(|s| (&*s.name, s.start_time, s.end_time))
            .collect();
        let wanted = [
            ("leader", at(1_100), at(1_400)),
            ("followers", at(1_400), at(2_000)),
            ("Produce", at(1_000), at(2_000)),
        ];
        assert_eq!(times, wanted);
        let root = spans.last().unwrap();
        assert_eq!(root.parent_span_id, SpanId::INVALID);
        for part in &spans[..2] {
            assert_eq!(part.parent_span_id, root.span_context.span_id());
        }
        assert!(root.attributes.contains(&KeyValue::new(AFTERWARDS, true)));
    }
}
