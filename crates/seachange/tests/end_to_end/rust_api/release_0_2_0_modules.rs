//! A program for release 0.2.0 (commit 15550a6) that names every supported item of the `seachange` crate, with the
//! types of that release. Frozen: do not edit.
//!
//! The functions that `main` does not call only have to compile.
#![allow(dead_code)]

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use client::wire::Status;
use credentials::{Files, JwtRules, PeerNames};
use environment::Environment;
use seachange::assemble::{Assembled, Binary, OpenState, real_state};
use seachange::config::{
    Address, Config, Error, Flags, InvalidAddress, JwtFlags, Limits, LimitsFlags, LogLevels, Observe, ObserveFlags,
    home,
};
use seachange::local_cluster::{LocalCluster, LocalNode, certify};
use seachange::running::{Over, Running};
use seachange::server::{Server, ServerBuilder};
use seachange::{NativeApplication, Version};

pub fn main() -> anyhow::Result<()> {
    let config: Config = Config::load(&flags())?;
    assert!(!config.is_closed());
    assert_eq!(config.leave, Duration::from_secs(3));
    assert_eq!(config.log, LogLevels::read("warn"));
    assert_eq!(home::expanded(PathBuf::from("data")), config.data);

    let address: Address = Address::loopback(1).with_port(0);
    assert_eq!(config.http, address);
    assert!(address.is_loopback() && !address.is_unspecified() && address.port() == 0_u16);
    assert_eq!(address.to_string(), "127.0.0.1:0");
    assert_eq!("x".parse::<Address>(), Err(InvalidAddress("x".to_owned())));

    let rejected_flag = |change: fn(&mut Flags)| {
        let mut flags = flags();
        change(&mut flags);
        flag_of(Config::load(&flags).unwrap_err())
    };
    assert_eq!(
        rejected_flag(|flags| flags.advertise_http = Some("x".into())),
        "advertise-http"
    );
    assert_eq!(rejected_flag(|flags| flags.limits.cache_bytes = Some(1)), "cache-bytes");
    assert_eq!(
        rejected_flag(|flags| flags.jwt.jwt_issuer = Some("x".into())),
        "jwt-keys"
    );
    Ok(())
}

fn flags() -> Flags {
    let (path, text, switch, number) = (|| None::<PathBuf>, || None::<String>, None::<bool>, None::<u64>);
    Flags {
        config: path(),
        name: text(),
        data: Some(PathBuf::from("data")),
        http: Some("127.0.0.1:0".to_owned()),
        peer: Some("127.0.0.1:0".to_owned()),
        kafka: text(),
        join: text(),
        zone: text(),
        learner: switch,
        leave: switch,
        insecure_network: switch,
        authorities: path(),
        certificate: path(),
        private_key: path(),
        peer_names: text(),
        jwt: JwtFlags {
            jwt_keys: path(),
            jwt_issuer: text(),
            jwt_audience: text(),
            jwt_principal: text(),
            jwt_groups: text(),
        },
        advertise_http: text(),
        advertise_peer: text(),
        advertise_kafka: text(),
        allowed_hosts: text(),
        leave_seconds: Some(3_u64),
        keep_removed_hours: number,
        log: Some("warn".to_owned()),
        log_json: switch,
        observe: ObserveFlags {
            slow_command_ms: number,
            trace_one_in: number,
            otlp_endpoint: text(),
        },
        limits: LimitsFlags {
            log_segment_bytes: number,
            cache_bytes: number,
            snapshot_log_bytes: number,
            log_keep_entries: number,
            replay_keep_bytes: number,
            scan_seconds: number,
            disk_reserve_bytes: number,
            stream_retain_bytes: number,
            stream_retain_hours: number,
        },
    }
}

fn flag_of(error: Error) -> &'static str {
    match error {
        Error::Unreadable { path: _, error: _ } | Error::File { path: _, reason: _ } => "config",
        Error::Name(_) => "name",
        Error::HalfJwt => "jwt-keys",
        Error::Host(_) => "allowed-hosts",
        Error::SamePort(_) => "peer",
        Error::Endpoint(_) => "otlp-endpoint",
        Error::Address { flag, error: _ } => flag,
        Error::BeyondLoopback { flag, address: _ } | Error::NoAdvertisedAddress { flag, address: _ } => flag,
        Error::Limit {
            flag,
            value: _,
            min: _,
            max: _,
        } => flag,
    }
}

fn config(tls: Files, peer_names: PeerNames, jwt: Option<JwtRules>) -> Config {
    let (address, number) = (|| None::<Address>, 0_u64);
    let limits = Limits {
        log_segment_bytes: number,
        cache_bytes: number,
        snapshot_log_bytes: number,
        log_keep_entries: number,
        replay_keep_bytes: number,
        scan_seconds: number,
        disk_reserve_bytes: number,
        stream_retain_bytes: Some(number),
        stream_retain: Some(Duration::ZERO),
    };
    let _ = limits.upkeep();
    Config {
        name: String::new(),
        data: PathBuf::new(),
        http: Address::loopback(0),
        peer: Address::loopback(0),
        kafka: address(),
        advertise_kafka: address(),
        join: address(),
        zone: String::new(),
        learner: false,
        named: false,
        leaves: false,
        insecure_network: false,
        tls,
        peer_names,
        jwt,
        advertise_http: address(),
        advertise_peer: address(),
        allowed_hosts: Vec::<String>::new(),
        leave: Duration::ZERO,
        keep_removed: Some(Duration::ZERO),
        log: LogLevels {
            directives: String::new(),
            unknown: Vec::<String>::new(),
        },
        log_json: false,
        observe: Observe {
            slow_command_ms: number,
            trace_one_in: number,
            otlp_endpoint: None,
        },
        limits,
    }
}

#[derive(clap::Parser)]
struct Arguments {
    #[command(flatten)]
    flags: Flags,
    #[arg(long, value_parser = home::path())]
    report: Option<PathBuf>,
}

async fn embedded(code: impl sdk::Application + 'static, environment: Environment) -> anyhow::Result<()> {
    let application: NativeApplication = NativeApplication::new("a", Version(1_u32), code).unguarded();
    let _: (&str, Version) = (application.name(), application.version());
    let _ = application.digest();
    let builder: ServerBuilder = Server::builder().name("a").data("data").application(application);
    let builder = builder.http("127.0.0.1:0").peer("127.0.0.1:0").join("127.0.0.1:0");
    let _: seachange::Running = Server::builder()
        .application(NativeApplication::poison())
        .start()
        .await?;
    let mut running: Running = builder.start_in(environment).await?;
    let _: [SocketAddr; 2] = [running.http_address(), running.peer_address()];
    let _: Option<SocketAddr> = running.kafka_address();
    let _: [bool; 2] = [running.leave(), running.was_removed()];
    let _: Result<(), String> = running.depart().await;
    let _: String = running.stopped().await;
    running.shutdown().await;
    Ok(())
}

async fn configured(config: Config, environment: Environment) -> Result<Running, seachange::assemble::Error> {
    let native = Vec::<NativeApplication>::new();
    let _: Running = Running::start(config.clone(), environment.clone(), native.clone()).await?;
    let state: OpenState = real_state(&config);
    let began = Arc::new(|_: &Assembled| ());
    Running::start_over(config, environment, Binary::from(native), Over { state, began }).await
}

async fn local(program: &Path, environment: Environment) -> anyhow::Result<()> {
    let _: (Vec<String>, Environment) = certify(Path::new("certificates"), 3_usize, environment.clone())?;
    let _: LocalCluster = LocalCluster::start(program, 3_usize, environment.clone()).await?;
    let mut cluster: LocalCluster = LocalCluster::start_with(program, 3_usize, &["--log", "warn"], environment).await?;
    let _: (Vec<String>, String) = (cluster.addresses(), cluster.log_ends());
    let _: Vec<Option<Status>> = cluster.statuses().await;
    let _: Vec<Status> = cluster.wait_until_equal(1_u64, Duration::ZERO).await?;
    let leader: usize = cluster.leader().await?;

    let node: &LocalNode = &cluster.nodes()[leader];
    let _: [&str; 3] = [node.name(), node.http(), node.peer()];
    let _: (Option<&str>, Option<u32>) = (node.kafka(), node.pid());
    let _: (PathBuf, PathBuf, String) = (node.data(), node.log_path(), node.log_end());

    cluster.kill(leader)?;
    cluster.set_program(leader, program);
    cluster.add_flags(leader, Vec::<String>::new());
    cluster.restart(leader).await?;
    let _: [ExitStatus; 2] = [cluster.stop_node(leader).await?, cluster.ended(leader).await?];
    cluster.stop().await;
    Ok(())
}
