//! `seachange cert`: creates a cluster's certificates locally, and inspects certificate files.

use std::path::{Path, PathBuf};

use clap::Parser;
use credentials::{Authority, Certificate, EXPIRES_SOON_DAYS, Made};
use environment::Environment;
use serde::Serialize;

use crate::cli::exit::CliError;
use crate::cli::{home, output, quantity};

const DAY_HOURS: u64 = 24;
const DAY_MS: u64 = 24 * 3600 * 1000;

/// The subcommands of `cert`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Create a certificate authority (CA) that issues the cluster's certificates
    #[command(after_help = "Example:\n  seachange cert create-ca")]
    CreateCa(CaArguments),
    /// Create a node certificate that is valid for the node's name and hosts
    #[command(after_help = "Example:\n  seachange cert create-node b --host 10.0.0.2 --host b.example")]
    CreateNode(NodeArguments),
    /// Create a gateway certificate, which clients trust but nodes do not accept as a member's
    #[command(after_help = "Example:\n  seachange cert create-gateway front --host sea.example")]
    CreateGateway(NodeArguments),
    /// Create a client certificate whose name is the principal
    #[command(after_help = "Example:\n  seachange cert create-client ada --group ops")]
    CreateClient(ClientArguments),
    /// Show the certificates in a file, and when they expire
    #[command(after_help = "Example:\n  seachange cert show certs/b.crt")]
    Show(ShowArguments),
}

/// The directory in which certificates are created.
#[derive(Debug, Clone, clap::Args)]
pub struct CertDirectory {
    /// Directory of the certificates and keys
    #[arg(long, default_value = "./certs", value_name = "DIRECTORY", value_parser = home::path())]
    pub directory: PathBuf,
}

/// Flags of `cert create-ca`.
#[derive(Debug, clap::Args)]
pub struct CaArguments {
    /// Name of the certificate authority
    #[arg(long, default_value = "seachange")]
    pub name: String,
    /// Validity period
    #[arg(long, default_value = "3650d", value_parser = quantity::hours, value_name = "TIME")]
    pub expires: u64,
    #[command(flatten)]
    pub location: CertDirectory,
}

/// Flags of `cert create-node` and `cert create-gateway`.
#[derive(Debug, clap::Args)]
pub struct NodeArguments {
    /// Name of the node or gateway; for a node, the same as in seachange serve --name
    pub name: String,
    /// Host name or address at which it is reached; can be repeated [default: only this machine]
    #[arg(long = "host", value_name = "HOST")]
    pub hosts: Vec<String>,
    /// Validity period
    #[arg(long, default_value = "365d", value_parser = quantity::hours, value_name = "TIME")]
    pub expires: u64,
    #[command(flatten)]
    pub location: CertDirectory,
}

/// Flags of `cert create-client`.
#[derive(Debug, clap::Args)]
pub struct ClientArguments {
    /// Name of the principal
    pub name: String,
    /// Group that the principal belongs to, to which roles can be granted; can be repeated
    #[arg(long = "group", value_name = "NAME")]
    pub groups: Vec<String>,
    /// Validity period
    #[arg(long, default_value = "90d", value_parser = quantity::hours, value_name = "TIME")]
    pub expires: u64,
    #[command(flatten)]
    pub location: CertDirectory,
}

/// Flags of `cert show`.
#[derive(Debug, Parser)]
pub struct ShowArguments {
    /// Certificate files in PEM or DER format
    #[arg(required = true, value_parser = home::path())]
    pub files: Vec<PathBuf>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

impl Command {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Fails if a file cannot be read or written, or already exists.
    pub fn run(self, environment: &Environment) -> anyhow::Result<()> {
        let now_ms = environment.clock.wall_ms();
        match self {
            Command::CreateCa(arguments) => {
                let location = arguments.location;
                let created =
                    Authority::make(&arguments.name, days(arguments.expires)?, now_ms).map_err(usage_error)?;
                location.write("ca", &created)?;
                output::line(format!(
                    "distribute {0}/ca.crt to every node and client; keep {0}/ca.key secret, because anyone who \
                         has it can impersonate any node or client",
                    location.directory.display()
                ))
            }
            Command::CreateNode(arguments) => {
                let flags = arguments.issue(Authority::node, now_ms)?;
                output::line(format!("seachange serve --name {} {flags}", arguments.name))
            }
            Command::CreateGateway(arguments) => {
                let flags = arguments.issue(Authority::gateway, now_ms)?;
                output::line(format!("seachange gateway --to HOST:PORT {flags}"))
            }
            Command::CreateClient(arguments) => {
                let (name, location) = (arguments.name, arguments.location);
                let authority = location.authority(now_ms)?;
                let created = authority.client(&name, &arguments.groups, days(arguments.expires)?);
                location.write(&name, &created.map_err(usage_error)?)?;
                output::line(format!(
                    "seachange status --ca {0}/ca.crt --certificate {0}/{name}.crt",
                    location.directory.display()
                ))
            }
            Command::Show(arguments) => show(&arguments, now_ms),
        }
    }
}

type Issue = fn(&Authority, &str, &[String], u32) -> Result<Made, credentials::Error>;

impl NodeArguments {
    /// Writes the certificate and key, and returns the command-line flags that use them.
    fn issue(&self, issue: Issue, now_ms: u64) -> anyhow::Result<String> {
        let NodeArguments { name, location, .. } = self;
        if !machine::manifest::is_name(name) {
            let message =
                format!("{name:?} is not a valid node or gateway name: use a-z 0-9 - _, starting with a letter");
            return Err(CliError::usage(message, "").into());
        }
        let loopback = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);
        let hosts = if self.hosts.is_empty() {
            &loopback[..]
        } else {
            &self.hosts
        };
        let created = issue(&location.authority(now_ms)?, name, hosts, days(self.expires)?);
        location.write(name, &created.map_err(usage_error)?)?;
        Ok(format!(
            "--ca {0}/ca.crt --certificate {0}/{name}.crt",
            location.directory.display()
        ))
    }
}

impl CertDirectory {
    fn authority(&self, now_ms: u64) -> Result<Authority, CliError> {
        let path = |file: &str| self.directory.join(file);
        if !path("ca.key").exists() {
            let message = format!("{} does not contain a CA key (ca.key)", self.directory.display());
            let remedy = "Create one with seachange cert create-ca, or specify its --directory.";
            return Err(CliError::usage(message, remedy));
        }
        Authority::open(&path("ca.crt"), &path("ca.key"), now_ms).map_err(usage_error)
    }

    /// Writes a key and a certificate. Existing files are never overwritten, because a lost key cannot be recovered.
    fn write(&self, name: &str, created: &Made) -> anyhow::Result<()> {
        let is_file_name = !name.is_empty() && !name.starts_with('.') && !name.contains(['/', '\\', '\0']);
        if !is_file_name {
            let message = format!("{name:?} is not a valid file name");
            return Err(CliError::usage(message, "Use letters and digits.").into());
        }
        std::fs::create_dir_all(&self.directory)?;
        for (ending, text) in [("key", &created.key), ("crt", &created.certificate)] {
            let path = self.directory.join(format!("{name}.{ending}"));
            create(&path, text)?;
        }
        Ok(())
    }
}

fn create(path: &Path, text: &str) -> anyhow::Result<()> {
    use std::io::Write;
    let opened = std::fs::File::options().write(true).create_new(true).open(path);
    let mut file = opened.map_err(|error| {
        let what = format!("cannot create {}: {error}", path.display());
        CliError::usage(what, "Move the existing file away, or specify another --directory.")
    })?;
    file.write_all(text.as_bytes())?;
    Ok(crate::cli::durable_file::sync(&file, path)?)
}

fn usage_error(error: credentials::Error) -> CliError {
    CliError::usage(error.to_string(), "")
}

fn days(hours: u64) -> Result<u32, CliError> {
    let days = hours.div_ceil(DAY_HOURS);
    let most = credentials::days_max();
    u32::try_from(days)
        .ok()
        .filter(|days| (1..=most).contains(days))
        .ok_or_else(|| CliError::usage(format!("the validity period must be 1 to {most} days, not {days}"), ""))
}

/// A certificate as `cert show --json` prints it.
#[derive(Serialize)]
struct CertificateJson<'a> {
    file: String,
    name: &'a str,
    groups: Vec<&'a str>,
    hosts: &'a [String],
    issuer: &'a str,
    kind: &'a str,
    begins_ms: u64,
    expires_ms: u64,
    fingerprint: &'a str,
}

fn show(arguments: &ShowArguments, now_ms: u64) -> anyhow::Result<()> {
    for file in &arguments.files {
        for certificate in Certificate::all_in(file).map_err(usage_error)? {
            let text = describe(file, &certificate, now_ms);
            output::json_or_line(arguments.json, &to_json(file, &certificate), text)?;
        }
    }
    Ok(())
}

fn to_json<'a>(file: &Path, certificate: &'a Certificate) -> CertificateJson<'a> {
    CertificateJson {
        file: file.display().to_string(),
        name: &certificate.name,
        groups: certificate.groups.iter().map(String::as_str).collect(),
        hosts: &certificate.hosts,
        issuer: &certificate.issuer,
        kind: kind(certificate),
        begins_ms: certificate.begins_ms,
        expires_ms: certificate.expires_ms,
        fingerprint: &certificate.fingerprint,
    }
}

fn kind(certificate: &Certificate) -> &'static str {
    match (certificate.is_authority, certificate.is_servers) {
        (true, _) => "authority",
        (false, true) if certificate.is_in_nodes_group() => "node",
        (false, true) => "server",
        (false, false) => "client",
    }
}

fn describe(file: &Path, certificate: &Certificate, now_ms: u64) -> String {
    let left = certificate.expires_ms.saturating_sub(now_ms);
    let until = output::date(certificate.expires_ms);
    let validity = match left / DAY_MS {
        _ if now_ms < certificate.begins_ms => format!("not valid before {}", output::date(certificate.begins_ms)),
        _ if left == 0 => format!("EXPIRED on {until}: create a new one"),
        days if days < EXPIRES_SOON_DAYS => format!("expires on {until}, in {days} days: create a new one soon"),
        _ => format!("valid until {until}"),
    };
    let mut rows = vec![
        ("file", file.display().to_string()),
        ("for", format!("{} ({})", certificate.name, kind(certificate))),
        ("issued by", certificate.issuer.clone()),
        ("", validity),
    ];
    if !certificate.hosts.is_empty() {
        rows.push(("hosts", certificate.hosts.join(", ")));
    }
    rows.extend(certificate.spiffe_id.clone().map(|id| ("SPIFFE ID", id)));
    if !certificate.groups.is_empty() {
        let groups: Vec<&str> = certificate.groups.iter().map(String::as_str).collect();
        rows.push(("groups", groups.join(", ")));
    }
    rows.push(("SHA-256", certificate.fingerprint.clone()));
    output::fields(rows)
}
