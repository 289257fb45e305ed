//! Settings for accepting JWTs from an identity provider.

use std::path::PathBuf;

use credentials::JwtRules;

use super::file::ConfigFile;
use super::{Error, flag_or_file, home};

/// The JWT settings as command-line flags.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct JwtFlags {
    /// Public keys of the identity provider, as a JWK set or PEM file; enables authentication with JWTs
    #[arg(long, env = "SEACHANGE_JWT_KEYS", value_name = "FILE", value_parser = home::path())]
    pub jwt_keys: Option<PathBuf>,
    /// Required issuer of JWTs (iss)
    #[arg(long, env = "SEACHANGE_JWT_ISSUER", value_name = "URL")]
    pub jwt_issuer: Option<String>,
    /// Required audience of JWTs (aud)
    #[arg(long, env = "SEACHANGE_JWT_AUDIENCE", value_name = "NAME")]
    pub jwt_audience: Option<String>,
    /// JWT claim that contains the principal [default: sub]
    #[arg(long, env = "SEACHANGE_JWT_PRINCIPAL", value_name = "CLAIM")]
    pub jwt_principal: Option<String>,
    /// JWT claim that lists the principal's groups; use dots for a nested claim [default: groups]
    #[arg(long, env = "SEACHANGE_JWT_GROUPS", value_name = "CLAIM")]
    pub jwt_groups: Option<String>,
}

pub(super) fn merge(flags: &JwtFlags, file: &ConfigFile) -> Result<Option<JwtRules>, Error> {
    let mut keys = [&flags.jwt_keys, &file.jwt_keys].into_iter().flatten();
    let keys = keys
        .find(|path| !path.as_os_str().is_empty())
        .cloned()
        .map(home::expanded);
    let issuer = flag_or_file(&flags.jwt_issuer, &file.jwt_issuer);
    let audience = flag_or_file(&flags.jwt_audience, &file.jwt_audience);
    let claim = |flag, file, default: &str| flag_or_file(flag, file).unwrap_or(default).to_owned();
    match (keys, issuer, audience) {
        (None, None, None) => Ok(None),
        (Some(keys), Some(issuer), Some(audience)) => Ok(Some(JwtRules {
            keys,
            issuer: issuer.to_owned(),
            audience: audience.to_owned(),
            principal: claim(&flags.jwt_principal, &file.jwt_principal, "sub"),
            groups: claim(&flags.jwt_groups, &file.jwt_groups, "groups"),
        })),
        _ => Err(Error::HalfJwt),
    }
}
