//! Tests of authorization during apply.

use std::sync::Arc;

use super::*;
use crate::state::system::CATALOG_KEY;

fn by(caller: Option<Caller>) -> Requester {
    let from = "192.0.2.1:5".to_owned();
    Requester { caller, from }
}

fn owner() -> Option<Caller> {
    Some(Caller {
        owner: Some(NodeId(1)),
        ..Caller::named(OWNER)
    })
}

fn named(name: &str) -> Option<Caller> {
    Some(Caller::named(name))
}

fn assign(to: &str, role: &str) -> ChangeAccess {
    let (to, role) = (Holder::from(to), role.to_owned());
    ChangeAccess::Give { to, role }
}

impl Run {
    fn asks(&mut self, caller: Option<Caller>, body: Body) -> &'static str {
        match self.control(body.requested_by(by(caller))) {
            Decision::Refused { code, .. } => code,
            _ => "done",
        }
    }

    fn access(&mut self, caller: Option<Caller>, request: ChangeAccess) -> &'static str {
        self.asks(caller, Body::ChangeAccess(request))
    }

    /// Creates a cluster that requires credentials, in which ada is an administrator and bob is a client.
    pub(super) fn closed() -> Run {
        let mut run = Run::at(Level(2));
        run.switched(1, 1, &[]);
        assert_eq!(run.access(owner(), assign("ada", "admin")), "done");
        assert_eq!(run.access(named("ada"), assign("bob", "client")), "done");
        let credentials = true;
        assert_eq!(run.access(named("ada"), ChangeAccess::Require { credentials }), "done");
        run
    }

    fn sends(&mut self, caller: Option<Caller>, claim: Option<IdempotencyKey>) -> String {
        self.submits(Request {
            caller: caller.map(Arc::new),
            request_key: None,
            idempotency_key: claim,
            application: "notes".into(),
            command: "put".into(),
            version: 1,
            payload: Bytes::from_static(b"a one"),
        })
    }

    fn submits(&mut self, request: Request) -> String {
        self.time += 1;
        let packed = PackedRequests::from(&[request][..]);
        let bytes = pack(TimeMs(self.time), std::iter::once(&packed));
        match self.bytes(&bytes) {
            Ok(Output::Replies(mut replies)) => match replies.remove(0).outcome {
                Outcome::Failed(failure) => failure.code().name().to_owned(),
                Outcome::SessionExpired => "expired".to_owned(),
                Outcome::Applied(_) | Outcome::Refused(_) => "applied".to_owned(),
            },
            other => panic!("no reply: {other:?}"),
        }
    }
}

#[test]
fn only_owner_or_administrator_changes_access() {
    let mut run = Run::at(Level(2));
    assert_eq!(run.access(None, assign("eve", "admin")), "permission_denied");
    assert_eq!(run.access(named("eve"), assign("eve", "admin")), "permission_denied");
    let bare = run.control(Body::ChangeAccess(assign("eve", "admin")));
    assert!(matches!(
        bare,
        Decision::Refused {
            code: "permission_denied",
            ..
        }
    ));
    let credentials = true;
    assert_eq!(
        run.access(owner(), ChangeAccess::Require { credentials }),
        "last_administrator"
    );
    assert_eq!(run.access(owner(), assign("ada", "admin")), "done");
    assert_eq!(run.access(owner(), assign("eve", "admin")), "permission_denied");
    assert_eq!(run.access(named("ada"), assign("bob", "admin")), "done");
}

#[test]
fn apply_enforces_current_roles() {
    let mut run = Run::closed();
    assert_eq!(run.sends(named("bob"), None), "applied");
    assert_eq!(run.sends(None, None), "permission_denied");
    assert_eq!(run.sends(named("eve"), None), "permission_denied");
    let (from, role) = (Holder::from("bob"), "client".to_owned());
    assert_eq!(run.access(named("ada"), ChangeAccess::Take { from, role }), "done");
    assert_eq!(
        run.sends(named("bob"), None),
        "permission_denied",
        "apply rejects it, whichever node accepted it"
    );
    let remove = || {
        Body::RemoveApplication(RemoveApplication {
            application: "notes".into(),
            reason: String::new(),
        })
    };
    assert_eq!(run.asks(named("bob"), remove()), "permission_denied");
    assert_eq!(run.asks(named("ada"), remove()), "done");
}

/// Returns a cluster with the documents application, in which bob may write only to `books`.
fn with_collection_grant(level: Level, about: &str) -> Run {
    let mut run = Run::at(level);
    let mut manifest = Run::manifest(1, 1, &[]);
    (manifest.application, manifest.about) = (DOCUMENTS.into(), about.into());
    manifest.commands[0].name = "write".into();
    manifest.streams.clear();
    let Decision::Planned(change) = run.plan_manifest(manifest) else {
        panic!("the application's plan was rejected");
    };
    run.ready(1, change);
    run.ready(2, change);
    assert_eq!(run.step(change, Step::Switch), "done");
    assert_eq!(run.access(owner(), assign("ada", "admin")), "done");
    let (to, grant) = (Holder::from("bob"), "send documents write.books".parse().unwrap());
    for request in [
        ChangeAccess::Allow { to, grant },
        ChangeAccess::Require { credentials: true },
    ] {
        assert_eq!(run.access(named("ada"), request), "done");
    }
    run
}

/// Returns whether apply authorizes bob's write as a request, and as a Kafka record.
fn may_write(run: &mut Run, collection: &str) -> [bool; 2] {
    let payload = format!(r#"{{"writes":[{{"collection":"{collection}"}}]}}"#);
    let outcome = run.submits(Request {
        caller: named("bob").map(Arc::new),
        request_key: None,
        idempotency_key: None,
        application: DOCUMENTS.into(),
        command: "write".into(),
        version: 1,
        payload: payload.clone().into(),
    });
    let record = super::kafka::keyed("documents.commands.in", None, &[&format!("write={payload}")]);
    [outcome != "permission_denied", run.request_as("bob", record).is_ok()]
}

#[test]
fn apply_enforces_collection_grants_from_level_3() {
    let builtin = "Collections of JSON documents, without code of one's own";
    let mut run = with_collection_grant(Level(3), builtin);
    assert_eq!(may_write(&mut run, "books"), [true; 2]);
    assert_eq!(may_write(&mut run, "pay"), [false; 2]);
    for (level, about) in [(Level(2), builtin), (Level(3), "Another application")] {
        assert_eq!(may_write(&mut with_collection_grant(level, about), "books"), [false; 2]);
    }
}

#[test]
fn session_belongs_to_its_opener() {
    let mut run = Run::closed();
    let opened = run.control(Body::OpenSession.requested_by(by(named("bob"))));
    let Decision::SessionOpened { session, .. } = opened else {
        panic!("{opened:?}");
    };
    let idempotency_key = |sequence| {
        Some(IdempotencyKey {
            session,
            sequence: Sequence(sequence),
            settled: Sequence(0),
        })
    };
    assert_eq!(run.sends(named("bob"), idempotency_key(1)), "applied");
    assert_eq!(
        run.sends(named("ada"), idempotency_key(1)),
        "permission_denied",
        "ada must not receive bob's reply"
    );
    assert_eq!(run.sends(named("ada"), idempotency_key(2)), "permission_denied");
    assert_eq!(run.sends(named("bob"), idempotency_key(2)), "applied");
    let mut rows = run.rows.clone();
    run.machine.save(&mut rows);
    run.machine = Machine::load(&rows).unwrap();
    assert_eq!(
        run.sends(named("ada"), idempotency_key(2)),
        "permission_denied",
        "after a restart too"
    );
}

#[test]
fn revocation_works_and_prevents_self_lockout() {
    let mut run = Run::closed();
    let hash = Digest::of(b"secret");
    let token = Some(TokenId::of(&hash));
    let add = ChangeAccess::AddToken {
        scram: crate::ScramKeys {
            stored: Digest([0; 32]),
            server: Digest([0; 32]),
        },
        principal: "eve".into(),
        hash,
        expires: None,
        roles: ["admin".to_owned()].into(),
    };
    assert_eq!(run.access(named("ada"), add), "done");
    let eve = || {
        Some(Caller {
            token,
            ..Caller::named("eve")
        })
    };
    assert_eq!(run.sends(eve(), None), "applied");
    let revoke = || ChangeAccess::RevokeToken {
        token: TokenId::of(&hash),
    };
    assert_eq!(
        run.access(eve(), revoke()),
        "last_administrator",
        "an administrator cannot revoke its own token"
    );
    assert_eq!(run.access(named("ada"), revoke()), "done");
    assert_eq!(run.access(named("ada"), revoke()), "unknown_token");
    assert_eq!(run.sends(eve(), None), "permission_denied");
    let (from, role) = (Holder::from("ada"), "admin".to_owned());
    assert_eq!(
        run.access(named("ada"), ChangeAccess::Take { from, role }),
        "last_administrator"
    );
}

#[test]
fn majority_of_owners_recovers_administrator() {
    let mut run = Run::closed();
    let of = |node: u64| {
        Some(Caller {
            owner: Some(NodeId(node)),
            ..Caller::named(OWNER)
        })
    };
    let catalog = run.machine.catalog_mut();
    catalog.voters = [1, 2, 3].map(NodeId).into();
    assert_eq!(run.access(named("ada"), ChangeAccess::Recover), "permission_denied");
    assert_eq!(
        run.access(of(9), ChangeAccess::Recover),
        "permission_denied",
        "node 9 is not a voter"
    );
    assert_eq!(run.access(of(1), ChangeAccess::Recover), "done");
    assert_eq!(
        run.access(of(1), ChangeAccess::Recover),
        "done",
        "a repeated request counts only once"
    );
    assert_eq!(run.access(of(1), assign("eve", "admin")), "permission_denied");
    run.time += crate::limits::CLAIM_MS_MAX + 1;
    assert_eq!(run.access(of(2), ChangeAccess::Recover), "done");
    assert_eq!(
        run.access(of(2), assign("eve", "admin")),
        "permission_denied",
        "the first request has expired"
    );
    run.time += crate::limits::CLAIM_MS_MAX - 100;
    assert_eq!(run.access(of(3), ChangeAccess::Recover), "done");
    assert_eq!(run.access(of(2), assign("eve", "admin")), "done");
    assert_eq!(run.access(of(2), assign("eve", "client")), "permission_denied", "once");
    assert_eq!(run.access(named("eve"), assign("bob", "reader")), "done");
}

#[test]
fn cluster_copy_drops_tokens_by_default() {
    let mut run = Run::closed();
    let add = ChangeAccess::AddToken {
        scram: crate::ScramKeys {
            stored: Digest([0; 32]),
            server: Digest([0; 32]),
        },
        principal: "eve".into(),
        hash: Digest::of(b"secret"),
        expires: None,
        roles: ["client".to_owned()].into(),
    };
    assert_eq!(run.access(named("ada"), add), "done");
    let founder = RegisterNode {
        nonce: 9,
        name: "a".into(),
        peer_address: "127.0.0.1:3".into(),
        http_address: "127.0.0.1:4".into(),
        level_max: LEVEL_MAX,
        binary: "1".into(),
    };
    for (keeps, tokens, owner_may) in [(true, 1, false), (false, 0, true)] {
        let row = Row {
            shape: Shape(1),
            document: run.machine.catalog().to_bytes().into(),
        };
        let (table, key) = (crate::SYSTEM_TABLE, CATALOG_KEY);
        let (row, _) = crate::restore_row(table, key, row, ClusterId(5), keeps, &founder).unwrap();
        let access = Catalog::from_bytes(&row.document).unwrap().cluster.access;
        let administer = Action::to(Right::Administer);
        assert_eq!(access.tokens.size(), tokens);
        assert_eq!(access.evaluate(owner().as_ref(), &administer).is_allowed(), owner_may);
        assert!(access.required);
    }
}

#[test]
fn audit_records_requester_request_and_outcome() {
    let mut run = Run::closed();
    run.asks(named("bob"), Body::MarkDigest);
    let message = run.rows.events.iter().filter(|(stream, _)| stream == AUDIT_STREAM);
    let message: Vec<String> = message
        .map(|(_, event)| String::from_utf8_lossy(&event.value).into_owned())
        .collect();
    expect_test::expect![[r#"
        {"index":7,"by":"owner","from":"192.0.2.1:5","entry":"ChangeAccess","right":"administer","what":"give admin to ada","outcome":"done"}
        {"index":8,"by":"ada","from":"192.0.2.1:5","entry":"ChangeAccess","right":"administer","what":"give client to bob","outcome":"done"}
        {"index":9,"by":"ada","from":"192.0.2.1:5","entry":"ChangeAccess","right":"administer","what":"require credentials","outcome":"done"}
        {"index":10,"by":"bob","from":"192.0.2.1:5","entry":"MarkDigest","right":"operate","outcome":"refused","code":"permission_denied"}"#]].assert_eq(&message.join("\n"));
    run.asks(named("bob"), Body::ChangeAccess(assign(&"é".repeat(100_000), "admin")));
    assert!(run.rows.events.last().unwrap().1.value.len() < 500);
}

#[test]
fn application_can_read_caller() {
    let mut run = Run::closed();
    let groups = ["ops".to_owned()].into();
    let bob = Caller {
        groups,
        ..Caller::named("bob")
    };
    let request = |caller: Option<Caller>| Request {
        caller: caller.map(Arc::new),
        request_key: None,
        idempotency_key: None,
        application: "notes".into(),
        command: "put".into(),
        version: 1,
        payload: Bytes::from_static(b"a who"),
    };
    let requested = RequestsBy(vec![request(Some(bob))]);
    let Ok(Output::Replies(replies)) = run.entry(Body::RequestsBy(requested)) else {
        panic!("no reply");
    };
    let message = Bytes::from_static(br#"{"name":"bob","groups":["ops"]}"#);
    assert_eq!(replies[0].outcome, Outcome::Applied(message));
    let mut open = Run::at(Level(2));
    open.switched(1, 1, &[]);
    assert_eq!(open.outcome("put", "a who"), "applied ", "the caller is anonymous");
}

#[test]
fn role_and_principal_names_are_validated() {
    let mut run = Run::closed();
    let ada = || named("ada");
    let role = |role: &str| ChangeAccess::SetRole {
        role: role.into(),
        grants: ["operate".parse().unwrap()].into(),
    };
    assert_eq!(run.access(ada(), role("admin")), "access_invalid");
    assert_eq!(run.access(ada(), role("No")), "access_invalid");
    assert_eq!(run.access(ada(), role("night")), "done");
    assert_eq!(run.access(ada(), assign("bob", "night")), "done");
    assert_eq!(run.access(ada(), assign("bob", "day")), "unknown_role");
    assert_eq!(run.access(ada(), assign(ANONYMOUS, "admin")), "access_invalid");
    assert_eq!(run.access(ada(), assign(ANONYMOUS, "night")), "done");
    let grown = ChangeAccess::SetRole {
        role: "night".into(),
        grants: ["administer".parse().unwrap()].into(),
    };
    assert_eq!(run.access(ada(), grown), "access_invalid");
    assert_eq!(run.access(ada(), assign(OWNER, "reader")), "access_invalid");
    let longest = "é".repeat(crate::limits::PRINCIPAL_BYTES_MAX / 2);
    assert_eq!(run.access(ada(), assign(&longest, "reader")), "done");
    assert_eq!(
        run.access(ada(), assign(&format!("{longest}x"), "reader")),
        "access_invalid"
    );
    let night = || ChangeAccess::RemoveRole { role: "night".into() };
    assert_eq!(run.access(ada(), night()), "done");
    assert_eq!(run.access(ada(), night()), "unknown_role");
    let access = &run.machine.catalog().cluster.access;
    assert_eq!(access.assignments[&Holder::from("bob")], ["client".to_owned()].into());
}

#[test]
#[ignore = "slow"]
fn access_state_size_is_limited() {
    let mut run = Run::closed();
    let name = |position: usize| format!("{position:0>width$}", width = crate::limits::PRINCIPAL_BYTES_MAX);
    let fit = (0..).find(|position| run.access(named("ada"), assign(&name(*position), "reader")) != "done");
    let bytes = run.machine.catalog().cluster.access.to_bytes().len();
    assert!(
        fit.unwrap() > 1000
            && bytes <= crate::limits::ACCESS_BYTES_MAX
            && bytes > crate::limits::ACCESS_BYTES_MAX - 512
    );
    assert_eq!(
        run.access(named("ada"), assign(&name(fit.unwrap()), "reader")),
        "access_invalid"
    );
}
