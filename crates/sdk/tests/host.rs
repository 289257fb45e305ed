//! The behavior of `Context` as applications see it.

use sdk::testing::{MemoryHost, write_row_schema};
use sdk::{Application, Command, Context, Migration, Query, Refusal, Reply};
use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};

type Run<'f> = dyn Fn(&mut Context<'_>) -> Result<Reply, Refusal> + Send + Sync + 'f;

/// An application that runs one closure for every command and query.
struct Only<'f>(Box<Run<'f>>);

impl Application for Only<'_> {
    fn apply(&self, context: &mut Context<'_>, _: Command<'_>) -> Result<Reply, Refusal> {
        (self.0)(context)
    }

    fn query(&self, context: &mut Context<'_>, _: Query<'_>) -> Result<Reply, Refusal> {
        (self.0)(context)
    }
}

fn only(run: impl Fn(&mut Context<'_>) -> Result<Reply, Refusal> + Send + Sync + 'static) -> Only<'static> {
    Only(Box::new(run))
}

/// Returns a host with the rows 000 to 019, each containing its number.
fn host() -> MemoryHost {
    let mut host = MemoryHost::new(&["numbers"], &["numbers.events"]);
    let fill = only(|context| {
        let mut table = context.table::<u32>("numbers");
        (0..20_u32).try_for_each(|number| table.put(format!("{number:03}"), &number))?;
        Ok(Reply::empty())
    });
    host.apply(&fill, "fill", &()).expect("filled");
    host
}

fn answer(run: impl Fn(&mut Context<'_>) -> Result<Reply, Refusal> + Send + Sync + 'static) -> String {
    host().query(&only(run), "ask", &()).expect("answered").to_string()
}

#[test]
fn scans_page_in_both_directions_within_bounds() {
    fn numbers(rows: &[sdk::Row<u32>]) -> Result<Reply, Refusal> {
        Reply::json(&rows.iter().map(|row| row.document).collect::<Vec<_>>())
    }
    let all: Vec<u32> = (0..20).collect();
    let seen = answer(|context| numbers(&context.table("numbers").scan().rows()?));
    assert_eq!(seen, format!("{all:?}").replace(' ', ""));

    let seen = answer(|context| numbers(&context.table("numbers").scan().reverse().limit(9).rows()?));
    assert_eq!(seen, "[19,18,17,16,15,14,13,12,11]");
    let seen = answer(|context| numbers(&context.table("numbers").scan().start("004").end("007").rows()?));
    assert_eq!(seen, "[4,5,6]");
    let seen = answer(|context| numbers(&context.table("numbers").scan().prefix("01").reverse().rows()?));
    assert_eq!(seen, "[19,18,17,16,15,14,13,12,11,10]");
    let seen = answer(|context| numbers(&context.table("numbers").scan().limit(0).rows()?));
    assert_eq!(seen, "[]");
    let seen = answer(|context| numbers(&context.table("numbers").scan().start("9").rows()?));
    assert_eq!(seen, "[]");
}

#[test]
fn visitor_refusal_ends_scan() {
    let stop = only(|context| {
        context.table::<u32>("numbers").scan().each(|_, number| match number {
            3 => Err(Refusal::new("three")),
            4.. => panic!("it went on"),
            0..3 => Ok(()),
        })?;
        Ok(Reply::empty())
    });
    let refusal = host().query(&stop, "ask", &()).expect_err("a refusal");
    assert_eq!(refusal.to_string(), r#"{"reason":"three"}"#);
}

#[test]
fn malformed_document_refusal_names_the_row() {
    let read = only(|context| Reply::json(&context.table::<String>("numbers").get("007")?));
    let refusal = host().query(&read, "ask", &()).expect_err("a refusal");
    assert_eq!(refusal["code"], "malformed");
    let reason = refusal["reason"].as_str().unwrap_or_default();
    assert!(
        reason.starts_with("the document under 007 in table numbers is not"),
        "{reason}"
    );
}

#[test]
fn unserializable_value_is_refused() {
    let write = only(|context| {
        let unkeyed = std::collections::BTreeMap::from([((1, 2), 3)]);
        context.emit_unkeyed("numbers.events", &unkeyed)?;
        Ok(Reply::empty())
    });
    let refusal = host().apply(&write, "do", &()).expect_err("a refusal");
    assert_eq!(refusal["code"], "not_json");
}

#[test]
fn time_index_and_random_come_from_host() {
    let mut host = MemoryHost::new(&[], &[]);
    host.set_time_ms(77);
    let look = only(|context| {
        let (first, second) = (context.random(), context.random());
        assert_ne!(first, second);
        Reply::json(&(context.time_ms(), context.index(), first))
    });
    let first = host.apply(&look, "look", &()).expect("applied");
    let second = host.apply(&look, "look", &()).expect("applied");
    assert_eq!((&first[0], &first[1]), (&77.into(), &1.into()));
    assert_eq!(second[1], 2);
    assert_ne!(first[2], second[2], "another entry, other numbers");
}

#[test]
fn misuse_panics_and_has_no_effect() {
    let misuses: [fn(&mut Context<'_>); 3] = [
        |context| context.table::<u32>("numbers").delete("001"),
        |context| context.host().put("numbers", b"001", b"0"),
        |context| context.host().emit("numbers.events", None, b"0"),
    ];
    for misuse in misuses {
        let returned = AssertUnwindSafe(RefCell::new(false));
        let mut host = host();
        let before = host.rows("numbers");
        let ended = catch_unwind(AssertUnwindSafe(|| {
            let write = only(move |context| {
                misuse(context);
                Ok(Reply::empty())
            });
            let _ = host.query(&write, "ask", &());
            *returned.borrow_mut() = true;
        }));
        assert!(ended.is_err() && !*returned.borrow(), "a query that writes");
        assert_eq!(host.rows("numbers"), before);
        assert!(host.events().is_empty());
    }
    let unknown = only(|context| Reply::json(&context.table::<u32>("letters").contains("a")));
    let ended = catch_unwind(AssertUnwindSafe(|| host().query(&unknown, "ask", &())));
    assert!(ended.is_err(), "an unknown table");
}

#[test]
fn unhandled_calls_are_refused() {
    struct Bare;
    impl Application for Bare {
        fn apply(&self, _: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
            Err(command.unknown())
        }
    }
    let mut host = MemoryHost::new(&["numbers"], &[]);
    let code = |refusal: serde_json::Value| refusal["code"].clone();
    assert_eq!(
        code(host.apply(&Bare, "a", &()).expect_err("refused")),
        "unknown_command"
    );
    assert_eq!(code(host.query(&Bare, "a", &()).expect_err("refused")), "unknown_query");
    let row = Migration {
        table: "numbers",
        from: 1,
        to: 2,
        key: b"a",
        document: b"1",
    };
    let refusal = Bare.migrate(row).expect_err("refused");
    assert!(refusal.to_string().contains("unknown_migration"), "{refusal}");
}

#[derive(serde::Serialize, serde::Deserialize)]
struct Person {
    name: &'static str,
    age: Option<u8>,
}

/// Returns a host with a table of people, an index on age and name, and a unique index on name.
fn people() -> MemoryHost {
    let host = MemoryHost::new(&["people"], &[]);
    let host = host.with_index("people", "age", &["age", "/name"], false);
    host.with_index("people", "name", &["name"], true)
}

#[test]
fn index_scans_filter_page_and_reverse() {
    let mut host = people();
    let fill = only(|context| {
        let mut table = context.table::<serde_json::Value>("people");
        for number in 0..20 {
            let age = if number % 10 == 9 { None } else { Some(30 + number % 3) };
            let name = format!("n{:02}", 19 - number);
            table.put(format!("{number:02}"), &serde_json::json!({"name": name, "age": age}))?;
        }
        Ok(Reply::empty())
    });
    host.apply(&fill, "fill", &()).expect("filled");
    let mut check = |scan: fn(sdk::IndexScan<'_, serde_json::Value>) -> sdk::IndexScan<'_, serde_json::Value>,
                     keys: &str| {
        let ask = only(move |context| {
            let mut table = context.table("people");
            let rows = scan(table.index("age")).rows()?;
            Reply::json(&rows.iter().map(sdk::Row::key_text).collect::<Vec<_>>().join(" "))
        });
        assert_eq!(host.query(&ask, "ask", &()), Ok(keys.into()));
    };
    check(|scan| scan.equals(&30), "18 15 12 06 03 00");
    check(|scan| scan.equals(&30).equals("n04"), "15");
    check(|scan| scan.equals(&31).prefix("n0"), "16 13 10");
    check(|scan| scan.start(&31).end(&32).reverse(), "01 04 07 10 13 16");
    check(|scan| scan.start(&31).limit(9), "16 13 10 07 04 01 17 14 11");
    check(|scan| scan.limit(3), "19 09 18");
    check(|scan| scan.equals(&()), "19 09");
}

#[test]
fn unique_index_refuses_duplicates() {
    let mut host = people();
    let put = |key: &'static str, name: &'static str| {
        only(move |context| {
            context.table("people").put(key, &Person { name, age: None })?;
            Ok(Reply::empty())
        })
    };
    assert!(host.apply(&put("a", "Ada"), "put", &()).is_ok());
    let refused = host.apply(&put("b", "Ada"), "put", &()).expect_err("two are alike");
    assert_eq!(refused["code"], "duplicate");
    assert_eq!(host.rows("people").len(), 1);
}

#[test]
fn timer_runs_once_when_due() {
    let mut host = MemoryHost::new(&["numbers"], &[]);
    let remind = |context: &mut Context<'_>, command: Command<'_>| match command.name {
        "ask" => {
            let now = context.time_ms();
            context.schedule("b", now + 1_000, "note", &2)?;
            context.schedule("a", now + 2_000, "note", &1)?;
            context.schedule("c", now + 500, "note", &3)?;
            context.cancel("c");
            Ok(Reply::empty())
        }
        _ => {
            let number: u32 = command.json()?;
            let index = context.index().to_string();
            context.table::<u32>("numbers").put(index, &number)?;
            Reply::json(&number)
        }
    };
    struct Reminding<F>(F);
    impl<F: Fn(&mut Context<'_>, Command<'_>) -> Result<Reply, Refusal> + Send + Sync> Application for Reminding<F> {
        fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
            (self.0)(context, command)
        }
    }
    let application = Reminding(remind);
    host.set_time_ms(10_000);
    host.apply(&application, "ask", &()).unwrap();
    assert_eq!(host.run_timers(&application), []);
    host.set_time_ms(11_000);
    assert_eq!(host.run_timers(&application), [Ok(2.into())]);
    host.set_time_ms(20_000);
    assert_eq!(host.run_timers(&application), [Ok(1.into())]);
    assert_eq!(host.run_timers(&application), []);
    assert_eq!(host.rows("numbers").len(), 2);
}

#[test]
fn rows_expire_unless_rewritten() {
    struct Leases;
    impl Application for Leases {
        fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
            let now = context.time_ms();
            let mut leases = context.table::<u64>("leases");
            match command.name {
                "take" => leases.put_until(command.payload, &1, now + 1000)?,
                _ => leases.put(command.payload, &2)?,
            }
            Reply::json(&leases.expires_at(command.payload))
        }
    }
    let mut host = MemoryHost::new(&["leases"], &[]);
    host.set_time_ms(5000);
    assert_eq!(host.apply(&Leases, "take", "a"), Ok(6000.into()));
    assert_eq!(host.apply(&Leases, "take", "b"), Ok(6000.into()));
    assert_eq!(host.apply(&Leases, "keep", "b"), Ok(serde_json::Value::Null));
    host.run_timers(&Leases);
    assert_eq!(host.rows("leases").len(), 2);
    host.set_time_ms(6000);
    host.run_timers(&Leases);
    assert_eq!(host.rows("leases"), [("\"b\"".to_owned(), "2".to_owned())]);
}

#[test]
fn timers_record_their_payload_version() {
    struct Versions;
    impl Application for Versions {
        fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
            if command.name == "ask" {
                context.schedule("a", 0, "remind", &())?;
                context.schedule_version("b", 0, "remind", 2, &())?;
                context.schedule("c", 0, "other", &())?;
            }
            Reply::json(&command.version)
        }
    }
    let mut host = MemoryHost::new(&[], &[]).with_command_version("remind", 3);
    host.apply(&Versions, "ask", &()).unwrap();
    assert_eq!(host.run_timers(&Versions), [3, 2, 1].map(|version| Ok(version.into())));
}

#[test]
fn expired_rows_are_hidden_without_running_timers() {
    struct Leases;
    impl Application for Leases {
        fn apply(&self, context: &mut Context<'_>, _: Command<'_>) -> Result<Reply, Refusal> {
            let mut leases = context.table::<u64>("leases");
            let was_taken = leases.contains("a");
            leases.put_until("a", &1, 6000)?;
            Reply::json(&was_taken)
        }

        fn query(&self, context: &mut Context<'_>, _: Query<'_>) -> Result<Reply, Refusal> {
            Reply::json(&context.table::<u64>("leases").scan().rows()?.len())
        }
    }
    let mut host = MemoryHost::new(&["leases"], &[]);
    host.set_time_ms(5999);
    host.apply(&Leases, "take", &()).unwrap();
    for (time_ms, count) in [(5999, 1_usize), (6000, 0)] {
        host.set_time_ms(time_ms);
        assert_eq!(host.rows("leases").len(), count);
        assert_eq!(host.document::<u64>("leases", "a").is_some(), count == 1);
        assert_eq!(host.query(&Leases, "count", &()), Ok(count.into()));
        assert_eq!(host.apply(&Leases, "take", &()), Ok((count == 1).into()));
    }
}

/// An application that converts only between neighbouring shapes up to 3, and appends each new shape to the document.
struct Neighbours;

impl Application for Neighbours {
    fn apply(&self, _: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        Err(command.unknown())
    }

    fn migrate(&self, row: Migration<'_>) -> Result<Vec<u8>, Refusal> {
        match (row.from, row.to) {
            (1 | 3, 2) | (2, 1 | 3) => sdk::to_json(&(row.json::<u32>()? * 10 + u32::from(row.to))),
            _ => Err(row.unknown()),
        }
    }
}

#[test]
fn chain_runs_each_conversion_in_order() {
    let mut host = host();
    host.migrate_chain(&Neighbours, "numbers", &[1, 2, 3]).unwrap();
    assert_eq!(host.document("numbers", "007"), Some(723));
    host.migrate_chain(&Neighbours, "numbers", &[3, 2, 1]).unwrap();
    assert_eq!(host.document("numbers", "007"), Some(72321));
}

#[test]
fn refused_chain_changes_no_row() {
    let mut host = host();
    let before = host.rows("numbers");
    assert!(host.migrate_chain(&Neighbours, "numbers", &[1, 2, 4]).is_err());
    assert_eq!(host.rows("numbers"), before);
}

#[test]
fn row_schema_is_written_into_package() {
    let package = std::env::temp_dir().join(format!("seachange-sdk-schemas-{}", std::process::id()));
    for kind in ["integer", "null"] {
        write_row_schema(&package, "numbers", &serde_json::json!({"type": kind})).unwrap();
        let written = std::fs::read_to_string(package.join("schemas/tables/numbers.json")).unwrap();
        assert_eq!(
            written,
            format!("{{\n  \"type\": \"{kind}\",\n  \"x-decoder\": \"serde\"\n}}\n")
        );
    }
    let error = write_row_schema(&package, "tables/numbers", &true).unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::InvalidInput);
    std::fs::remove_dir_all(package).unwrap();
}
