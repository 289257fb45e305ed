//! Runs a measurement on each binary, and prints the figures side by side.

use anyhow::Context;

use super::Arguments;
use crate::binaries::{self, Binary};
use crate::report::{grouped, median};
use crate::systems::{Cluster, Programs};
use crate::usage::Cost;

/// The named results of a measurement, in the order in which they are printed.
#[derive(Debug, Default)]
pub struct Figures(Vec<(String, f64)>);

impl Figures {
    pub fn add(&mut self, name: impl Into<String>, value: f64) {
        self.0.push((name.into(), value));
    }

    pub fn add_cost(&mut self, cost: &Cost) {
        self.add("CPU µs per command, all nodes", cost.servers_cpu_us);
        self.add("CPU µs per command, load generator", cost.clients_cpu_us);
        self.add("bytes written per command, all nodes", cost.written_bytes);
        self.add("measured time, s", cost.length.as_secs_f64());
        self.add("snapshots in that time, first node", cost.snapshots.unwrap_or(0.0));
    }

    /// Returns the median of all values with this name, if there are any.
    fn median(&self, name: &str) -> Option<f64> {
        let named = self.0.iter().filter(|(known, _)| known == name);
        let values: Vec<f64> = named.map(|(_, value)| *value).collect();
        (!values.is_empty()).then(|| median(values))
    }
}

/// Measures each binary once per round, and prints a table of the medians.
pub async fn compare(
    arguments: &Arguments,
    title: &str,
    measure: impl AsyncFn(&Binary) -> anyhow::Result<Figures>,
) -> anyhow::Result<()> {
    let no_peer = None::<(&str, fn() -> std::future::Ready<anyhow::Result<Figures>>)>;
    compare_with(arguments, title, measure, no_peer).await
}

/// Like [`compare`], with a last column for another system, which is measured at the end of each round.
pub async fn compare_with(
    arguments: &Arguments,
    title: &str,
    measure: impl AsyncFn(&Binary) -> anyhow::Result<Figures>,
    peer: Option<(&str, impl AsyncFn() -> anyhow::Result<Figures>)>,
) -> anyhow::Result<()> {
    let binaries = arguments.binaries.binaries()?;
    let mut of_peer = Figures::default();
    let mut columns: Vec<_> = binaries
        .iter()
        .map(|binary| (binary.name.as_str(), Figures::default()))
        .collect();
    for round in 1..=arguments.rounds {
        for binary in binaries::in_round(&binaries, round) {
            let figures = measure(binary).await;
            let figures = figures.with_context(|| format!("{title}: measuring {}", binary.name))?;
            // An interrupted run still leaves these lines.
            let values = figures
                .0
                .iter()
                .map(|(name, value)| format!("{name}: {}", number(*value)));
            eprintln!(
                "round {round}, {}: {}",
                binary.name,
                values.collect::<Vec<_>>().join("; ")
            );
            if let Some((_, column)) = columns.iter_mut().find(|(name, _)| *name == binary.name) {
                column.0.extend(figures.0);
            }
        }
        if let Some((name, measure)) = &peer {
            let figures = measure().await.with_context(|| format!("{title}: measuring {name}"))?;
            of_peer.0.extend(figures.0);
        }
    }
    columns.extend(peer.map(|(name, _)| (name, of_peer)));
    print!("\n{}", table(title, &columns));
    Ok(())
}

/// Runs `measure` on a new cluster. An error includes the tails of the nodes' logs.
pub async fn on_cluster<T>(
    arguments: &Arguments,
    programs: &Programs,
    nodes: usize,
    measure: impl AsyncFnOnce(&mut Cluster) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let mut cluster = Cluster::of_seachange(programs, &arguments.place, nodes).await?;
    measure(&mut cluster).await.with_context(|| cluster.log_ends())
}

/// Prints one table row per binary. `row` returns the cells and the throughput, from which the last cell is computed:
/// the current binary's throughput divided by that of the row.
pub async fn print_rows(
    arguments: &Arguments,
    application: &std::path::Path,
    nodes: usize,
    row: impl AsyncFn(&Programs, &mut Cluster) -> anyhow::Result<(String, f64)>,
) -> anyhow::Result<()> {
    let mut current = None;
    for binary in arguments.binaries.binaries()? {
        let programs = binary.programs(application);
        let measure = async |cluster: &mut Cluster| row(&programs, cluster).await;
        let (cells, per_second) = on_cluster(arguments, &programs, nodes, measure).await?;
        let ratio = *current.get_or_insert(per_second) / per_second;
        println!("| {} {cells} {ratio:.2}× |", binary.name);
    }
    Ok(())
}

/// Formats one line per figure. With two columns, a third has the first divided by the second.
fn table(title: &str, columns: &[(&str, Figures)]) -> String {
    let mut header: Vec<&str> = columns.iter().map(|(name, _)| *name).collect();
    if columns.len() == 2 {
        header.push("ratio");
    }
    let mut text = format!(
        "| {title} | {} |\n|---|{}\n",
        header.join(" | "),
        "--:|".repeat(header.len())
    );
    let mut printed = Vec::new();
    for (name, _) in columns.iter().flat_map(|(_, figures)| &figures.0) {
        if printed.contains(&name) {
            continue;
        }
        printed.push(name);
        let values: Vec<_> = columns.iter().map(|(_, figures)| figures.median(name)).collect();
        let mut cells: Vec<_> = values
            .iter()
            .map(|value| value.map(number).unwrap_or_default())
            .collect();
        match values[..] {
            [Some(current), Some(baseline)] if current >= 0.0 && baseline > 0.0 => {
                cells.push(format!("{:.2}×", current / baseline));
            }
            [_, _] => cells.push(String::new()),
            _ => {}
        }
        text += &format!("| {name} | {} |\n", cells.join(" | "));
    }
    text
}

fn number(value: f64) -> String {
    if value >= 100.0 {
        grouped(value)
    } else if value.fract() == 0.0 {
        format!("{value:.0}")
    } else {
        format!("{value:.2}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_joins_figures_by_name() {
        let figures = |all: &[(&str, f64)]| Figures(all.iter().map(|&(name, value)| (name.into(), value)).collect());
        let current = figures(&[("rate", 1000.0), ("errors", 0.0), ("rate", 5000.0)]);
        let baseline = figures(&[("errors", 0.0), ("rate", 1500.0), ("extra", 0.5)]);
        assert_eq!(
            table("title", &[("new", current), ("old", baseline)]),
            "| title | new | old | ratio |\n|---|--:|--:|--:|\n\
             | rate | 3,000 | 1,500 | 2.00× |\n\
             | errors | 0 | 0 |  |\n\
             | extra |  | 0.50 |  |\n"
        );
    }
}
