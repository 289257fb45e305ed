//! One cluster goes through consecutive changes while a client writes. Each change is reverted once, and after each stage every
//! row is compared with a model.

use std::cell::Cell;
use std::ops::RangeInclusive;

use client::wire::{CommandOutcome, RowsParameters};
use client::{Admin, Client, Options};
use futures::future::join;
use serde_json::Value;

use super::model::{Model, Rows, tables};
use crate::binary::{CommandLine, cluster};

/// The number of commands after each stage.
const COMMANDS: usize = 15;

struct Load {
    client: Client,
    admin: Admin,
    model: Model,
}

impl Load {
    /// Sends the next edit in `layout`. Returns `false` if another layout is active.
    async fn write(&mut self, layout: usize) -> bool {
        let edited = self.model.edited(layout);
        let (before, after) = (self.model.rows(layout), edited.rows(layout));
        let mut strings = vec![format!("layout-{layout}")];
        for name in before
            .keys()
            .chain(after.keys())
            .filter(|it| before.get(it) != after.get(it))
        {
            strings.extend([
                name.0.to_owned(),
                name.1.clone(),
                after.get(name).map(Value::to_string).unwrap_or_default(),
            ]);
        }
        let payload = strings
            .iter()
            .flat_map(|it| [&(it.len() as u16).to_le_bytes(), it.as_bytes()].concat());
        let reply = self
            .client
            .submit("heat", "w", 1, Vec::from_iter(payload))
            .await
            .unwrap();
        if reply.outcome == CommandOutcome::Applied {
            self.model = edited;
        }
        reply.outcome == CommandOutcome::Applied
    }

    /// Writes during `stage`, which leads from one layout to another, and afterwards.
    async fn during(&mut self, [from, to]: [usize; 2], stage: impl Future<Output = ()>) {
        let is_done = Cell::new(false);
        let writes = async {
            while !is_done.get() {
                assert!(self.write(from).await || self.write(to).await);
            }
        };
        join(writes, async {
            stage.await;
            is_done.set(true);
        })
        .await;
        self.compare(to).await;
        for _ in 0..COMMANDS {
            assert!(self.write(to).await);
        }
        self.compare(to).await;
    }

    async fn compare(&self, layout: usize) {
        let mut actual = Rows::new();
        for table in tables(layout) {
            for row in self
                .admin
                .scan_rows("heat", table, &RowsParameters::default())
                .await
                .unwrap()
                .rows
            {
                actual.insert(
                    (table, String::from_utf8_lossy(&row.key).into_owned()),
                    serde_json::from_slice(&row.document).unwrap(),
                );
            }
        }
        assert_eq!(
            actual,
            self.model.stored_rows(layout),
            "layout {layout}, after {} edits",
            self.model.edits
        );
    }
}

fn manifest(layout: usize) -> String {
    let (_, change) = include_str!("history.txt")
        .split("\n---")
        .nth(layout)
        .unwrap()
        .split_once('\n')
        .unwrap();
    let tables = Vec::from_iter(tables(layout).iter().map(|name| format!("{{ name = '{name}' }}"))).join(", ");
    format!(
        "application = 'heat'\nversion = {}\nmodule = 'rows.wasm'\ncommands = [{{ name = 'w' }}]\ntables = [{tables}]\n\
         config = {{ layout-{layout} = true }}\n{change}",
        layout + 1
    )
}

async fn run(nodes: usize, changes: RangeInclusive<usize>) {
    let (mut cluster, environment) = cluster(nodes).await;
    let (package, addresses) = (tempfile::tempdir().unwrap(), cluster.addresses());
    std::fs::write(
        package.path().join("rows.wasm"),
        wat::parse_str(include_str!("rows.wat")).unwrap(),
    )
    .unwrap();
    let deploy = |action: &'static [&'static str], layout| {
        std::fs::write(package.path().join("manifest.toml"), manifest(layout)).unwrap();
        let (line, path) = (
            CommandLine::at(addresses.join(",")),
            package.path().display().to_string(),
        );
        let (done, result) = environment::channel::oneshot::channel();
        environment.spawn_worker("deploy", async move {
            _ = done.send(line.run(&[&["app"], action, &[&path]].concat()))
        });
        async move {
            let output = result.await.unwrap();
            assert_eq!(output.code, 0, "{output:?}");
        }
    };
    let options = Options::new(addresses.clone()).deadline(std::time::Duration::from_secs(60));
    let admin = Admin::new(environment.clone(), options.clone()).unwrap();
    let mut load = Load {
        client: Client::connect(environment.clone(), options).unwrap(),
        admin: admin.clone(),
        model: Model::default(),
    };
    let open_change = async || admin.app("heat").await.unwrap().change.unwrap();
    deploy(&["install"], changes.start() - 1).await;
    load.during([changes.start() - 1; 2], async {}).await;
    for new in changes {
        let old = new - 1;
        load.during([old, new], deploy(&["upgrade", "heat"], new)).await;
        if nodes > 1 {
            let failover = async {
                let leader = cluster.leader().await.unwrap();
                cluster.kill(leader).unwrap();
                cluster.restart(leader).await.unwrap();
                cluster.settled().await.unwrap();
            };
            load.during([new, new], failover).await;
        }
        load.during([new, old], async {
            _ = admin.revert(open_change().await, None).await.unwrap()
        })
        .await;
        load.during([old, new], deploy(&["upgrade", "heat"], new)).await;
        load.during([new, new], async {
            _ = admin.finalize(open_change().await, None).await.unwrap()
        })
        .await;
    }
    let applied = admin.apps().await.unwrap().index;
    cluster
        .wait_until_equal(applied, std::time::Duration::from_secs(60))
        .await
        .unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn jq_steps_match_the_model() {
    run(1, 8..=12).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn twelve_changes_survive_reverts_and_failovers() {
    run(3, 1..=12).await;
}
