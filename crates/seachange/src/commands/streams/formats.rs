//! `seachange stream formats`: shows the event versions and downcasts of a stream's offsets.

use client::wire::EventFormat;
use environment::Environment;

use crate::cli::connection::ClusterFlags;
use crate::cli::output;

/// Flags of `stream formats`.
#[derive(Debug, clap::Args)]
pub struct FormatsArguments {
    /// Stream name, such as ledger.transfers
    pub stream: String,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

pub(super) async fn run(arguments: FormatsArguments, environment: Environment) -> anyhow::Result<()> {
    let formats = arguments
        .cluster
        .admin(&environment)?
        .stream_formats(&arguments.stream)
        .await?;
    if arguments.cluster.json {
        return output::json(&formats);
    }
    if let Some(continued) = &formats.continues {
        output::line(format!(
            "The offsets before {} are the records of topic {}, in version 1.",
            continued.end, continued.topic
        ))?;
    }
    output::line(output::table(
        ["start", "end", "event version", "releases", "downcasts"],
        formats.ranges.iter().map(row),
    ))?;
    for (name, version) in &formats.readers {
        output::line(format!("{} reads version {version}.", output::one_line(name)))?;
    }
    if !formats.recorded {
        output::line("Below level 5, a stream does not record its formats, and these downcasts can change.")?;
    }
    Ok(())
}

fn row(range: &EventFormat) -> [String; 5] {
    let unknown = || "unknown".to_owned();
    let releases = match range.first_release.zip(range.last_release) {
        Some((first, last)) if first < last => format!("{first} to {last}"),
        Some((only, _)) => only.to_string(),
        None => unknown(),
    };
    let chains = range.chains.iter().filter_map(|chain| {
        let programs = Vec::from_iter(chain.iter().map(|cast| output::one_line(&cast.program)));
        Some(format!(
            "{} to {}: {}",
            chain.first()?.from,
            chain.last()?.to,
            programs.join(" | ")
        ))
    });
    let version = range.event_version.map_or_else(unknown, |version| version.to_string());
    [
        range.start.to_string(),
        range.end.to_string(),
        version,
        releases,
        Vec::from_iter(chains).join("; "),
    ]
}
