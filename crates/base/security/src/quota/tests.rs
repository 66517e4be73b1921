//! Tests of the choice of quotas and of throttling.

use super::*;

type EntityParts<'a> = &'a [(&'a str, Option<&'a str>)];
type Components<'a> = &'a [(&'a str, i8, Option<&'a str>)];

fn entity(parts: EntityParts<'_>) -> QuotaEntity {
    QuotaEntity::from_parts(parts.iter().copied()).unwrap()
}

#[test]
fn the_most_specific_quota_applies() {
    let (alice, app, default) = (Some("alice"), Some("app"), None);
    // From the most specific to the least specific, with whether the user and the client id are part of the scope.
    let levels: [(EntityParts<'_>, (bool, bool)); 8] = [
        (&[("user", alice), ("client-id", app)], (true, true)),
        (&[("user", alice), ("client-id", default)], (true, true)),
        (&[("user", alice)], (true, false)),
        (&[("client-id", app), ("user", default)], (true, true)),
        (&[("user", default), ("client-id", default)], (true, true)),
        (&[("user", default)], (true, false)),
        (&[("client-id", app)], (false, true)),
        (&[("client-id", default)], (false, true)),
    ];
    let mut quotas = Quotas::default();
    assert_eq!(quotas.limit(QuotaKey::ProducerByteRate, "alice", "app"), None);
    for (value, (parts, (by_user, by_client))) in (1..9_i32).map(f64::from).zip(levels).rev() {
        quotas.set(&entity(parts), QuotaKey::ProducerByteRate, Some(value));
        let scope = QuotaScope {
            user: by_user.then(|| "alice".into()),
            client_id: by_client.then(|| "app".into()),
        };
        let limit = quotas.limit(QuotaKey::ProducerByteRate, "alice", "app");
        assert_eq!(limit, Some(Limit { value, scope }), "{parts:?}");
    }
    assert_eq!(quotas.limit(QuotaKey::ConsumerByteRate, "alice", "app"), None);
    let of = |user, client_id| {
        quotas
            .limit(QuotaKey::ProducerByteRate, user, client_id)
            .unwrap()
            .value
    };
    assert_eq!(
        (of("bob", "app"), of("bob", "x"), of("alice", "x"), of("bob", "")),
        (4.0, 5.0, 2.0, 5.0)
    );
    for (parts, _) in levels {
        quotas.set(&entity(parts), QuotaKey::ProducerByteRate, None);
    }
    assert!(quotas.is_empty());
}

#[test]
fn an_address_has_its_own_rate_or_the_default() {
    let mut quotas = Quotas::default();
    let rate = |quotas: &Quotas, ip: &str| quotas.connection_rate(ip.parse().unwrap());
    quotas.set(
        &entity(&[("ip", Some("0:0::1"))]),
        QuotaKey::ConnectionCreationRate,
        Some(5.0),
    );
    assert_eq!(
        (rate(&quotas, "::1"), rate(&quotas, "10.0.0.1")),
        (Some(5.0), None)
    );
    quotas.set(
        &entity(&[("ip", None)]),
        QuotaKey::ConnectionCreationRate,
        Some(1.0),
    );
    assert_eq!(
        (rate(&quotas, "::1"), rate(&quotas, "::ffff:10.0.0.1")),
        (Some(5.0), Some(1.0))
    );
}

#[test]
fn invalid_quotas_are_refused() {
    let parts: [EntityParts<'_>; 6] = [
        &[],
        &[("group", Some("a"))],
        &[("user", Some(""))],
        &[("user", Some("a")), ("user", None)],
        &[("user", Some("a")), ("ip", None)],
        &[("ip", Some("localhost"))],
    ];
    for parts in parts {
        assert!(
            QuotaEntity::from_parts(parts.iter().copied()).is_err(),
            "{parts:?}"
        );
    }
    let (user, ip) = (entity(&[("user", None)]), entity(&[("ip", None)]));
    for (entity, key, value, is_valid) in [
        (&user, QuotaKey::ProducerByteRate, 1_024.0, true),
        (&user, QuotaKey::ProducerByteRate, 0.5, false),
        (&user, QuotaKey::RequestPercentage, 0.5, true),
        (&user, QuotaKey::RequestPercentage, f64::NAN, false),
        (&user, QuotaKey::ConsumerByteRate, f64::INFINITY, false),
        (&user, QuotaKey::ControllerMutationRate, -1.0, false),
        (&user, QuotaKey::ConnectionCreationRate, 1.0, false),
        (&ip, QuotaKey::ConnectionCreationRate, 1.0, true),
        (&ip, QuotaKey::ProducerByteRate, 1.0, false),
    ] {
        assert_eq!(entity.validate(key, value).is_ok(), is_valid, "{key} {value}");
    }
}

#[test]
fn filters_match_entities() {
    let all = [
        entity(&[("user", Some("alice"))]),
        entity(&[("user", None)]),
        entity(&[("user", Some("alice")), ("client-id", Some("app"))]),
        entity(&[("ip", None)]),
    ];
    let matched = |components: Components<'_>, strict| -> Vec<bool> {
        let filter = QuotaFilter::from_components(components.iter().copied(), strict).unwrap();
        all.iter().map(|entity| filter.matches(entity)).collect()
    };
    assert_eq!(matched(&[], false), [true, true, true, true]);
    assert_eq!(matched(&[], true), [false, false, false, false]);
    assert_eq!(
        matched(&[("user", 0, Some("alice"))], false),
        [true, false, true, false]
    );
    assert_eq!(
        matched(&[("user", 0, Some("alice"))], true),
        [true, false, false, false]
    );
    assert_eq!(matched(&[("user", 1, None)], false), [false, true, false, false]);
    assert_eq!(matched(&[("user", 2, None)], true), [true, true, false, false]);
    let wrong: [Components<'_>; 5] = [
        &[("user", 0, None)],
        &[("user", 2, Some("a"))],
        &[("user", 3, None)],
        &[("user", 2, None), ("user", 2, None)],
        &[("user", 2, None), ("ip", 2, None)],
    ];
    for components in wrong {
        assert!(QuotaFilter::from_components(components.iter().copied(), false).is_err());
    }
}

#[test]
fn clients_are_throttled_for_usage_above_their_limit() {
    let mut rate = Rate::new(Windows::default());
    // The ten windows before the first request count as unused, so the usage of ten seconds is free.
    rate.record(1_000.0, 5_000);
    assert_eq!(rate.throttle_ms(100.0, 5_000), 0);
    rate.record(500.0, 5_000);
    assert_eq!(rate.throttle_ms(100.0, 5_000), 5_000);
    assert_eq!(rate.throttle_ms(150.0, 5_000), 0);
    assert!(rate.throttle_ms(100.0, 15_999) > 0);
    assert_eq!(rate.throttle_ms(100.0, 16_000), 0, "forgotten with its window");
    rate.record(1_500.0, 16_000);
    rate.record(-500.0, 16_000);
    assert_eq!(rate.throttle_ms(100.0, 16_000), 0);
}

#[test]
fn a_busy_client_reaches_its_limit() {
    let mut rate = Rate::new(Windows::default());
    let (mut now_ms, mut used) = (0, 0.0);
    while now_ms < 1_000_000 {
        rate.record(70.0, now_ms);
        used += 70.0;
        now_ms += rate.throttle_ms(1_000.0, now_ms);
    }
    assert!(
        (1_000_000.0..=1_011_000.0).contains(&used),
        "{used} in 1,000 s at 1,000 a second"
    );
}

#[test]
fn mutations_are_throttled_without_credit() {
    let mut bucket = TokenBucket::new(Windows::default());
    bucket.take(55.0, 5.0, 1_000_000);
    assert_eq!(bucket.throttle_ms(5.0, 1_000_000), 0);
    bucket.take(60.0, 5.0, 1_000_000);
    assert_eq!(bucket.throttle_ms(5.0, 1_000_000), 12_000);
    assert_eq!(bucket.throttle_ms(5.0, 1_011_000), 1_000);
    assert_eq!(bucket.throttle_ms(5.0, 1_012_000), 0);
}

#[test]
fn a_limit_of_zero_stops_a_client() {
    let mut rate = Rate::new(Windows::default());
    assert_eq!(rate.throttle_ms(0.0, 0), 0);
    rate.record(1.0, 0);
    assert_eq!(rate.throttle_ms(0.0, 0), 2_147_483_647);
    let mut bucket = TokenBucket::new(Windows::default());
    assert_eq!(bucket.throttle_ms(0.0, 0), 0);
    bucket.take(1.0, 0.0, 0);
    assert_eq!(bucket.throttle_ms(0.0, 0), 2_147_483_647);
}
