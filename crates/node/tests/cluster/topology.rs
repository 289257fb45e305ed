//! The desired topology: spares, and the preferred zone of the leader.

use std::time::Duration;

use machine::topology::SetLeaderZones;
use machine::{Body, ChangeSetting, MemberUpdate, NodeId, Setting, UpdateMember};

use crate::simulation::simulate;
use crate::world::{Member, World, stop};

/// Returns a world in which the last letter of a node's name is its zone.
fn zoned() -> World {
    let mut world = World::new();
    world.configure = Box::new(|config| config.zone = config.name[config.name.len() - 1..].to_owned());
    world
}

fn id(member: &Member) -> NodeId {
    member.cluster.status().node
}

async fn set(world: &World, members: &[&Member], setting: Setting, value: u64) {
    let value = Some(value);
    world
        .propose(members, Body::ChangeSetting(ChangeSetting { setting, value }))
        .await;
}

async fn until_voters(world: &World, voters: [&Member; 3]) {
    let ids = voters.map(id).into();
    world
        .until(voters[0], "the voters", |_, catalog| {
            catalog.voters == ids && catalog.members_change().is_none()
        })
        .await;
}

#[test]
fn spare_stands_in_until_the_zone_returns() {
    simulate(async {
        let world = zoned();
        let [a, b, c] = world.three(1).await;
        set(&world, &[&a, &b, &c], Setting::Voters, 3).await;
        set(&world, &[&a, &b, &c], Setting::RemoveDeadSeconds, 2).await;
        let spare = world.start("learner-a", &[1], Some(&a.peer)).await;
        stop(c).await;
        until_voters(&world, [&a, &b, &spare]).await;
        let c = world.start("c", &[1], None).await;
        until_voters(&world, [&a, &b, &c]).await;
        assert!(a.cluster.catalog().is_spare(id(&spare)));
        assert_eq!(spare.cluster.readiness().await, Ok(()));
        assert_eq!(world.add(&[&a, &b, &c], 1).await, "2");
        for member in [a, b, c, spare] {
            stop(member).await;
        }
    });
}

#[test]
fn requested_leader_overrides_the_preference() {
    simulate(async {
        let mut world = zoned();
        // A successor's client port must accept connections.
        world.configure = Box::new(|config| {
            config.zone.clone_from(&config.name);
            config.http_address.clone_from(&config.peer_address);
        });
        let members = world.three(1).await;
        let all = members.each_ref();
        let until_leader = async |leader: &Member| {
            for member in all {
                world
                    .until(member, "the leader", |status, _| status.leader == Some(id(leader)))
                    .await;
            }
        };
        let prefer_b = || {
            Body::SetLeaderZones(SetLeaderZones {
                zones: vec!["b".into()],
            })
        };
        let elections = all.map(|member| member.cluster.status().elections);
        world.propose(&all, prefer_b()).await;
        until_leader(all[1]).await;
        let (node, update) = (id(all[2]), MemberUpdate::Lead);
        world
            .propose(&all, Body::UpdateMember(UpdateMember { node, update }))
            .await;
        until_leader(all[2]).await;
        world.environment.sleep(Duration::from_secs(15)).await;
        assert_eq!(all[0].cluster.status().leader, Some(node));
        world.propose(&all, prefer_b()).await;
        until_leader(all[1]).await;
        assert_eq!(
            all.map(|member| member.cluster.status().elections),
            elections,
            "the transfers were planned"
        );
        for member in members {
            stop(member).await;
        }
    });
}
