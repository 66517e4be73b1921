//! Tables at fixed widths.

use super::*;

fn group() -> Table {
    let row = |topic: &str, partition: &str, lag: &str| {
        let cells = [
            topic,
            partition,
            lag,
            "app-1-8f3a9c0e-7a5d-4c21-9d1b-0a4f6e2b7c11",
            "10.0.0.1",
        ];
        cells.map(str::to_owned).to_vec()
    };
    let rows = vec![row("orders", "0", "12"), row("service-012.events", "11", "-")];
    Table::new(&["TOPIC", "PARTITION", "LAG", "MEMBER", "HOST"], rows).optional(&["MEMBER", "HOST"])
}

fn slow_requests() -> Table {
    let rows = vec![vec![
        "812 ms".to_owned(),
        "Produce".to_owned(),
        "790 ms waiting for follower 2, 21 ms disk sync at broker 1".to_owned(),
    ]];
    Table::new(&["TOOK", "REQUEST", "OF WHICH"], rows)
}

fn drawn(table: &Table, width: usize) -> String {
    table.draw(Terminal::plain(width))
}

#[test]
fn optional_columns_are_shown_if_there_is_room() {
    assert_eq!(
        drawn(&group(), 100),
        "\
TOPIC               PARTITION  LAG  MEMBER                                      HOST
orders                      0   12  app-1-8f3a9c0e-7a5d-4c21-9d1b-0a4f6e2b7c11  10.0.0.1
service-012.events         11    -  app-1-8f3a9c0e-7a5d-4c21-9d1b-0a4f6e2b7c11  10.0.0.1"
    );
    assert_eq!(
        drawn(&group(), 50),
        "\
TOPIC               PARTITION  LAG  HOST
orders                      0   12  10.0.0.1
service-012.events         11    -  10.0.0.1"
    );
}

#[test]
fn text_is_wrapped_between_words() {
    assert_eq!(
        drawn(&slow_requests(), 44),
        "  TOOK  REQUEST  OF WHICH
812 ms  Produce  790 ms waiting for
                 follower 2, 21 ms disk sync
                 at broker 1"
    );
}

fn table<const N: usize>(titles: &'static [&'static str], rows: &[[&str; N]]) -> Table {
    Table::new(
        titles,
        rows.iter().map(|row| row.map(str::to_owned).to_vec()).collect(),
    )
}

#[test]
fn a_long_first_name_is_a_heading_of_its_rows() {
    let long = "prod.payments.service-0777.events.v1";
    let rows = [
        ["orders", "0", "12"],
        [long, "0", "7"],
        [long, "1", "0"],
        ["users", "0", "3"],
    ];
    assert_eq!(
        drawn(&table(&["TOPIC", "PARTITION", "LAG"], &rows), 40),
        "\
TOPIC                     PARTITION  LAG
orders                            0   12
prod.payments.service-0777.events.v1
                                  0    7
                                  1    0
users                             0    3"
    );
}

#[test]
fn several_columns_are_wrapped_and_a_long_name_continues_in_its_column() {
    let titles = &["TOOK", "PARTITIONS", "OF WHICH"];
    let cause = "790 ms waiting for follower 2";
    let rows = [["812 ms", "orders-0,orders-1,orders-2,orders-3", cause]];
    assert_eq!(
        drawn(&table(titles, &rows), 46),
        "  TOOK  PARTITIONS          OF WHICH
812 ms  orders-0,orders-1,  790 ms waiting for
        orders-2,orders-3   follower 2"
    );
    let rows = [["812 ms", "prod.payments.service-0777.events.v1-0", cause]];
    assert_eq!(
        drawn(&table(titles, &rows), 52),
        "  TOOK  PARTITIONS                OF WHICH
812 ms  prod.payments.service-07  790 ms waiting for
        77.events.v1-0            follower 2"
    );
}

#[test]
fn a_narrow_terminal_gets_a_paragraph_for_each_row() {
    assert_eq!(
        drawn(&slow_requests(), 24),
        "\
812 ms
  request: Produce
  of which: 790 ms
    waiting for
    follower 2,
    21 ms disk
    sync at
    broker 1"
    );
}

/// A line may only be longer than the terminal if a single word is.
#[test]
fn no_width_breaks_a_number_or_the_first_name() {
    for table in [group(), slow_requests()] {
        for width in 1..=120 {
            let text = drawn(&table, width);
            let words: Vec<&str> = text.split([' ', '\n', ',']).collect();
            for word in table
                .rows
                .iter()
                .flat_map(|row| row.first())
                .flat_map(|cell| cell.split(' '))
            {
                assert!(words.contains(&word), "{word} at {width}:\n{text}");
            }
            for line in text.lines().filter(|line| line.width() > width) {
                let longest = word_width_max(line.trim_start());
                let label = line.split_once(": ").map_or(0, |(label, _)| label.width() + 2);
                assert!(line.width() <= longest + label.max(4), "{width}: {line:?}");
            }
        }
    }
}

#[test]
fn the_form_for_programs_has_all_columns_on_the_left() {
    assert_eq!(
        group().plain().lines().nth(1),
        Some("orders              0          12   app-1-8f3a9c0e-7a5d-4c21-9d1b-0a4f6e2b7c11  10.0.0.1")
    );
    assert_eq!(Table::new(&["NAME"], Vec::new()).plain(), "NAME");
}

#[test]
fn states_and_titles_have_colours() {
    let rows = vec![vec!["1".to_owned(), "fenced".to_owned()]];
    let terminal = Terminal {
        has_colours: true,
        ..Terminal::plain(80)
    };
    assert_eq!(
        Table::new(&["ID", "STATE"], rows).draw(terminal),
        "\x1b[1mID\x1b[0m  \x1b[1mSTATE\x1b[0m\n 1  \x1b[33mfenced\x1b[0m"
    );
}

#[test]
fn numbers_may_have_units() {
    for cell in ["0", "-3", "+2.5", "1.5 MiB", "812 ms"] {
        assert!(is_number(cell), "{cell}");
    }
    for cell in [
        "",
        "orders",
        "1,2",
        "10.0.0.1",
        "inf",
        "2026-01-31",
        "2 -> 4",
        "3 of 4",
    ] {
        assert!(!is_number(cell), "{cell}");
    }
}
