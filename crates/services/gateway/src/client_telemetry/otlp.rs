//! Reads metrics in OpenTelemetry's format (`MetricsData`), and adds attributes to them, without decoding them as a
//! whole. A decoded message can take a hundred times the memory of its encoded form.

use thiserror::Error;

/// Field numbers of OpenTelemetry's messages, as `MESSAGE_FIELD`.
mod field {
    /// Also of `ExportMetricsServiceRequest`, so both messages have the same encoding.
    pub(super) const DATA_RESOURCE_METRICS: u64 = 1;
    pub(super) const RESOURCE_METRICS_RESOURCE: u64 = 1;
    pub(super) const RESOURCE_METRICS_SCOPE_METRICS: u64 = 2;
    pub(super) const RESOURCE_ATTRIBUTES: u64 = 1;
    pub(super) const KEY_VALUE_KEY: u64 = 1;
    pub(super) const KEY_VALUE_VALUE: u64 = 2;
    pub(super) const ANY_VALUE_STRING: u64 = 1;
    pub(super) const SCOPE_METRICS_METRICS: u64 = 2;
    pub(super) const METRIC_NAME: u64 = 1;
    pub(super) const METRIC_GAUGE: u64 = 5;
    pub(super) const METRIC_SUM: u64 = 7;
    /// Of gauges and sums.
    pub(super) const DATA_POINTS: u64 = 1;
    pub(super) const POINT_DOUBLE: u64 = 4;
    pub(super) const POINT_INTEGER: u64 = 6;
}

/// The field numbers that lead from `MetricsData` to attributes: of the resource, of the scope, and of the data points
/// of gauges, sums, histograms, exponential histograms and summaries. Collectors can turn all of them into labels.
const ATTRIBUTE_PATHS: [&[u64]; 7] = [
    &[1, 1, 1],
    &[1, 2, 1, 3],
    &[1, 2, 2, 5, 1, 7],
    &[1, 2, 2, 7, 1, 7],
    &[1, 2, 2, 9, 1, 9],
    &[1, 2, 2, 10, 1, 1],
    &[1, 2, 2, 11, 1, 7],
];

#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub(super) enum OtlpError {
    #[error("the metrics are not a valid OpenTelemetry message")]
    Malformed,
    #[error("the metrics are too large with the attributes of the client")]
    TooLarge,
}

/// A part of a message that the gateway is interested in.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Item<'a> {
    /// Name and text of an attribute of the client.
    Attribute(&'a str, &'a str),
    /// Name and value of a metric. A metric may have several values with different attributes.
    Value(&'a str, f64),
}

enum Content<'a> {
    Varint,
    Fixed64(u64),
    Fixed32,
    Bytes(&'a [u8]),
}

struct Field<'a> {
    number: u64,
    content: Content<'a>,
    encoded: &'a [u8],
}

/// The fields of a message. An error ends the iteration.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(taken)
    }

    fn varint(&mut self) -> Option<u64> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = *self.take(1)?.first()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(value);
            }
        }
        None
    }

    fn field(&mut self) -> Option<Field<'a>> {
        let start = self.0;
        // Other parsers would cut a longer tag, and see another field.
        let tag = u64::from(u32::try_from(self.varint()?).ok()?);
        let content = match tag & 7 {
            0 => self.varint().map(|_| Content::Varint)?,
            1 => Content::Fixed64(u64::from_le_bytes(*self.take(8)?.first_chunk()?)),
            2 => {
                let len = usize::try_from(self.varint()?).ok()?;
                Content::Bytes(self.take(len)?)
            }
            5 => self.take(4).map(|_| Content::Fixed32)?,
            _ => return None,
        };
        Some(Field {
            number: tag >> 3,
            content,
            encoded: start.get(..start.len() - self.0.len())?,
        })
    }
}

impl<'a> Iterator for Fields<'a> {
    type Item = Result<Field<'a>, OtlpError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.0.is_empty() {
            return None;
        }
        let field = self.field();
        if field.is_none() {
            self.0 = &[];
        }
        Some(field.ok_or(OtlpError::Malformed))
    }
}

/// Calls `visit` for each message or text in the field with this number.
fn each<'a>(
    message: &'a [u8],
    number: u64,
    mut visit: impl FnMut(&'a [u8]) -> Result<(), OtlpError>,
) -> Result<(), OtlpError> {
    Fields(message).try_for_each(|field| match field? {
        Field {
            number: found,
            content: Content::Bytes(bytes),
            ..
        } if found == number => visit(bytes),
        _ => Ok(()),
    })
}

/// The text in the field with this number. Empty if it is missing.
fn text(message: &[u8], number: u64) -> Result<&str, OtlpError> {
    let mut text = "";
    each(message, number, |bytes| {
        text = std::str::from_utf8(bytes).map_err(|_| OtlpError::Malformed)?;
        Ok(())
    })?;
    Ok(text)
}

/// Visits the text attributes of the client, and the values of its gauges and sums.
pub(super) fn read<'a>(data: &'a [u8], mut visit: impl FnMut(Item<'a>)) -> Result<(), OtlpError> {
    each(data, field::DATA_RESOURCE_METRICS, |resource_metrics| {
        each(resource_metrics, field::RESOURCE_METRICS_RESOURCE, |resource| {
            each(resource, field::RESOURCE_ATTRIBUTES, |attribute| {
                let key = text(attribute, field::KEY_VALUE_KEY)?;
                each(attribute, field::KEY_VALUE_VALUE, |value| {
                    visit(Item::Attribute(key, text(value, field::ANY_VALUE_STRING)?));
                    Ok(())
                })
            })
        })?;
        each(resource_metrics, field::RESOURCE_METRICS_SCOPE_METRICS, |scope| {
            each(scope, field::SCOPE_METRICS_METRICS, |metric| {
                let name = text(metric, field::METRIC_NAME)?;
                for kind in [field::METRIC_GAUGE, field::METRIC_SUM] {
                    each(metric, kind, |points| {
                        each(points, field::DATA_POINTS, |point| {
                            if let Some(value) = value(point)? {
                                visit(Item::Value(name, value));
                            }
                            Ok(())
                        })
                    })?;
                }
                Ok(())
            })
        })
    })
}

fn value(point: &[u8]) -> Result<Option<f64>, OtlpError> {
    let mut value = None;
    for field in Fields(point) {
        let field = field?;
        match (field.number, field.content) {
            (field::POINT_DOUBLE, Content::Fixed64(bits)) => value = Some(f64::from_bits(bits)),
            (field::POINT_INTEGER, Content::Fixed64(bits)) => value = Some(bits.cast_signed() as f64),
            _ => {}
        }
    }
    Ok(value)
}

/// Copies a message without the attributes at these `paths` that have one of the `keys`.
fn without_attributes(message: &[u8], paths: &[&[u64]], keys: &[&str]) -> Result<Vec<u8>, OtlpError> {
    let mut out = Vec::with_capacity(message.len());
    for field in Fields(message) {
        let field = field?;
        let inner = paths.iter().filter_map(|path| path.strip_prefix(&[field.number]));
        let inner: Vec<&[u64]> = inner.collect();
        match field.content {
            Content::Bytes(attribute) if inner.iter().any(|path| path.is_empty()) => {
                if !keys.contains(&text(attribute, field::KEY_VALUE_KEY)?) {
                    out.extend_from_slice(field.encoded);
                }
            }
            Content::Bytes(part) if !inner.is_empty() => {
                put(&mut out, field.number, &without_attributes(part, &inner, keys)?);
            }
            _ => out.extend_from_slice(field.encoded),
        }
    }
    Ok(out)
}

/// Converts `MetricsData` to an `ExportMetricsServiceRequest` with additional attributes. They replace the client's
/// attributes with the same keys. Consecutive metrics of the same resource are joined, because Java clients repeat the
/// resource for each metric.
pub(super) fn with_attributes(
    data: &[u8],
    attributes: &[(&str, &str)],
    bytes_max: usize,
) -> Result<Vec<u8>, OtlpError> {
    let keys: Vec<&str> = attributes.iter().map(|(key, _)| *key).collect();
    let data = without_attributes(data, &ATTRIBUTE_PATHS, &keys)?;
    let mut added = Vec::new();
    for (key, value) in attributes {
        let mut any_value = Vec::new();
        put(&mut any_value, field::ANY_VALUE_STRING, value.as_bytes());
        let mut attribute = Vec::new();
        put(&mut attribute, field::KEY_VALUE_KEY, key.as_bytes());
        put(&mut attribute, field::KEY_VALUE_VALUE, &any_value);
        put(&mut added, field::RESOURCE_ATTRIBUTES, &attribute);
    }
    let mut out = Vec::new();
    let mut current: Option<(Vec<u8>, Vec<u8>)> = None;
    let finish = |out: &mut Vec<u8>, (mut resource, metrics): (Vec<u8>, Vec<u8>)| {
        resource.extend_from_slice(&added);
        let mut joined = Vec::with_capacity(resource.len() + metrics.len() + 8);
        put(&mut joined, field::RESOURCE_METRICS_RESOURCE, &resource);
        joined.extend_from_slice(&metrics);
        put(out, field::DATA_RESOURCE_METRICS, &joined);
        match out.len() > bytes_max {
            true => Err(OtlpError::TooLarge),
            false => Ok(()),
        }
    };
    each(&data, field::DATA_RESOURCE_METRICS, |resource_metrics| {
        let (mut resource, mut metrics) = (Vec::new(), Vec::new());
        for field in Fields(resource_metrics) {
            let field = field?;
            match field.content {
                // A message that is split into several fields is joined by appending them.
                Content::Bytes(part) if field.number == field::RESOURCE_METRICS_RESOURCE => {
                    resource.extend_from_slice(part);
                }
                _ => metrics.extend_from_slice(field.encoded),
            }
        }
        match &mut current {
            Some((same, joined)) if *same == resource => joined.extend_from_slice(&metrics),
            _ => {
                if let Some(complete) = current.replace((resource, metrics)) {
                    finish(&mut out, complete)?;
                }
            }
        }
        Ok(())
    })?;
    if let Some(complete) = current {
        finish(&mut out, complete)?;
    }
    Ok(out)
}

/// Appends a field that contains text or a message.
fn put(out: &mut Vec<u8>, number: u64, bytes: &[u8]) {
    const LENGTH_DELIMITED: u64 = 2;
    put_varint(out, number << 3 | LENGTH_DELIMITED);
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push((value & 0x7f) as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

#[cfg(test)]
mod tests;
