//! The declaration of node settings. One row of [`settings!`] defines a setting's flag, environment variable, file key,
//! help text, default, range and configuration field.

use std::ops::RangeInclusive;

use clap::Arg;
use serde::de::MapAccess;

use super::Error;
use super::file::Key;
use super::kind::Kind;

/// The description of one setting.
#[derive(Debug, Clone, Default)]
pub struct Setting {
    /// The name of the field in the flags struct.
    pub field: &'static str,
    /// The key in the configuration file, from which the names of the flag and the variable are derived.
    pub key: &'static str,
    /// The key in earlier releases. That key, its flag and its variable remain valid.
    pub former_key: Option<&'static str>,
    pub value_name: &'static str,
    pub help: &'static str,
    /// The default value, in the syntax of the flag.
    pub default: Option<&'static str>,
    /// A description of the behavior if there is neither a value nor a default.
    pub if_unset: Option<&'static str>,
    /// The valid values of a number, or the valid lengths of a string in bytes.
    pub range: Option<RangeInclusive<u64>>,
    pub is_flag_only: bool,
}

impl Setting {
    pub(super) fn new<K: Kind>(field: &'static str, help: &'static str) -> Setting {
        Setting {
            field,
            key: field,
            value_name: K::VALUE_NAME,
            help: help.trim_start(),
            ..Default::default()
        }
    }

    /// Sets a key that differs from the field's name.
    pub fn key(self, key: &'static str) -> Setting {
        Setting { key, ..self }
    }

    /// Sets a new key, and keeps the previous one as a hidden alias.
    pub fn renamed(mut self, key: &'static str) -> Setting {
        self.former_key = Some(self.key);
        self.key(key)
    }

    pub fn value_name(self, value_name: &'static str) -> Setting {
        Setting { value_name, ..self }
    }

    pub fn default_value(mut self, text: &'static str) -> Setting {
        self.default = Some(text);
        self
    }

    pub fn if_unset(mut self, behavior: &'static str) -> Setting {
        self.if_unset = Some(behavior);
        self
    }

    pub fn range(mut self, range: RangeInclusive<u64>) -> Setting {
        self.range = Some(range);
        self
    }

    /// Excludes the setting from the configuration file.
    pub fn flag_only(mut self) -> Setting {
        self.is_flag_only = true;
        self
    }

    /// Returns the name of the flag, without the leading dashes.
    pub fn flag(&self) -> String {
        flag_of(self.key)
    }

    /// Returns the environment variable to read. The former variable is used only if it alone is set.
    pub fn variable(&self, is_set: impl Fn(&str) -> bool) -> String {
        let name = |key: &str| format!("SEACHANGE_{}", key.to_ascii_uppercase());
        match (name(self.key), self.former_key.map(name)) {
            (current, Some(former)) if !is_set(&current) && is_set(&former) => former,
            (current, _) => current,
        }
    }

    /// Returns the command-line argument. It has no clap default, which would override the configuration file.
    pub(super) fn argument<K: Kind>(&self) -> Arg {
        let help = match self.default.or(self.if_unset) {
            Some(default) => format!("{} [default: {default}]", self.help),
            None => self.help.to_owned(),
        };
        let variable = self.variable(|name| std::env::var_os(name).is_some_and(|value| !value.is_empty()));
        let argument = Arg::new(self.field).long(self.flag()).env(variable);
        let argument = argument.aliases(self.former_key.map(flag_of));
        K::with_parser(argument.value_name(self.value_name).help(help))
    }

    /// Applies the default and checks the range.
    pub(super) fn resolve<K: Kind>(&self, configured: Option<K::Value>) -> Result<Resolved<K::Value>, Error> {
        let resolved = Resolved {
            key: self.key,
            is_configured: configured.is_some(),
            value: configured.or_else(|| K::parse(self.default?)),
        };
        match (resolved.value.as_ref().and_then(K::magnitude), &self.range) {
            (Some(value), Some(range)) if !range.contains(&value) => {
                let (flag, min, max) = (resolved.flag_for_error(), *range.start(), *range.end());
                Err(Error::Limit { flag, value, min, max })
            }
            _ => Ok(resolved),
        }
    }
}

fn flag_of(key: &str) -> String {
    key.replace('_', "-")
}

/// A setting's effective value, before it is converted to the type of its configuration field.
pub(crate) struct Resolved<V> {
    key: &'static str,
    pub value: Option<V>,
    /// Whether the value comes from a flag, a variable or the file.
    pub is_configured: bool,
}

impl<V> Resolved<V> {
    /// Returns the name of the flag. It leaks the name, because the released [`Error`] requires a static string.
    pub fn flag_for_error(&self) -> &'static str {
        flag_of(self.key).leak()
    }
}

/// Returns the value, or the type's default if the setting is unset and declares no default.
pub(super) fn value<V: Clone + Default>(setting: &Resolved<V>) -> Result<V, Error> {
    Ok(setting.value.clone().unwrap_or_default())
}

/// Returns the value, or `None` if the setting is unset.
pub(super) fn optional<V: Clone>(setting: &Resolved<V>) -> Result<Option<V>, Error> {
    Ok(setting.value.clone())
}

/// The unvalidated values of a group of settings, from one source. [`settings!`] implements this trait.
pub(super) trait Source: Default {
    /// The validated configuration.
    type Config;

    /// Returns the settings of this group and of its nested groups.
    fn settings() -> Vec<Setting>;

    /// Reads the value of `key` from the configuration file. Does nothing if the key belongs to another group.
    fn read<'de, A: MapAccess<'de>>(&mut self, key: Key, table: &mut A) -> Result<(), A::Error>;

    /// Fills in the settings that are unset or empty from a source of lower precedence.
    fn or(&self, fallback: &Self) -> Self;

    /// Applies the defaults, validates the values, and converts them.
    fn resolve(self) -> Result<Self::Config, Error>;
}

/// Declares a group of settings, and defines its flags struct and its configuration struct.
///
/// ```text
/// /// Help text
/// flag_field: Kind.option(..).option(..) => config_field: Type = conversion;
/// ```
///
/// The options are methods of [`Setting`], and a conversion is a function such as [`value`]. A row without `=>` defines
/// no configuration field. The optional `derived` block defines fields that combine several settings: its
/// expressions see each row as a [`Resolved`] value, and each `nested` group as its configuration.
macro_rules! settings {
    (
        $(#[$flags_doc:meta])* flags $flags:ident;
        $(#[$config_doc:meta])* config $config:ident;
        settings {$(
            $(#[doc = $help:literal])+
            $field:ident: $kind:ident $(.$option:ident($($argument:expr)?))*
            $(=> $target:ident: $type:ty = $convert:path)?;
        )*}
        $(nested { $($nested:ident: $nested_flags:ident;)* })?
        $(derived { $($(#[$derived_doc:meta])* $derived:ident: $derived_type:ty = $derive:expr;)* })?
    ) => {
        $(#[$flags_doc])*
        #[derive(Debug, Clone, Default)]
        pub struct $flags {
            $($(#[doc = $help])+ pub $field: Option<<kind::$kind as kind::Kind>::Value>,)*
            $($(pub $nested: $nested_flags,)*)?
        }

        $(#[$config_doc])*
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub struct $config {
            $($(
                #[doc = concat!("See [`", stringify!($flags), "::", stringify!($field), "`].")]
                pub $target: $type,
            )?)*
            $($($(#[$derived_doc])* pub $derived: $derived_type,)*)?
        }

        impl $flags {
            $(fn $field() -> setting::Setting {
                setting::Setting::new::<kind::$kind>(stringify!($field), concat!($($help),+))$(.$option($($argument)?))*
            })*
        }

        impl setting::Source for $flags {
            type Config = $config;

            fn settings() -> Vec<setting::Setting> {
                [vec![$(Self::$field()),*] $($(, <$nested_flags as setting::Source>::settings())*)?].concat()
            }

            fn read<'de, A: serde::de::MapAccess<'de>>(&mut self, key: file::Key, table: &mut A) -> Result<(), A::Error> {
                $(if key.field == stringify!($field) {
                    key.read::<kind::$kind, A>(table, &mut self.$field)?;
                })*
                $($(setting::Source::read(&mut self.$nested, key, table)?;)*)?
                Ok(())
            }

            fn or(&self, fallback: &Self) -> Self {
                Self {
                    $($field: kind::first_set::<kind::$kind>([&self.$field, &fallback.$field]),)*
                    $($($nested: setting::Source::or(&self.$nested, &fallback.$nested),)*)?
                }
            }

            #[allow(unused_variables, reason = "a setting need not have a configuration field")]
            fn resolve(self) -> Result<$config, Error> {
                $(let $field = Self::$field().resolve::<kind::$kind>(self.$field)?;)*
                $($(let $nested = setting::Source::resolve(self.$nested)?;)*)?
                Ok($config {
                    $($($target: $convert(&$field)?,)?)*
                    $($($derived: $derive,)*)?
                })
            }
        }

        impl clap::Args for $flags {
            fn augment_args(mut command: clap::Command) -> clap::Command {
                $(command = command.arg(Self::$field().argument::<kind::$kind>());)*
                $($(command = <$nested_flags as clap::Args>::augment_args(command);)*)?
                command
            }

            fn augment_args_for_update(command: clap::Command) -> clap::Command {
                <Self as clap::Args>::augment_args(command)
            }
        }

        impl clap::FromArgMatches for $flags {
            fn from_arg_matches(matches: &clap::ArgMatches) -> Result<Self, clap::Error> {
                Ok(Self {
                    $($field: matches.get_one::<<kind::$kind as kind::Kind>::Value>(stringify!($field)).cloned(),)*
                    $($($nested: clap::FromArgMatches::from_arg_matches(matches)?,)*)?
                })
            }

            fn update_from_arg_matches(&mut self, matches: &clap::ArgMatches) -> Result<(), clap::Error> {
                *self = setting::Source::or(&<Self as clap::FromArgMatches>::from_arg_matches(matches)?, self);
                Ok(())
            }
        }
    };
}
pub(super) use settings;
