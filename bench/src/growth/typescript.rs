//! The applier's time per transfer of the ledger in Rust, in TypeScript, and in TypeScript with Zod. Each binary builds the
//! modules with its own SDK.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};

use super::comparison::{Figures, compare, on_cluster};
use super::{Arguments, CONNECTIONS, fill, without_errors};
use crate::load::{self, Load, Work};
use crate::processes::output;
use crate::systems::{Cluster, Programs};

const ACCOUNTS: u64 = 1000;
const LEDGER: &str = include_str!("../../../sdk/typescript/examples/ledger/src/app.ts");
const ZOD: &str = "zod@~4.6";
const SDK_PAYLOAD: &str = "payload: Transfer,";
const ZOD_PAYLOAD: &str = "payload: s.standard(z.object({ id: z.string().nullish(), from: z.string(), to: z.string(), \
                           amount: z.int().transform(BigInt) })),";

pub async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    ensure!(LEDGER.contains(SDK_PAYLOAD), "the example ledger has changed");
    let with_zod = format!(
        "import {{ z }} from \"zod\";\n{}",
        LEDGER.replace(SDK_PAYLOAD, ZOD_PAYLOAD)
    );
    let directory = tempfile::tempdir_in(std::path::absolute(&arguments.place)?)?;
    compare(arguments, "The ledger by language, one node", async |binary| {
        let rust = binary.programs(&arguments.apps.join("ledger-1"));
        let mut figures = Figures::default();
        for (name, source) in [
            ("Rust", None),
            ("TypeScript", Some(LEDGER)),
            ("Zod", Some(&with_zod[..])),
        ] {
            let programs = match source {
                Some(source) => {
                    binary.programs(&build(&rust, &directory.path().join(&binary.name).join(name), source)?)
                }
                None => rust.clone(),
            };
            let measure = async |cluster: &mut Cluster| measure(arguments, cluster).await;
            let (per_second, applier_us) = on_cluster(arguments, &programs, 1, measure).await?;
            figures.add(format!("{name}, transfers per second"), per_second);
            figures.add(format!("{name}, applier µs per transfer"), applier_us);
        }
        Ok(figures)
    })
    .await
}

/// Creates and builds a project in `parent`, unless an earlier round has done so.
fn build(programs: &Programs, parent: &Path, source: &str) -> anyhow::Result<PathBuf> {
    let (project, seachange) = (parent.join("ledger"), programs.seachange.canonicalize()?);
    if !project.exists() {
        std::fs::create_dir_all(parent)?;
        let new = ["app", "new", "ledger", "--lang", "typescript"];
        output(Command::new(&seachange).args(new).current_dir(parent))?;
        std::fs::remove_file(project.join("src/app.test.ts"))?;
        std::fs::write(project.join("src/app.ts"), source)?;
        output(Command::new("npm").args(["install", ZOD]).current_dir(&project))?;
        output(Command::new(&seachange).args(["app", "build"]).current_dir(&project))?;
    }
    Ok(project)
}

/// Returns the transfers per second, and the applier's CPU time for each in microseconds.
async fn measure(arguments: &Arguments, cluster: &Cluster) -> anyhow::Result<(f64, f64)> {
    fill::accounts(cluster, ACCOUNTS).await?;
    let applier_time = || {
        let mut threads = cluster.nodes[0].threads().into_values();
        threads
            .find(|thread| thread.name == "applier")
            .map(|thread| thread.busy)
    };
    let load = Load {
        work: Work::Transfer,
        ..arguments.load(ACCOUNTS)
    };
    let mut share = None;
    let connections = cluster.connect(CONNECTIONS, true).await?;
    let measured = load::run(load, Duration::ZERO, &connections, async || {
        let (began, before) = (Instant::now(), applier_time());
        tokio::time::sleep(arguments.length()).await;
        let busy = applier_time().zip(before).map(|(after, before)| after - before);
        share = busy.map(|busy| busy.div_duration_f64(began.elapsed()));
    })
    .await?;
    without_errors(&measured)?;
    let share = share.context("the node has no thread named applier")?;
    Ok((measured.per_second, share * 1e6 / measured.per_second))
}
