//! The steps that every kind of change goes through.

use std::cell::Cell;
use std::time::Duration;

use client::wire::{ChangePlan, CodeSource, CommandOutcome, CommandReply, Consistency, Stage};
use client::{Admin, Client, Options};
use environment::Environment;
use futures::future::{join, join_all};
use serde_json::{Value, json};

use super::application::Rows;
use super::{Kind, Phase};
use crate::binary::assert_mentions;
use crate::served::json_of;
use crate::wait::poll;

const CLIENTS: usize = 3;
/// The pause between a client's commands, which limits the test's CPU time.
const LOAD_INTERVAL: Duration = Duration::from_millis(10);

pub(super) struct Run<'a> {
    kind: &'a Kind,
    environment: Environment,
    admin: Admin,
    clients: [Client; CLIENTS],
    /// The number of acknowledged increments of each client.
    counts: [Cell<u64>; CLIENTS],
    active_version: Cell<u32>,
}

impl<'a> Run<'a> {
    pub(super) fn new(kind: &'a Kind, address: String) -> Self {
        let environment = environment::real::environment();
        let options = Options::new([address]).deadline(Duration::from_secs(60));
        Run {
            kind,
            admin: Admin::new(environment.clone(), options.clone()).unwrap(),
            clients: std::array::from_fn(|_| Client::connect(environment.clone(), options.clone()).unwrap()),
            environment,
            counts: Default::default(),
            active_version: Cell::new(1),
        }
    }

    pub(super) async fn all_steps(self) {
        let (kind, name) = (self.kind, self.kind.name);
        let installation = self.admin.plan(&self.plan(1, &kind.old_tables)).await.expect(name);
        self.until_stage(installation.change, Stage::Finalized).await;
        self.write(&kind.initial).await;
        if let Some((tables, field)) = &kind.rejected {
            let error = self.admin.plan(&self.plan(2, tables)).await.expect_err(name);
            assert_mentions(&error.to_string(), &[*field]);
        }

        let change = self.under_load(self.upgrade(2, kind.repair.as_ref())).await;
        self.assert_unique().await;
        self.read_and_write("the upgrade", &kind.upgraded).await;

        self.under_load(self.admin.revert(change, None)).await.expect(name);
        self.active_version.set(1);
        self.read_and_write("the revert", &kind.reverted).await;

        let change = self.under_load(self.upgrade(3, None)).await;
        self.assert_unique().await;
        self.assert_rows("the second upgrade", &[&kind.upgraded_again]).await;

        self.under_load(self.admin.finalize(change, None)).await.expect(name);
        self.under_load(self.until_converted()).await;
        let finalized = Phase::reads(kind.upgraded_again.clone()).writes(kind.final_writes.clone());
        self.read_and_write("the finalization", &finalized).await;
    }

    fn plan(&self, version: u32, tables: &Value) -> ChangePlan {
        let mut manifest = json!({
            "application": self.kind.name,
            "version": version,
            "commands": [{"name": "write"}, {"name": "increment"}],
            "queries": [{"name": "rows"}, {"name": "find"}],
            "tables": tables,
        });
        if version > 1 {
            manifest["moves"] = self.kind.moves.clone();
        }
        let manifest = serde_json::from_str(&manifest.to_string()).expect(self.kind.name);
        let mut plan = ChangePlan::new(manifest, CodeSource::Native);
        plan.finalize = version == 1;
        plan
    }

    async fn upgrade(&self, version: u32, repair: Option<&Value>) -> u64 {
        let plan = self.plan(version, &self.kind.new_tables);
        let change = self.admin.plan(&plan).await.expect(self.kind.name).change;
        if let Some(writes) = repair {
            poll(&self.environment, async || {
                let record = self.admin.change(change).await.unwrap();
                let text = format!("{record:?}");
                assert_ne!(record.stage, Stage::Switched, "{text}");
                text.contains("offender").then_some(()).ok_or(text)
            })
            .await;
            self.write(writes).await;
        }
        self.until_stage(change, Stage::Switched).await;
        self.active_version.set(version);
        change
    }

    async fn until_stage(&self, change: u64, stage: Stage) {
        poll(&self.environment, async || {
            let record = self.admin.change(change).await.unwrap();
            (record.stage == stage)
                .then_some(())
                .ok_or_else(|| format!("{record:?}"))
        })
        .await;
    }

    async fn until_converted(&self) {
        poll(&self.environment, async || {
            let application = self.admin.app(self.kind.name).await.unwrap();
            let mut conversions = application.conversions.iter();
            let is_done = conversions.all(|table| table.done_ms.is_some() && table.failed == 0);
            is_done.then_some(()).ok_or_else(|| format!("{application:?}"))
        })
        .await;
    }

    /// Runs `step` while each client increments its counter. Every client also sends a command after the step.
    async fn under_load<T>(&self, step: impl Future<Output = T>) -> T {
        let is_done = &Cell::new(false);
        let load = (0..CLIENTS).map(|client| async move {
            while !is_done.get() {
                self.increment(client).await;
                self.environment.sleep(LOAD_INTERVAL).await;
            }
            self.increment(client).await;
        });
        let step = async {
            let result = step.await;
            is_done.set(true);
            result
        };
        join(join_all(load), step).await.1
    }

    async fn increment(&self, client: usize) {
        let reply = self.submit(client, "increment", json!(client)).await;
        let count = self.counts[client].get() + 1;
        assert_eq!(
            String::from_utf8_lossy(&reply.reply),
            count.to_string(),
            "{}: {reply:?}",
            self.kind.name
        );
        self.counts[client].set(count);
    }

    async fn submit(&self, client: usize, command: &str, payload: Value) -> CommandReply {
        let name = self.kind.name;
        self.clients[client]
            .submit(name, command, 1, payload.to_string())
            .await
            .expect(name)
    }

    async fn query(&self, query: &str, payload: &Value) -> Rows {
        let name = self.kind.name;
        let response = self
            .admin
            .query(name, query, payload.to_string(), Consistency::Linearizable)
            .await;
        serde_json::from_slice(&response.expect(name).answer).expect(name)
    }

    /// Returns every client's copy of the rows, with its current count.
    fn expand(&self, template: &Value) -> Rows {
        let counter = self.kind.counter[usize::from(self.active_version.get() > 1)];
        let mut rows = Rows::new();
        for (client, count) in self.counts.iter().enumerate() {
            let number = client.to_string();
            for (path, document) in template.as_object().into_iter().flatten() {
                let mut document = json_of(&document.to_string().replace('#', &number));
                if path == counter {
                    document["count"] = json!(count.get());
                }
                rows.insert(path.replace('#', &number), document);
            }
        }
        rows
    }

    async fn write(&self, rows: &Value) {
        let reply = self.submit(0, "write", self.expand(rows).into()).await;
        assert_eq!(reply.outcome, CommandOutcome::Applied, "{}: {reply:?}", self.kind.name);
    }

    async fn assert_unique(&self) {
        if let Some(rows) = &self.kind.duplicate {
            let reply = self.submit(0, "write", self.expand(rows).into()).await;
            assert_eq!(reply.outcome, CommandOutcome::Refused, "{}: {reply:?}", self.kind.name);
            assert_eq!(json_of(&String::from_utf8_lossy(&reply.reply))["code"], "duplicate");
        }
    }

    async fn read_and_write(&self, step: &str, phase: &Phase) {
        self.assert_rows(step, &[&phase.reads]).await;
        self.write(&phase.writes).await;
        let layers = [&phase.reads, &phase.writes, &phase.preserved];
        self.assert_rows(&format!("{step} and its writes"), &layers).await;
    }

    /// Compares all tables and indexes with the expected rows. A later layer overrides an earlier one.
    async fn assert_rows(&self, step: &str, layers: &[&Value]) {
        let (kind, name) = (self.kind, self.kind.name);
        let mut expected: Rows = layers.iter().flat_map(|layer| self.expand(layer)).collect();
        expected.retain(|_, document| !document.is_null());
        let tables = if self.active_version.get() == 1 {
            &kind.old_tables
        } else {
            &kind.new_tables
        };
        let mut actual = Rows::new();
        for table in tables.as_array().unwrap() {
            let rows = self.query("rows", &table["name"]).await;
            if let Some(field) = table["indexes"][0]["name"].as_str() {
                for document in rows.values() {
                    let mut matching = rows.clone();
                    matching.retain(|_, other| other[field] == document[field]);
                    let found = self
                        .query("find", &json!([table["name"], field, document[field]]))
                        .await;
                    assert_eq!(found, matching, "the index of {name} after {step}");
                }
            }
            actual.extend(rows);
        }
        assert_eq!(actual, expected, "{name} after {step}");
    }
}
