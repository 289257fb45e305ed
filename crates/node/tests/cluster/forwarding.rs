//! Forwarding of requests from a follower to the leader over their peer connection.

use machine::{Body, Decision, Outcome, Request, SubmitError};

use crate::simulation::simulate;
use crate::world::{World, stop};

#[test]
fn follower_forwards_commands_to_leader() {
    simulate(async {
        let world = World::new();
        let members = world.three(1).await;
        let request = |application: &str| Request {
            caller: None,
            request_key: None,
            idempotency_key: None,
            application: application.into(),
            command: "add".into(),
            version: 1,
            payload: "4".into(),
        };
        let leads = |member: &&crate::world::Member| {
            let status = member.cluster.status();
            status.leader == Some(status.node)
        };
        let leader = members.iter().find(leads).expect("one leads").cluster.status().node;
        let follower = members.iter().find(|member| !leads(member)).expect("two follow");
        let added = follower.cluster.submit_to(leader, &request("adder")).await;
        assert_eq!(added.map(|reply| reply.outcome), Ok(Outcome::Applied("5".into())));
        let failed = follower.cluster.submit_to(leader, &request("nobody's")).await;
        assert!(matches!(failed.map(|reply| reply.outcome), Ok(Outcome::Failed(_))));
        let session = follower.cluster.propose_to(leader, &Body::OpenSession).await;
        assert!(matches!(session, Ok(Decision::SessionOpened { .. })), "{session:?}");
        // A node that is not the leader rejects forwarded requests.
        let other = members.iter().rfind(|member| !leads(member)).expect("two follow");
        let refused = follower
            .cluster
            .submit_to(other.cluster.status().node, &request("adder"))
            .await;
        assert!(matches!(refused, Err(SubmitError::NotLeader { .. })), "{refused:?}");
        // Pipelined requests are applied in order, and each gets its own response.
        let numbers = 0..2_000;
        let many = numbers.clone().map(|number| Request {
            payload: number.to_string().into(),
            ..request("adder")
        });
        let replies = follower.cluster.submit_in_order_to(leader, many.collect());
        let replies = futures::future::join_all(replies).await;
        let outcomes: Vec<Outcome> = replies.into_iter().map(|answer| answer.unwrap().outcome).collect();
        let sums = numbers.scan(5, |sum, number| {
            *sum += number;
            Some(Outcome::Applied(sum.to_string().into()))
        });
        assert_eq!(outcomes, sums.collect::<Vec<_>>());
        let refused = follower
            .cluster
            .submit_in_order_to(other.cluster.status().node, vec![request("adder"), request("adder")]);
        for refused in refused {
            let refused = refused.await;
            assert!(matches!(refused, Err(SubmitError::NotLeader { .. })), "{refused:?}");
        }
        for member in members {
            stop(member).await;
        }
    });
}
