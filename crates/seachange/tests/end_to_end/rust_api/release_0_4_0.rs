//! A program for release 0.4.0 (commit bd3e794). Frozen: do not edit.
//!
//! It names the types of fields and results, which cargo-semver-checks does not compare.

use std::collections::BTreeMap;
use std::time::Duration;

use client::wire::{
    AppManifest, ChangePlan, ChangeSummary, Code, CodeSource, CommandDeclaration, CommandOutcome, Consistency,
    DocumentCount, DocumentsParameters, FinalizePreview, FinalizePreviewRequest, NodeStatus, PlanPreview,
    PurgeRemaindersRequest, ReadView, RemainderList, RemainderPage, RemainderParameters, RemainderSummary,
    RemainderValue, RemaindersPurged, RevertPreview, RevertResponse, Stage, StepDeclaration, TableDeclaration,
    TopicDefaults,
};
use client::{Admin, Client, Connector, RequestError};
use environment::Environment;
use sdk::testing::MemoryHost;
use sdk::{Application, Command, Context, Group, Migration, Query, Refusal, Reply};
use seachange::{NativeApplication, Running, Server, Version};
use serde_json::{Value, json};

const SECOND_MANIFEST: &str = r#"
application = "hotel"
version = 2
commands = [{ name = "put" }, { name = "draw" }]
tables = [{ name = "guests", shape = 2, chain = [1] }, { name = "rooms" }, { name = "beds" }]

[[steps]]
name = "beds-to-rows"
from = { rooms = "key" }
to = { rooms = "key", beds = "field:room" }
"#;

struct Hotel;

impl Application for Hotel {
    fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        match command.name {
            "put" => {
                let (table, key, document): (String, String, Value) = command.json()?;
                context.table::<Value>(&table).put(&key, &document)?;
                Ok(Reply::empty())
            }
            "draw" => {
                let numbers: [u64; 2] = [context.keyed_random(), context.keyed_random()];
                Reply::json(&(numbers[0] != numbers[1]))
            }
            _ => Err(command.unknown()),
        }
    }

    fn query(&self, context: &mut Context<'_>, query: Query<'_>) -> Result<Reply, Refusal> {
        match query.name {
            "beds-to-rows/up" => Group::convert(context, query, beds_to_rows),
            "beds-to-rows/down" => Group::convert(context, query, rows_to_beds),
            _ => Err(query.unknown()),
        }
    }

    /// Shape 1 cannot represent `visits`.
    fn migrate(&self, row: Migration<'_>) -> Result<Vec<u8>, Refusal> {
        let guest: Value = row.json()?;
        match (row.from, row.to) {
            (1, 2) => sdk::to_json(&json!({"name": guest["called"], "visits": 0})),
            (2, 1) => sdk::to_json(&json!({"called": guest["name"]})),
            _ => Err(row.unknown()),
        }
    }
}

fn beds_to_rows(group: &mut Group<'_>) -> Result<(), Refusal> {
    let id: String = group.id();
    let Some(sizes) = group.row::<Vec<String>>("rooms")? else {
        return Ok(());
    };
    group.put("rooms", &id, &json!({}))?;
    for size in sizes {
        group.put("beds", &format!("{id}/{size}"), &json!({"room": id, "size": size}))?;
    }
    Ok(())
}

fn rows_to_beds(group: &mut Group<'_>) -> Result<(), Refusal> {
    let beds: Vec<(String, Value)> = group.rows("beds")?;
    let sizes: Vec<&Value> = beds.iter().map(|(_, bed)| &bed["size"]).collect();
    group.put("rooms", &group.id(), &sizes)
}

pub fn main() -> anyhow::Result<()> {
    let mut host = MemoryHost::new(&["guests"], &[]);
    assert_eq!(host.apply(&Hotel, "draw", &json!(null)), Ok(json!(true)));
    assert!(
        host.apply(&Hotel, "put", &json!(["guests", "ada", {"called": "Ada"}]))
            .is_ok()
    );
    assert_eq!(host.migrate_chain(&Hotel, "guests", &[1, 2]), Ok(()));
    assert_eq!(
        host.document("guests", "ada"),
        Some(json!({"name": "Ada", "visits": 0}))
    );

    tokio::runtime::Runtime::new()?.block_on(async {
        let environment = environment::real::environment();
        let used = environment::timeout(&environment, Duration::from_secs(120), use_server(&environment)).await;
        used.map_err(|environment::TimedOut| anyhow::anyhow!("timed out"))?
    })
}

async fn use_server(environment: &Environment) -> anyhow::Result<()> {
    let data = tempfile::tempdir()?;
    let server: Running = Server::builder()
        .name("a")
        .data(data.path().join("a"))
        .http("127.0.0.1:0")
        .peer("127.0.0.1:0")
        .application(NativeApplication::new("hotel", Version(1), Hotel))
        .application(NativeApplication::new("hotel", Version(2), Hotel))
        .start_in(environment.clone())
        .await?;
    let connector = || Connector::new([server.http_address().to_string()]).deadline(Duration::from_secs(60));
    let admin: Admin = connector().admin()?;
    let client: Client = connector().client()?;

    install(&admin).await?;
    put(&client, json!(["guests", "ada", {"called": "Ada"}])).await?;
    put(&client, json!(["rooms", "1", ["double", "single"]])).await?;
    read_view(&admin, &client).await?;
    let change = upgrade(&admin).await?;
    put(&client, json!(["guests", "ada", {"name": "Ada", "visits": 3}])).await?;
    read_both_layouts(&admin, &client).await?;
    revert(&admin, change).await?;
    purge(environment, &admin).await?;
    administer(&admin).await?;
    server.shutdown().await;
    Ok(())
}

async fn put(client: &Client, payload: Value) -> anyhow::Result<()> {
    let reply = client.submit("hotel", "put", 1, payload.to_string()).await?;
    assert_eq!(reply.outcome, CommandOutcome::Applied);
    Ok(())
}

async fn carry_out(admin: &Admin, plan: &ChangePlan) -> anyhow::Result<u64> {
    let change: u64 = admin.plan(plan).await?.change;
    let mut watch = admin.watch_change(change);
    while admin.change(change).await?.switch_index.is_none() {
        watch.next().await?;
    }
    Ok(change)
}

async fn install(admin: &Admin) -> anyhow::Result<()> {
    let mut manifest = AppManifest::new("hotel", 1);
    manifest.commands = vec![CommandDeclaration::new("put")];
    manifest.tables = vec![TableDeclaration::new("guests", 1), TableDeclaration::new("rooms", 1)];
    let mut plan = ChangePlan::new(manifest, CodeSource::Native);
    plan.finalize = true;
    carry_out(admin, &plan).await?;

    let Err(RequestError {
        error, reason, pointer, ..
    }) = admin.plan(&plan).await
    else {
        anyhow::bail!("the same version was installed twice");
    };
    let _: [Option<String>; 2] = [reason, pointer];
    assert_ne!(error.code(), Code::NotFound);
    Ok(())
}

async fn read_view(admin: &Admin, client: &Client) -> anyhow::Result<()> {
    let view: ReadView = admin.open_view("hotel", Consistency::Linearizable).await?;
    put(client, json!(["guests", "alan", {"called": "Alan"}])).await?;
    let all = DocumentsParameters::default();
    let earlier: DocumentCount = admin.clone().in_view(&view).count_rows("hotel", "guests", &all).await?;
    assert_eq!(
        (earlier.count, earlier.more, earlier.index),
        (1_usize, false, view.index)
    );
    admin.close_view("hotel", &view).await?;
    let filtered = admin.clone().with_filter(r#"{"called":"Alan"}"#);
    assert_eq!(filtered.count_rows("hotel", "guests", &all).await?.count, 1);
    Ok(())
}

async fn upgrade(admin: &Admin) -> anyhow::Result<u64> {
    let manifest = AppManifest::from_toml(SECOND_MANIFEST)?;
    let steps: &Vec<StepDeclaration> = &manifest.steps;
    let chain: &Vec<u16> = &manifest.tables[0].chain;
    assert_eq!((steps[0].name.as_str(), &chain[..]), ("beds-to-rows", &[1][..]));
    let mut plan = ChangePlan::new(manifest, CodeSource::Native);
    plan.replace = false;
    plan.skip_scan = false;
    let preview: PlanPreview = admin.preview(&plan).await?;
    assert_eq!((preview.from, preview.to), (Some(1_u32), 2_u32));
    let change = carry_out(admin, &plan).await?;

    let summaries: Vec<ChangeSummary> = admin.change_summaries().await?.changes;
    let summary = summaries.into_iter().find(|summary| summary.id == change).unwrap();
    assert_eq!(
        (summary.stage, summary.application, summary.to),
        (Stage::Switched, Some("hotel".to_owned()), Some(2_u32))
    );
    Ok(change)
}

async fn read_both_layouts(admin: &Admin, client: &Client) -> anyhow::Result<()> {
    let latest = Consistency::Linearizable;
    assert_eq!(
        admin.scan_rows("hotel", "beds", &Default::default()).await?.rows.len(),
        2
    );
    let old = admin
        .for_version("hotel", 1)
        .get_row("hotel", "guests", "ada", latest)
        .await?;
    assert_eq!(old.row.document, r#"{"called":"Ada"}"#);
    let (_, new): (u64, Option<bytes::Bytes>) = client.get_for_version(("hotel", 2), "guests", "ada", latest).await?;
    assert_eq!(serde_json::from_slice::<Value>(&new.unwrap())?["visits"], 3);
    Ok(())
}

async fn revert(admin: &Admin, change: u64) -> anyhow::Result<()> {
    let mut request = FinalizePreviewRequest::default();
    loop {
        let page: FinalizePreview = admin.preview_finalize(change, &request).await?;
        let next: Option<String> = page.next;
        if next.is_none() {
            break;
        }
        request.cursor = next;
    }
    let reverting: RevertPreview = admin.preview_revert(change).await?;
    assert_eq!((reverting.version, reverting.blocker), (1_u32, None::<String>));
    let reverted: RevertResponse = admin.revert_with_warnings(change, Some("a sample".to_owned())).await?;
    assert_eq!((reverted.change, reverted.loss_warning), (change, None::<String>));
    Ok(())
}

async fn purge(environment: &Environment, admin: &Admin) -> anyhow::Result<()> {
    // The value is listed once the background conversion has reached its row.
    let parameters = RemainderParameters::default();
    let value: RemainderValue = loop {
        let mut page: RemainderPage = admin.remainder_values("hotel", "guests", &parameters).await?;
        match page.values.pop() {
            Some(value) => break value,
            None => environment.sleep(Duration::from_millis(20)).await,
        }
    };
    assert_eq!(
        (&value.key[..], value.pointer.as_str(), value.value.as_deref()),
        (&b"ada"[..], "/visits", Some(&b"3"[..]))
    );
    let list: RemainderList = admin.remainders("hotel").await?;
    let is_reverted = |summary: &&RemainderSummary| summary.table == "guests" && summary.purpose == "reverted";
    let summary = list.remainders.iter().find(is_reverted).unwrap();
    assert_eq!((summary.version, summary.count), (Some(2_u32), 1_u64));

    let mut request = PurgeRemaindersRequest::default();
    request.table = Some("guests".to_owned());
    request.displaced = true;
    let purged: RemaindersPurged = loop {
        match admin.purge_remainders("hotel", &request).await {
            Err(error) if error.code() == Code::ChangeRefused => environment.sleep(Duration::from_millis(20)).await,
            result => break result?,
        }
    };
    assert!(purged.index > list.index);
    Ok(())
}

async fn administer(admin: &Admin) -> anyhow::Result<()> {
    let configs = BTreeMap::from([("retention.ms".to_owned(), "-1".to_owned())]);
    let mut defaults = TopicDefaults::default();
    defaults.configs = configs.clone();
    admin.alter_topic_defaults(&defaults).await?;
    assert_eq!(admin.topic_defaults().await?.configs, configs);

    let status: NodeStatus = admin.node_status().await?;
    assert_eq!((status.name.as_str(), status.leader), ("a", Some(status.node)));
    assert!(status.level >= 4_u16);
    Ok(())
}
