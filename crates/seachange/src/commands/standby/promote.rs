//! `seachange standby promote`

use std::time::Duration;

use client::Admin;
use client::wire::{PromotionReport, PromotionRequest, Role};
use environment::Environment;
use futures::StreamExt;
use futures::stream::FuturesUnordered;

use crate::cli::connection::ClusterFlags;
use crate::cli::exit::{CliError, Exit};
use crate::cli::output;

/// The time limit for the request, which includes the wait for the bound on the loss and the download of the backup.
const PROMOTION_TIME_MAX: Duration = Duration::from_secs(3600);
/// The time for which other addresses may still respond after one that is not a standby has.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(2);
/// The number of partitions that the text output lists.
const OFFSETS_SHOWN_MAX: usize = 50;

/// Flags of `standby promote`.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Comma-separated zones, names or ids of the voters, which are lost; their newer commands are discarded
    #[arg(long, value_name = "ZONE_OR_MEMBER", value_delimiter = ',')]
    destroyed: Vec<String>,
    /// Show what the promotion would keep and change, without making it
    #[arg(long)]
    dry_run: bool,
    /// Reason for the promotion, which is recorded
    #[arg(long)]
    reason: Option<String>,
    #[command(flatten)]
    cluster: ClusterFlags,
}

impl Arguments {
    pub(super) async fn run(self, environment: &Environment) -> anyhow::Result<()> {
        let address = find_standby(&self.cluster.admin(environment)?.here(), environment).await?;
        let admin = self.cluster.admin_with_timeout(environment, PROMOTION_TIME_MAX)?;
        let admin = admin.here().at(&address)?;
        let has_statement = !self.destroyed.is_empty();
        let mut request = PromotionRequest::default();
        request.destroyed = self.destroyed;
        request.reason = self.reason.unwrap_or_default();
        let report = if self.dry_run {
            admin.dry_run_promotion(&request).await?
        } else {
            admin.promote_standbys_once(&request).await?
        };
        self.cluster.print(&report, text(&report, self.dry_run))?;
        match report.refused.filter(|_| has_statement) {
            Some(reason) => {
                Err(CliError::new(Exit::Blocked, format!("the promotion would be rejected: {reason}"), "").into())
            }
            None => Ok(()),
        }
    }
}

/// Returns the first of the configured addresses that responds as a learner, or else any that responds. All are asked at
/// once, because those of the lost region may hang.
async fn find_standby(admin: &Admin, environment: &Environment) -> anyhow::Result<String> {
    let addresses = &admin.http().options().addresses;
    let ask =
        async |address: &String| Ok::<_, client::Error>((address.clone(), admin.at(address)?.node_status().await?));
    let mut responses: FuturesUnordered<_> = addresses.iter().map(ask).collect();
    let mut fallback: Option<Result<String, client::Error>> = None;
    loop {
        let response = match fallback {
            Some(Ok(_)) => environment::timeout(environment, SEARCH_TIME_MAX, responses.next())
                .await
                .ok()
                .flatten(),
            Some(Err(_)) | None => responses.next().await,
        };
        match response {
            Some(Ok((address, status))) if status.role == Role::Learner => return Ok(address),
            Some(Ok((address, _))) => fallback = Some(Ok(address)),
            Some(Err(error)) => fallback = fallback.or(Some(Err(error))),
            None => {
                let none = || CliError::usage("no address was specified", "Pass the address of a standby with --at.");
                return Ok(fallback.ok_or_else(none)??);
            }
        }
    }
}

fn text(report: &PromotionReport, is_dry_run: bool) -> String {
    let tense = |done: &'static str, planned: &'static str| if is_dry_run { planned } else { done };
    let backup = match report.backup_entries {
        0 => String::new(),
        entries => format!(", and {entries} entries from the backup"),
    };
    let fields = output::fields([
        ("voters", report.voters.join(", ")),
        ("removed", report.removed.join(", ")),
        ("log", format!("of {}{backup}", report.source)),
        (
            "complete up to",
            format!(
                "entry {}, {}",
                report.complete_index,
                output::date(report.complete_time_ms)
            ),
        ),
    ]);
    let heading = tense("the standbys are promoted: epoch", "a promotion would start epoch");
    let mut lines = vec![format!("{heading} {}", report.epoch), fields];
    if is_dry_run && report.wait_ms > 0 {
        lines.push(format!(
            "it would first wait {} ms (standby-lag-max-ms)",
            report.wait_ms
        ));
    }
    if !report.reused_offsets.is_empty() {
        let shown = report.reused_offsets.iter().take(OFFSETS_SHOWN_MAX);
        let rows = shown.map(|reused| {
            [
                reused.topic.clone(),
                reused.partition.to_string(),
                reused.from.to_string(),
            ]
        });
        lines.push(output::table(
            ["topic or stream", "partition", "offsets reused from"],
            rows,
        ));
        if let Some(more @ 1..) = report.reused_offsets.len().checked_sub(OFFSETS_SHOWN_MAX) {
            lines.push(format!("and {more} more partitions, which --json lists"));
        }
    }
    if report.calls_paused {
        let are = tense("are", "would be");
        lines.push(format!(
            "calls {are} paused: review them, then run `seachange call resume`"
        ));
    }
    lines.extend(report.lifted_deadlines.iter().map(|change| {
        let will = tense("will", "would");
        format!(
            "change {change} is unconfirmed, and {will} not be reverted at its deadline: finalize or revert it yourself"
        )
    }));
    lines.extend(
        report
            .warnings
            .iter()
            .map(|warning| format!("warning: {}", output::one_line(warning))),
    );
    lines.extend(
        report
            .refused
            .iter()
            .map(|reason| output::one_line(reason).into_owned()),
    );
    lines.join("\n")
}
