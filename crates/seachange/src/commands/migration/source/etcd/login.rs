//! The credentials of an etcd user.

use std::net::IpAddr;

use super::super::super::StartArguments;
use crate::cli::exit::CliError;

const USER_VARIABLE: &str = "SEACHANGE_ETCD_USER";
const PASSWORD_VARIABLE: &str = "SEACHANGE_ETCD_PASSWORD";

/// A user name and password. The type has no `Debug`, so that the password cannot be logged.
pub(super) struct Login {
    pub user: String,
    pub password: String,
}

impl Login {
    /// Reads the credentials for the etcd at `address` from the flags and the environment, if there are any.
    pub fn of(arguments: &StartArguments, address: &str) -> Result<Option<Login>, CliError> {
        let flags = &arguments.import;
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let user = flags.etcd_user.clone().or_else(|| variable(USER_VARIABLE));
        let password = match &flags.etcd_password_file {
            Some(path) => {
                let text = credentials::read_text(path).map_err(|error| CliError::usage(error.to_string(), ""))?;
                Some(text.trim_end_matches(['\r', '\n']).to_owned())
            }
            None => variable(PASSWORD_VARIABLE),
        };
        let (user, password) = match (user, password) {
            (None, None) => return Ok(None),
            (Some(user), Some(password)) => (user, password),
            (Some(_), None) => {
                let remedy = format!("Specify --etcd-password-file, or set {PASSWORD_VARIABLE}.");
                return Err(CliError::usage("the etcd user has no password", remedy));
            }
            (None, Some(_)) => {
                let remedy = format!("Specify --etcd-user, or set {USER_VARIABLE}.");
                return Err(CliError::usage("the etcd password has no user", remedy));
            }
        };
        if !arguments.etcd.are_set() && !flags.etcd_allow_plaintext && !is_loopback(address) {
            let remedy = "Specify etcd's certificate authority with --etcd-ca. If etcd does not use TLS and you trust \
                          the network, add --etcd-allow-plaintext.";
            return Err(CliError::usage(
                "a password requires TLS unless etcd is on this machine",
                remedy,
            ));
        }
        Ok(Some(Login { user, password }))
    }
}

fn is_loopback(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || ip.is_ok_and(|ip| ip.to_canonical().is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_machine_is_loopback() {
        assert!(
            ["127.0.0.1:2379", "[::1]:2379", "localhost:2379"]
                .into_iter()
                .all(is_loopback)
        );
        assert!(
            !["192.0.2.1:2379", "localhost.example:2379"]
                .into_iter()
                .any(is_loopback)
        );
    }
}
