//! Imports from a real etcd.

use std::fs::File;
use std::process::{Child, Command, Stdio};

use client::wire::to_base64;
use client::{Http, HttpRequest, Options};
use environment::Environment;
use environment::real::ReservedPort;
use serde_json::{Value, json};

use super::{Site, import};
use crate::binary::{app, assert_mentions, program, run};
use crate::signed::{AuthenticatedCli, Certificates};
use crate::wait::wait_until;

const ACCOUNTS: [&str; 2] = ["--table", "accounts"];
const PASSWORD: &str = "correct horse";

/// A child process that is killed when the test ends.
struct Process(Child);

impl Process {
    fn signal(&self, signal: &str) {
        assert_eq!(
            run(Command::new("kill").args([signal, &self.0.id().to_string()])).code,
            0
        );
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

/// An etcd cluster of one member.
struct Etcd {
    process: Option<Process>,
    data: tempfile::TempDir,
    address: String,
    _port: ReservedPort,
    environment: Environment,
    http: Http,
    requires_login: bool,
    /// The flags that make etcd require client certificates. Empty for plaintext.
    tls_flags: Vec<String>,
}

impl Etcd {
    async fn start() -> Etcd {
        let environment = environment::real::environment();
        // etcd's gateway connects to the configured port, so etcd cannot choose the port itself.
        let port = ReservedPort::new().unwrap();
        let address = port.address().to_string();
        let mut etcd = Etcd {
            _port: port,
            process: None,
            data: tempfile::tempdir().unwrap(),
            http: Http::new(environment.clone(), Options::new([&address])).unwrap(),
            address,
            environment,
            requires_login: false,
            tls_flags: Vec::new(),
        };
        etcd.restart().await;
        etcd
    }

    async fn restart(&mut self) {
        self.process = None;
        let scheme = if self.tls_flags.is_empty() { "http" } else { "https" };
        let url = format!("{scheme}://{}", self.address);
        let mut command = Command::new("etcd");
        command.arg("--data-dir").arg(self.data.path().join("etcd"));
        command.args(["--listen-client-urls", &url, "--advertise-client-urls", &url]);
        command.args(["--listen-peer-urls", "http://127.0.0.1:0", "--bcrypt-cost", "4"]);
        command.args(["--heartbeat-interval", "20", "--election-timeout", "200"]);
        command.args(&self.tls_flags);
        self.process = Some(Process(command.stderr(Stdio::null()).spawn().unwrap()));
        let members = HttpRequest::post("/v3/cluster/member/list", "{}");
        wait_until(&self.environment, async || self.http.send_once(&members).await.is_ok()).await;
    }

    async fn call(&self, path: &str, body: Value) -> Value {
        let send = async |request: HttpRequest| self.http.send_once(&request).await.unwrap().json::<Value>().unwrap();
        let mut request = HttpRequest::post(format!("/v3/{path}"), body.to_string());
        if self.requires_login {
            let login = json!({"name": "root", "password": PASSWORD}).to_string();
            let response = send(HttpRequest::post("/v3/auth/authenticate", login)).await;
            request = request.header("authorization", response["token"].as_str().unwrap());
        }
        send(request).await
    }

    /// Writes a key with the prefix of [`Etcd::url`], and returns the new revision.
    async fn put(&self, key: &str, value: &[u8], lease: u64) -> Value {
        let body = json!({"key": full_key(key), "value": to_base64(value), "lease": lease});
        self.call("kv/put", body).await["header"]["revision"].clone()
    }

    async fn delete(&self, key: &str) -> Value {
        self.call("kv/deleterange", json!({"key": full_key(key)})).await["header"]["revision"].clone()
    }

    async fn require_login(&mut self) {
        self.call("auth/user/add", json!({"name": "root", "password": PASSWORD}))
            .await;
        self.call("auth/role/add", json!({"name": "root"})).await;
        self.call("auth/user/grant", json!({"user": "root", "role": "root"}))
            .await;
        self.call("auth/enable", json!({})).await;
        self.requires_login = true;
    }

    async fn require_certificate(&mut self, certificates: &Certificates) {
        let files = [("cert", "node.crt"), ("key", "node.key"), ("trusted-ca", "ca.crt")];
        self.tls_flags = files
            .map(|(flag, file)| format!("--{flag}-file={}", certificates.text(file)))
            .into();
        self.tls_flags.push("--client-cert-auth".to_owned());
        self.http = Http::new(certificates.environment(Some("ada")), Options::new([&self.address])).unwrap();
        self.restart().await;
    }

    fn url(&self) -> String {
        format!("etcd://{}/accounts/", self.address)
    }
}

fn full_key(key: &str) -> String {
    to_base64(format!("accounts/{key}").as_bytes())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires etcd"]
async fn every_key_is_imported_or_named() {
    let etcd = Etcd::start().await;
    let site = Site::start().await;
    site.line.install("ledger-1");
    etcd.call("lease/grant", json!({"ID": 7, "TTL": 3600})).await;
    etcd.put("", b"directory", 0).await;
    etcd.put("binary", b"\xff\0", 0).await;
    etcd.put("leased", b"text", 7).await;
    etcd.put("oversized", &vec![b'1'; (1 << 20) + 1], 0).await;
    let stray = site.file("rows", r#"{"key":"stray","document":1}"#);
    site.line.ok(&import(&stray, "ledger", &ACCOUNTS));

    let url = etcd.url();
    let prune = import(&url, "ledger", &["--table", "accounts", "--prune"]);
    assert_mentions(&site.line.error(1, "failed", &prune), &["\"accounts/oversized\""]);
    assert!(site.keys("ledger", "accounts").await.contains(&"stray".into()));

    let before = site.environment.clock.wall_ms();
    let done = site.line.run(&[&prune[..], &["--etcd-skip-invalid"]].concat());
    assert_eq!(done.code, 0, "{done:?}");
    assert_mentions(
        &done.err,
        &[
            "\"accounts/\"",
            "accounts/oversized",
            "accounts/binary",
            "accounts/leased",
        ],
    );
    let rows = site.rows("ledger", "accounts").await;
    let documents: Vec<&[u8]> = rows.iter().filter_map(|row| row.document.as_deref()).collect();
    assert_eq!(documents, [&b"\xff\0"[..], b"\"text\""]);
    assert_eq!(rows[0].expires_at_ms, None);
    assert!(rows[1].expires_at_ms.unwrap().abs_diff(before + 3_600_000) < 600_000);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires etcd"]
async fn oversized_page_is_read_in_parts() {
    let etcd = Etcd::start().await;
    let site = Site::start().await;
    site.line.install("ledger-1");
    // After the small values of the first page, the second page asks for more than one response may have.
    for number in 0..12 {
        let bytes = if number < 4 { 1 } else { 900_000 };
        etcd.put(&format!("{number:02}"), &vec![0xff; bytes], 0).await;
    }
    let done = site.line.json(&import(&etcd.url(), "ledger", &ACCOUNTS));
    assert_eq!(done["tables"][0]["written"], 12, "{done}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires etcd"]
async fn following_survives_restarts_and_compaction() {
    let mut etcd = Etcd::start().await;
    let mut site = Site::start().await;
    site.line.install("ledger-1");
    etcd.call("lease/grant", json!({"ID": 7, "TTL": 3600})).await;
    etcd.put("a", b"1", 7).await;
    etcd.put("b", b"1", 0).await;
    etcd.require_login().await;
    let url = etcd.url();
    assert_mentions(
        &site.line.error(1, "failed", &import(&url, "ledger", &ACCOUNTS)),
        &["--etcd-user"],
    );

    let (password, log) = (site.file("password", &format!("{PASSWORD}\r\n")), site.file("log", ""));
    let flags = [
        "--follow",
        "--etcd-user",
        "root",
        "--etcd-password-file",
        &password,
        "--timeout",
        "1",
    ];
    let mut command = Command::new(program());
    command.args(import(&url, "ledger", &[&ACCOUNTS[..], &flags].concat()));
    command.env("SEACHANGE_AT", &site.cluster.addresses()[0]);
    let mut follower = Process(
        command
            .stdout(Stdio::null())
            .stderr(File::create(&log).unwrap())
            .spawn()
            .unwrap(),
    );
    let logged = || std::fs::read_to_string(&log).unwrap();
    let has_keys = async |site: &Site, keys: &[&str]| {
        let has = async || {
            assert!(!logged().contains("seachange: "), "{}", logged());
            site.keys("ledger", "accounts").await == keys
        };
        wait_until(&site.environment, has).await;
    };
    has_keys(&site, &["a", "b"]).await;

    // The follower misses a deletion that is then compacted, and its token becomes invalid.
    follower.signal("-STOP");
    etcd.restart().await;
    etcd.put("c", b"1", 0).await;
    let revision = etcd.delete("b").await;
    etcd.call("kv/compaction", json!({"revision": revision})).await;
    etcd.call("auth/user/changepw", json!({"name": "root", "password": PASSWORD}))
        .await;
    follower.signal("-CONT");
    has_keys(&site, &["a", "c"]).await;

    site.cluster.kill(0).unwrap();
    etcd.put("d", b"1", 0).await;
    etcd.delete("c").await;
    wait_until(&site.environment, async || logged().contains("waiting for the cluster")).await;
    site.cluster.restart(0).await.unwrap();
    has_keys(&site, &["a", "d"]).await;

    // A lease may be renewed while it is followed, so the expiry time is set at the end.
    assert_eq!(site.rows("ledger", "accounts").await[0].expires_at_ms, None);
    follower.signal("-INT");
    assert!(follower.0.wait().unwrap().success(), "{}", logged());
    assert!(site.rows("ledger", "accounts").await[0].expires_at_ms.is_some());
    assert!(!logged().contains(PASSWORD));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires etcd"]
async fn cluster_certificate_is_presented_if_required() {
    let certificates = Certificates::new();
    let mut etcd = Etcd::start().await;
    etcd.put("ada", b"1815", 0).await;
    etcd.require_certificate(&certificates).await;
    let cluster = certificates.cluster(1, &[]).await;
    let [ca, ada] = ["ca.crt", "ada.crt"].map(|file| certificates.path(file));
    let line = AuthenticatedCli::new(&cluster, &[("--ca", &ca), ("--certificate", &ada)]);
    line.ok(&["app", "install", &app("ledger-1").display().to_string()]);

    let url = etcd.url();
    let own_flags = ["--etcd-ca", &certificates.text("ca.crt"), "--timeout", "1"];
    line.fails(&import(&url, "ledger", &own_flags), "--etcd-certificate");
    let result = line.run(&import(&url, "ledger", &ACCOUNTS));
    assert_eq!(result.code, 0, "{result:?}");
    assert_mentions(&result.err, &["warning", "--etcd-certificate"]);
    assert_mentions(&line.ok(&["get", "ledger", "accounts", "ada"]), &["1815"]);
}
