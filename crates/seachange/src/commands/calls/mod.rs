//! `seachange call`: shows and controls the calls from applications to other systems.

mod resolve;
pub(crate) mod show;

use client::{HttpRequest, RetryPolicy};
use environment::Environment;
use machine::calls::Action;

use crate::cli::connection::ClusterFlags;
use crate::cli::output;

/// The subcommands of `call`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Count the pending and failed calls of all applications, or list those of one
    #[command(after_help = "Example:\n  seachange call list shop --failed")]
    List(show::ListArguments),
    /// Show one call, with its request and its result
    #[command(after_help = "Example:\n  seachange call show shop charge/42")]
    Show(show::ShowArguments),
    /// Send pending calls now, and deliver the results of failed calls again
    #[command(after_help = "Example:\n  seachange call retry shop charge/42")]
    Retry(resolve::Selection),
    /// Give up on pending calls, and delete failed calls permanently
    #[command(after_help = "Example:\n  seachange call cancel shop charge/42\n\n\
        The application receives \"cancelled\" as the result of a pending call. The request may already have been sent.")]
    Cancel(resolve::Selection),
    /// Stop sending calls
    #[command(after_help = "Example:\n  seachange call pause payments")]
    Pause(PauseArguments),
    /// Continue sending calls after a pause, a restore or a recovery
    #[command(after_help = "Example:\n  seachange call resume")]
    Resume(PauseArguments),
}

/// Arguments of `call pause` and `call resume`.
#[derive(Debug, clap::Args)]
pub struct PauseArguments {
    /// Name of the endpoint [default: all endpoints]
    pub endpoint: Option<String>,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

impl Command {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Fails if the cluster rejects the request or does not respond.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        match self {
            Command::List(arguments) => arguments.run(&environment).await,
            Command::Show(arguments) => arguments.run(&environment).await,
            Command::Retry(selection) => selection.run(Action::Retry, &environment).await,
            Command::Cancel(selection) => selection.run(Action::Cancel, &environment).await,
            Command::Pause(arguments) => arguments.run(true, &environment).await,
            Command::Resume(arguments) => arguments.run(false, &environment).await,
        }
    }
}

impl PauseArguments {
    async fn run(self, is_paused: bool, environment: &Environment) -> anyhow::Result<()> {
        let (admin, endpoint) = (self.cluster.admin(environment)?, self.endpoint.as_deref());
        let (changed, state) = if is_paused {
            // The released type of the response cannot hold the warning.
            let request = HttpRequest::post("/v1/calls/pause", serde_json::json!({"endpoint": endpoint}).to_string())
                .repeat(RetryPolicy::Freely);
            (json::parse(&admin.http().send(&request).await?.body)?, "paused")
        } else {
            (serde_json::to_value(admin.resume_calls(endpoint).await?)?, "resumed")
        };
        if let Some(warning) = changed["warning"].as_str() {
            output::progress(format!("warning: {}", output::one_line(warning)));
        }
        let text = format!("calls to {} are {state}", endpoint.unwrap_or("all endpoints"));
        self.cluster.print(&changed, text)
    }
}
