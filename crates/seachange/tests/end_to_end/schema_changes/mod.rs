//! Each kind of single-row schema change is upgraded, reverted, upgraded again and finalized while clients write.
//!
//! Every kind is a separate application on one node. Versions 2 and 3 are identical.

mod application;
mod declarations;
mod moves;
mod run;
mod shapes;

use std::panic::AssertUnwindSafe;

use futures::FutureExt;
use futures::future::join_all;
use seachange::{NativeApplication, Server, Version};
use serde_json::{Value, json};

use application::Documents;
use run::Run;

/// A change and its expected results. Rows are objects in the form of [`application::Rows`]. Each client has its own
/// copy of them, in which its number replaces `#`.
struct Kind {
    name: &'static str,
    old_tables: Value,
    new_tables: Value,
    moves: Value,
    up: fn(&mut Value),
    down: fn(&mut Value),
    /// The old and the new path of the row that the load updates. The test adds the field `count` to that row.
    counter: [&'static str; 2],
    /// Tables with which the upgrade must be rejected, and the field that the error must name.
    rejected: Option<(Value, &'static str)>,
    initial: Value,
    /// The writes that unblock the first upgrade, after it has reported a row whose key starts with `offender`.
    repair: Option<Value>,
    upgraded: Phase,
    reverted: Phase,
    /// All rows after the second upgrade, and after its finalization.
    upgraded_again: Value,
    /// Writes that a unique index refuses after each upgrade.
    duplicate: Option<Value>,
    /// Writes that must succeed after the finalization.
    final_writes: Value,
}

/// The period after an upgrade or a revert.
#[derive(Default)]
struct Phase {
    /// All rows at the start.
    reads: Value,
    writes: Value,
    /// The rows that differ from `writes` afterwards, because the host preserves undeclared fields.
    preserved: Value,
}

impl Phase {
    fn reads(reads: Value) -> Phase {
        Phase {
            reads,
            ..Phase::default()
        }
    }

    fn writes(self, writes: Value) -> Phase {
        Phase { writes, ..self }
    }

    fn preserves(self, preserved: Value) -> Phase {
        Phase { preserved, ..self }
    }
}

impl Kind {
    /// Returns a change of the table `items` from shape 1 to shape 2.
    fn named(name: &'static str) -> Kind {
        Kind {
            name,
            old_tables: json!([{"name": "items"}]),
            new_tables: json!([{"name": "items", "shape": 2, "converts": [1]}]),
            moves: json!([]),
            up: |_| {},
            down: |_| {},
            counter: ["items/a#"; 2],
            rejected: None,
            initial: Value::Null,
            repair: None,
            upgraded: Phase::default(),
            reverted: Phase::default(),
            upgraded_again: Value::Null,
            duplicate: None,
            final_writes: Value::Null,
        }
    }
}

/// Returns the declaration of the table `items` with a row schema.
fn items_with_schema(shape: u16, mut properties: Value, required: &[&str]) -> Value {
    properties["count"] = json!({"type": "integer"});
    let schema = json!({"type": "object", "properties": properties, "required": required});
    json!([{"name": "items", "shape": shape, "converts": Vec::from_iter(1..shape), "schema": schema}])
}

/// Returns the declaration of the table `items` with an index that is named after its field.
fn items_with_index(shape: u16, field: &str, unique: bool) -> Value {
    let index = json!({"name": field, "fields": [field], "unique": unique});
    json!([{"name": "items", "shape": shape, "converts": Vec::from_iter(1..shape), "indexes": [index]}])
}

async fn check(kinds: &[Kind]) {
    let data = tempfile::tempdir().unwrap();
    let mut builder = Server::builder()
        .name("a")
        .data(data.path())
        .http("127.0.0.1:0")
        .peer("127.0.0.1:0");
    for kind in kinds {
        let [old, new] = kind.counter;
        for (version, counter) in [(1, old), (2, new), (3, new)] {
            let (up, down) = (kind.up, kind.down);
            let code = Documents { counter, up, down };
            builder = builder.application(NativeApplication::new(kind.name, Version(version), code));
        }
    }
    let server = builder.start().await.unwrap();
    if kinds.iter().any(|kind| kind.moves[0]["key"].is_string()) {
        crate::binary::CommandLine::at(server.http_address().to_string()).install("transform");
    }
    let runs = kinds.iter().map(|kind| {
        let run = Run::new(kind, server.http_address().to_string()).all_steps();
        AssertUnwindSafe(run)
            .catch_unwind()
            .map(move |result| result.is_err().then_some(kind.name))
    });
    let failed: Vec<&str> = join_all(runs).await.into_iter().flatten().collect();
    server.shutdown().await;
    assert!(failed.is_empty(), "failed kinds: {failed:?}");
}
