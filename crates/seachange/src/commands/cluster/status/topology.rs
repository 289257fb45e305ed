//! The sentences of `seachange status` about zones and the desired topology.

use client::wire::ClusterOverview;

/// Describes the zone failures that the cluster survives, if it has zones and a quorum.
pub(super) fn zone_tolerance(overview: &ClusterOverview) -> Option<String> {
    let zones = overview.zones.as_ref().filter(|_| overview.may_fail.is_some())?;
    let name = |zone: &String| match zone.as_str() {
        "" => "the voters without a zone".to_owned(),
        zone => format!("zone {zone:?}"),
    };
    let critical = Vec::from_iter(zones.critical.iter().map(name)).join(" or ");
    Some(match zones.may_fail {
        0 if critical.is_empty() => "No zone may fail.".to_owned(),
        0 => format!("The loss of {critical} would stop the cluster."),
        1 => "Any one zone may fail.".to_owned(),
        count => format!("Any {count} zones may fail."),
    })
}

pub(super) fn desired(overview: &ClusterOverview) -> Option<String> {
    let topology = overview.topology.as_ref()?;
    let zones = Vec::from_iter(topology.leader_zones.iter().map(|zone| format!("{zone:?}"))).join(", or else ");
    let leader = (!zones.is_empty()).then(|| format!("the leader in zone {zones}"));
    let Some(count) = topology.voters else {
        return Some(format!("Desired topology: {}.", leader?));
    };
    let spares = overview
        .members
        .iter()
        .filter(|member| topology.spares.contains(&member.node));
    let spares = Vec::from_iter(spares.map(|member| member.name.as_str())).join(", ");
    Some(format!(
        "Desired topology: {count} voter{}{}. Spares: {}.",
        if count == 1 { "" } else { "s" },
        leader.map(|leader| format!(", with {leader}")).unwrap_or_default(),
        if spares.is_empty() { "none" } else { &spares }
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::cluster::health::tests::report;

    fn check(zones: [&str; 3]) -> Option<String> {
        let report = report(|it| {
            for (member, zone) in it.first.members.iter_mut().zip(zones) {
                member.zone = zone.into();
            }
        });
        zone_tolerance(&report.overview)
    }

    #[test]
    fn critical_zone_is_named_as_text() {
        assert_eq!(check(["", "", ""]), None);
        assert_eq!(check(["x", "y", "z"]).unwrap(), "Any one zone may fail.");
        assert!(check(["x\n", "x\n", "z"]).unwrap().contains(r#"zone "x\n" would"#));
        assert!(check(["", "", "z"]).unwrap().contains("without a zone"));
    }
}
