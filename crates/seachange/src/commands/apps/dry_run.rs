//! Checks a plan without applying it. `app install|upgrade --dry-run` prints all results, and a real run prints the
//! warnings and stops on the blocking ones.

use client::Admin;
use client::wire::{Code, Forecast, LinkedVersion, Member, PlanCheck, PlanPreview, Status, Verdict};
use environment::Environment;
use host::{Registry, transform};

use super::package::{Package, PackagedCode, PlanOptions};
use super::timer_versions;
use crate::cli::connection::{self, ClusterFlags, explain_plan};
use crate::cli::exit::{CliError, Exit};
use crate::cli::output;
use crate::cli::style::{Highlight, paint};

/// Runs the cluster's dry run, tests the module locally, checks each node, and prints the results.
///
/// # Errors
/// Fails if the cluster does not respond. Warnings and rejections are also returned as errors, with their own exit
/// codes.
pub async fn run(
    admin: &Admin,
    package: &Package,
    options: &PlanOptions,
    flags: &ClusterFlags,
    environment: &Environment,
) -> anyhow::Result<()> {
    let report = preview(admin, package, options, environment).await?;
    flags.print(&report, describe(&report))?;
    conclude(&report)
}

/// Returns the results of [`run`].
pub async fn preview(
    admin: &Admin,
    package: &Package,
    options: &PlanOptions,
    environment: &Environment,
) -> anyhow::Result<PlanPreview> {
    let mut report = check_plan(admin, package, options).await?;
    for check in check_members(admin, package, environment).await? {
        report.add(check);
    }
    Ok(report)
}

/// Runs a dry run, and rejects the plan if a check refuses it. Such a plan could not complete, and would block every
/// other change to the application. Temporary conditions, such as a node that is down, do not cause a rejection.
///
/// # Errors
/// Fails if the cluster does not respond, or if a check refuses the plan.
pub async fn require(
    admin: &Admin,
    package: &Package,
    options: &PlanOptions,
    environment: &Environment,
) -> anyhow::Result<()> {
    let mut report = check_plan(admin, package, options).await?;
    let members = match check_members(admin, package, environment).await {
        Ok(checks) => checks,
        Err(error) if package.code == PackagedCode::Native => return Err(error),
        // These checks never reject a module, so their failure must not either.
        Err(error) => vec![node_check(
            Verdict::Warning,
            format!("the nodes could not be checked: {error}"),
        )],
    };
    for check in members {
        report.add(check);
    }
    let refused = report.checks.iter().filter(|check| check.verdict == Verdict::Refused);
    let reasons: Vec<&str> = refused.map(|check| check.what.as_str()).collect();
    if reasons.is_empty() {
        for check in report.checks.iter().filter(|check| check.verdict == Verdict::Warning) {
            output::progress(format!("warning: {}", output::one_line(&check.what)));
        }
        for check in report
            .checks
            .iter()
            .filter(|check| matches!(&*check.name, "rewritten_rows" | "migrations"))
        {
            output::progress(format!("note: {}", output::one_line(&check.what)));
        }
        return Ok(());
    }
    let what = format!("nothing was planned: {}", reasons.join("\n  and: "));
    let remedy = "Fix the problem and retry; --dry-run shows all checks.";
    Err(CliError::new(Exit::Blocked, what, remedy).into())
}

/// Returns the cluster's checks of the plan, together with the result of testing the module locally.
async fn check_plan(admin: &Admin, package: &Package, options: &PlanOptions) -> anyhow::Result<PlanPreview> {
    let request = package.request(options);
    let mut report = admin
        .preview(&request)
        .await
        .map_err(|failed| package.rejection(failed, dry_run_error))?;
    if let PackagedCode::Module(module) = &package.code {
        for check in &mut report.checks {
            if check.name == "module" && check.verdict == Verdict::Pending {
                check.what = "the module is not in the cluster yet: it will be uploaded before the plan".to_owned();
            }
        }
        report.add(try_module(module));
        if let Some(check) = timer_versions::check(admin, &package.manifest, module).await? {
            report.add(check);
        }
    }
    let mut checks = report.checks.iter_mut();
    if let Some(check) = checks.find(|check| check.name == "contract" && check.verdict == Verdict::Pending) {
        check.what = "the transform application, which runs the manifest's programs, is not installed yet: it will be \
                 installed before the plan"
            .to_owned();
        // No node could compile the programs, so compile them locally.
        let contract = package.contract()?;
        let manifest = edge::read_manifest(request.manifest);
        for check in edge::show_programs(transform::compile_with_builtin(&contract), &manifest, &contract) {
            report.add(check);
        }
    }
    for check in &mut report.checks {
        package.annotate(check.pointer.as_deref(), &mut check.what);
    }
    Ok(report)
}

/// Converts the error of a dry-run request. A dry run changes nothing, so its outcome is never reported as unknown, and
/// the error does not imply anything about the plan.
fn dry_run_error(error: client::Error) -> CliError {
    let (code, reason) = (error.code(), connection::reason(&error));
    let cli_error = explain_plan(error);
    let exit = match (cli_error.exit, code) {
        (Exit::Unreachable, _) | (Exit::OutcomeUnknown, Code::OutcomeUnknown | Code::Timeout) => Exit::Unreachable,
        (Exit::OutcomeUnknown, _) => Exit::Failed,
        (Exit::Done | Exit::Failed | Exit::Usage | Exit::Warnings | Exit::Blocked, _) => return cli_error,
    };
    let what = format!("the plan could not be checked, and nothing was planned: {reason}");
    let remedy =
        "A majority of the voters must be running and able to reach each other: check them with seachange status.";
    CliError::new(exit, what, remedy)
}

/// Compiles and test-runs the module, as each node will.
fn try_module(module: &[u8]) -> PlanCheck {
    let bytes = output::grouped(module.len() as u64);
    let (verdict, what) = match Registry::new(Vec::new()).try_module(module) {
        Ok(()) => (
            Verdict::Met,
            format!("the module ({bytes} bytes) compiles and responds to its first call in a local test"),
        ),
        Err(error) if error.is_local() => (
            Verdict::Warning,
            format!("the module could not be tested locally: {error}"),
        ),
        Err(error) => (Verdict::Refused, format!("no node could run the module: {error}")),
    };
    PlanCheck::new("module_runs", verdict, what)
}

/// Checks each member. A change waits for the voters, so this shows which of them would delay it or block it
/// indefinitely.
async fn check_members(admin: &Admin, package: &Package, environment: &Environment) -> anyhow::Result<Vec<PlanCheck>> {
    let linked = (package.code == PackagedCode::Native).then(|| LinkedVersion {
        application: package.manifest.application.clone(),
        version: package.manifest.version,
    });
    let cluster = admin.status().await?;
    let checks = cluster.members.iter().map(|member| async {
        let status = connection::status_of(&member.http_address, environment).await;
        check_member(member, &cluster, status.as_ref(), linked.as_ref())
    });
    Ok(futures::future::join_all(checks).await)
}

/// Returns the check for one member, given the status that its address returned, if any.
fn check_member(
    member: &Member,
    cluster: &Status,
    status: Option<&Status>,
    linked: Option<&LinkedVersion>,
) -> PlanCheck {
    let waits = unreachable_effect(member, cluster.level, linked);
    match status {
        Some(other) if !connection::is_from_member(other, member, &cluster.cluster) => {
            check_wrong_node(member, other, waits)
        }
        None => node_check(Verdict::Warning, format!("{} is not responding; {waits}", member.name)),
        Some(own) => check_responding_node(member, own, linked),
    }
}

/// Returns the check result for a member whose address is being served by a different node.
fn check_wrong_node(member: &Member, other: &Status, waits: &str) -> PlanCheck {
    let Member { name, http_address, .. } = member;
    let what = format!(
        "at {http_address}, the address of {name}, node {} ({}) of cluster {} responds instead; {waits}",
        other.name, other.node, other.cluster
    );
    node_check(Verdict::Warning, what)
}

/// Describes how an unreachable member affects the change. For a native version the change must wait, because the
/// member's binary cannot be checked.
fn unreachable_effect(member: &Member, level: u16, linked: Option<&LinkedVersion>) -> &'static str {
    match (member.voter, level, linked) {
        (false, ..) => "it is not a voter, so the change does not wait for it",
        (true, 2.., None) => "the change would proceed without it after a few seconds, once all other voters are ready",
        (true, ..) => "the change would wait for it: start it",
    }
}

/// Returns the check for a member that responds. `linked` is the native version that its binary must contain, if any.
fn check_responding_node(member: &Member, status: &Status, linked: Option<&LinkedVersion>) -> PlanCheck {
    let name = &member.name;
    let missing = linked.filter(|linked| !status.linked.contains(linked));
    match (missing, &status.parked, member.voter) {
        (Some(LinkedVersion { application, version }), _, voter) => {
            let what = format!("version {version} of {application} is not linked into the binary of {name}");
            if voter {
                let remedy = "run a binary that includes the version there, or install a module";
                let what = format!("{what}, and the change would wait for it: {remedy}");
                node_check(Verdict::Refused, what)
            } else {
                let effect = "it is not a voter, and would stop at the switch until its binary includes the version";
                node_check(Verdict::Warning, format!("{what}: {effect}"))
            }
        }
        (None, Some(reason), voter) => {
            let effect = if voter {
                "the change would wait for it"
            } else {
                "it is not a voter, so the change does not wait for it"
            };
            node_check(Verdict::Warning, format!("{name} is parked ({reason}); {effect}"))
        }
        (None, None, _) => node_check(Verdict::Met, format!("{name} is responding and applying entries")),
    }
}

fn node_check(verdict: Verdict, what: String) -> PlanCheck {
    PlanCheck::new("node", verdict, what)
}

fn describe(report: &PlanPreview) -> String {
    let (name, to, index) = (&report.application, report.to, report.index);
    let plan = match report.from {
        Some(from) => format!("{name} from version {from} to version {to}"),
        None => format!("{name} version {to}, to be installed"),
    };
    let mut lines = vec![format!("{plan}, as of entry {index}; nothing was done"), String::new()];
    for check in &report.checks {
        let mark = match check.verdict {
            Verdict::Met => Highlight::Good,
            Verdict::Pending | Verdict::Warning => Highlight::Notable,
            Verdict::Refused => Highlight::Bad,
        };
        let verdict = paint(&format!("{:<7}", check.verdict), mark);
        lines.push(format!("  {verdict}  {}", check.what));
    }
    lines.push(String::new());
    for (number, step) in (1..).zip(&report.steps) {
        lines.push(format!("  {number}. {}: {}", step.name, step.what));
        lines.push(format!("     to undo: {}", step.undo));
    }
    output::joined(&lines)
}

fn conclude(report: &PlanPreview) -> anyhow::Result<()> {
    let count = |verdict| report.checks.iter().filter(|check| check.verdict == verdict).count();
    match report.forecast {
        Forecast::Ready => Ok(()),
        Forecast::Warnings => {
            let warnings = counted(count(Verdict::Warning), "warning");
            let what = format!("the plan would be accepted, with {warnings}");
            let remedy = "To proceed anyway, run the command without --dry-run.";
            Err(CliError::new(Exit::Warnings, what, remedy).into())
        }
        Forecast::Blocked => {
            let reasons = counted(count(Verdict::Refused), "reason");
            let what = format!("the plan would be rejected, for {reasons}");
            Err(CliError::new(Exit::Blocked, what, "Fix the checks that are marked \"no\".").into())
        }
    }
}

fn counted(count: usize, what: &str) -> String {
    match count {
        1 => format!("1 {what}"),
        more => format!("{more} {what}s"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn programs_compile_before_transform_is_installed() {
        let manifest = r#"
            application = "ledger"
            version = 2
            [[commands]]
            name = "transfer"
            versions = [3]
            upcasts = [{ from = 1, to = 2, program = ".a = = 2" }, { from = 2, to = 3, program = ".a = 2" }]
        "#;
        let package = Package::embedded(manifest, b"").unwrap();
        let contract = package.contract().unwrap();
        let manifest = edge::read_manifest(package.manifest);
        let checks = edge::show_programs(transform::compile_with_builtin(&contract), &manifest, &contract);
        assert_eq!(
            checks[0].pointer.as_deref(),
            Some("/manifest/commands/0/upcasts/0/program")
        );
        let message: Vec<String> = checks
            .iter()
            .map(|check| format!("{}: {}", check.verdict, check.what))
            .collect();
        expect_test::expect![[r#"
            no: the upcast of command transfer from version 1 to 2 cannot be compiled: line 1, column 6: expected term before `=`
            yes: the upcast of command transfer from version 2 to 3 compiles"#]]
        .assert_eq(&message.join("\n"));
    }

    #[test]
    fn incompatible_voter_blocks_and_down_voter_warns() {
        let version = |version| LinkedVersion {
            application: "counter".into(),
            version,
        };
        let wanted = version(2);
        let member = |voter: bool| -> Member {
            let member = json!({
                "node": 2, "name": "n2", "http_address": "", "peer_address": "", "voter": voter, "leader": false,
                "matched": null, "binary": ""
            });
            serde_json::from_value(member).unwrap()
        };
        let (voter, learner) = (member(true), member(false));
        let with = |linked: Vec<LinkedVersion>| -> Status {
            let status = json!({
                "node": 2, "name": "n2", "cluster": "", "binary": "", "role": "follower", "term": 1, "leader": 1,
                "leader_http": null, "last": 9, "committed": 9, "applied": 9, "digest": "", "level": 1, "parked": null,
                "members": [], "linked": linked
            });
            serde_json::from_value(status).unwrap()
        };
        let parked = Status {
            parked: Some("its disk is full".into()),
            ..with(vec![version(2)])
        };
        let cluster = with(vec![]);
        for (member, status, linked, verdict) in [
            (
                &voter,
                Some(with(vec![version(1), version(2)])),
                Some(&wanted),
                Verdict::Met,
            ),
            (&voter, Some(with(vec![version(1)])), Some(&wanted), Verdict::Refused),
            (&learner, Some(with(vec![])), Some(&wanted), Verdict::Warning),
            (&voter, Some(with(vec![])), None, Verdict::Met),
            (&voter, Some(parked), Some(&wanted), Verdict::Warning),
            (&voter, None, Some(&wanted), Verdict::Warning),
        ] {
            let check = check_member(member, &cluster, status.as_ref(), linked);
            assert_eq!(check.verdict, verdict, "{}", check.what);
            assert!(check.what.contains(&member.name), "{}", check.what);
        }
        for (level, linked, message) in [
            (1, None, "would wait"),
            (2, None, "proceed without it"),
            (2, Some(&wanted), "would wait"),
        ] {
            let cluster = Status {
                level,
                ..cluster.clone()
            };
            let check = check_member(&voter, &cluster, None, linked);
            assert!(check.what.contains(message), "{}", check.what);
        }
        // The node that responds at a member's address must be that member.
        let other = Status {
            node: 3,
            ..cluster.clone()
        };
        let elsewhere = Status {
            cluster: "another".into(),
            ..cluster.clone()
        };
        for (checks, responses) in [(&cluster, &other), (&elsewhere, &cluster)] {
            let check = check_member(&voter, checks, Some(responses), None);
            assert_eq!(check.verdict, Verdict::Warning);
            assert!(check.what.contains(&format!("({})", responses.node)), "{}", check.what);
        }
    }
}
