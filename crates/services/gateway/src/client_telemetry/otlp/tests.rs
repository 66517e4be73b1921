use super::*;

/// Encodes messages of fields with their number and content.
fn message(fields: &[(u64, &[u8])]) -> Vec<u8> {
    let mut out = Vec::new();
    fields
        .iter()
        .for_each(|(number, bytes)| put(&mut out, *number, bytes));
    out
}

fn fixed64(number: u64, value: u64) -> Vec<u8> {
    let mut out = vec![(number << 3 | 1) as u8];
    out.extend_from_slice(&value.to_le_bytes());
    out
}

fn attribute(key: &str, value: &str) -> Vec<u8> {
    let value = message(&[(1, value.as_bytes())]);
    message(&[(1, key.as_bytes()), (2, &value)])
}

fn metric(name: &str, kind: u64, points: &[Vec<u8>]) -> Vec<u8> {
    let points: Vec<(u64, &[u8])> = points.iter().map(|point| (1, point.as_slice())).collect();
    message(&[(1, name.as_bytes()), (kind, &message(&points))])
}

/// One metric with its own resource, as Java clients send it.
fn resource_metrics(resource: &[u8], metric: &[u8]) -> Vec<u8> {
    let scope = message(&[(2, metric)]);
    message(&[(1, resource), (2, &scope)])
}

fn items(data: &[u8]) -> Result<Vec<String>, OtlpError> {
    let mut items = Vec::new();
    read(data, |item| items.push(format!("{item:?}")))?;
    Ok(items)
}

fn sample() -> Vec<u8> {
    let resource = message(&[(1, &attribute("group_id", "billing"))]);
    let lag = metric(
        "lag",
        5,
        &[fixed64(4, 2.5_f64.to_bits()), fixed64(4, 1.0_f64.to_bits())],
    );
    let errors = metric("errors", 7, &[fixed64(6, u64::MAX)]);
    message(&[
        (1, &resource_metrics(&resource, &lag)),
        (1, &resource_metrics(&resource, &errors)),
    ])
}

#[test]
fn attributes_and_values_are_read() {
    let wanted = [
        "Attribute(\"group_id\", \"billing\")",
        "Value(\"lag\", 2.5)",
        "Value(\"lag\", 1.0)",
        "Attribute(\"group_id\", \"billing\")",
        "Value(\"errors\", -1.0)",
    ];
    assert_eq!(items(&sample()).unwrap(), wanted);
}

#[test]
fn attributes_are_added_once_for_each_resource() {
    let added = with_attributes(&sample(), &[("client_id", "a"), ("principal", "User:b")], 10_000).unwrap();
    let wanted = [
        "Attribute(\"group_id\", \"billing\")",
        "Attribute(\"client_id\", \"a\")",
        "Attribute(\"principal\", \"User:b\")",
        "Value(\"lag\", 2.5)",
        "Value(\"lag\", 1.0)",
        "Value(\"errors\", -1.0)",
    ];
    assert_eq!(items(&added).unwrap(), wanted);
}

#[test]
fn clients_cannot_set_the_attributes_of_the_gateway() {
    let (own, forged) = (
        attribute("group_id", "billing"),
        attribute("principal", "User:admin"),
    );
    let push = |attributes: &[&[u8]]| {
        let at = |number: u64| message(&attributes.iter().map(|one| (number, *one)).collect::<Vec<_>>());
        let data = resource_metrics(&at(1), &metric("lag", 5, &[at(7)]));
        with_attributes(&message(&[(1, &data)]), &[("principal", "User:b")], 10_000).unwrap()
    };
    assert_eq!(push(&[&forged, &own, &forged]), push(&[&own]));
    let wanted = [
        "Attribute(\"group_id\", \"billing\")",
        "Attribute(\"principal\", \"User:b\")",
    ];
    assert_eq!(items(&push(&[&own])).unwrap(), wanted);
    let long_tag = message(&[((1 << 32) + 1, &[])]);
    assert_eq!(with_attributes(&long_tag, &[], 10_000), Err(OtlpError::Malformed));
}

#[test]
fn a_cut_message_is_malformed_or_shorter() {
    let data = sample();
    let whole = items(&data).unwrap().len();
    for len in 0..data.len() {
        if let Ok(items) = items(&data[..len]) {
            assert!(items.len() < whole, "{len} bytes");
        }
        let _ = with_attributes(&data[..len], &[], 10_000);
    }
    for bad in [
        &[0xff; 20][..],
        &[0x0a, 0xff, 0xff, 0xff, 0xff, 0x0f],
        &[0x0b],
        &[0x09, 1],
    ] {
        assert_eq!(items(bad), Err(OtlpError::Malformed), "{bad:?}");
    }
}

/// Each of these resources takes a few bytes, and gets all attributes.
#[test]
fn many_small_resources_cannot_fill_the_memory() {
    let resources: Vec<Vec<u8>> = (0..100_000_u32)
        .map(|n| resource_metrics(&message(&[(9, &n.to_le_bytes())]), &[]))
        .collect();
    let fields: Vec<(u64, &[u8])> = resources.iter().map(|one| (1, one.as_slice())).collect();
    let data = message(&fields);
    let long = "x".repeat(1_000);
    let added = with_attributes(&data, &[("client_id", &long)], 2 << 20);
    assert_eq!(added, Err(OtlpError::TooLarge));
}
