use super::*;

const INTERVAL_MS: i32 = 10_000;

fn selected(subscription_id: i32) -> SelectedMetrics {
    SelectedMetrics {
        version: 1,
        port: 4711,
        interval_ms: INTERVAL_MS,
        subscription_id,
    }
}

fn client() -> Arc<ClientLabels> {
    Arc::new(ClientLabels {
        client_id: "billing".to_owned(),
        address: [127, 0, 0, 1].into(),
        principal: "User:billing".to_owned(),
        listener: "PLAINTEXT".to_owned(),
        software_name: "apache-kafka-java".to_owned(),
        software_version: "4.3.1".to_owned(),
    })
}

/// Starts late enough that no time before it is negative.
fn at(seconds: u64) -> Mono {
    Mono(0) + Duration::from_secs(1_000 + seconds)
}

#[derive(Default)]
struct World(ClientInstances);

impl World {
    fn instance(&mut self, id: u128, now: Mono) -> &mut ClientInstance {
        self.0.entry(Uuid::from_u128(id), &client(), selected(7), now)
    }

    fn subscribe(&mut self, second: u64) -> Result<(), ErrorCode> {
        self.instance(1, at(second)).subscribe(at(second))
    }

    fn push(&mut self, second: u64) -> Result<(), ErrorCode> {
        self.instance(1, at(second)).push(7, false, at(second))
    }
}

const TOO_EARLY: Result<(), ErrorCode> = Err(ErrorCode::ThrottlingQuotaExceeded);

#[test]
fn requests_are_accepted_once_in_an_interval() {
    let mut world = World::default();
    assert_eq!(world.subscribe(0), Ok(()));
    assert_eq!(world.subscribe(1), TOO_EARLY);
    assert_eq!(world.push(5), Ok(()), "the first push may come early");
    assert_eq!(world.push(14), TOO_EARLY);
    assert_eq!(world.push(15), Ok(()));
    assert_eq!(world.subscribe(24), TOO_EARLY);
    assert_eq!(world.subscribe(25), Ok(()));
}

#[test]
fn a_client_of_another_gateway_goes_on() {
    let mut world = World::default();
    assert_eq!(world.push(0), Ok(()));
    assert_eq!(world.push(1), TOO_EARLY);
}

#[test]
fn after_an_unknown_subscription_the_client_may_ask_at_once() {
    let mut world = World::default();
    assert_eq!(world.subscribe(0), Ok(()));
    let wrong = world.instance(1, at(5)).push(8, false, at(5));
    assert_eq!(wrong, Err(ErrorCode::UnknownSubscriptionId));
    assert_eq!(world.subscribe(5), Ok(()));
    assert_eq!(world.subscribe(5), TOO_EARLY);
    assert_eq!(world.push(6), Ok(()));
}

#[test]
fn a_terminating_push_is_the_last_one_and_never_too_early() {
    let mut world = World::default();
    assert_eq!(world.push(0), Ok(()));
    assert_eq!(world.instance(1, at(1)).push(7, true, at(1)), Ok(()));
    assert_eq!(world.push(30), Err(ErrorCode::InvalidRequest));
}

#[test]
fn a_changed_subscription_takes_effect_at_once() {
    let mut world = World::default();
    assert_eq!(world.subscribe(0), Ok(()));
    let changed = world.0.entry(Uuid::from_u128(1), &client(), selected(8), at(1));
    assert_eq!(changed.subscribe(at(1)), Ok(()));
}

#[test]
fn silent_clients_are_forgotten() {
    let mut world = World::default();
    world.instance(1, at(0));
    world.instance(2, at(59));
    world.0.sweep(at(61));
    assert_eq!(world.0.len(), 1);
    world.0.sweep(at(1_000));
    assert_eq!((world.0.len(), world.0.by_use.len()), (0, 0));
}

#[test]
fn the_number_of_clients_is_limited() {
    let mut world = World::default();
    world.instance(0, at(0));
    for id in 1..=20_000 {
        world.instance(id, at(0));
        // This client stays, because it is active.
        world.instance(0, at(0));
    }
    assert_eq!(world.0.len(), INSTANCES_MAX);
    assert_eq!(world.0.by_use.len(), INSTANCES_MAX);
    assert!(world.0.get_mut(Uuid::from_u128(0)).is_some());
    assert!(world.0.get_mut(Uuid::from_u128(1)).is_none());
}
