//! The deletion of offloaded objects that a standby or a later epoch may need.

use std::time::Duration;

use machine::{Body, ChangeSetting, Decision, MemberUpdate, Recover, Setting, UpdateMember};
use sim_world::{Rng, SimBucket};

use crate::recovery::{collect, planned_log};
use crate::simulation::{HOST, simulate};
use crate::world::{Member, World, stop};

const DELETION_DELAY: Duration = Duration::from_secs(1);
const EVENTS: usize = 30;

fn world_with_bucket() -> (World, SimBucket) {
    let (mut world, bucket) = (World::new(), SimBucket::new(Rng::new(1, "bucket")));
    let store = bucket.client(HOST, &world.environment);
    world.configure = Box::new(move |config| {
        config.registry = crate::streams::registry();
        config.streams.segment_bytes = 4 << 10;
        config.tiering = Some(node::tiering::Options {
            store: store.clone(),
            cache_bytes: 1 << 20,
            block_bytes: 1 << 20,
            deletion_delay: DELETION_DELAY,
            scrub_bytes: 0,
        });
    });
    (world, bucket)
}

fn has_object(bucket: &SimBucket, name: &str) -> bool {
    bucket.state().objects.keys().any(|key| key.contains(name))
}

impl World {
    async fn offload(&self, leader: &Member, bucket: &SimBucket) {
        self.settled(&[leader]).await;
        self.install(&[leader]).await;
        let setting = ChangeSetting {
            setting: Setting::StreamLocalRetainBytes,
            value: Some(1 << 20),
        };
        self.propose(&[leader], Body::ChangeSetting(setting)).await;
        self.emit(&[leader], EVENTS).await;
        self.wait_for("an upload", || has_object(bucket, "teller.told")).await;
    }

    /// Trims the stream, and lets many rounds of deletions pass in simulated time.
    async fn trim_and_wait(&self, leader: &Member) {
        let trimmed = self.trim(&[leader], EVENTS as u64).await;
        assert!(matches!(trimmed, Decision::Done { .. }), "{trimmed:?}");
        self.environment.sleep(20 * DELETION_DELAY).await;
    }
}

#[test]
fn deletion_waits_for_a_majority_of_the_standbys() {
    simulate(async {
        let (world, bucket) = world_with_bucket();
        let a = world.start("a", &[], None).await;
        world.offload(&a, &bucket).await;
        let mut standbys = Vec::new();
        for name in ["learner1", "learner2", "learner3"] {
            let standby = world.start(name, &[], Some(&a.peer)).await;
            world.settled(&[&a, &standby]).await;
            let (node, zone) = (standby.cluster.status().node, "west".to_owned());
            for update in [MemberUpdate::Standby { zone }, MemberUpdate::CountStandby] {
                world
                    .propose(&[&a], Body::UpdateMember(UpdateMember { node, update }))
                    .await;
            }
            standbys.push(standby);
        }
        assert_eq!(a.cluster.catalog().cluster.standby.counted.len(), 3);
        for standby in standbys.drain(1..) {
            stop(standby).await;
        }
        world.trim_and_wait(&a).await;
        assert_eq!(bucket.state().deleted, [].into());
        standbys.push(world.start("learner2", &[], None).await);
        world
            .wait_for("the deletion", || !has_object(&bucket, "teller.told"))
            .await;
        for member in standbys.into_iter().chain([a]) {
            stop(member).await;
        }
    });
}

#[test]
fn earlier_epoch_stops_deleting() {
    simulate(async {
        let (world, bucket) = world_with_bucket();
        let old = world.start("a", &[], None).await;
        world.offload(&old, &bucket).await;
        let learner = world.start("learner", &[], Some(&old.peer)).await;
        world.settled(&[&old, &learner]).await;
        let lost = old.cluster.status().node;
        stop(learner).await;
        stop(old).await;
        let survivor = collect(&world, "learner").await;
        let how = Recover {
            survivor: survivor.node,
            dead: [lost].into(),
            held: survivor.last.0,
            committed: survivor.committed,
            reason: String::new(),
        };
        let (data, log) = (world.data("learner"), planned_log(&survivor));
        node::recover(&world.environment, world.backend(), &data, log, how)
            .await
            .unwrap();
        let new = world.start("learner", &[], None).await;
        world.wait_for("the marker", || has_object(&bucket, "_epoch-2")).await;
        stop(new).await;

        let old = world.start("a", &[], None).await;
        world.trim_and_wait(&old).await;
        assert_eq!(bucket.state().deleted, [].into());
        let problems = format!("{:?}", old.cluster.status().problems);
        assert!(problems.contains("_epoch-2"), "{problems}");
        stop(old).await;

        let new = world.start("learner", &[], None).await;
        world.trim_and_wait(&new).await;
        world
            .wait_for("the deletion", || !has_object(&bucket, "teller.told"))
            .await;
        stop(new).await;
    });
}
