//! How the client commands find a cluster, and what they say when it gives no answer.

use std::time::Duration;

use client::wire::{Code, Health, Member, Status};
use client::{Admin, Client, HttpRequest};
use environment::Environment;
use futures::FutureExt;

use crate::exit::{Exit, Stopped};
use crate::quantity::seconds_within;

/// Flags of every client command.
#[derive(Debug, Clone, clap::Args)]
pub struct ClusterFlags {
    /// HTTP addresses of nodes; any of them leads to the cluster
    #[arg(
        long,
        env = "SEACHANGE_AT",
        value_name = "HOST:PORT[,…]",
        default_value = "127.0.0.1:7070",
        value_delimiter = ',',
        value_parser = address
    )]
    pub at: Vec<String>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    /// For how long a request is tried again while no node answers it
    #[arg(long, env = "SEACHANGE_TIMEOUT", default_value_t = 10, value_name = "SECONDS", value_parser = seconds_within::<1, 3600>)]
    pub timeout: u32,
    /// Ask this cluster itself, also where another one has taken over from it
    #[arg(long)]
    pub here: bool,
}

/// How long a status may take, where it is asked of many nodes again and again.
const STATUS_MAX: Duration = Duration::from_secs(2);

impl ClusterFlags {
    /// What does everything but commands.
    ///
    /// # Errors
    /// An address is none.
    pub fn admin(&self, environment: &Environment) -> anyhow::Result<Admin> {
        let admin = Admin::new(environment.clone(), self.options()).map_err(|error| usage(&error))?;
        Ok(if self.here { admin.here() } else { admin })
    }

    /// What does everything but commands, for calls that may take long.
    ///
    /// # Errors
    /// An address is none.
    pub fn patient_admin(&self, environment: &Environment, time_max: Duration) -> anyhow::Result<Admin> {
        let options = options(&self.at).deadline(time_max);
        let admin = Admin::new(environment.clone(), options).map_err(|error| usage(&error))?;
        Ok(if self.here { admin.here() } else { admin })
    }

    /// What sends commands.
    ///
    /// # Errors
    /// An address is none.
    pub fn client(&self, environment: &Environment) -> anyhow::Result<Client> {
        if self.here {
            let why = "--here does not go with commands: only the cluster that serves takes them";
            return Err(Stopped::usage(why, "Leave it out.").into());
        }
        Ok(Client::connect(environment.clone(), self.options()).map_err(|error| usage(&error))?)
    }

    /// Does what may take long at one node, for as long as that node gives a sign now and then: at least one within the time
    /// that a request may take.
    ///
    /// # Errors
    /// Those of `work`, or the node gives no sign any more.
    pub async fn while_it_shows<T>(
        &self,
        sign: Sign,
        address: &str,
        environment: &Environment,
        work: impl Future<Output = Result<T, client::Error>>,
    ) -> Result<T, Stopped> {
        let silent = self.silent(sign, address, environment).fuse();
        let work = work.fuse();
        futures::pin_mut!(work, silent);
        let done = futures::select_biased! {
            done = work => done,
            why = silent => Err(client::Error::Unavailable(why)),
        };
        done.map_err(explain)
    }

    /// Ends when a node has given no sign for as long as a request may take, with why.
    async fn silent(&self, sign: Sign, address: &str, environment: &Environment) -> String {
        let limit = Duration::from_secs(self.timeout.into());
        let clock = &environment.clock;
        let mut heard = clock.now();
        loop {
            let left = limit.saturating_sub(clock.now() - heard);
            let why = match ask_sign(sign, address, environment, left.max(SIGN_TIME_MIN)).await {
                Ok(()) => {
                    heard = clock.now();
                    String::new()
                }
                Err(why) => why,
            };
            if clock.now() - heard >= limit {
                return why;
            }
            environment.sleep(SIGN_PAUSE).await;
        }
    }

    /// The address of a node that is ready to serve, or else of one that answers at all.
    ///
    /// # Errors
    /// None answers.
    pub async fn serving(&self, environment: &Environment) -> anyhow::Result<String> {
        let asked = self.at.iter().map(|address| health_of(address, environment));
        let health = futures::future::join_all(asked).await;
        let mut ready = self
            .at
            .iter()
            .zip(health)
            .filter(|(_, health)| health.as_ref().is_some_and(|it| it.ok));
        if let Some((address, _)) = ready.next() {
            return Ok(address.clone());
        }
        let admin = self.admin(environment)?;
        let answer = admin
            .http()
            .send(&HttpRequest::get("/v1/status"))
            .await
            .map_err(explain)?;
        Ok(answer.address)
    }

    fn options(&self) -> client::Options {
        options(&self.at).deadline(Duration::from_secs(self.timeout.into()))
    }
}

/// An address as people have it at hand: copied from a browser, or out of a list with blanks.
///
/// # Errors
/// None.
pub fn address(text: &str) -> Result<String, String> {
    let text = text.trim();
    let bare = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
    Ok(bare.unwrap_or(text).trim_end_matches('/').to_owned())
}

/// What a node shows while it is busy for long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sign {
    /// That it lives.
    Lives,
    /// That it reaches a leader that a majority follows.
    Follows,
}

/// The pause between two signs, and the least time that one may take.
const SIGN_PAUSE: Duration = Duration::from_millis(500);
const SIGN_TIME_MIN: Duration = Duration::from_millis(100);

async fn ask_sign(sign: Sign, address: &str, environment: &Environment, limit: Duration) -> Result<(), String> {
    let text = |error: client::Error| reason(&error);
    let path = match sign {
        Sign::Lives => "/healthz",
        Sign::Follows => "/readyz",
    };
    let admin = Admin::new(environment.clone(), options(&[address.to_owned()]).deadline(limit)).map_err(text)?;
    let answer = admin
        .http()
        .send_to(address, &HttpRequest::get(path))
        .await
        .map_err(text)?;
    let health: Health = answer.json().map_err(text)?;
    match health.ok || health.leader == Some(true) {
        true => Ok(()),
        false => Err(health.reason.unwrap_or_default()),
    }
}

fn options(addresses: &[String]) -> client::Options {
    // A comma at the end of a list names nobody.
    let addresses = addresses.iter().filter(|address| !address.is_empty());
    client::Options::new(addresses).named(concat!("seachange ", env!("CARGO_PKG_VERSION")))
}

fn usage(error: &client::Error) -> Stopped {
    Stopped::usage(format!("--at is refused: {error}"), "")
}

/// What does everything but commands, for a cluster at these addresses.
///
/// # Errors
/// An address is none.
pub fn admin_at(addresses: &[String], environment: &Environment) -> anyhow::Result<Admin> {
    Ok(Admin::new(environment.clone(), options(addresses)).map_err(|error| usage(&error))?)
}

/// What sends commands, for a cluster at these addresses.
///
/// # Errors
/// An address is none.
pub fn client_at(addresses: &[String], environment: &Environment) -> anyhow::Result<Client> {
    Ok(Client::connect(environment.clone(), options(addresses)).map_err(|error| usage(&error))?)
}

/// What the node at one address says of itself; none if it gives no answer.
pub async fn status_of(address: &str, environment: &Environment) -> Option<Status> {
    ask_status(address, environment).await.ok()
}

/// Whether what answered at a member's address is that member of that cluster.
#[must_use]
pub fn is_of(status: &Status, member: &Member, cluster: &str) -> bool {
    status.node == member.node && status.cluster == cluster
}

/// What the node at one address, and no other, says of itself.
///
/// # Errors
/// It gives no answer in a short time.
pub async fn ask_status(address: &str, environment: &Environment) -> Result<Status, client::Error> {
    let options = client::Options::new([address]).deadline(STATUS_MAX);
    Admin::new(environment.clone(), options)?.status().await
}

/// Whether the node at one address, and no other, is ready to serve, and why not; none if it does not say.
pub async fn health_of(address: &str, environment: &Environment) -> Option<Health> {
    let options = client::Options::new([address]).deadline(STATUS_MAX);
    let admin = Admin::new(environment.clone(), options).ok()?;
    let answer = admin.http().send_to(address, &HttpRequest::get("/readyz")).await;
    answer.ok()?.json().ok()
}

/// What the node at one address counts and times of itself; none if it gives no answer.
pub async fn metrics_of(address: &str, environment: &Environment) -> Option<String> {
    let options = client::Options::new([address]).deadline(STATUS_MAX);
    let admin = Admin::new(environment.clone(), options).ok()?;
    admin.metrics().await.ok()
}

/// What an error of the client means to a person, and which exit code says so.
#[must_use]
pub fn explain(error: client::Error) -> Stopped {
    let code = error.code();
    let exit = match &error {
        client::Error::Unavailable(_) => Exit::Unreachable,
        client::Error::Problem(_) if matches!(code, Code::NoLeader | Code::ReadUnconfirmed | Code::Unavailable) => {
            Exit::Unreachable
        }
        _ if error.is_outcome_unknown() => Exit::OutcomeUnknown,
        client::Error::OutcomeUnknown(_) => Exit::OutcomeUnknown,
        client::Error::Problem(_) | client::Error::Unreadable { .. } => Exit::Failed,
        client::Error::Invalid(_) => Exit::Usage,
    };
    let remedy = match (exit, code) {
        (Exit::Unreachable, Code::NoLeader | Code::ReadUnconfirmed) => {
            "A majority of the voters must be up: seachange status shows who is."
        }
        // A handshake that fails is no more to the client than a connection that does.
        (Exit::Unreachable, _) if error.to_string().contains("certificate") => {
            "Check --ca and --certificate: seachange cert show FILE says what a file holds."
        }
        (Exit::Unreachable, _) => "Start a node (seachange serve), or name the addresses of one that runs with --at.",
        (Exit::OutcomeUnknown, _) => "Look whether it took effect before you send it again.",
        (_, Code::UnknownApplication) => "seachange app list shows what is installed, and what was removed.",
        (_, Code::UnknownCommand | Code::UnknownTable | Code::UnknownQuery | Code::UnknownStream) => {
            "seachange app show APP lists commands, queries, tables and streams."
        }
        (_, Code::EventsTrimmed) => {
            "seachange stream list shows where streams begin; tail without --from begins there, and seachange consumer \
             reset STREAM NAME --to start lets a consumer go on."
        }
        (_, Code::UnknownConsumer) => "seachange consumer list shows those there are.",
        (_, Code::UnknownChange) => "seachange change list shows those there are.",
        (_, Code::NotFound) => {
            "A node of an earlier release does not know all commands: name a newer one with --at, and upgrade the leader first."
        }
        _ => "",
    };
    Stopped::new(exit, error.to_string(), remedy).coded(code.name())
}

/// Why there is no answer, without what the client says of the outcome: for whoever knows more of that.
#[must_use]
pub fn reason(error: &client::Error) -> String {
    match error {
        client::Error::Unavailable(why) | client::Error::OutcomeUnknown(why) => why.clone(),
        client::Error::Problem(problem) => problem.to_string(),
        client::Error::Unreadable { .. } | client::Error::Invalid(_) => error.to_string(),
    }
}

/// As [`explain`], for a plan and what is sent ahead of it: that the cluster refuses it for what it says has an exit code of its own.
#[must_use]
pub fn explain_plan(error: client::Error) -> Stopped {
    let refused = matches!(
        error.code(),
        Code::Malformed
            | Code::TooLarge
            | Code::ManifestInvalid
            | Code::ModuleInvalid
            | Code::ModuleDigestMismatch
            | Code::ModuleIncomplete
            | Code::ChangeRefused
    );
    let stopped = explain(error);
    match stopped.exit {
        Exit::Failed if refused => Stopped {
            exit: Exit::Blocked,
            ..stopped
        },
        Exit::Done
        | Exit::Failed
        | Exit::Usage
        | Exit::Unreachable
        | Exit::OutcomeUnknown
        | Exit::Warnings
        | Exit::Blocked => stopped,
    }
}

#[cfg(test)]
mod tests {
    use client::wire::Problem;

    use super::*;

    #[test]
    fn addresses_are_taken_as_people_have_them() {
        for text in [
            "127.0.0.1:7070",
            " 127.0.0.1:7070 ",
            "http://127.0.0.1:7070",
            "http://127.0.0.1:7070/",
            "https://127.0.0.1:7070/",
        ] {
            assert_eq!(address(text).as_deref(), Ok("127.0.0.1:7070"), "{text}");
        }
    }

    #[test]
    fn each_kind_of_error_has_its_exit_code() {
        let problem = |code| client::Error::Problem(Box::new(Problem::new(code, "because")));
        for (error, exit) in [
            (client::Error::Unavailable("refused".into()), Exit::Unreachable),
            (problem(Code::NoLeader), Exit::Unreachable),
            (problem(Code::ReadUnconfirmed), Exit::Unreachable),
            (client::Error::OutcomeUnknown("lost".into()), Exit::OutcomeUnknown),
            (problem(Code::SessionExpired), Exit::OutcomeUnknown),
            (problem(Code::UnknownApplication), Exit::Failed),
            (client::Error::Invalid("x".into()), Exit::Usage),
        ] {
            assert_eq!(explain(error.clone()).exit, exit, "{error}");
            assert_eq!(explain_plan(error.clone()).exit, exit, "{error}");
        }
        for code in [Code::ChangeRefused, Code::ManifestInvalid, Code::Malformed] {
            assert_eq!(explain(problem(code)).exit, Exit::Failed, "{code}");
            assert_eq!(explain_plan(problem(code)).exit, Exit::Blocked, "{code}");
        }
    }
}
