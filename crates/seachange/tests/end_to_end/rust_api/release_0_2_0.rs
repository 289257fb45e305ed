//! A program for release 0.2.0 (commit 15550a6). Frozen: do not edit.
//!
//! It builds its requests with struct literals, so it stops compiling if one of their types gains a field.

use std::time::Duration;

use client::wire::{
    CodeSource, CommandOutcome, CommandSpec, Consistency, IndexSpec, Manifest, Named, PlanRequest, RaiseRequest, Stage,
    StreamSpec, TableSpec,
};
use client::{Admin, Client, Options};
use credentials::{Files, Keeper, Plaintext, SecureNetwork};
use environment::Environment;
use sdk::testing::MemoryHost;
use sdk::{Application, Blob, Caller, Command, Context, Query, Refusal, Reply};
use seachange::{NativeApplication, Server, Version};
use serde_json::{Value, json};

const DAY_MS: u64 = 86_400_000;

struct Library;
sdk::export!(Library);

impl Application for Library {
    fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        match command.name {
            "lend" => {
                let title: String = command.json()?;
                let reader = context.caller().map(|Caller { name, groups: _ }| name);
                let due_ms = context.time_ms() + context.config::<u64>("days")?.unwrap_or(1) * DAY_MS;
                let loan = json!({"title": title, "reader": reader});
                context
                    .table::<Value>("loans")
                    .put_until(&title, &loan, due_ms + DAY_MS)?;
                context.schedule(&title, due_ms, "remind", &title)?;
                Ok(Reply::empty())
            }
            "remind" => {
                context.log("reminding");
                context.emit_unkeyed("library.reminders", &command.json::<String>()?)?;
                Ok(Reply::empty())
            }
            "piece" => Blob::take(context, command),
            _ => Err(command.unknown()),
        }
    }

    fn query(&self, context: &mut Context<'_>, query: Query<'_>) -> Result<Reply, Refusal> {
        let title: String = query.json()?;
        let rows = context.table::<Value>("loans").index("title").equals(&title).rows()?;
        Reply::json(&rows.len())
    }
}

fn manifest() -> Manifest {
    let command = |name: &str| CommandSpec {
        name: name.to_owned(),
        versions: vec![1],
        upcasts: Vec::new(),
        schemas: Vec::new(),
    };
    let table = |name: &str, indexes| TableSpec {
        name: name.to_owned(),
        shape: 1,
        converts: Vec::new(),
        indexes,
    };
    let by_title = IndexSpec {
        name: "title".to_owned(),
        fields: vec!["title".to_owned()],
        unique: true,
    };
    Manifest {
        application: "library".to_owned(),
        version: 1,
        about: String::new(),
        module: None,
        commands: vec![command("lend"), command("remind"), command("piece")],
        queries: vec![Named {
            name: "loans".to_owned(),
        }],
        tables: vec![table("loans", vec![by_title]), table("pieces", Vec::new())],
        streams: vec![StreamSpec {
            name: "library.reminders".to_owned(),
            event_version: 1,
            downcasts: Vec::new(),
        }],
        expected_differences: Vec::new(),
        moves: Vec::new(),
        config: [("days".to_owned(), json!(14))].into_iter().collect(),
    }
}

/// Returns an environment that uses TLS if `authorities` is given, and sends `token` if that is given.
fn environment_for(authorities: Option<&str>, token: Option<&str>) -> Result<Environment, credentials::Error> {
    let environment = environment::real::environment();
    let files = Files {
        authorities: authorities.map(Into::into),
        certificate: None,
        key: None,
    };
    let keeper = match authorities {
        Some(_) => Some(Keeper::open(&environment, files)?),
        None => None,
    };
    Ok(SecureNetwork::around(
        environment,
        keeper,
        Plaintext::Refused,
        token.map(Into::into),
    ))
}

pub fn main() -> anyhow::Result<()> {
    let mut host = MemoryHost::new(&["loans"], &["library.reminders"])
        .with_index("loans", "title", &["title"], true)
        .with_config("days", &14);
    host.set_time_ms(0);
    assert!(host.apply(&Library, "lend", "Dune").is_ok());
    host.set_time_ms(14 * DAY_MS);
    assert_eq!(host.run_timers(&Library).len(), 1);

    let data = std::env::temp_dir().join(format!("seachange-api-0.2.0-{}", std::process::id()));
    let builder = Server::builder()
        .data(&data)
        .http("127.0.0.1:0")
        .peer("127.0.0.1:0")
        .application(NativeApplication::new("library", Version(1), Library));
    tokio::runtime::Runtime::new()?.block_on(async {
        let server = builder.start().await?;
        assert!(server.kafka_address().is_none() && !server.was_removed());
        assert!(environment_for(Some("missing-ca.crt"), None).is_err());
        let environment = environment_for(None, None)?;
        let used = use_server(&environment, server.http_address().to_string());
        let used = environment::timeout(&environment, Duration::from_secs(120), used).await;
        used.map_err(|environment::TimedOut| anyhow::anyhow!("timed out"))??;
        server.shutdown().await;
        Ok(std::fs::remove_dir_all(&data)?)
    })
}

async fn use_server(environment: &Environment, address: String) -> anyhow::Result<()> {
    let options = Options {
        addresses: vec![address],
        deadline: Duration::from_secs(60),
        in_flight_max: 16,
        name: "sample".to_owned(),
    };
    let admin = Admin::new(environment.clone(), options.clone())?;
    let plan = PlanRequest {
        manifest: manifest(),
        code: CodeSource::Native,
        finalize: true,
        confirm_within_ms: None,
        revert_on_trap: None,
        refusals_max: None,
        allow_breaking: None,
        rehearse: None,
        verify_data: false,
    };
    let change = admin.plan_change(&plan).await?.change;
    let mut watch = admin.watch_change(change);
    while watch.next().await?.is_some() {}
    assert_eq!(admin.change(change).await?.stage, Stage::Finalized);

    let client = Client::connect(environment.clone(), options)?;
    let reply = client.submit("library", "lend", 1, r#""Dune""#).await?;
    assert_eq!(reply.outcome, CommandOutcome::Applied);
    let loans = admin
        .query("library", "loans", r#""Dune""#, Consistency::Linearizable)
        .await?;
    assert_eq!(loans.answer, "1");
    assert_eq!(admin.timers("library", &Default::default()).await?.rows.len(), 1);
    assert_eq!(admin.store_blob("library", "image/png", "cover").await?.bytes, 5);
    admin.switch_feed("library", "loans", true).await?;
    let row = admin.row_changes("library", "loans", Default::default()).next().await?;
    assert!(row.is_some());
    admin.change_setting("stream-retain-hours", Some(24)).await?;
    assert!(admin.level().await?.level >= 2);
    let raise = RaiseRequest {
        without: Vec::new(),
        dry_run: true,
    };
    assert!(
        admin.raise_level(&raise).await.is_err(),
        "a new cluster has the highest level"
    );
    Ok(())
}
