//! `seachange standby status`

use client::health::format::{grouped, time};
use client::wire::{Standby, StandbyStatus};
use environment::Environment;

use crate::cli::connection::ClusterFlags;
use crate::cli::output;

pub(super) async fn run(cluster: &ClusterFlags, environment: &Environment) -> anyhow::Result<()> {
    let status = cluster.admin(environment)?.standby_status().await?;
    cluster.print(&status, describe(&status))
}

fn describe(status: &StandbyStatus) -> String {
    let mut parts = Vec::new();
    if !status.standbys.is_empty() {
        let heading = [
            "id",
            "name",
            "zone",
            "lag",
            "last entry",
            "applied up to",
            "heard leader",
            "can take over",
        ];
        parts.push(output::table(heading, status.standbys.iter().map(row)));
    }
    for standby in &status.standbys {
        let obstacles = standby.obstacles.iter();
        parts.extend(obstacles.map(|obstacle| format!("{}: {}.", standby.name, output::one_line(&obstacle.cause))));
    }
    parts.push(summary(status));
    parts.join("\n\n")
}

fn row(standby: &Standby) -> [String; 8] {
    let kinds = Vec::from_iter(standby.obstacles.iter().map(|obstacle| obstacle.kind.as_str()));
    let verdict = if !standby.reachable {
        "UNREACHABLE".to_owned()
    } else if !kinds.is_empty() {
        format!("NO: {}", kinds.join(", "))
    } else if standby.counted {
        "yes".to_owned()
    } else {
        "not yet: catching up".to_owned()
    };
    let known = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    [
        standby.node.to_string(),
        standby.name.clone(),
        standby.zone.clone(),
        known(standby.lag_ms.map(seconds)),
        known(standby.last.map(grouped)),
        known(standby.applied_time_ms.map(output::date)),
        known(standby.silence_ms.map(|ms| format!("{} ago", seconds(ms)))),
        verdict,
    ]
}

fn seconds(ms: u64) -> String {
    format!("{:.1} s", ms as f64 / 1000.0)
}

/// Describes the standbys as a whole, and the bound on their lag.
pub fn summary(status: &StandbyStatus) -> String {
    let ability = if status.can_take_over { "can" } else { "CANNOT" };
    let state = match (status.lag_ms, status.leader) {
        _ if status.standbys.is_empty() => {
            "The cluster has no standbys. Add one with `seachange serve --standby --zone ZONE --join HOST:PORT`."
                .to_owned()
        }
        (Some(lag_ms), _) => format!("The standbys are {} behind, and {ability} take over.", seconds(lag_ms)),
        (None, Some(_)) => format!("The standbys {ability} take over."),
        (None, None) => {
            format!("No leader with a quorum is known, so the lag is unknown. The standbys {ability} take over.")
        }
    };
    let Some(bound) = status.lag_max_ms.map(|ms| time(ms as f64 / 1000.0)) else {
        return state;
    };
    if status.suspended {
        format!(
            "{state} Service is SUSPENDED, because the lag exceeds {bound}. To resume without the standbys, run \
             `seachange settings unset standby-lag-max-ms`."
        )
    } else if status.standbys.iter().any(|standby| standby.counted) {
        format!("{state} A promotion loses at most {bound} of writes.")
    } else {
        format!("{state} The bound of {bound} has no effect yet.")
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use serde_json::json;

    use super::*;

    #[test]
    fn status_lists_lag_and_obstacles() {
        let status = json!({
            "leader": 1, "can_take_over": false, "lag_ms": 9300, "lag_max_ms": 5000, "suspended": true,
            "standbys": [
                {"node": 4, "name": "d", "zone": "west", "counted": true, "lag_ms": 9300, "reachable": false, "obstacles": []},
                {
                    "node": 5, "name": "e", "zone": "west", "counted": true, "lag_ms": 180, "reachable": true, "last": 1200,
                    "applied_time_ms": 1_800_000_000_000_u64, "silence_ms": 90,
                    "obstacles": [{"kind": "endpoints", "cause": "it has no endpoint payments"}]
                }
            ]
        });
        expect![[r#"
            id  name  zone  lag    last entry  applied up to         heard leader  can take over
            4   d     west  9.3 s  -           -                     -             UNREACHABLE
            5   e     west  0.2 s  1,200       2027-01-15T08:00:00Z  0.1 s ago     NO: endpoints

            e: it has no endpoint payments.

            The standbys are 9.3 s behind, and CANNOT take over. Service is SUSPENDED, because the lag exceeds 5.0 s. To resume without the standbys, run `seachange settings unset standby-lag-max-ms`."#]].assert_eq(&describe(&serde_json::from_value(status).unwrap()));
    }
}
