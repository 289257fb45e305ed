//! A program for release 0.3.0 (commit aa32723). Frozen: do not edit.
//!
//! It names the types of fields and results, which cargo-semver-checks does not compare.

use std::collections::BTreeSet;
use std::time::Duration;

use client::wire::{
    BackupStatus, Code, CodeSource, CommandOutcome, Consistency, ExtendedManifest, ExtendedMigrationRequest,
    ExtendedMigrationRow, ExtendedMigrationRows, ExtendedPlanRequest, HealthReport, InternalCommands, Manifest,
    ManifestError, MappingSpec, MigrationDetails, MigrationEngine, MigrationOptions, MigrationRecord, MigrationRequest,
    MigrationRow, MigrationTableSpec, NodeProblem, PlanRequest, Problem, Stage, Status, StatusDetails, TimerBacklog,
};
use client::{Admin, Connector};
use environment::{Environment, Instant};
use sdk::testing::MemoryHost;
use sdk::{Application, Call, CallOutcome, CallResponse, CallResult, Command, Context, GaveUp, Refusal, Reply};
use seachange::{NativeApplication, Running, Server, Version};
use serde_json::{Value, json};

const MANIFEST: &str = r#"
application = "shop"
version = 1
endpoints = ["payments"]
commands = [{ name = "order" }, { name = "charge" }, { name = "charged", internal = true }]
tables = [{ name = "orders" }]
"#;

struct Shop;

impl Application for Shop {
    fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        match command.name {
            "order" => {
                let id: String = command.json()?;
                context.table::<Value>("orders").put(&id, &json!("open"))?;
                Ok(Reply::empty())
            }
            "charge" => {
                let id: String = command.json()?;
                let call = Call::post("payments", "/charges").json(&id)?.then("charged", &id)?;
                context.call(&id, call.header("x-till", "1").within_ms(60_000).at_most_once())?;
                Reply::json(&context.has_call(&id))
            }
            "charged" => {
                let result: CallResult<String> = command.json()?;
                let is_paid = matches!(&result.outcome, CallOutcome::Response(response) if response.is_success());
                Reply::json(&(result.context, is_paid))
            }
            _ => Err(command.unknown()),
        }
    }
}

pub fn main() -> anyhow::Result<()> {
    let mut host = MemoryHost::new(&["orders"], &[]).with_endpoint("payments");
    for id in ["tea", "milk"] {
        assert_eq!(host.apply(&Shop, "charge", id), Ok(json!(true)));
    }
    assert_eq!(host.calls()[0].path, "/charges");
    assert_eq!(
        host.respond_to_call(&Shop, "tea", CallResponse::new(201)),
        Ok(json!(["tea", true]))
    );
    assert_eq!(
        host.give_up_call(&Shop, "milk", GaveUp::Deadline),
        Ok(json!(["milk", false]))
    );

    let Problem {
        kind: _,
        title: _,
        status,
        detail,
        code: _,
        leader_http: _,
        index,
        first_offset: _,
    } = Problem::new(Code::NotFound, "no order").at(7);
    assert_eq!((status, detail.as_str(), index), (404, "no order", Some(7)));

    tokio::runtime::Runtime::new()?.block_on(async {
        let environment = environment::real::environment();
        let used = environment::timeout(&environment, Duration::from_secs(120), use_servers(&environment)).await;
        used.map_err(|environment::TimedOut| anyhow::anyhow!("timed out"))?
    })
}

async fn use_servers(environment: &Environment) -> anyhow::Result<()> {
    let data = tempfile::tempdir()?;
    let start = |name: &str| {
        Server::builder()
            .name(name)
            .data(data.path().join(name))
            .http("127.0.0.1:0")
            .peer("127.0.0.1:0")
            .memory_bytes(1 << 30)
            .application(NativeApplication::new("shop", Version(1), Shop))
            .start_in(environment.clone())
    };
    let blue: Running = start("blue").await?;
    let green: Running = start("green").await?;

    // A task needs no handle, and outlives the servers that share its environment.
    let (wake, woken) = tokio::sync::oneshot::channel();
    let (finish, finished) = tokio::sync::oneshot::channel();
    let spawner = environment.clone();
    let () = environment.spawn("sample", async move {
        let number: u32 = woken.await.unwrap();
        let () = spawner.spawn_worker("sample-worker", async move { finish.send(number + 1).unwrap() });
    });

    let connector = |server: &Running| {
        Connector::new([server.http_address().to_string()])
            .named("sample")
            .deadline(Duration::from_secs(60))
    };
    let source: Admin = connector(&blue).admin()?;
    let target: Admin = connector(&green).admin()?;
    install(&source).await?;
    install(&target).await?;
    let reply = connector(&blue)
        .client()?
        .submit("shop", "order", 1, r#""tea""#)
        .await?;
    assert_eq!(reply.outcome, CommandOutcome::Applied);
    read_status(&source).await?;
    migrate(environment, &target, blue.http_address().to_string()).await?;
    import(&source).await?;
    green.shutdown().await;
    blue.shutdown().await;

    wake.send(1).unwrap();
    assert_eq!(finished.await?, 2);
    let now: Instant = environment::enter(environment, || environment::with_current(|current| current.clock.now()));
    assert!(now <= environment.clock.now());
    Ok(())
}

async fn install(admin: &Admin) -> anyhow::Result<()> {
    let parsed: Result<ExtendedManifest, ManifestError> = ExtendedManifest::from_toml(MANIFEST);
    let ExtendedManifest {
        manifest,
        internal_commands,
        endpoints,
        ..
    } = parsed?;
    let manifest = Manifest {
        about: "Orders".to_owned(),
        ..manifest
    };
    assert!(ExtendedManifest::from(manifest.clone()).internal_commands.is_empty());
    let plan = PlanRequest {
        manifest,
        code: CodeSource::Native,
        finalize: true,
        confirm_within_ms: None,
        revert_on_trap: None,
        refusals_max: None,
        allow_breaking: None,
        rehearse: None,
        verify_data: false,
    };
    let mut request = ExtendedPlanRequest::new(plan.clone(), internal_commands).with_endpoints(endpoints);
    assert_eq!(request.plan, plan);
    let sent = serde_json::to_value(&request)?;
    assert_eq!(sent["manifest"]["endpoints"], json!(["payments"]));
    assert_eq!(sent["manifest"]["commands"][2]["internal"], true);
    assert_eq!(serde_json::from_value::<ExtendedPlanRequest>(sent)?, request);

    // These nodes have no endpoints.
    request.endpoints = BTreeSet::new();
    assert!(!admin.dry_run_extended(&request).await?.checks.is_empty());
    let change = admin.plan_extended(&request).await?.change;
    let mut watch = admin.watch_change(change);
    while watch.next().await?.is_some() {}
    let internal: InternalCommands = admin.internal_commands("shop").await?;
    assert_eq!(internal.versions[&1], BTreeSet::from(["charged".to_owned()]));
    Ok(())
}

async fn read_status(admin: &Admin) -> anyhow::Result<()> {
    let details: StatusDetails = admin.status_details().await?;
    assert_eq!(serde_json::to_value(&details)?["name"], "blue");
    let StatusDetails {
        status,
        timer_backlog,
        failed_timers,
        problems,
        backup,
        paused,
        notices,
        ..
    } = details;
    let _: [Vec<NodeProblem>; 2] = [problems, notices];
    assert_eq!((backup, paused), (None::<BackupStatus>, false));
    assert_eq!(timer_backlog, TimerBacklog::new(0, 0));
    assert!(failed_timers.unwrap_or_default().is_empty());
    let Status {
        node,
        name,
        cluster: _,
        binary: _,
        role: _,
        term: _,
        leader,
        leader_http: _,
        last: _,
        committed: _,
        applied: _,
        digest: _,
        refuses: _,
        clock_off_ms: _,
        level,
        level_faults: _,
        parked: _,
        troubles: _,
        served_at: _,
        elections: _,
        log_ahead_ms: _,
        members,
        epoch: _,
        lost_behind: _,
        linked,
        process_ms: _,
        clients: _,
        rolling_since_ms: _,
    } = StatusDetails::new(status, timer_backlog).status;
    assert_eq!((name.as_str(), leader), ("blue", Some(node)));
    assert!(level >= 3 && members[0].voter && linked.len() == 1);

    let status: Status = admin.status().await?;
    let health: HealthReport = admin.health().await?;
    assert_eq!(health.node, status.node);
    Ok(())
}

fn copy_of_orders(from: Vec<String>) -> MigrationRequest {
    MigrationRequest {
        from,
        application: "shop".to_owned(),
        tables: vec![MigrationTableSpec {
            from: "orders".to_owned(),
            to: None,
            program: None,
            undo: None,
            command: None,
        }],
        follow: false,
        events: None,
        rows_per_second: None,
        within_ms: None,
    }
}

async fn migrate(environment: &Environment, admin: &Admin, from: String) -> anyhow::Result<()> {
    let mut request = ExtendedMigrationRequest::from(copy_of_orders(vec![from]));
    request.mapping = MappingSpec::default();
    request.page_size = Some(10);
    request.overwrite = true;
    let change = admin.plan_extended_migration(&request).await?.change;
    while admin.migration(change).await?.record.ended.is_none() {
        environment.sleep(Duration::from_millis(20)).await;
    }
    let details: MigrationDetails = admin.migration(change).await?;
    assert_eq!(serde_json::to_value(&details)?["application"], "shop");
    let MigrationDetails {
        index,
        record,
        engine,
        options,
        sources,
        ..
    } = details;
    assert_eq!((engine, sources[0].rows), (MigrationEngine::Journal, 1));
    assert!(matches!(
        options,
        Some(MigrationOptions {
            overwrite: true,
            page_size: Some(10),
            ..
        })
    ));
    let MigrationRecord {
        id,
        stage,
        application: _,
        from: _,
        cluster: _,
        follow: _,
        whole: _,
        paused: _,
        rows_per_second: _,
        trouble,
        tables: _,
        streams: _,
        ended: _,
    } = MigrationDetails::new(index, record).record;
    assert_eq!((id, stage, trouble), (change, Stage::Finalized, None));
    let copied = admin
        .get_row("shop", "orders", "tea", Consistency::Linearizable)
        .await?;
    assert_eq!(copied.row.document, r#""open""#);
    Ok(())
}

async fn import(admin: &Admin) -> anyhow::Result<()> {
    let change = admin.plan_migration(&copy_of_orders(Vec::new())).await?.change;
    let mut expiring = ExtendedMigrationRow::new("milk", Some(r#""paid""#.into()));
    expiring.expires_at_ms = Some(4_102_444_800_000);
    assert!(expiring.extension().is_some());
    let deleted = MigrationRow {
        key: "tea".to_owned(),
        document: None,
    };
    let mut rows = ExtendedMigrationRows::default();
    rows.table = "orders".to_owned();
    rows.rows = vec![expiring, deleted.into()];
    rows.all = true;
    admin.send_extended_rows(change, &rows).await?;
    let stored = admin.scan_rows("shop", "orders", &Default::default()).await?.rows;
    assert!(stored.len() == 1 && stored[0].key == "milk", "{stored:?}");
    Ok(())
}
