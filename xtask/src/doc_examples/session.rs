//! A reader's terminal: a temporary directory, and the servers that were started from it.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, ensure};

use super::output::ChangeIds;

const DEFAULT_HTTP: &str = "127.0.0.1:7070";
const DEFAULT_PEER: &str = "127.0.0.1:7071";
const DEFAULT_RECEIVER: &str = "127.0.0.1:9000";
const ANY_PORT: &str = "127.0.0.1:0";
pub const PYTHON_PACKAGES: &str = "target/examples/python";
const KEPT_VARIABLES: [&str; 2] = ["NODE_EXTRA_CA_CERTS", "SEACHANGE_CODE_CACHE"];

/// Runs commands on free ports in place of the documented ones. Dropping it kills its servers and deletes its directory.
pub struct Session {
    binaries: PathBuf,
    python_packages: PathBuf,
    home: PathBuf,
    directory: PathBuf,
    nodes: Vec<Child>,
    /// The HTTP and peer addresses of the first node. Until it has started, they cannot be connected to.
    http: String,
    peer: String,
    /// The server that receives an application's calls, and its address.
    receiver: Option<Child>,
    receiver_address: String,
    change_ids: ChangeIds,
}

impl Session {
    pub fn new(root: &Path) -> anyhow::Result<Session> {
        let binaries = root.join("target/debug");
        ensure!(
            binaries.join("seachange").exists(),
            "target/debug/seachange does not exist: run `cargo build` first"
        );
        // Outside the repository, so that its Cargo configuration does not apply to the tutorial's project.
        let home = std::env::temp_dir().join(format!("seachange-examples-{}", std::process::id()));
        fs::create_dir(&home)?;
        std::os::unix::fs::symlink(root.join("apps"), home.join("apps"))?;
        Ok(Session {
            python_packages: root.join(PYTHON_PACKAGES),
            binaries,
            directory: home.clone(),
            home,
            nodes: Vec::new(),
            http: ANY_PORT.to_owned(),
            peer: ANY_PORT.to_owned(),
            receiver: None,
            receiver_address: ANY_PORT.to_owned(),
            change_ids: ChangeIds::default(),
        })
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Writes a file in the current directory.
    pub fn write(&self, path: &str, text: &str) -> anyhow::Result<()> {
        let text = text.replace(DEFAULT_RECEIVER, &self.receiver_address);
        fs::write(self.resolve(path)?, text).with_context(|| format!("cannot write {path}"))
    }

    /// Returns the file that a page means. `TIMESTAMP` stands for the generated start of an existing migration's name.
    fn resolve(&self, path: &str) -> anyhow::Result<PathBuf> {
        let Some((directory, suffix)) = path.split_once("TIMESTAMP") else {
            return Ok(self.directory.join(path));
        };
        let mut files = fs::read_dir(self.directory.join(directory))?
            .flatten()
            .map(|entry| entry.path());
        let file = files.find(|file| file.to_string_lossy().ends_with(suffix));
        file.with_context(|| format!("no file matches {path}"))
    }

    /// Runs a command, which must succeed unless it ends in `# exits with N`, and print the `expected` lines, if any are given.
    pub fn run(&mut self, command: &str, expected: Option<&[String]>) -> anyhow::Result<()> {
        if let Some(directory) = command.strip_prefix("cd ") {
            self.directory.push(directory);
            return Ok(());
        }
        let output = if command.starts_with("seachange serve") {
            self.start_node(command)?
        } else if command.starts_with("node ") {
            self.start_receiver(command)?
        } else {
            self.run_client(command)?
        };
        let output = output
            .replace(&self.receiver_address, DEFAULT_RECEIVER)
            .replace(&self.http, DEFAULT_HTTP)
            .replace(&self.peer, DEFAULT_PEER);
        let lines: Vec<&str> = output.lines().collect();
        ensure!(
            expected.is_none_or(|expected| self.change_ids.matches(expected, &lines)),
            "`{command}` printed different output:\n{output}"
        );
        Ok(())
    }

    fn run_client(&self, command: &str) -> anyhow::Result<String> {
        let (command, exit) = command.split_once(" # exits with ").unwrap_or((command, "0"));
        let command = self
            .change_ids
            .substitute(command)
            .replace("localhost:7070", &self.http);
        // curl shows its progress only if the output is not a terminal.
        let command = command.replacen("curl ", "curl --no-progress-meter --noproxy '*' ", 1);
        let result = self
            .shell(&format!("{command} 2>&1"))
            .env("SEACHANGE_AT", &self.http)
            .env("PYTHONPATH", &self.python_packages)
            .output()?;
        let output = String::from_utf8_lossy(&result.stdout).into_owned();
        ensure!(
            result.status.code() == Some(exit.parse()?),
            "`{command}` failed:\n{output}"
        );
        Ok(output)
    }

    /// Starts a script that listens on the port in `PORT`, and returns its first line, which must contain its address.
    fn start_receiver(&mut self, command: &str) -> anyhow::Result<String> {
        ensure!(self.receiver.is_none(), "a receiver is already running");
        let receiver = self.shell(command).env("PORT", "0").stdout(Stdio::piped()).spawn()?;
        let line = first_line(self.receiver.insert(receiver))?;
        let address = line.split_whitespace().find(|word| word.starts_with("127.0.0.1:"));
        self.receiver_address = address
            .with_context(|| format!("`{command}` printed no address"))?
            .to_owned();
        Ok(line)
    }

    /// Starts a node, and returns the line that it prints once it serves.
    fn start_node(&mut self, command: &str) -> anyhow::Result<String> {
        let words = command.split(' ').map(|word| match word {
            DEFAULT_PEER => &self.peer,
            address if address.starts_with("127.0.0.1:") => ANY_PORT,
            word => word,
        });
        let log = self.home.join(format!("node-{}.log", self.nodes.len()));
        let mut node = self.shell(&words.collect::<Vec<_>>().join(" "));
        node.env("SEACHANGE_HTTP", ANY_PORT).env("SEACHANGE_PEER", ANY_PORT);
        let mut node = node.stdout(Stdio::piped()).stderr(File::create(&log)?).spawn()?;
        let line = first_line(&mut node);
        self.nodes.push(node);
        let line = line?;
        let mut addresses = line
            .split([' ', ',', '\n'])
            .filter(|word| word.starts_with("127.0.0.1:"));
        let addresses = addresses.next().zip(addresses.next());
        let (http, peer) = addresses.with_context(|| {
            let log = fs::read_to_string(&log).unwrap_or_default();
            format!("`{command}` printed no addresses:\n{line}{log}")
        })?;
        if self.nodes.len() == 1 {
            (self.http, self.peer) = (http.to_owned(), peer.to_owned());
        }
        Ok(line)
    }

    /// Returns a shell that ignores the user's Seachange configuration, and is replaced by the command.
    fn shell(&self, command: &str) -> Command {
        let path = std::env::var("PATH").unwrap_or_default();
        let mut shell = Command::new("sh");
        shell
            .args(["-c", &format!("exec {command}")])
            .current_dir(&self.directory);
        shell.env_clear().env("HOME", &self.home).stdin(Stdio::null());
        // npm uses the user's registry and cache, and nodes use the shared cache of compiled modules.
        if let Some(home) = std::env::home_dir() {
            shell.env("npm_config_userconfig", home.join(".npmrc"));
            shell.env("npm_config_cache", home.join(".npm"));
        }
        let is_kept = |name: &str| name.to_lowercase().starts_with("npm_config_") || KEPT_VARIABLES.contains(&name);
        shell.envs(std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_kept)));
        shell.env("PATH", format!("{}:{path}", self.binaries.display()));
        shell
    }
}

fn first_line(server: &mut Child) -> anyhow::Result<String> {
    let mut line = String::new();
    let stdout = server.stdout.as_mut().context("the server has no output")?;
    BufReader::new(stdout).read_line(&mut line)?;
    Ok(line)
}

impl Drop for Session {
    fn drop(&mut self) {
        // An error here must not hide the result of the examples.
        for server in self.nodes.iter_mut().chain(&mut self.receiver) {
            let _ = server.kill();
            let _ = server.wait();
        }
        let _ = fs::remove_dir_all(&self.home);
    }
}
