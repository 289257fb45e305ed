//! Node configuration. It is merged from flags, environment variables, a file and defaults, in that order of
//! precedence, and validated when it is loaded.

mod address;
mod file;
#[cfg(test)]
mod guide;
/// Expansion of a leading `~` that the shell did not expand.
pub mod home;
mod jwt;
mod limits;
mod log;
mod observe;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::BoolishValueParser;
use credentials::{Files, JwtRules, PeerNames};

pub use address::{Address, InvalidAddress};
use file::ConfigFile;
pub use jwt::JwtFlags;
pub use limits::{Limits, LimitsFlags};
pub use log::LogLevels;
pub use observe::{Observe, ObserveFlags};

use crate::cli::{credentials as signing_in, quantity};

/// The validated configuration of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// The node's human-readable name.
    pub name: String,
    /// The data directory.
    pub data: PathBuf,
    /// Listening address for HTTP and the client protocol. Port 0 selects a free port.
    pub http: Address,
    /// Listening address for the peer protocol. Port 0 selects a free port.
    pub peer: Address,
    /// Listening address for the Kafka protocol, or `None` to disable it.
    pub kafka: Option<Address>,
    /// Address advertised to Kafka clients. Defaults to the listening address.
    pub advertise_kafka: Option<Address>,
    /// Peer address of a member of the cluster to join. If `None`, the node resumes with the cluster in `data`, or
    /// creates a new cluster.
    pub join: Option<Address>,
    /// The node's failure domain: members in one zone may fail together. Empty if not configured.
    pub zone: String,
    /// Whether the node joins as a non-voting learner.
    pub learner: bool,
    /// Whether `name` was configured explicitly.
    pub named: bool,
    /// Whether the node leaves the cluster permanently when it stops.
    pub leaves: bool,
    /// Whether the node may listen on non-loopback addresses without authentication.
    pub insecure_network: bool,
    /// The TLS files with which the node authenticates itself and verifies others. Without a certificate, TLS is
    /// disabled.
    pub tls: Files,
    /// The names that identify a certificate as a node's.
    pub peer_names: PeerNames,
    /// Rules for validating JWTs from an identity provider, or `None` if JWTs are not accepted.
    pub jwt: Option<JwtRules>,
    /// Advertised HTTP address. Defaults to the listening address.
    pub advertise_http: Option<Address>,
    /// Advertised peer address. Defaults to the listening address.
    pub advertise_peer: Option<Address>,
    /// Host names under which local proxies expose the node. Web pages from these hosts may send requests to it.
    pub allowed_hosts: Vec<String>,
    /// Drain delay: the time for which a stopping node reports that it is not ready but continues to serve.
    pub leave: Duration,
    /// Retention period for the node's data after it is removed from the cluster. If `None`, the data is never deleted
    /// automatically.
    pub keep_removed: Option<Duration>,
    /// The log filter.
    pub log: LogLevels,
    /// Whether log lines are JSON objects.
    pub log_json: bool,
    /// Tracing and slow-command logging.
    pub observe: Observe,
    /// Resource and retention limits.
    pub limits: Limits,
}

/// An invalid configuration. Each message says what is wrong, why, and what to do.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The configuration file cannot be read.
    #[error("cannot read the configuration file {}: {error}", path.display())]
    Unreadable {
        /// Path of the file.
        path: PathBuf,
        /// The underlying I/O error.
        error: std::io::Error,
    },
    /// The configuration file is invalid.
    #[error("invalid configuration file {}: {reason}", path.display())]
    File {
        /// Path of the file.
        path: PathBuf,
        /// The parse error and its location.
        reason: String,
    },
    /// The node name is invalid.
    #[error("invalid node name {0:?}: use 1 to 64 characters from a-z 0-9 - _, starting with a letter (--name)")]
    Name(String),
    /// An address is invalid.
    #[error("invalid --{flag}: {error}")]
    Address {
        /// Name of the flag, without the leading dashes.
        flag: &'static str,
        /// The reason why the address is invalid.
        error: InvalidAddress,
    },
    /// Only some of the required JWT settings are given.
    #[error(
        "JWT validation needs the provider's keys, issuer and audience: specify all of --jwt-keys, --jwt-issuer \
             and --jwt-audience, or none of them"
    )]
    HalfJwt,
    /// A non-loopback address is used without TLS or `--insecure-network`.
    #[error(
        "--{flag} {address} is not a loopback address, and without TLS anyone who can reach the port can read \
             and modify all data: configure a certificate (--ca and --certificate; create them with seachange cert), \
             listen on 127.0.0.1, or pass --insecure-network if the network is trusted"
    )]
    BeyondLoopback {
        /// Name of the flag, without the leading dashes.
        flag: &'static str,
        /// The listening address.
        address: Address,
    },
    /// The node listens on a wildcard address, and has no advertised address.
    #[error(
        "--{flag} {address} is a wildcard address, which cannot be advertised to other machines: specify a \
             reachable address with --advertise-{flag} HOST:PORT"
    )]
    NoAdvertisedAddress {
        /// Name of the flag, without the leading dashes.
        flag: &'static str,
        /// The listening address.
        address: Address,
    },
    /// A name in `--allowed-hosts` is invalid.
    #[error(
        "invalid --allowed-hosts: {0:?} is not a host name; specify names without a scheme or port, such as \
         sea.example,localhost"
    )]
    Host(String),
    /// HTTP and the peer protocol use the same address.
    #[error("--http and --peer are both set to {0}: use two different ports")]
    SamePort(Address),
    /// The trace collector's endpoint is invalid or unsupported.
    #[error("invalid --otlp-endpoint: {0}")]
    Endpoint(#[from] edge::InvalidEndpoint),
    /// A numeric setting is out of range.
    #[error("--{flag} {value} is out of range: it must be between {min} and {max}")]
    Limit {
        /// Name of the flag, without the leading dashes.
        flag: &'static str,
        /// The configured value.
        value: u64,
        /// The minimum allowed value.
        min: u64,
        /// The maximum allowed value.
        max: u64,
    },
}

/// The node's settings as command-line flags. Each also has an environment variable, which the flag overrides.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct Flags {
    /// TOML file with the same settings, using underscores in names; flags and environment variables override it
    #[arg(long, env = "SEACHANGE_CONFIG", value_name = "FILE", value_parser = home::path())]
    pub config: Option<PathBuf>,
    /// Node name [default: a]
    #[arg(long, env = "SEACHANGE_NAME")]
    pub name: Option<String>,
    /// Data directory [default: ./seachange-data]
    #[arg(long, env = "SEACHANGE_DATA", value_name = "DIRECTORY", value_parser = home::path())]
    pub data: Option<PathBuf>,
    /// Listening address for HTTP and the client protocol; port 0 selects a free port [default: 127.0.0.1:7070]
    #[arg(long, env = "SEACHANGE_HTTP", value_name = "HOST:PORT")]
    pub http: Option<String>,
    /// Listening address for other nodes; port 0 selects a free port [default: 127.0.0.1:7071]
    #[arg(long, env = "SEACHANGE_PEER", value_name = "HOST:PORT")]
    pub peer: Option<String>,
    /// Listening address for the Kafka protocol, such as 127.0.0.1:9092; port 0 selects a free port [default: disabled]
    #[arg(long, env = "SEACHANGE_KAFKA", value_name = "HOST:PORT")]
    pub kafka: Option<String>,
    /// Peer address of a member of the cluster to join
    #[arg(long, env = "SEACHANGE_JOIN", value_name = "HOST:PORT")]
    pub join: Option<String>,
    /// Failure domain of the node, such as a data centre; members in one zone may fail together
    #[arg(long, env = "SEACHANGE_ZONE", value_name = "NAME")]
    pub zone: Option<String>,
    /// Join as a non-voting learner
    #[arg(long, env = "SEACHANGE_LEARNER", num_args = 0..=1, default_missing_value = "true", value_name = "BOOL", value_parser = BoolishValueParser::new())]
    pub learner: Option<bool>,
    /// Leave the cluster permanently when the node stops
    #[arg(long, env = "SEACHANGE_LEAVE", num_args = 0..=1, default_missing_value = "true", value_name = "BOOL", value_parser = BoolishValueParser::new())]
    pub leave: Option<bool>,
    /// Allow listening on non-loopback addresses without TLS or authentication
    #[arg(long, env = "SEACHANGE_INSECURE_NETWORK", num_args = 0..=1, default_missing_value = "true", value_name = "BOOL", value_parser = BoolishValueParser::new())]
    pub insecure_network: Option<bool>,
    /// CA certificates used to verify members and clients
    #[arg(long = "ca", env = "SEACHANGE_CA", value_name = "FILE", value_parser = home::path())]
    pub authorities: Option<PathBuf>,
    /// Certificate of the node; enables TLS on both ports
    #[arg(long, env = "SEACHANGE_CERTIFICATE", value_name = "FILE", value_parser = home::path())]
    pub certificate: Option<PathBuf>,
    /// Private key of the certificate [default: the certificate's path with the extension .key]
    #[arg(long = "certificate-key", env = "SEACHANGE_CERTIFICATE_KEY", value_name = "FILE", value_parser = home::path())]
    pub private_key: Option<PathBuf>,
    /// Comma-separated certificate names that identify nodes; * is a wildcard [default: certificates in the group
    /// "nodes"]
    #[arg(long, env = "SEACHANGE_PEER_NAMES", value_name = "NAMES")]
    pub peer_names: Option<String>,
    #[command(flatten)]
    pub jwt: JwtFlags,
    /// HTTP address to advertise [default: the listening address]
    #[arg(long, env = "SEACHANGE_ADVERTISE_HTTP", value_name = "HOST:PORT")]
    pub advertise_http: Option<String>,
    /// Peer address to advertise [default: the listening address]
    #[arg(long, env = "SEACHANGE_ADVERTISE_PEER", value_name = "HOST:PORT")]
    pub advertise_peer: Option<String>,
    /// Address to advertise to Kafka clients [default: the listening address]
    #[arg(long, env = "SEACHANGE_ADVERTISE_KAFKA", value_name = "HOST:PORT")]
    pub advertise_kafka: Option<String>,
    /// Comma-separated host names that local proxies forward, and whose web pages may send requests to the node
    #[arg(long, env = "SEACHANGE_ALLOWED_HOSTS", value_name = "HOSTS")]
    pub allowed_hosts: Option<String>,
    /// Seconds for which /readyz fails before the node stops serving, so that load balancers can drain it [default: 0]
    #[arg(long, env = "SEACHANGE_LEAVE_SECONDS", value_name = "SECONDS", value_parser = quantity::seconds)]
    pub leave_seconds: Option<u64>,
    /// Hours to retain the node's data after it is removed from the cluster; the first start after that deletes the
    /// data [default: never delete]
    #[arg(long, env = "SEACHANGE_KEEP_REMOVED_HOURS", value_name = "HOURS", value_parser = quantity::hours)]
    pub keep_removed_hours: Option<u64>,
    /// Level of the log on standard error: error, warn, info, debug, trace, or per component, such as info,node=debug
    /// [default: info]
    #[arg(long, env = "SEACHANGE_LOG", value_name = "LEVEL")]
    pub log: Option<String>,
    /// Write log lines as JSON objects
    #[arg(long, env = "SEACHANGE_LOG_JSON", num_args = 0..=1, default_missing_value = "true", value_name = "BOOL", value_parser = BoolishValueParser::new())]
    pub log_json: Option<bool>,
    #[command(flatten)]
    pub observe: ObserveFlags,
    #[command(flatten)]
    pub limits: LimitsFlags,
}

fn keep_removed(hours: Option<u64>) -> Option<Duration> {
    hours.map(|hours| Duration::from_secs(hours.saturating_mul(3600)))
}

impl Config {
    /// Builds the configuration from the flags and their environment variables, the configuration file, and the
    /// defaults.
    ///
    /// # Errors
    /// Returns the first invalid setting. See [`Error`].
    pub fn load(flags: &Flags) -> Result<Config, Error> {
        let file = match &flags.config {
            Some(path) => read(path)?,
            None => ConfigFile::default(),
        };
        Config::merge(flags, file)
    }

    /// Builds a configuration from the text of a configuration file, without flags.
    #[cfg(test)]
    pub(crate) fn of_text(text: &str) -> Result<Config, String> {
        let file = toml::from_str(text).map_err(|error| error.to_string())?;
        Config::merge(&Flags::default(), file).map_err(|error| error.to_string())
    }

    fn merge(flags: &Flags, file: ConfigFile) -> Result<Config, Error> {
        let observe = Observe::merge(&flags.observe, &file)?;
        let config = Config {
            name: flag_or_file(&flags.name, &file.name)
                .unwrap_or(machine::UNNAMED)
                .to_owned(),
            named: flag_or_file(&flags.name, &file.name).is_some(),
            data: [&flags.data, &file.data]
                .into_iter()
                .flatten()
                .find(|data| !data.as_os_str().is_empty())
                .map_or_else(|| "./seachange-data".into(), |data| home::expanded(data.clone())),
            http: address("http", flag_or_file(&flags.http, &file.http))?.unwrap_or(Address::loopback(7070)),
            peer: address("peer", flag_or_file(&flags.peer, &file.peer))?.unwrap_or(Address::loopback(7071)),
            kafka: address("kafka", flag_or_file(&flags.kafka, &file.kafka))?,
            advertise_kafka: address(
                "advertise-kafka",
                flag_or_file(&flags.advertise_kafka, &file.advertise_kafka),
            )?,
            join: address("join", flag_or_file(&flags.join, &file.join))?,
            zone: flag_or_file(&flags.zone, &file.zone).unwrap_or_default().to_owned(),
            learner: flags.learner.or(file.learner).unwrap_or(false),
            leaves: flags.leave.or(file.leave).unwrap_or(false),
            insecure_network: flags.insecure_network.or(file.insecure_network).unwrap_or(false),
            tls: tls(flags, &file),
            peer_names: PeerNames::read(flag_or_file(&flags.peer_names, &file.peer_names).unwrap_or_default()),
            jwt: jwt::merge(&flags.jwt, &file)?,
            advertise_http: address(
                "advertise-http",
                flag_or_file(&flags.advertise_http, &file.advertise_http),
            )?,
            advertise_peer: address(
                "advertise-peer",
                flag_or_file(&flags.advertise_peer, &file.advertise_peer),
            )?,
            allowed_hosts: hosts(flag_or_file(&flags.allowed_hosts, &file.allowed_hosts))?,
            leave: Duration::from_secs(flags.leave_seconds.or(file.leave_seconds).unwrap_or(0)),
            keep_removed: keep_removed(flags.keep_removed_hours.or(file.keep_removed_hours)),
            log: LogLevels::read(flag_or_file(&flags.log, &file.log).unwrap_or_default()),
            log_json: flags.log_json.or(file.log_json).unwrap_or(false),
            observe,
            limits: Limits::merge(&flags.limits, &file.all_limits())?,
        };
        limits::in_range(
            "zone",
            config.zone.len() as u64,
            0,
            machine::limits::ZONE_BYTES_MAX as u64,
        )?;
        limits::in_range("leave-seconds", config.leave.as_secs(), 0, 3600)?;
        config.check()?;
        Ok(config)
    }

    /// Returns whether the node requires TLS and credentials. This is the case if it listens on a non-loopback address
    /// without `--insecure-network`.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        let is_on_loopback =
            self.http.is_loopback() && self.peer.is_loopback() && self.kafka.iter().all(Address::is_loopback);
        !self.insecure_network && !is_on_loopback
    }

    fn check(&self) -> Result<(), Error> {
        if !machine::apps::manifest::is_name(&self.name) {
            return Err(Error::Name(self.name.clone()));
        }
        let listening = [
            ("http", &self.http, &self.advertise_http),
            ("peer", &self.peer, &self.advertise_peer),
        ];
        let kafka = self
            .kafka
            .iter()
            .map(|address| ("kafka", address, &self.advertise_kafka));
        for (flag, address, advertised) in listening.into_iter().chain(kafka) {
            if !address.is_loopback() && !self.insecure_network && self.tls.certificate.is_none() {
                let address = address.clone();
                return Err(Error::BeyondLoopback { flag, address });
            }
            if address.is_unspecified() && advertised.is_none() {
                let address = address.clone();
                return Err(Error::NoAdvertisedAddress { flag, address });
            }
        }
        if self.http == self.peer && self.http.port() != 0 {
            return Err(Error::SamePort(self.http.clone()));
        }
        Ok(())
    }
}

fn read(path: &Path) -> Result<ConfigFile, Error> {
    let text = std::fs::read_to_string(path).map_err(|error| Error::Unreadable {
        path: path.to_path_buf(),
        error,
    })?;
    // Some editors write a byte order mark at the start of a UTF-8 file.
    toml::from_str(text.strip_prefix('\u{feff}').unwrap_or(&text)).map_err(|error| Error::File {
        path: path.to_path_buf(),
        reason: error.to_string().trim_end().to_owned(),
    })
}

/// Returns the paths of the TLS files. An empty path counts as unset.
fn tls(flags: &Flags, file: &ConfigFile) -> Files {
    let either = |flag: &Option<PathBuf>, file: &Option<PathBuf>| {
        let mut paths = [flag, file].into_iter().flatten();
        let path = paths.find(|path| !path.as_os_str().is_empty());
        path.map(|path| home::expanded(path.clone()))
    };
    signing_in::files(
        &either(&flags.authorities, &file.ca),
        &either(&flags.certificate, &file.certificate),
        &either(&flags.private_key, &file.certificate_key),
    )
}

/// Returns the flag's value, or else the file's. An empty string counts as unset.
fn flag_or_file<'a>(flag: &'a Option<String>, file: &'a Option<String>) -> Option<&'a str> {
    let texts = [flag, file].into_iter().flatten();
    texts.map(|text| text.trim()).find(|text| !text.is_empty())
}

fn address(flag: &'static str, text: Option<&str>) -> Result<Option<Address>, Error> {
    text.map(|text| text.parse::<Address>().map_err(|error| Error::Address { flag, error }))
        .transpose()
}

/// Parses and validates a comma-separated list of host names.
fn hosts(text: Option<&str>) -> Result<Vec<String>, Error> {
    let names = text.unwrap_or_default().split(',').map(str::trim);
    let checked = names.filter(|name| !name.is_empty()).map(|name| {
        if address::is_host_name(name) {
            Ok(name.to_owned())
        } else {
            Err(Error::Host(name.to_owned()))
        }
    });
    checked.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(flags: &Flags, file: &str) -> Result<Config, Error> {
        Config::merge(flags, toml::from_str(file).unwrap())
    }

    #[test]
    fn defaults_listen_on_loopback() {
        let config = load(&Flags::default(), "").unwrap();
        assert_eq!(config.name, "a");
        assert_eq!(config.http.to_string(), "127.0.0.1:7070");
        assert_eq!(config.peer.to_string(), "127.0.0.1:7071");
        assert_eq!(config.data, Path::new("./seachange-data"));
        assert_eq!(config.join, None);
    }

    #[test]
    fn flag_overrides_file_and_file_overrides_default() {
        let flags = Flags {
            name: Some("b".into()),
            ..Flags::default()
        };
        let config = load(
            &flags,
            "name = \"c\"\nhttp = \"127.0.0.1:1\"\n[limits]\ncache_bytes = 16777216",
        )
        .unwrap();
        assert_eq!(config.name, "b");
        assert_eq!(config.http.to_string(), "127.0.0.1:1");
        assert_eq!(config.limits.cache_bytes, 16 << 20);
    }

    #[test]
    fn non_loopback_address_needs_insecure_network() {
        for address in ["0.0.0.0:7070", "192.0.2.1:7070", "[::]:7070", "node.example:7070"] {
            let flags = Flags {
                http: Some(address.into()),
                ..Flags::default()
            };
            let error = load(&flags, "").unwrap_err();
            assert!(matches!(error, Error::BeyondLoopback { flag: "http", .. }), "{error}");
            assert!(error.to_string().contains("--insecure-network"));
        }
        let flags = Flags {
            peer: Some("192.0.2.1:7071".into()),
            insecure_network: Some(true),
            ..Flags::default()
        };
        assert!(load(&flags, "").is_ok());
        for address in ["127.0.0.1:0", "127.1.2.3:9", "localhost:9", "[::1]:9"] {
            let flags = Flags {
                http: Some(address.into()),
                ..Flags::default()
            };
            assert!(load(&flags, "").is_ok(), "{address}");
        }
    }

    #[test]
    fn wildcard_address_needs_advertised_address() {
        let flags = Flags {
            http: Some("0.0.0.0:7070".into()),
            insecure_network: Some(true),
            ..Flags::default()
        };
        assert!(matches!(load(&flags, ""), Err(Error::NoAdvertisedAddress { .. })));
        assert!(load(&flags, "advertise_http = \"node-1.example:7070\"").is_ok());
    }

    #[test]
    fn invalid_setting_error_names_the_flag() {
        let refused = |file: &str| load(&Flags::default(), file).unwrap_err().to_string();
        assert!(refused("name = \"Ä\"").contains("--name"));
        assert!(refused("http = \"7070\"").contains("--http"));
        assert!(refused("join = \"nowhere\"").contains("--join"));
        assert!(refused("http = \"127.0.0.1:7071\"").contains("both"));
        assert!(refused("[limits]\nlog_segment_bytes = 1").contains("--log-segment-bytes"));
        assert!(refused("otlp_endpoint = \"https://a:4318\"").contains("--otlp-endpoint"));
        assert!(refused("slow_command_ms = 0").contains("--slow-command-ms"));
    }

    #[test]
    fn allowed_hosts_accepts_only_host_names() {
        let config = load(&Flags::default(), "allowed_hosts = \"sea.example, localhost,\"").unwrap();
        assert_eq!(config.allowed_hosts, ["sea.example", "localhost"]);
        for refused in ["https://sea.example", "sea.example:443", "a b"] {
            let flags = Flags {
                allowed_hosts: Some(refused.into()),
                ..Flags::default()
            };
            let error = load(&flags, "").unwrap_err().to_string();
            assert!(error.contains("--allowed-hosts") && error.contains(refused), "{error}");
        }
    }

    #[test]
    fn every_flag_has_a_file_setting() {
        let command = <Flags as clap::Args>::augment_args(clap::Command::new("serve"));
        let values = |name: &str| match name {
            "http" | "peer" | "advertise_http" | "advertise_peer" | "join" => "\"127.0.0.1:0\"",
            "insecure_network" | "log_json" | "learner" | "leave" => "true",
            "otlp_endpoint" => "\"http://127.0.0.1:4318\"",
            name if name.ends_with("_bytes") => "\"64MiB\"",
            name if name.ends_with("_seconds") || name.ends_with("_hours") => "\"2d\"",
            name if name.ends_with("_ms") => "\"2s\"",
            name if name.ends_with("_entries") || name == "trace_one_in" => "100",
            _ => "\"a\"",
        };
        let mut count = 0;
        for flag in command.get_arguments().filter_map(clap::Arg::get_long) {
            let name = flag.replace('-', "_");
            if name == "config" {
                continue;
            }
            count += 1;
            let text = format!("{name} = {}", values(&name));
            let file = toml::from_str::<ConfigFile>(&text);
            assert!(file.is_ok(), "{text}: {}", file.unwrap_err());
        }
        assert!(count > 15, "{count}");
        let config = load(
            &Flags::default(),
            "cache_bytes = \"64MiB\"\nstream_retain_hours = \"2d\"",
        )
        .unwrap();
        assert_eq!(config.limits.cache_bytes, 64 << 20);
        assert_eq!(config.limits.stream_retain.map(|age| age.as_secs()), Some(48 * 3600));
    }

    #[test]
    fn empty_setting_counts_as_unset() {
        let file =
            "name = \"\"\ndata = \"\"\nhttp = \" \"\njoin = \"\"\nlog = \"\"\notlp_endpoint = \"\"\ncache_bytes = \"\"";
        assert_eq!(
            load(&Flags::default(), file).unwrap(),
            load(&Flags::default(), "").unwrap()
        );
    }

    #[test]
    fn stream_retention_is_unlimited_by_default() {
        let config = load(&Flags::default(), "").unwrap();
        assert_eq!(
            (config.limits.stream_retain_bytes, config.limits.stream_retain),
            (None, None)
        );
        let file = "[limits]\nstream_retain_bytes = 1000\nstream_retain_hours = 48";
        let config = load(&Flags::default(), file).unwrap();
        assert_eq!(config.limits.stream_retain_bytes, Some(1000));
        assert_eq!(config.limits.stream_retain.map(|age| age.as_secs()), Some(48 * 3600));
        let mut flags = Flags::default();
        flags.limits.stream_retain_bytes = Some(0);
        let config = load(&flags, file).unwrap();
        assert_eq!(config.limits.stream_retain_bytes, None, "0 means unlimited");
        flags.limits.stream_retain_hours = Some(u64::MAX);
        let refused = load(&flags, "").unwrap_err().to_string();
        assert!(refused.contains("--stream-retain-hours"), "{refused}");
    }

    #[test]
    fn unknown_setting_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("node.toml");
        std::fs::write(&path, "nmae = \"a\"").unwrap();
        let flags = Flags {
            config: Some(path),
            ..Flags::default()
        };
        assert!(Config::load(&flags).unwrap_err().to_string().contains("nmae"));
        let flags = Flags {
            config: Some(directory.path().join("none.toml")),
            ..Flags::default()
        };
        assert!(matches!(Config::load(&flags), Err(Error::Unreadable { .. })));
    }

    #[test]
    fn size_limits_are_enforced() {
        type Set = fn(&mut LimitsFlags, u64);
        type Get = fn(&Limits) -> u64;
        let all: [(&str, u64, u64, Set, Get); 7] = [
            (
                "--log-segment-bytes",
                8 << 20,
                1 << 30,
                |flags, value| flags.log_segment_bytes = Some(value),
                |limits| limits.log_segment_bytes,
            ),
            (
                "--cache-bytes",
                8 << 20,
                1 << 40,
                |flags, value| flags.cache_bytes = Some(value),
                |limits| limits.cache_bytes,
            ),
            (
                "--snapshot-log-bytes",
                1 << 10,
                1 << 40,
                |flags, value| flags.snapshot_log_bytes = Some(value),
                |limits| limits.snapshot_log_bytes,
            ),
            (
                "--log-keep-entries",
                0,
                1 << 40,
                |flags, value| flags.log_keep_entries = Some(value),
                |limits| limits.log_keep_entries,
            ),
            (
                "--replay-keep-bytes",
                0,
                1 << 40,
                |flags, value| flags.replay_keep_bytes = Some(value),
                |limits| limits.replay_keep_bytes,
            ),
            (
                "--scan-seconds",
                1,
                366 * 24 * 3600,
                |flags, value| flags.scan_seconds = Some(value),
                |limits| limits.scan_seconds,
            ),
            (
                "--disk-reserve-bytes",
                16 << 20,
                1 << 40,
                |flags, value| flags.disk_reserve_bytes = Some(value),
                |limits| limits.disk_reserve_bytes,
            ),
        ];
        for (named, least, most, set, get) in all {
            let asked = |value: u64| {
                let mut flags = Flags::default();
                set(&mut flags.limits, value);
                load(&flags, "").map(|config| get(&config.limits))
            };
            assert_eq!((asked(least).unwrap(), asked(most).unwrap()), (least, most), "{named}");
            for past in [least.checked_sub(1), Some(most + 1)].into_iter().flatten() {
                let refused = asked(past).unwrap_err().to_string();
                assert!(refused.contains(named) && refused.contains("it may be"), "{refused}");
            }
        }
        // The log must support the largest segment size that can be configured.
        const { assert!(1 << 30 <= store::limits::LOG_SEGMENT_BYTES_MAX) };
    }
}
