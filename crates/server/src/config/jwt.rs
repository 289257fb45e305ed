//! Settings for accepting JWTs from an identity provider.

use std::path::PathBuf;

use credentials::JwtRules;

use super::setting::{self, optional, settings, value};
use super::{Error, file, kind};

settings! {
    /// The JWT settings as command-line flags.
    flags JwtFlags;
    /// The JWT settings, which may be incomplete.
    config Jwt;
    settings {
        /// Public keys of the identity provider, as a JWKS URL, a JWK set file or a PEM file; enables authentication
        /// with JWTs
        jwt_keys: File.value_name("FILE_OR_URL") => keys: Option<PathBuf> = optional;
        /// Required issuer of JWTs (iss)
        jwt_issuer: Text.value_name("URL") => issuer: Option<String> = optional;
        /// Required audience of JWTs (aud)
        jwt_audience: Text => audience: Option<String> = optional;
        /// JWT claim that contains the principal
        jwt_principal: Text.value_name("CLAIM").default_value("sub") => principal: String = value;
        /// JWT claim that lists the principal's groups; use dots or a JSON Pointer for a nested claim
        jwt_groups: Text.value_name("CLAIM").default_value("groups") => groups: String = value;
    }
}

impl Jwt {
    /// Returns the validation rules, or `None` if JWTs are not configured.
    pub(super) fn into_rules(self) -> Result<Option<JwtRules>, Error> {
        match (self.keys, self.issuer, self.audience) {
            (None, None, None) => Ok(None),
            (Some(keys), Some(issuer), Some(audience)) => Ok(Some(JwtRules {
                keys,
                issuer,
                audience,
                principal: self.principal,
                groups: self.groups,
            })),
            _ => Err(Error::HalfJwt),
        }
    }
}
