//! `seachange gateway`.

use std::time::Duration;

use client::wire::Code;
use credentials::{Plaintext, SecureNetwork};
use edge::gateway::{self, GatewayOptions};
use environment::Environment;

use super::serve::start_log;
use crate::cli::connection::{address, explain};
use crate::cli::credentials::Credentials;
use crate::cli::exit::CliError;
use crate::cli::interrupt::Interrupts;
use crate::cli::output;
use crate::server::config::LogLevels;
use crate::server::gateway::PollingLocator;

/// The time that running requests have to complete when the gateway stops.
const DRAIN_MAX: Duration = Duration::from_secs(30);

/// Flags of `gateway`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
\
Example:
  seachange gateway --to source:7070,target:7070 --http 127.0.0.1:7000

With a certificate (seachange cert create-gateway), the gateway uses TLS on both sides. The cluster accepts the identities of clients
with certificates once the gateway's own name has the role gateway: seachange role grant gateway NAME.
The gateway is stateless, so several can run behind a load balancer.
`GET /readyz` reports whether a cluster is serving through it.")]
pub struct Arguments {
    /// HTTP addresses of nodes; if another cluster has taken over from theirs, it is found through them
    #[arg(long, required = true, value_delimiter = ',', value_name = "HOST:PORT[,…]", value_parser = address)]
    pub to: Vec<String>,
    /// Address on which to serve HTTP and the client protocol
    #[arg(long, default_value = "127.0.0.1:7000", value_name = "HOST:PORT")]
    pub http: String,
    /// Allow connections from other machines without TLS
    #[arg(long)]
    pub insecure_network: bool,
    /// Level of the log on standard error: error, warn, info, debug, trace, or per component, such as info,edge=debug
    #[arg(long, env = "SEACHANGE_LOG", default_value = "info", value_name = "LEVEL")]
    pub log: String,
}

impl Arguments {
    /// Runs the gateway until it is stopped.
    ///
    /// # Errors
    /// Fails if no cluster responds, or if the address cannot be bound.
    pub async fn run(self, credentials: &Credentials, environment: Environment) -> anyhow::Result<()> {
        let tls = credentials.load_tls(&environment)?;
        let serves_tls = tls
            .as_ref()
            .is_some_and(|tls| tls.own().is_some_and(|own| own.is_servers));
        let listener = environment.network.bind(&self.http).await;
        let listener = listener.map_err(|error| {
            let what = format!("cannot listen on {}: {error}", self.http);
            CliError::failed(what, "Specify another port with --http.")
        })?;
        let at = listener.local_addr();
        let is_closed = !at.ip().is_loopback() && !self.insecure_network;
        if is_closed && !serves_tls {
            let what = format!(
                "{at} is reachable from other machines, and without TLS anyone on the network can read the forwarded \
                 traffic"
            );
            let remedy = "Give the gateway a certificate (seachange cert create-gateway), listen on loopback, or pass \
                     --insecure-network.";
            return Err(CliError::usage(what, remedy).into());
        }
        // The gateway's own requests use its token. Forwarded requests carry only the client's credentials.
        let plaintext = if self.insecure_network {
            Plaintext::Accepted
        } else {
            Plaintext::Refused
        };
        let own = credentials.with_token(environment.clone(), tls.clone(), plaintext)?;
        let forwarding = SecureNetwork::around(environment.clone(), tls.clone(), plaintext, None);
        let locator = PollingLocator::start(own, self.to).await;
        let locator = locator.map_err(explain_discovery)?;
        start_log(&LogLevels::read(&self.log), false, &environment)?;
        let options = GatewayOptions {
            tls: tls.clone().filter(|_| serves_tls),
            is_strict: is_closed,
            binary: env!("CARGO_PKG_VERSION").to_owned(),
            ..GatewayOptions::default()
        };
        let mut interrupts = Interrupts::listen()?;
        let gateway = gateway::serve(forwarding, listener, locator, options);
        output::line(format!("forwarding requests from {at}"))?;
        interrupts.next().await;
        gateway.drain(DRAIN_MAX).await;
        Ok(())
    }
}

fn explain_discovery(error: client::Error) -> CliError {
    if !matches!(error.code(), Code::Unauthenticated | Code::PermissionDenied) {
        return explain(error);
    }
    CliError {
        remedy: "Start the gateway with its own credential (--certificate or --token-file), and grant that principal a role: \
                 seachange role grant gateway NAME"
            .to_owned(),
        ..explain(error)
    }
}
