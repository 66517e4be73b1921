//! Converts OpenMetrics text to Prometheus' older text format (0.0.4).

/// Both formats have the same samples. The older format has no type `info`, and its counters have the same names as
/// their samples.
pub(super) fn from_open_metrics(text: &str) -> String {
    let mut converted = String::with_capacity(text.len());
    let mut add = |parts: &[&str]| {
        parts.iter().for_each(|part| converted.push_str(part));
        converted.push('\n');
    };
    // The description of a metric comes before its type.
    let mut description = None;
    for line in text.lines() {
        let Some(comment) = line.strip_prefix("# ") else {
            add(&[line]);
            continue;
        };
        let mut words = comment.splitn(3, ' ');
        match [words.next(), words.next(), words.next()] {
            [Some("HELP"), _, help] => description = help,
            [Some("TYPE"), Some(name), Some(kind)] => {
                let (suffix, kind) = match kind {
                    "counter" => ("_total", kind),
                    "info" => ("_info", "gauge"),
                    "unknown" => ("", "untyped"),
                    _ => ("", kind),
                };
                if let Some(help) = description.take() {
                    add(&["# HELP ", name, suffix, " ", help]);
                }
                add(&["# TYPE ", name, suffix, " ", kind]);
            }
            // Units, and the end marker.
            _ => {}
        }
    }
    converted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_and_names_are_converted_to_the_older_format() {
        let open_metrics = "\
# HELP requests All requests.
# TYPE requests counter
# UNIT requests seconds
requests_total{api=\"a # b\"} 3
# HELP strom_build What runs here.
# TYPE strom_build info
strom_build_info{version=\"1\"} 1
# HELP open Open files.
# TYPE open gauge
open 7
# EOF
";
        let older = "\
# HELP requests_total All requests.
# TYPE requests_total counter
requests_total{api=\"a # b\"} 3
# HELP strom_build_info What runs here.
# TYPE strom_build_info gauge
strom_build_info{version=\"1\"} 1
# HELP open Open files.
# TYPE open gauge
open 7
";
        assert_eq!(from_open_metrics(open_metrics), older);
    }
}
