//! A real S3 server for tests: SeaweedFS on loopback, with fixed keys and without telemetry.

use std::fs::{self, File};
use std::io::{self, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use environment::real::ReservedPort;

const BUCKET: &str = "backups";
const ACCESS_KEY: &str = "test-access-key";
const SECRET_KEY: &str = "test-secret-key";
const SERVICES: [&str; 4] = ["master", "volume", "filer", "s3"];
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// A running server with one empty bucket. Dropping it kills the server.
pub struct S3Server {
    process: Child,
    directory: PathBuf,
    /// The HTTP and gRPC ports of each of [`SERVICES`].
    ports: Vec<[u16; 2]>,
    _reserved: Vec<[ReservedPort; 2]>,
}

impl S3Server {
    /// Starts a server that keeps its files in `directory`.
    pub fn start(directory: &Path) -> S3Server {
        let mut server = S3Server::spawn(&directory.join("s3")).expect("cannot start weed");
        assert!(server.wait_until_listening(), "weed exited:\n{}", server.log());
        server.create_bucket();
        server
    }

    /// Returns the URL of `prefix` in the bucket.
    pub fn url(&self, prefix: &str) -> String {
        format!("s3://{BUCKET}/{prefix}?endpoint=http://127.0.0.1:{}", self.ports[3][0])
    }

    /// Returns a credentials file with the server's keys.
    pub fn credentials_file(&self) -> PathBuf {
        self.directory.join("credentials")
    }

    /// Returns the number of multipart uploads that were neither completed nor aborted.
    #[allow(dead_code)] // Not every test that includes this file calls it.
    #[allow(clippy::disallowed_methods)] // The server is a real process, on the real network.
    pub fn incomplete_uploads(&self) -> usize {
        // The filer lists them without the signature that the S3 API requires.
        let mut filer = TcpStream::connect(("127.0.0.1", self.ports[2][0])).expect("cannot connect to the filer");
        let request = format!("GET /buckets/{BUCKET}/.uploads/ HTTP/1.0\r\nAccept: application/json\r\n\r\n");
        filer.write_all(request.as_bytes()).expect("cannot write to the filer");
        let response = io::read_to_string(filer).expect("cannot read from the filer");
        response.matches("\"FullPath\"").count()
    }

    fn spawn(directory: &Path) -> io::Result<S3Server> {
        fs::create_dir_all(directory)?;
        let credentials = format!("AWS_ACCESS_KEY_ID={ACCESS_KEY}\nAWS_SECRET_ACCESS_KEY={SECRET_KEY}\n");
        fs::write(directory.join("credentials"), credentials)?;
        let keys = format!(r#"[{{"accessKey": "{ACCESS_KEY}", "secretKey": "{SECRET_KEY}"}}]"#);
        let identity = format!(r#"{{"name": "test", "credentials": {keys}, "actions": ["Admin"]}}"#);
        fs::write(directory.join("s3.json"), format!(r#"{{"identities": [{identity}]}}"#))?;

        let mut command = weed(directory);
        command.args(["server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1"]);
        command.args(["-master.telemetry=false", "-master.peers=none"]);
        command.args([
            "-master.volumeSizeLimitMB=1024",
            "-volume.max=64",
            "-volume.minFreeSpace=0",
        ]);
        command.args(["-filer", "-filer.localSocket=filer.sock"]);
        command.args([
            "-s3",
            "-s3.config=s3.json",
            "-s3.localSocket=s3.sock",
            "-s3.port.iceberg=0",
        ]);
        let (mut reserved, mut ports) = (Vec::new(), Vec::new());
        for service in SERVICES {
            let pair = [ReservedPort::new()?, ReservedPort::new()?];
            let (http, grpc) = (pair[0].address().port(), pair[1].address().port());
            command.args([
                format!("-{service}.port={http}"),
                format!("-{service}.port.grpc={grpc}"),
            ]);
            reserved.push(pair);
            ports.push([http, grpc]);
        }
        let log = File::create(directory.join("log"))?;
        Ok(S3Server {
            process: command
                .stdin(Stdio::null())
                .stdout(log.try_clone()?)
                .stderr(log)
                .spawn()?,
            directory: directory.to_owned(),
            ports,
            _reserved: reserved,
        })
    }

    /// Returns `false` if the server exits first.
    #[allow(clippy::disallowed_methods)] // The server is a real process, which runs in real time.
    fn wait_until_listening(&mut self) -> bool {
        let start = Instant::now();
        while self.process.try_wait().expect("cannot wait for weed").is_none() {
            if self.log().contains("Start Seaweed S3 API Server") {
                return true;
            }
            assert!(start.elapsed() < START_TIMEOUT, "weed did not start:\n{}", self.log());
            std::thread::sleep(Duration::from_millis(50));
        }
        false
    }

    fn create_bucket(&self) {
        let [http, grpc] = self.ports[0];
        let mut command = weed(&self.directory);
        command.args(["shell", &format!("-master=127.0.0.1:{http}.{grpc}")]);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut shell = command.spawn().expect("cannot start weed shell");
        let input = shell.stdin.as_mut().expect("stdin is piped");
        writeln!(input, "s3.bucket.create -name {BUCKET}").expect("cannot write to weed shell");
        let output = shell.wait_with_output().expect("cannot wait for weed shell");
        let is_created = String::from_utf8_lossy(&output.stdout).contains("created bucket");
        assert!(is_created, "cannot create the bucket: {output:?}");
    }

    fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.directory.join("log")).unwrap_or_default()).into_owned()
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        // SeaweedFS has no flag for the paths of these sockets.
        for (service, [_, grpc]) in SERVICES.iter().zip(&self.ports) {
            let _ = fs::remove_file(format!("/tmp/seaweedfs-{service}-grpc-{grpc}.sock"));
        }
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Returns a command that sees neither the user's cloud credentials nor their SeaweedFS configuration.
fn weed(directory: &Path) -> Command {
    let mut command = Command::new("weed");
    command.current_dir(directory).env_clear();
    command.env("PATH", std::env::var_os("PATH").unwrap_or_default());
    command.env("HOME", directory).env("TMPDIR", directory);
    command
}
