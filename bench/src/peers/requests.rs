//! `--ledger` and `--http`: clients that each wait for one request at a time.

use anyhow::Context;

use super::{Arguments, Subject, record, row};
use crate::growth::fill;
use crate::load::{KEYS, Load, Work};
use crate::report::Report;
use crate::systems::{Cluster, System};

pub const LEDGER_SYSTEMS: [System; 3] = [System::Seachange, System::SeachangeHttp, System::Postgres];
pub const HTTP_SYSTEMS: [System; 2] = [System::SeachangeHttp, System::EtcdHttp];

/// Measures one round. Each case has a new cluster.
pub async fn measure(arguments: &Arguments, subjects: &[Subject], report: &mut Report) -> anyhow::Result<()> {
    let (work, bytes, cases) = if arguments.ledger {
        let hot = arguments.hot_accounts.min(arguments.accounts);
        (
            Work::Transfer,
            0,
            vec![("transfer, uniform", arguments.accounts), ("transfer, hot", hot)],
        )
    } else {
        let bytes = arguments.bytes[0];
        (Work::Write { bytes, batch: 1 }, bytes, vec![("HTTP write", KEYS)])
    };
    for (name, keys) in cases {
        for &in_flight in &arguments.clients {
            for subject in subjects {
                let cluster = start(arguments, subject)
                    .await
                    .with_context(|| format!("starting {}", subject.name))?;
                // Only Seachange's client protocol has concurrent requests on one connection.
                let count = if subject.system == System::Seachange {
                    arguments.connections
                } else {
                    in_flight
                };
                let connections = cluster.connect(count, true).await?;
                let row = row(name, bytes, in_flight, &subject.name);
                record(
                    arguments,
                    row,
                    &cluster,
                    &connections,
                    Load { work, in_flight, keys },
                    report,
                )
                .await?;
            }
        }
    }
    Ok(())
}

async fn start(arguments: &Arguments, subject: &Subject) -> anyhow::Result<Cluster> {
    let cluster = subject.system.start(&subject.programs, &arguments.place).await?;
    if arguments.ledger {
        fill::accounts(&cluster, arguments.accounts).await?;
    }
    Ok(cluster)
}
