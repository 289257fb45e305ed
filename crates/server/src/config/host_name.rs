//! Derives a node's name and advertised addresses from `--host-name`, so that several machines can share one
//! configuration file.

use std::net::Ipv4Addr;

use super::{Address, ServeFlags};

/// Fills in the name and the advertised addresses that are not configured. An address that is not a wildcard can be
/// advertised as it is, so it is left alone.
pub(super) fn with_defaults(mut all: ServeFlags) -> ServeFlags {
    let Some(host) = &all.host_name else { return all };
    let flags = &mut all.base;
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    flags.name.get_or_insert_with(|| node_name(&host));
    for (listening, advertised) in [
        (&flags.http, &mut flags.advertise_http),
        (&flags.peer, &mut flags.advertise_peer),
        (&flags.kafka, &mut flags.advertise_kafka),
    ] {
        // An invalid address is reported when the settings are resolved.
        let address = listening.as_ref().and_then(|address| address.parse::<Address>().ok());
        if let Some(address) = address.filter(Address::is_unspecified) {
            advertised.get_or_insert_with(|| format!("{host}:{}", address.port()));
        }
    }
    all
}

/// Returns the first label of a host name, with a prefix if it does not start with a letter as node names must.
fn node_name(host: &str) -> String {
    // The first label of an IP address is the same on neighboring machines.
    let label = match host.parse::<Ipv4Addr>() {
        Ok(_) => host.replace('.', "-"),
        Err(_) => host.split_once('.').map_or(host, |(label, _)| label).to_owned(),
    };
    if label.starts_with(|first: char| first.is_ascii_lowercase()) {
        label
    } else {
        format!("node-{label}")
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::super::{Config, ServeFlags, Settings};

    fn load_file(host: &str, path: &Path) -> Config {
        let mut flags = ServeFlags {
            host_name: Some(host.to_owned()),
            ..ServeFlags::default()
        };
        flags.base.config = Some(path.to_owned());
        Settings::load(&flags).unwrap().config
    }

    /// Returns the name, and the advertised HTTP, peer and Kafka addresses.
    fn identity(host: &str, text: &str) -> String {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), format!("insecure_network = true\n{text}")).unwrap();
        let config = load_file(host, file.path());
        let advertised = [config.advertise_http, config.advertise_peer, config.advertise_kafka];
        let advertised = advertised.map(|address| address.map_or("-".to_owned(), |address| address.to_string()));
        format!("{} {}", config.name, advertised.join(" "))
    }

    #[test]
    fn only_wildcard_addresses_advertise_the_host() {
        let wildcards = "http = '0.0.0.0:80'\npeer = '[::]:81'\nkafka = '0.0.0.0:82'";
        assert_eq!(
            identity("b.example", wildcards),
            "b b.example:80 b.example:81 b.example:82"
        );
        assert_eq!(identity("b.example", "http = '192.0.2.1:80'"), "b - - -");
    }

    #[test]
    fn file_overrides_the_host_name() {
        let file = "name = 'x'\nhttp = '0.0.0.0:80'\nadvertise_http = 'x.example:443'";
        assert_eq!(identity("b.example", file), "x x.example:443 - -");
    }

    #[test]
    fn host_names_become_valid_node_names() {
        for (host, name) in [
            ("DB-1.Example.", "db-1"),
            ("4f1c09", "node-4f1c09"),
            ("192.0.2.1", "node-192-0-2-1"),
        ] {
            assert_eq!(identity(host, ""), format!("{name} - - -"));
        }
    }

    #[test]
    fn packaged_configuration_listens_on_loopback() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/systemd/node.toml");
        let config = load_file("a.example", &path);
        assert!(config.http.is_loopback() && config.peer.is_loopback() && config.named && !config.leaves);
        assert_eq!((config.advertise_http, config.advertise_peer), (None, None));
    }
}
