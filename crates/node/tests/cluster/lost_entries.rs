//! Reading the entries of a stopped node that its cluster has lost.

use machine::{Body, Index, NodeId, Outcome};
use node::replay::{Fork, Gap, LostEntries};
use store::log::{Identity, Log, Record};

use crate::replay::node_with_history;
use crate::simulation::simulate;
use crate::world::{World, registry};

/// Returns the reply of each lost command, and the gaps. `?` is an unknown reply, and `*` marks an uncommitted entry.
fn check(world: &World, versions: &[u32], index: Index) -> (String, String) {
    let fork = Fork { index, term: None };
    let mut entries = LostEntries::open(&world.environment, &registry(versions), &world.data("a"), fork).unwrap();
    let commands = (&mut entries).filter(|lost| matches!(lost.entry.body, Body::Requests(_) | Body::RequestsBy(_)));
    let replies = Vec::from_iter(commands.map(|lost| {
        let reply = match lost.replayed.as_ref().map(|replayed| &replayed.step.replies[0].outcome) {
            Some(Outcome::Applied(reply)) => String::from_utf8_lossy(reply).into_owned(),
            _ => "?".to_owned(),
        };
        reply + if lost.is_committed { "" } else { "*" }
    }));
    (
        replies.join(" "),
        Vec::from_iter(entries.gaps().iter().map(Gap::code)).join(" "),
    )
}

#[test]
fn every_omission_is_reported() {
    simulate(async {
        let world = World::new();
        let (a, _) = node_with_history(&world).await;
        let (cluster, log) = (a.cluster.status().cluster, a.node.log());
        let records = log.read(Index(1), log.last().unwrap().0.next(), usize::MAX).unwrap();
        let commands = Vec::from_iter(records.into_iter().filter(|record| record.payload.ends_with(b"1")));
        drop(log);
        a.node.shutdown().await;
        let [.., fork, before, _, last] = &commands[..] else {
            panic!("too few commands")
        };
        let result = |replies: &str, gaps: &str| (replies.to_owned(), gaps.to_owned());
        assert_eq!(check(&world, &[1, 2], fork.index), result("18 20 21", ""));
        assert_eq!(check(&world, &[], fork.index), result("? ? ?", "not_replayed"));

        let identity = Identity {
            cluster,
            node: NodeId(1),
        };
        let opened = Log::open(&world.environment, &world.data("a").join("log"), identity, world.log);
        let log = opened.unwrap().log;
        let index = log.last().unwrap().0.next();
        log.append(vec![Record { index, ..last.clone() }], Box::new(Result::unwrap));
        log.purge_through(before.index, before.term, Box::new(Result::unwrap));
        log.shutdown().await;
        assert_eq!(
            check(&world, &[1, 2], fork.index),
            result("? 21 22*", "purged not_replayed")
        );
        assert_eq!(check(&world, &[1, 2], Index(u64::MAX)), result("", ""));
    });
}
