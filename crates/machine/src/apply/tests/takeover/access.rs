//! Tests of the SCRAM-SHA-512 keys, the ACLs and the records of projects after a takeover.

use super::*;
use crate::kafka::CLIENT_STATE_PREFIX;
use crate::projects::ObjectKind;

fn change_access(run: &mut Run, request: ChangeAccess) {
    let caller = Some(Caller {
        owner: Some(NodeId(1)),
        ..Caller::named(OWNER)
    });
    let from = String::new();
    done(run.control(Body::ChangeAccess(request).requested_by(Requester { caller, from }))).unwrap();
}

/// Moves the clients of `source` to `target`, including the Kafka state.
fn switch(source: &mut Run, target: &mut Run) {
    let to = target.machine.catalog().cluster.id;
    let change = target.takes_over(source.machine.catalog().cluster.id);
    let step = |step| Body::HandOver(HandOver { to, change, step });
    let addresses = vec!["127.0.0.1:1".to_owned()];
    let fence = done(source.control(step(HandoverStep::Fence { addresses, hold_ms: 1 }))).unwrap();
    target.takeover_step(change, TakeoverStep::Fenced { fence }).unwrap();
    let pages = [&[][..], &[CLIENT_STATE_PREFIX]].map(|after| {
        let (rows, more) = source.machine.export_client_state(after, &source.rows).unwrap();
        assert!(!more);
        rows
    });
    let carry = TakeoverStep::Carry {
        time: source.machine.time(),
        predecessors: source.machine.catalog().cluster.service.predecessors.clone(),
        after: Bytes::new(),
        rows: pages.concat(),
        all: true,
    };
    target.takeover_step(change, carry).unwrap();
    done(source.control(step(HandoverStep::Commit { fence }))).unwrap();
    target.opens(change, fence);
}

#[test]
fn reverse_takeover_drops_keys_from_level_4() {
    for (level, retained) in [(3, 1), (4, 0)] {
        let [mut blue, mut green] = [BLUE, GREEN].map(|cluster| Run::of(cluster, Level(level)));
        let keys = |run: &Run| run.machine.catalog().cluster.scram_sha512.iter().count();
        let hash = Digest::of(b"bob");
        let token = ChangeAccess::AddTokenWithSha512 {
            principal: "bob".into(),
            hash,
            expires: None,
            roles: ["client".to_owned()].into(),
            scram: ScramKeys {
                stored: Digest([0; 32]),
                server: Digest([0; 32]),
            },
            scram_sha512: ScramSha512Keys {
                stored: vec![1; 64].into(),
                server: vec![2; 64].into(),
            },
        };
        change_access(&mut blue, token);
        switch(&mut blue, &mut green);
        assert_eq!(keys(&green), 1);
        let token = TokenId::of(&hash);
        change_access(&mut green, ChangeAccess::RevokeToken { token });
        switch(&mut green, &mut blue);
        assert_eq!(keys(&blue), retained);
        let (to, role) = (Holder::from("eve"), "client".to_owned());
        change_access(&mut blue, ChangeAccess::Give { to, role });
        assert_eq!(keys(&blue), 0, "at level 3, the next access change drops the keys");
    }
}

#[test]
fn project_records_follow_their_objects() {
    use crate::apply::tests::projects::record;
    for (level, adopted, returned) in [(4, "", "shop/voters"), (5, "shop/clerk", "shop/voters, shop/clerk")] {
        let (mut blue, mut green) = (Run::of(BLUE, Level(5)), Run::of(GREEN, Level(level)));
        let (role, grants) = ("clerk".to_owned(), BTreeSet::new());
        change_access(&mut blue, ChangeAccess::SetRole { role, grants });
        done(blue.control(record("shop", ObjectKind::Role, "clerk", Some("{}")))).unwrap();
        done(blue.control(record("shop", ObjectKind::Setting, "voters", Some("{}")))).unwrap();
        switch(&mut blue, &mut green);
        assert_eq!(green.project_records(), adopted);
        assert!(green.machine.catalog().cluster.access.role("clerk").is_some());
        switch(&mut green, &mut blue);
        assert_eq!(blue.project_records(), returned);
    }
}

#[test]
fn uncopied_collection_adopts_no_record() {
    use crate::apply::tests::projects::record;
    let [mut blue, mut green] = [BLUE, GREEN].map(|cluster| {
        let mut run = Run::of(cluster, LEVEL_MAX);
        let mut manifest = Run::manifest(1, 1, &[]);
        (manifest.application, manifest.streams) = (crate::manifest::DOCUMENTS.into(), Vec::new());
        let Decision::Planned(change) = run.plan_manifest(manifest) else {
            panic!("the plan was refused");
        };
        (1..=2).for_each(|node| run.ready(node, change));
        assert_eq!(run.step(change, Step::Switch), "done");
        run
    });
    done(blue.control(record("shop", ObjectKind::Collection, "notes", Some("{}")))).unwrap();
    switch(&mut blue, &mut green);
    assert_eq!(green.project_records(), "");
}

#[test]
fn takeover_adopts_acls_from_level_4() {
    for (level, is_adopted) in [(3, false), (4, true)] {
        let (mut blue, mut green) = (Run::of(BLUE, Level(4)), Run::of(GREEN, Level(level)));
        let acl = Acl {
            resource: AclResource::Topic,
            name: "t".into(),
            is_prefix: false,
            operation: AclOperation::Read,
        };
        let to = Holder::from("bob");
        change_access(&mut blue, ChangeAccess::AddAcl { to, acl });
        switch(&mut blue, &mut green);
        let [source, target] = [&blue, &green].map(|run| &run.machine.catalog().cluster.access.acls);
        assert_eq!((source == target, target.is_empty()), (is_adopted, !is_adopted));
    }
}
