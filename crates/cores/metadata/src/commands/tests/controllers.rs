//! Tests of the controllers' records.

use strom_types::{ErrorCode, MetadataOffset, NodeId};
use uuid::Uuid;

use super::super::{Command, ControllerChange};
use crate::features::CONTROLLER_CHANGES;
use crate::image::{ControllerId, ControllerImage, Image};
use crate::testing::World;

fn id(node: i32, generation: u32) -> ControllerId {
    ControllerId {
        node: NodeId(node),
        generation,
    }
}

fn admit(node: i32, disk: u128, endpoint: &str) -> ControllerChange {
    ControllerChange::Admit {
        node: NodeId(node),
        storage: Uuid::from_u128(disk),
        endpoint: endpoint.into(),
    }
}

fn founder() -> ControllerImage {
    ControllerImage {
        id: id(1, 0),
        storage: Uuid::from_u128(1),
        endpoint: "c1:1".into(),
        voter: true,
    }
}

fn change(world: &mut World, change: ControllerChange) -> Result<(), ErrorCode> {
    let outcome = world.run(Command::ChangeControllers(change));
    outcome.map(drop).map_err(|refused| {
        let code = ErrorCode::try_from(refused.code);
        code.expect("a known code")
    })
}

fn known(image: &Image) -> Vec<(i32, u32, &str, bool)> {
    let row = |known: &ControllerImage| (known.id.node.get(), known.id.generation, known.voter);
    let endpoints = image.controllers().map(|known| known.endpoint.as_str());
    let rows = image.controllers().map(row).zip(endpoints);
    rows.map(|((node, generation, voter), endpoint)| (node, generation, endpoint, voter))
        .collect()
}

#[test]
fn each_disk_is_a_member_with_its_own_generation() {
    let mut world = World::with_active(&[1]);
    let old = change(&mut world, ControllerChange::Publish(vec![founder()]));
    assert_eq!(
        old,
        Err(ErrorCode::UnsupportedVersion),
        "older controllers would not understand it"
    );
    let mut world = World::with_active(&[1]).at_level(CONTROLLER_CHANGES);
    change(&mut world, ControllerChange::Publish(vec![founder()])).expect("published");
    change(&mut world, ControllerChange::Publish(Vec::new())).expect("nothing to do");
    for _ in 0..2 {
        change(&mut world, admit(2, 20, "c2:1")).expect("may be repeated");
    }
    assert_eq!(known(&world.image), [(1, 0, "c1:1", true), (2, 1, "c2:1", false)]);
    assert_eq!(
        change(&mut world, admit(3, 30, "c2:1")),
        Err(ErrorCode::InvalidRequest),
        "taken"
    );
    change(&mut world, ControllerChange::MayVote(id(2, 1))).expect("known");
    assert_eq!(
        change(&mut world, ControllerChange::MayVote(id(2, 7))),
        Err(ErrorCode::VoterNotFound)
    );
    // The controller gets a new address, then a new disk.
    change(&mut world, admit(2, 20, "c2:2")).expect("moved");
    change(&mut world, admit(2, 21, "c2:2")).expect("another disk");
    assert_eq!(
        known(&world.image),
        [(1, 0, "c1:1", true), (2, 1, "c2:2", true), (2, 2, "c2:2", false)]
    );
    // A generation is never reused, not even after a snapshot without it.
    change(&mut world, ControllerChange::Forget(id(2, 2))).expect("forgotten");
    change(&mut world, ControllerChange::Forget(id(2, 2))).expect("may be repeated");
    let records: Vec<_> = world.image.to_records().collect();
    world.image = Image::from_records(MetadataOffset(world.image.index.get()), records).expect("a snapshot");
    change(&mut world, admit(3, 31, "c3:1")).expect("admitted");
    assert_eq!(known(&world.image).last(), Some(&(3, 3, "c3:1", false)));
    assert_eq!(world.image.level_in_use(), CONTROLLER_CHANGES);
}
