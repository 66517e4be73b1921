//! Writes series that are created at a scrape directly into the response.

use std::fmt;

use prometheus_client::encoding::{
    DescriptorEncoder, EncodeCounterValue, EncodeGaugeValue, EncodeLabelSet, NoLabelSet,
};
use prometheus_client::metrics::MetricType;

/// The value and type of a series without labels.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum MetricValue {
    /// A value that only grows. The name gets the suffix `_total`.
    Counter(u64),
    Gauge(i64),
    Share(f64),
    /// The value is unknown here, so the series is left out.
    Unknown,
}

/// The name and description of a series, and the function that returns its value.
pub type MetricRow<T> = (&'static str, &'static str, fn(&T) -> MetricValue);

pub struct SeriesWriter<'a>(DescriptorEncoder<'a>);

impl<'a> SeriesWriter<'a> {
    pub fn new(encoder: DescriptorEncoder<'a>) -> Self {
        SeriesWriter(encoder)
    }

    /// Writes one series for each row.
    pub fn rows<T>(&mut self, rows: &[MetricRow<T>], of: &T) -> fmt::Result {
        for (name, help, feed) in rows {
            match feed(of) {
                MetricValue::Counter(count) => self.counters(name, help, Some(count), NOTHING)?,
                MetricValue::Gauge(value) => self.gauge(name, help, value)?,
                MetricValue::Share(value) => self.gauge(name, help, value)?,
                MetricValue::Unknown => {}
            }
        }
        Ok(())
    }

    pub fn gauge(&mut self, name: &str, help: &str, value: impl EncodeGaugeValue + Copy) -> fmt::Result {
        let mut family = self.0.encode_descriptor(name, help, None, MetricType::Gauge)?;
        family.encode_gauge(&value)
    }

    /// Writes one gauge for each set of labels.
    pub fn gauges<L: EncodeLabelSet, V: EncodeGaugeValue>(
        &mut self,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = (L, V)>,
    ) -> fmt::Result {
        let mut family = self.0.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (labels, value) in series {
            family.encode_family(&labels)?.encode_gauge(&value)?;
        }
        Ok(())
    }

    /// Writes one counter for each set of labels, and a total without labels. Kafka also reports totals next to their
    /// parts.
    pub fn counters<L: EncodeLabelSet, V: EncodeCounterValue>(
        &mut self,
        name: &str,
        help: &str,
        total: Option<V>,
        series: impl IntoIterator<Item = (L, V)>,
    ) -> fmt::Result {
        let mut family = self.0.encode_descriptor(name, help, None, MetricType::Counter)?;
        if let Some(total) = total {
            family.encode_counter::<NoLabelSet, V, u64>(&total, None)?;
        }
        for (labels, value) in series {
            let mut series = family.encode_family(&labels)?;
            series.encode_counter::<NoLabelSet, V, u64>(&value, None)?;
        }
        Ok(())
    }
}

const NOTHING: [([(&str, &str); 0], u64); 0] = [];

#[cfg(test)]
mod tests {
    use prometheus_client::collector::Collector;
    use prometheus_client::encoding::text::encode_registry;
    use prometheus_client::registry::Registry;

    use super::*;

    #[derive(Debug)]
    struct Sample;

    const ROWS: &[MetricRow<i64>] = &[
        ("a", "Counts", |value| MetricValue::Counter(value.unsigned_abs())),
        ("b", "Stands", |value| MetricValue::Gauge(*value)),
        ("c", "Halves", |value| MetricValue::Share(*value as f64 / 2.0)),
        ("d", "Missing", |_| MetricValue::Unknown),
    ];

    impl Collector for Sample {
        fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
            let mut out = SeriesWriter::new(encoder);
            out.rows(ROWS, &-7)?;
            let labels = |name| ([("group", name)], [("partition", 3)]);
            out.gauges("e", "By group", [(labels("a\"b\n"), 1_i64)])?;
            out.counters("f", "By topic", Some(5_u64), [([("topic", "t")], 4)])
        }
    }

    #[test]
    fn series_are_valid_open_metrics_text_whatever_the_labels_contain() {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(Sample));
        let mut text = String::new();
        encode_registry(&mut text, &registry).unwrap();
        let samples: Vec<&str> = text.lines().filter(|line| !line.starts_with('#')).collect();
        let escaped = r#"e{group="a\"b\n",partition="3"} 1"#;
        let wanted = [
            "a_total 7",
            "b -7",
            "c -3.5",
            escaped,
            "f_total 5",
            r#"f_total{topic="t"} 4"#,
        ];
        assert_eq!(samples, wanted);
        assert!(text.contains("# TYPE a counter\n") && !text.contains("Missing"));
    }
}
