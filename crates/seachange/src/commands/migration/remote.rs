//! Chooses the credentials for the other side of a migration: another cluster, or etcd.
//!
//! A token is a bearer secret, so it is sent only to the cluster that issued it and to clusters that have taken over
//! from that one. The decision is based on the records of the cluster in `--at`, never on the identity that the other
//! side claims.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::wire::{Code, HandoverRecord, SUCCESSORS_HEADER, ServedBy};
use client::{Admin, HttpRequest, Options};
use credentials::{Plaintext, SecureNetwork, TokenText};
use environment::Environment;
use machine::{Digest, TokenId};

use crate::cli::connection::admin_at;
use crate::cli::credentials::Credentials;
use crate::cli::exit::CliError;
use crate::cli::home;

/// Timeout for asking the cluster in `--at` for its tokens. An estimate does not need that cluster to exist.
const PROBE_TIME_MAX: Duration = Duration::from_secs(2);

/// Flags of commands that also connect to the other cluster.
#[derive(Debug, clap::Args)]
pub struct RemoteFlags {
    /// File with a token for the other cluster, which does not receive this cluster's token
    #[arg(long, value_name = "FILE", value_parser = home::path(), hide_short_help = true)]
    pub from_token_file: Option<PathBuf>,
}

/// TLS flags of an import from etcd.
#[derive(Debug, clap::Args)]
pub struct EtcdFlags {
    /// Certificate of etcd's certificate authority; makes TLS mandatory [default: --ca, if etcd uses TLS]
    #[arg(long, value_name = "FILE", value_parser = home::path(), hide_short_help = true)]
    pub etcd_ca: Option<PathBuf>,
    /// Client certificate for etcd; makes TLS mandatory
    #[arg(long, value_name = "FILE", value_parser = home::path(), hide_short_help = true)]
    pub etcd_certificate: Option<PathBuf>,
    /// Key of that certificate [default: its path, with the extension .key]
    #[arg(long, value_name = "FILE", value_parser = home::path(), requires = "etcd_certificate", hide_short_help = true)]
    pub etcd_certificate_key: Option<PathBuf>,
}

impl EtcdFlags {
    /// Returns whether any of the flags is set.
    pub(super) fn are_set(&self) -> bool {
        self.etcd_ca.is_some() || self.etcd_certificate.is_some()
    }
}

/// A factory for connections to the other side.
pub(super) struct Remote {
    /// The process's environment, without any credentials.
    environment: Environment,
    /// The credentials for the cluster in `--at`.
    credentials: Credentials,
    from_token_file: Option<PathBuf>,
    /// Whether a client was created without the token in `credentials`.
    has_withheld_token: AtomicBool,
}

impl Remote {
    pub fn new(environment: Environment, credentials: &Credentials, flags: Option<&RemoteFlags>) -> Remote {
        Remote {
            environment,
            credentials: credentials.clone(),
            from_token_file: flags.and_then(|flags| flags.from_token_file.clone()),
            has_withheld_token: AtomicBool::new(false),
        }
    }

    /// Returns a client for the source cluster of `start --estimate`. That command sends no token to the cluster in
    /// `at`, so the configured token may belong to the source cluster.
    pub async fn estimated_cluster(&self, at: &[String], addresses: &[String]) -> anyhow::Result<Admin> {
        if self.from_token_file.is_none()
            && let Some(token) = self.credentials.token(&self.environment)?
            && (lists_all(at, addresses) || self.is_foreign_to(at, &token).await?)
        {
            return self.connect(&self.credentials, addresses);
        }
        self.without_own_token(addresses)
    }

    /// Returns whether the cluster in `at` is known not to accept `token`. To find out, it lists that cluster's tokens
    /// without sending `token`, which is possible if the cluster requires no credentials or if the client certificate
    /// grants the permission.
    async fn is_foreign_to(&self, at: &[String], token: &str) -> anyhow::Result<bool> {
        let Some(token) = TokenText::read(token) else {
            return Ok(false);
        };
        let credentials = Credentials {
            token_file: None,
            without_variable: true,
            ..self.credentials.clone()
        };
        let options = Options::new(at).deadline(PROBE_TIME_MAX);
        let here = Admin::new(credentials.apply_to(self.environment.clone())?, options)?;
        let id = TokenId::of(&Digest(token.hash())).to_string();
        let list = here.tokens().await;
        Ok(list.is_ok_and(|list| list.tokens.iter().all(|known| known.id != id)))
    }

    /// Returns a client for the cluster at `addresses`. That cluster's id is known only if an earlier migration into
    /// `here` has recorded it.
    pub async fn cluster_at(&self, here: &Admin, addresses: &[String]) -> anyhow::Result<Admin> {
        let migrations = here.list_migrations().await?.migrations;
        match migrations.iter().rfind(|earlier| lists_all(&earlier.from, addresses)) {
            Some(earlier) => self.cluster(here, &earlier.cluster, addresses).await,
            None => self.without_own_token(addresses),
        }
    }

    fn without_own_token(&self, addresses: &[String]) -> anyhow::Result<Admin> {
        if self.from_token_file.is_none() && self.credentials.token(&self.environment)?.is_some() {
            self.has_withheld_token.store(true, Ordering::Relaxed);
        }
        let credentials = Credentials {
            token_file: self.from_token_file.clone(),
            without_variable: true,
            ..self.credentials.clone()
        };
        self.connect(&credentials, addresses)
    }

    /// Returns a client for the cluster `id`, whose id was recorded by a migration or takeover of the cluster `here`.
    pub async fn cluster(&self, here: &Admin, id: &str, addresses: &[String]) -> anyhow::Result<Admin> {
        if self.from_token_file.is_none()
            && let Some(token) = self.credentials.token(&self.environment)?
            && Lineage::fetch(here).await?.may_send(&token, id)
        {
            return self.connect(&self.credentials, addresses);
        }
        self.without_own_token(addresses)
    }

    fn connect(&self, credentials: &Credentials, addresses: &[String]) -> anyhow::Result<Admin> {
        Ok(admin_at(addresses, &credentials.apply_to(self.environment.clone())?)?.here())
    }

    /// Returns an environment for etcd, which has neither the cluster's token nor its client certificate.
    pub fn etcd(&self, flags: &EtcdFlags) -> Result<Environment, CliError> {
        let files = Credentials {
            authorities: flags.etcd_ca.clone().or_else(|| self.credentials.authorities.clone()),
            certificate: flags.etcd_certificate.clone(),
            private_key: flags.etcd_certificate_key.clone(),
            ..Credentials::default()
        };
        let tls = files.load_tls(&self.environment)?;
        let plaintext = if flags.are_set() {
            Plaintext::Refused
        } else {
            Plaintext::Accepted
        };
        Ok(SecureNetwork::around(self.environment.clone(), tls, plaintext, None))
    }

    /// Returns an environment that presents `--certificate` to etcd, as release 0.2.0 did, unless etcd has its own TLS
    /// flags. It requires TLS and has no token. Presenting a certificate does not disclose its private key.
    pub fn etcd_fallback(&self, flags: &EtcdFlags) -> Result<Option<Environment>, CliError> {
        if flags.are_set() || self.credentials.certificate.is_none() {
            return Ok(None);
        }
        let tls = self.credentials.load_tls(&self.environment)?;
        Ok(Some(SecureNetwork::around(
            self.environment.clone(),
            tls,
            Plaintext::Refused,
            None,
        )))
    }

    /// Adds a remedy to an error that may have occurred because the token was not sent to the other cluster.
    pub fn advise(&self, mut error: anyhow::Error) -> anyhow::Error {
        if self.has_withheld_token.load(Ordering::Relaxed)
            && let Some(cli_error) = error.downcast_mut::<CliError>()
            && [Code::Unauthenticated.name(), Code::PermissionDenied.name()].contains(&cli_error.code)
        {
            cli_error.remedy = "The token for --at is not sent to the other cluster. Pass a token for that cluster \
                                with --from-token-file."
                .to_owned();
        }
        error
    }
}

/// Returns whether the other cluster rejected a request's credentials.
pub(super) fn is_rejected(error: &client::Error) -> bool {
    matches!(error.code(), Code::Unauthenticated | Code::PermissionDenied)
}

fn lists_all(known: &[String], addresses: &[String]) -> bool {
    addresses.iter().all(|address| known.contains(address))
}

/// The clusters that are related to one cluster by takeovers.
struct Lineage {
    /// The clusters that it has taken over from.
    predecessors: Vec<String>,
    /// The clusters that have taken over from it, now or earlier.
    successors: Vec<String>,
}

impl Lineage {
    async fn fetch(cluster: &Admin) -> Result<Lineage, client::Error> {
        let response = cluster.http().send(&HttpRequest::get("/v1/handover")).await?;
        let record: HandoverRecord = response.json()?;
        let header = response
            .headers
            .get(SUCCESSORS_HEADER)
            .and_then(|value| value.to_str().ok());
        let listed = header.unwrap_or_default().split_terminator(',').map(str::to_owned);
        // Release 0.2.0 reports only its current successor.
        let current = record.other.filter(|_| record.served_by == ServedBy::Another);
        Ok(Lineage {
            predecessors: record.predecessors,
            successors: listed.chain(current).collect(),
        })
    }

    /// Returns whether a token that this cluster accepts may be sent to the cluster `other`.
    fn may_send(&self, token: &str, other: &str) -> bool {
        let has = |clusters: &[String], id: &str| clusters.iter().any(|known| known == id);
        let issuer = TokenText::read(token).map(|token| format!("{:016x}", token.cluster));
        // A JWT has no issuing cluster. It is treated like a token inherited from a predecessor, because clients used
        // it before the takeover too.
        let is_inherited = issuer.as_ref().is_none_or(|issuer| has(&self.predecessors, issuer));
        issuer.as_deref() == Some(other)
            || has(&self.successors, other)
            || (is_inherited && has(&self.predecessors, other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_follow_takeovers_only() {
        let id = |cluster: u64| format!("{cluster:016x}");
        let token = |cluster: u64| format!("seachange-{}-{}", id(cluster), "0".repeat(64));
        let (oldest, predecessor, own, successor, unrelated) = (1, 2, 3, 4, 5);
        let lineage = Lineage {
            predecessors: vec![id(oldest), id(predecessor)],
            successors: vec![id(successor)],
        };
        for (token, expected) in [
            (token(own), [false, true, false]),
            (token(predecessor), [true, true, false]),
            (token(oldest), [true, true, false]),
            ("a.json.webtoken".to_owned(), [true, true, false]),
        ] {
            let sent = [predecessor, successor, unrelated].map(|other| lineage.may_send(&token, &id(other)));
            assert_eq!(sent, expected, "{token}");
        }
    }
}
