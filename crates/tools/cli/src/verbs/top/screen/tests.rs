//! The screen on a terminal with 60 columns and 8 lines.

use std::collections::BTreeMap;

use strom_operations::sample::{ClusterSample, GroupSample, PartitionSample, TopicSample};
use strom_types::Mono;

use super::super::sample::ExaminedSample;
use super::*;

const SIZE: (usize, usize) = (60, 8);

fn snapshot() -> Snapshot {
    let sample = |at: u64, records: i64| {
        let topic = |number: i64| {
            let partition = PartitionSample {
                leader: 1,
                end: Some(records * number),
                bytes: Some(1 << number),
            };
            let topic = TopicSample {
                partitions: vec![partition],
                ..TopicSample::default()
            };
            (format!("topic-{number}").into(), topic)
        };
        let group = GroupSample {
            state: "Stable".to_owned(),
            lag: Some(5),
            ..GroupSample::default()
        };
        let cluster = ClusterSample {
            at: Mono(at * 1_000_000_000),
            topics: (1..=9).map(topic).collect(),
            groups: BTreeMap::from([("a\x1b[2Jb".into(), group)]),
            ..ClusterSample::default()
        };
        ExaminedSample {
            cluster,
            ..ExaminedSample::default()
        }
    };
    Snapshot::between(&sample(0, 0), &sample(1, 100))
}

fn shown(screen: &mut Screen) -> Vec<String> {
    let lines = screen.draw(Some(&snapshot()), "status", SIZE);
    assert_eq!(lines.len(), SIZE.1);
    assert!(lines.iter().all(|line| line.text.chars().count() <= SIZE.0));
    lines
        .into_iter()
        .map(|line| line.text.trim_end().to_owned())
        .collect()
}

fn press(screen: &mut Screen, keys: &str) {
    for key in keys.chars() {
        assert!(screen.press(Key::Letter(key)), "{key}");
    }
}

#[test]
fn the_busiest_topics_come_first() {
    let lines = shown(&mut Screen::default());
    assert_eq!(lines[0], "status");
    assert_eq!(lines[1], "[t topics]  g groups   b brokers");
    assert_eq!(lines[2], "TOPIC    PARTITIONS  RECORDS/S  BYTES/S   SIZE  LAG");
    assert_eq!(lines[3], "topic-9           1        900      0 B  512 B    -");
    assert_eq!(lines[7], "s sort  r reverse  / search  q quit");
}

#[test]
fn narrow_screens_leave_out_columns() {
    let lines = Screen::default().draw(Some(&snapshot()), "", (42, 8));
    assert_eq!(
        lines[2].text.trim_end(),
        "TOPIC    RECORDS/S  BYTES/S   SIZE  LAG"
    );
}

#[test]
fn keys_scroll_sort_and_search() {
    let mut screen = Screen::default();
    screen.press(Key::End);
    assert!(shown(&mut screen)[6].starts_with("topic-1 "));
    screen.press(Key::PageUp);
    assert!(shown(&mut screen)[3].starts_with("topic-8 "));
    press(&mut screen, "gts");
    let sorted = shown(&mut screen);
    assert!(
        sorted[2].starts_with("TOPIC* ") && sorted[3].starts_with("topic-1 "),
        "{sorted:?}"
    );
    press(&mut screen, "r/C-3");
    let found = shown(&mut screen);
    assert!(
        found[3].starts_with("topic-3 ") && found[4].is_empty(),
        "{found:?}"
    );
    assert_eq!(found[7], "search: C-3_");
    screen.press(Key::Escape);
    assert!(shown(&mut screen)[3].starts_with("topic-9 "));
}

#[test]
fn names_cannot_control_the_terminal() {
    let mut screen = Screen::default();
    press(&mut screen, "g");
    let lines = shown(&mut screen);
    assert!(lines[3].starts_with("a\\u{1b}[2Jb "), "{lines:?}");
}

#[test]
fn small_terminals_work_and_q_exits() {
    let mut screen = Screen::default();
    for size in [(0, 0), (1, 1), (5, 3)] {
        let lines = screen.draw(Some(&snapshot()), "status", size);
        assert!(
            lines
                .iter()
                .all(|line| line.text.chars().count() <= size.0.max(1)),
            "{lines:?}"
        );
    }
    assert!(!screen.press(Key::Letter('q')));
    assert!(!screen.press(Key::Leave));
}
