//! How a node is to be run: one struct, checked when it is loaded, from flags, environment, file and defaults, in this
//! order.

mod address;
mod file;
#[cfg(test)]
mod guide;
/// Paths whose `~` the shell has left alone.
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

use crate::{quantity, signing_in};

/// What `serve` runs, checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// The node's name, for people.
    pub name: String,
    /// Where everything of the node lies.
    pub data: PathBuf,
    /// Where HTTP and the client protocol are served; port 0 picks a free one.
    pub http: Address,
    /// Where the peer protocol is served; port 0 picks a free one.
    pub peer: Address,
    /// Where Kafka's protocol is served; none: it is not.
    pub kafka: Option<Address>,
    /// What Kafka's clients are told as that address; none: the address it listens at.
    pub advertise_kafka: Option<Address>,
    /// The peer address of a member of the cluster to join; none: go on with the cluster in `data`, or found one.
    pub join: Option<Address>,
    /// Where the node stands: members of one zone may fail together. Empty: nobody has said.
    pub zone: String,
    /// Whether it joins to follow without a vote.
    pub learner: bool,
    /// Whether it was given its name.
    pub named: bool,
    /// Whether it leaves the cluster for good when it stops.
    pub leaves: bool,
    /// Whether listening beyond loopback is allowed although nobody is authenticated.
    pub insecure_network: bool,
    /// By which it says who it is, and knows others; none: it does not speak TLS.
    pub tls: Files,
    /// Which certificates are those of nodes.
    pub peer_names: PeerNames,
    /// Tokens of an identity provider by which others say who they are; none: those are not taken.
    pub jwt: Option<JwtRules>,
    /// What others are told as the address of HTTP; none: the address it listens at.
    pub advertise_http: Option<Address>,
    /// What others are told as the address of the peer protocol; none: the address it listens at.
    pub advertise_peer: Option<Address>,
    /// Host names under which proxies on this machine show the node, and whose pages may ask it.
    pub allowed_hosts: Vec<String>,
    /// For how long a node that is to stop says that it is not ready, and serves on.
    pub leave: Duration,
    /// For how long its data is kept once it is no member any more; none: until somebody deletes it.
    pub keep_removed: Option<Duration>,
    /// Which log lines are written.
    pub log: LogLevels,
    /// Whether log lines are JSON objects.
    pub log_json: bool,
    /// What is shown of the ways of commands.
    pub observe: Observe,
    /// Sizes.
    pub limits: Limits,
}

/// Why a configuration is refused. Each says what is wrong, why, and what to do.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file cannot be read.
    #[error("cannot read the configuration file {}: {error}", path.display())]
    Unreadable {
        /// Which.
        path: PathBuf,
        /// What the system says.
        error: std::io::Error,
    },
    /// The file is not what it should be.
    #[error("the configuration file {} is refused: {reason}", path.display())]
    File {
        /// Which.
        path: PathBuf,
        /// What, and where.
        reason: String,
    },
    /// The name is none.
    #[error("the node cannot be named {0:?}: use 1 to 64 of a-z 0-9 - _, a letter first (--name)")]
    Name(String),
    /// An address is none.
    #[error("--{flag} is refused: {error}")]
    Address {
        /// Of which setting.
        flag: &'static str,
        /// What is wrong.
        error: InvalidAddress,
    },
    /// Not all that JWTs are checked by is given.
    #[error(
        "a JWT is checked by the provider's keys, its issuer and its audience: give --jwt-keys, --jwt-issuer and --jwt-audience, or none of them"
    )]
    HalfJwt,
    /// Listening beyond loopback without leave.
    #[error(
        "--{flag} {address} would listen beyond this machine, and without TLS whoever reaches the port can read and change \
         everything: give the node a certificate (--ca and --certificate; seachange cert makes them), listen on 127.0.0.1, or say \
         --insecure-network if the network is yours alone"
    )]
    BeyondLoopback {
        /// Which setting.
        flag: &'static str,
        /// The address.
        address: Address,
    },
    /// Others cannot connect to the address that the node listens at.
    #[error(
        "--{flag} {address} stands for every address of this machine, so others cannot be told to connect to it: \
         name the one they reach with --advertise-{flag} HOST:PORT"
    )]
    NoAdvertisedAddress {
        /// Which setting.
        flag: &'static str,
        /// The address.
        address: Address,
    },
    /// A host name is none.
    #[error("--allowed-hosts is refused: {0:?} is no host name; write names alone, as in sea.example,localhost")]
    Host(String),
    /// Both on one port.
    #[error("--http and --peer both name {0}: they are two ports")]
    SamePort(Address),
    /// The collector of traces is none that a node can speak to.
    #[error("--otlp-endpoint is refused: {0}")]
    Endpoint(#[from] edge::InvalidEndpoint),
    /// A size is out of its range.
    #[error("--{flag} {value} is refused: it may be {min} to {max}")]
    Limit {
        /// Which setting.
        flag: &'static str,
        /// What was asked for.
        value: u64,
        /// The least.
        min: u64,
        /// The most.
        max: u64,
    },
}

/// The settings as flags; each is an environment variable too, and a flag goes before its variable.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct Flags {
    /// TOML file with the same settings, names with underscores; flags and variables go before it
    #[arg(long, env = "SEACHANGE_CONFIG", value_name = "FILE", value_parser = home::path())]
    pub config: Option<PathBuf>,
    /// The node's name [default: a]
    #[arg(long, env = "SEACHANGE_NAME")]
    pub name: Option<String>,
    /// Directory of everything the node keeps [default: ./seachange-data]
    #[arg(long, env = "SEACHANGE_DATA", value_name = "DIRECTORY", value_parser = home::path())]
    pub data: Option<PathBuf>,
    /// Where to serve HTTP and the client protocol; port 0 picks a free one [default: 127.0.0.1:7070]
    #[arg(long, env = "SEACHANGE_HTTP", value_name = "HOST:PORT")]
    pub http: Option<String>,
    /// Where to serve the peers; port 0 picks a free one [default: 127.0.0.1:7071]
    #[arg(long, env = "SEACHANGE_PEER", value_name = "HOST:PORT")]
    pub peer: Option<String>,
    /// Where to serve Kafka's protocol, as in 127.0.0.1:9092; port 0 picks a free one [default: nowhere]
    #[arg(long, env = "SEACHANGE_KAFKA", value_name = "HOST:PORT")]
    pub kafka: Option<String>,
    /// Peer address of a member of the cluster to join
    #[arg(long, env = "SEACHANGE_JOIN", value_name = "HOST:PORT")]
    pub join: Option<String>,
    /// Where the node stands, as in a data centre's name: members of one zone may fail together
    #[arg(long, env = "SEACHANGE_ZONE", value_name = "NAME")]
    pub zone: Option<String>,
    /// Join to follow without a vote
    #[arg(long, env = "SEACHANGE_LEARNER", num_args = 0..=1, default_missing_value = "true", value_name = "BOOL", value_parser = BoolishValueParser::new())]
    pub learner: Option<bool>,
    /// Leave the cluster for good when the node stops
    #[arg(long, env = "SEACHANGE_LEAVE", num_args = 0..=1, default_missing_value = "true", value_name = "BOOL", value_parser = BoolishValueParser::new())]
    pub leave: Option<bool>,
    /// Allow listening beyond loopback without TLS, where nobody needs to say who they are
    #[arg(long, env = "SEACHANGE_INSECURE_NETWORK", num_args = 0..=1, default_missing_value = "true", value_name = "BOOL", value_parser = BoolishValueParser::new())]
    pub insecure_network: Option<bool>,
    /// Certificates of the authorities whose certificates are taken, of members and clients
    #[arg(long = "ca", env = "SEACHANGE_CA", value_name = "FILE", value_parser = home::path())]
    pub authorities: Option<PathBuf>,
    /// The node's certificate: it speaks TLS on both ports
    #[arg(long, env = "SEACHANGE_CERTIFICATE", value_name = "FILE", value_parser = home::path())]
    pub certificate: Option<PathBuf>,
    /// Its key [default: beside it, with the ending .key]
    #[arg(long = "certificate-key", env = "SEACHANGE_CERTIFICATE_KEY", value_name = "FILE", value_parser = home::path())]
    pub private_key: Option<PathBuf>,
    /// Names in the certificates of nodes, with commas between them and a star for any part [default: those of the group nodes]
    #[arg(long, env = "SEACHANGE_PEER_NAMES", value_name = "NAMES")]
    pub peer_names: Option<String>,
    /// Tokens of an identity provider.
    #[command(flatten)]
    pub jwt: JwtFlags,
    /// Address of HTTP that others are told [default: where it listens]
    #[arg(long, env = "SEACHANGE_ADVERTISE_HTTP", value_name = "HOST:PORT")]
    pub advertise_http: Option<String>,
    /// Address of the peer protocol that others are told [default: where it listens]
    #[arg(long, env = "SEACHANGE_ADVERTISE_PEER", value_name = "HOST:PORT")]
    pub advertise_peer: Option<String>,
    /// Address that Kafka's clients are told [default: where it listens]
    #[arg(long, env = "SEACHANGE_ADVERTISE_KAFKA", value_name = "HOST:PORT")]
    pub advertise_kafka: Option<String>,
    /// Host names that proxies on this machine pass on, and whose pages may ask the node, with commas between them
    #[arg(long, env = "SEACHANGE_ALLOWED_HOSTS", value_name = "HOSTS")]
    pub allowed_hosts: Option<String>,
    /// Seconds for which /readyz fails before the node stops serving, so that load balancers turn to others first [default: 0]
    #[arg(long, env = "SEACHANGE_LEAVE_SECONDS", value_name = "SECONDS", value_parser = quantity::seconds)]
    pub leave_seconds: Option<u64>,
    /// Hours for which the data of this node is kept once it is no member any more; the first start after that deletes it [default: kept
    /// until somebody deletes it]
    #[arg(long, env = "SEACHANGE_KEEP_REMOVED_HOURS", value_name = "HOURS", value_parser = quantity::hours)]
    pub keep_removed_hours: Option<u64>,
    /// Log lines to write, to standard error: error, warn, info, debug, trace, or by part as in info,node=debug [default: info]
    #[arg(long, env = "SEACHANGE_LOG", value_name = "LEVEL")]
    pub log: Option<String>,
    /// Write log lines as JSON objects
    #[arg(long, env = "SEACHANGE_LOG_JSON", num_args = 0..=1, default_missing_value = "true", value_name = "BOOL", value_parser = BoolishValueParser::new())]
    pub log_json: Option<bool>,
    /// What is shown of the ways of commands.
    #[command(flatten)]
    pub observe: ObserveFlags,
    /// Sizes.
    #[command(flatten)]
    pub limits: LimitsFlags,
}

fn keep_removed(hours: Option<u64>) -> Option<Duration> {
    hours.map(|hours| Duration::from_secs(hours.saturating_mul(3600)))
}

impl Config {
    /// The configuration that flags (with their environment variables), the file they name, and defaults give.
    ///
    /// # Errors
    /// The first thing that cannot be; see [`Error`].
    pub fn load(flags: &Flags) -> Result<Config, Error> {
        let file = match &flags.config {
            Some(path) => read(path)?,
            None => ConfigFile::default(),
        };
        Config::merge(flags, file)
    }

    /// That of a file alone, as its text.
    #[cfg(test)]
    pub(crate) fn of_text(text: &str) -> Result<Config, String> {
        let file = toml::from_str(text).map_err(|error| error.to_string())?;
        Config::merge(&Flags::default(), file).map_err(|error| error.to_string())
    }

    fn merge(flags: &Flags, file: ConfigFile) -> Result<Config, Error> {
        let observe = Observe::merge(&flags.observe, &file)?;
        let config = Config {
            name: said(&flags.name, &file.name).unwrap_or(machine::UNNAMED).to_owned(),
            named: said(&flags.name, &file.name).is_some(),
            data: [&flags.data, &file.data]
                .into_iter()
                .flatten()
                .find(|data| !data.as_os_str().is_empty())
                .map_or_else(|| "./seachange-data".into(), |data| home::expanded(data.clone())),
            http: address("http", said(&flags.http, &file.http))?.unwrap_or(Address::loopback(7070)),
            peer: address("peer", said(&flags.peer, &file.peer))?.unwrap_or(Address::loopback(7071)),
            kafka: address("kafka", said(&flags.kafka, &file.kafka))?,
            advertise_kafka: address("advertise-kafka", said(&flags.advertise_kafka, &file.advertise_kafka))?,
            join: address("join", said(&flags.join, &file.join))?,
            zone: said(&flags.zone, &file.zone).unwrap_or_default().to_owned(),
            learner: flags.learner.or(file.learner).unwrap_or(false),
            leaves: flags.leave.or(file.leave).unwrap_or(false),
            insecure_network: flags.insecure_network.or(file.insecure_network).unwrap_or(false),
            tls: tls(flags, &file),
            peer_names: PeerNames::read(said(&flags.peer_names, &file.peer_names).unwrap_or_default()),
            jwt: jwt::merge(&flags.jwt, &file)?,
            advertise_http: address("advertise-http", said(&flags.advertise_http, &file.advertise_http))?,
            advertise_peer: address("advertise-peer", said(&flags.advertise_peer, &file.advertise_peer))?,
            allowed_hosts: hosts(said(&flags.allowed_hosts, &file.allowed_hosts))?,
            leave: Duration::from_secs(flags.leave_seconds.or(file.leave_seconds).unwrap_or(0)),
            keep_removed: keep_removed(flags.keep_removed_hours.or(file.keep_removed_hours)),
            log: LogLevels::read(said(&flags.log, &file.log).unwrap_or_default()),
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

    /// Whether nobody comes in without TLS and credentials: it listens beyond this machine, and nobody has said that all may.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        let is_on_loopback =
            self.http.is_loopback() && self.peer.is_loopback() && self.kafka.iter().all(Address::is_loopback);
        !self.insecure_network && !is_on_loopback
    }

    fn check(&self) -> Result<(), Error> {
        if !machine::manifest::is_name(&self.name) {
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
    // Some editors put a mark in front of UTF-8.
    toml::from_str(text.strip_prefix('\u{feff}').unwrap_or(&text)).map_err(|error| Error::File {
        path: path.to_path_buf(),
        reason: error.to_string().trim_end().to_owned(),
    })
}

/// The files that TLS takes. An empty name says nothing.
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

/// What the flag says, else the file. An empty text says nothing.
fn said<'a>(flag: &'a Option<String>, file: &'a Option<String>) -> Option<&'a str> {
    let texts = [flag, file].into_iter().flatten();
    texts.map(|text| text.trim()).find(|text| !text.is_empty())
}

fn address(flag: &'static str, text: Option<&str>) -> Result<Option<Address>, Error> {
    text.map(|text| text.parse::<Address>().map_err(|error| Error::Address { flag, error }))
        .transpose()
}

/// Names with commas between them.
fn hosts(text: Option<&str>) -> Result<Vec<String>, Error> {
    let names = text.unwrap_or_default().split(',').map(str::trim);
    let checked = names
        .filter(|name| !name.is_empty())
        .map(|name| match address::is_host_name(name) {
            true => Ok(name.to_owned()),
            false => Err(Error::Host(name.to_owned())),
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
    fn nothing_said_gives_a_node_on_loopback() {
        let config = load(&Flags::default(), "").unwrap();
        assert_eq!(config.name, "a");
        assert_eq!(config.http.to_string(), "127.0.0.1:7070");
        assert_eq!(config.peer.to_string(), "127.0.0.1:7071");
        assert_eq!(config.data, Path::new("./seachange-data"));
        assert_eq!(config.join, None);
    }

    #[test]
    fn a_flag_goes_before_the_file_and_the_file_before_the_default() {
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
    fn listening_beyond_loopback_needs_leave() {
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
    fn an_address_that_nobody_can_connect_to_is_not_advertised() {
        let flags = Flags {
            http: Some("0.0.0.0:7070".into()),
            insecure_network: Some(true),
            ..Flags::default()
        };
        assert!(matches!(load(&flags, ""), Err(Error::NoAdvertisedAddress { .. })));
        assert!(load(&flags, "advertise_http = \"node-1.example:7070\"").is_ok());
    }

    #[test]
    fn what_cannot_be_is_refused_with_its_name() {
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
    fn names_of_proxies_are_names_alone() {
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
    fn every_flag_is_a_setting_of_the_file() {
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
    fn an_empty_setting_says_nothing() {
        let file =
            "name = \"\"\ndata = \"\"\nhttp = \" \"\njoin = \"\"\nlog = \"\"\notlp_endpoint = \"\"\ncache_bytes = \"\"";
        assert_eq!(
            load(&Flags::default(), file).unwrap(),
            load(&Flags::default(), "").unwrap()
        );
    }

    #[test]
    fn streams_are_kept_whole_unless_a_limit_is_set_and_not_taken_back() {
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
        assert_eq!(config.limits.stream_retain_bytes, None, "0 keeps all");
        flags.limits.stream_retain_hours = Some(u64::MAX);
        let refused = load(&flags, "").unwrap_err().to_string();
        assert!(refused.contains("--stream-retain-hours"), "{refused}");
    }

    #[test]
    fn a_setting_that_does_not_exist_is_refused() {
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
    fn sizes_are_within_their_limits() {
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
        // What an operator may choose, the log takes.
        const { assert!(1 << 30 <= store::limits::LOG_SEGMENT_BYTES_MAX) };
    }
}
