//! Warns before an installation or upgrade if a module's timers may run with the wrong payload version.

use client::Admin;
use client::wire::{AppManifest, CommandDeclaration, PlanCheck, Verdict};
use machine::{Feature, TIMER_VERSION_PREFIX, TIMERS};

/// The name of the check in a dry run.
const CHECK: &str = "timer_versions";

/// Returns a warning if the module's timers may run with the wrong payload version.
pub(super) async fn check(admin: &Admin, manifest: &AppManifest, module: &[u8]) -> anyhow::Result<Option<PlanCheck>> {
    if manifest.commands.iter().all(|command| command.versions == [1]) || !contains(module, TIMERS) {
        return Ok(None);
    }
    let level = admin.status().await?.level;
    Ok(warning(manifest, module, level).map(|what| PlanCheck::new(CHECK, Verdict::Warning, what)))
}

fn contains(module: &[u8], text: &str) -> bool {
    module.windows(text.len()).any(|window| window == text.as_bytes())
}

fn warning(manifest: &AppManifest, module: &[u8], level: u16) -> Option<String> {
    let names = |is_affected: fn(&&CommandDeclaration) -> bool| {
        let commands = manifest.commands.iter().filter(is_affected);
        let names: Vec<&str> = commands.map(|command| command.name.as_str()).collect();
        names.join(", ")
    };
    let required = Feature::TimerVersions.level().0;
    let (commands, reason) = if level < required {
        let reason = format!(
            "the cluster is below level {required}. Raise the level, or schedule them with an explicit version"
        );
        (names(|command| command.versions != [1]), reason)
    } else if contains(module, TIMER_VERSION_PREFIX) {
        return None;
    } else {
        let reason = "the manifest lists several versions and the module was not built with the current SDK. Rebuild \
                      it, list only one version, or add `version` to each timer";
        (names(|command| command.versions.len() > 1), reason.to_owned())
    };
    (!commands.is_empty())
        .then(|| format!("timers for {commands} that name no payload version will run as version 1, because {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ambiguous_timer_versions_are_reported() {
        let (old, new) = (TIMERS, TIMER_VERSION_PREFIX);
        for (versions, module, level, warns) in [
            ("[1, 2]", old, 3, true),
            ("[1, 2]", new, 3, false),
            ("[2]", old, 3, false),
            ("[2]", new, 2, true),
            ("[1]", old, 2, false),
        ] {
            let text = format!("application = 'a'\nversion = 1\ncommands = [{{ name = 'b', versions = {versions} }}]");
            let warning = warning(&AppManifest::from_toml(&text).unwrap(), module.as_bytes(), level);
            assert_eq!(warning.is_some(), warns, "{versions} {module} {level}");
        }
    }
}
