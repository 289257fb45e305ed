use std::collections::BTreeSet;

use crate::log::codec::Codec;
use crate::*;

fn access(provided: &[(&str, &str)]) -> Access {
    let mut access = Access {
        required: true,
        ..Access::default()
    };
    let clerk = ["send ledger transfer", "read ledger acc*", "follow ledger.*"].map(|text| text.parse().unwrap());
    access.roles.insert("clerk".into(), clerk.into());
    access.roles.insert("nothing".into(), BTreeSet::new());
    for (to, role) in provided {
        access.assignments.add_to(Holder::from(*to), [(*role).to_owned()]);
    }
    access
}

#[test]
fn role_permits_only_its_grants() {
    let access = access(&[("ada", "clerk"), ("group:audit", "reader"), ("bob", "nothing")]);
    let may = |name: &str, action: Action<'_>| access.evaluate(Some(&Caller::named(name)), &action).is_allowed();
    assert!(may("ada", Action::within(Right::Send, "ledger", "transfer")));
    assert!(!may("ada", Action::within(Right::Send, "ledger", "open")));
    assert!(!may("ada", Action::within(Right::Send, "ledger2", "transfer")));
    assert!(may("ada", Action::within(Right::Read, "ledger", "accounts")));
    assert!(may("ada", Action::with(Right::Follow, "ledger.transfers")));
    assert!(!may("ada", Action::with(Right::Follow, "flights.landed")));
    assert!(may("ada", Action::to(Right::See)), "any right includes `see`");
    assert!(
        !may("bob", Action::to(Right::See)),
        "a role without grants gives nothing"
    );
    assert!(!may("eve", Action::to(Right::See)));
    let auditor = Caller {
        groups: ["audit".to_owned()].into(),
        ..Caller::named("eve")
    };
    let read = Action::within(Right::Read, "ledger", "accounts");
    let verdict = access.evaluate(Some(&auditor), &read);
    assert!(matches!(verdict, Verdict::Granted { to: Holder::Group { .. }, role, .. } if role == "reader"));
    assert!(!access.allows(None, &read));
}

#[test]
fn everything_is_allowed_until_credentials_are_required() {
    let mut access = access(&[]);
    access.required = false;
    assert!(access.allows(None, &Action::to(Right::Operate)));
    assert_eq!(
        access.evaluate(None, &Action::to(Right::Operate)),
        Verdict::Denied,
        "the verdict shows what enforcement would do"
    );
}

#[test]
fn owner_is_allowed_until_an_administrator_exists() {
    let owner = Caller {
        owner: Some(NodeId(1)),
        ..Caller::named(OWNER)
    };
    let administer = Action::to(Right::Administer);
    assert_eq!(
        access(&[("ada", "clerk")]).evaluate(Some(&owner), &administer),
        Verdict::Owner
    );
    assert_eq!(
        access(&[("ada", "admin")]).evaluate(Some(&owner), &administer),
        Verdict::Denied
    );
}

#[test]
fn caller_name_and_size_are_validated() {
    let max = limits::PRINCIPAL_BYTES_MAX;
    for (name, can_be) in [
        ("ada@example.com".to_owned(), true),
        ("x".repeat(max), true),
        ("x".repeat(max + 1), false),
        ("a\nb".to_owned(), false),
        (ANONYMOUS.to_owned(), false),
        (OWNER.to_owned(), false),
    ] {
        assert_eq!(
            Caller::named(name.clone()).validation_error().is_none(),
            can_be,
            "{name:?}"
        );
    }
    let with = |bytes: usize| Caller {
        groups: ["x".repeat(bytes)].into(),
        ..Caller::named("ada")
    };
    let room = limits::CALLER_BYTES_MAX - with(0).bytes();
    assert!(with(room).validation_error().is_none() && with(room + 1).validation_error().is_some());
}

#[test]
fn grants_round_trip() {
    for text in [
        "send ledger transfer",
        "read * accounts",
        "follow ledger.*",
        "change ledger*",
        "operate",
        "see",
    ] {
        let grant: Grant = text.parse().unwrap();
        assert_eq!(grant.to_string(), text);
        assert_eq!(Grant::from_bytes(&grant.to_bytes()), Ok(grant));
    }
    assert_eq!("send ledger *".parse::<Grant>().unwrap().to_string(), "send ledger");
    for text in [
        "",
        "write ledger",
        "send ledger transfer now",
        "operate b",
        "send Ledger",
        "send a*b",
    ] {
        assert!(text.parse::<Grant>().is_err(), "{text}");
    }
}

#[test]
fn built_in_roles_match_documentation() {
    let rights = |name: &str| {
        let grants = access(&[]).role(name).cloned().unwrap();
        let names: Vec<&str> = grants.iter().map(|grant| grant.right.name()).collect();
        names.join(" ")
    };
    let all: Vec<String> = BUILT_IN
        .iter()
        .map(|name| format!("{name}: {}", rights(name)))
        .collect();
    expect_test::expect![[r#"
        reader: see read query follow
        client: see read query send follow consume produce
        author: see read query send follow consume change produce create manage
        operator: see read query follow operate create manage
        admin: see read query send follow consume change operate administer produce create manage
        gateway: see vouch
        cluster: see read query follow operate vouch"#]]
    .assert_eq(&all.join("\n"));
}
