//! Settings that decide how an empty node founds or joins a cluster.

use super::setting::{self, Source as _, settings, value};
use super::{Address, Config, Error, ServeFlags, Settings, file, kind};

settings! {
    /// The settings of [`Founding`] as flags.
    flags FoundingFlags;
    /// Settings that decide how an empty node founds or joins a cluster.
    config Founding;
    settings {
        /// Found a cluster if every address in --join belongs to an empty node
        bootstrap: Switch.default_value("false") => bootstrap: bool = value;
        /// If the data directory belongs to a removed member, set its data aside and join as a new member
        reuse_removed: Switch.default_value("false") => reuse_removed: bool = value;
        /// Join as a standby in --zone: a learner that becomes a voter only in a switchover or a promotion
        standby: Switch.default_value("false") => standby: bool = value;
        /// If a promotion of the standbys has superseded the data directory, set its data aside, export the lost commands,
        /// and join as a standby
        rejoin: Switch.default_value("false") => rejoin: bool = value;
    }
    derived {
        /// The addresses of `--join` after the first. The released [`Config::join`] can hold only one.
        further_addresses: Vec<Address> = Vec::new();
    }
}

impl Founding {
    /// Returns all addresses of `--join`.
    pub(crate) fn join_addresses(&self, config: &Config) -> Vec<String> {
        let addresses = config.join.iter().chain(&self.further_addresses);
        addresses.map(ToString::to_string).collect()
    }

    /// Returns a flag that is set although it requires `--join`, which is not.
    pub fn flag_without_join(&self, config: &Config) -> Option<&'static str> {
        let flags = [
            ("--bootstrap", self.bootstrap),
            ("--reuse-removed", self.reuse_removed),
            ("--standby", self.standby),
        ];
        let (flag, _) = flags.into_iter().find(|(_, is_set)| *is_set && config.join.is_none())?;
        Some(flag)
    }
}

/// Resolves the settings, and divides the list in `--join` between [`Config`] and [`Founding`].
pub(super) fn resolve_with_join_list(mut flags: ServeFlags) -> Result<Settings, Error> {
    let list = flags.base.join.take();
    let mut settings = flags.resolve()?;
    // An empty item is an error: skipping one that an unset variable left behind would shorten the list of founders.
    let items = list.iter().flat_map(|list| list.split(','));
    let parse = |item: &str| {
        item.trim()
            .parse()
            .map_err(|error| Error::Address { flag: "join", error })
    };
    let mut addresses = items.map(parse).collect::<Result<Vec<Address>, Error>>()?.into_iter();
    settings.config.join = addresses.next();
    settings.options.founding.further_addresses = addresses.collect();
    Ok(settings)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(text: &str) -> Result<Settings, Error> {
        resolve_with_join_list(ServeFlags::default().or(&file::parse_all(text).unwrap()))
    }

    #[test]
    fn join_accepts_a_list_or_an_array() {
        for text in ["join = 'a:1, b:2,[::1]:3'", "join = ['a:1', 'b:2', '[::1]:3']"] {
            let Settings { config, options } = load(text).unwrap();
            assert_eq!(options.founding.join_addresses(&config), ["a:1", "b:2", "[::1]:3"]);
            assert_eq!(config.join, "a:1".parse().ok());
        }
        assert_eq!(load("join = []").unwrap().config.join, None);
    }

    #[test]
    fn invalid_list_item_is_rejected() {
        for text in [
            "join = 'a:1,b'",
            "join = 'a:1,,b:2'",
            "join = ','",
            "join = ['a:1', '']",
        ] {
            assert!(matches!(load(text), Err(Error::Address { flag: "join", .. })), "{text}");
        }
        assert!(file::parse_all("join = [1]").is_err());
    }

    #[test]
    fn switches_require_join() {
        let missing = |text| {
            load(text)
                .map(|it| it.options.founding.flag_without_join(&it.config))
                .unwrap()
        };
        assert_eq!(missing("bootstrap = true"), Some("--bootstrap"));
        assert_eq!(missing("reuse_removed = true"), Some("--reuse-removed"));
        assert_eq!(missing("bootstrap = true\njoin = 'a:1'"), None);
    }
}
