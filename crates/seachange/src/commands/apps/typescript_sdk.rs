//! The TypeScript SDK, which is bundled in this binary. `app new` writes it into the new project.

/// Embeds the SDK's files, each paired with its path relative to the SDK.
macro_rules! files {
    ($($path:literal),* $(,)?) => {
        &[$(($path, include_bytes!(concat!("../../../bundled/sdk-typescript/", $path)))),*]
    };
}

pub static FILES: &[(&str, &[u8])] = files![
    "README.md",
    "package.json",
    "runtime/NOTICE.md",
    "runtime/runtime.wasm",
    "src/application.ts",
    "src/blob.ts",
    "src/build/bundle.ts",
    "src/build/error.ts",
    "src/build/features.ts",
    "src/build/fuel.ts",
    "src/build/history.ts",
    "src/build/instance.ts",
    "src/build/json.ts",
    "src/build/main.ts",
    "src/build/manifest.ts",
    "src/build/mismatch.ts",
    "src/build/samples.ts",
    "src/build/sections.ts",
    "src/build/snapshot.ts",
    "src/build/source-map.ts",
    "src/build/toml.ts",
    "src/call.ts",
    "src/config.ts",
    "src/context.ts",
    "src/guest/clone.ts",
    "src/guest/describe.ts",
    "src/guest/dispatch.ts",
    "src/guest/globals.ts",
    "src/guest/intl/date-pattern.ts",
    "src/guest/intl/dates.ts",
    "src/guest/intl/namespace.ts",
    "src/guest/intl/numbers.ts",
    "src/guest/intl/options.ts",
    "src/guest/intl/strings.ts",
    "src/guest/intl/tag.ts",
    "src/guest/intl/zone-data.ts",
    "src/guest/intl/zone.ts",
    "src/guest/intl/zones.json",
    "src/guest/migrations.ts",
    "src/guest/search-params.ts",
    "src/guest/text.ts",
    "src/guest/warm.ts",
    "src/handler.ts",
    "src/index.ts",
    "src/migrations/aggregate.ts",
    "src/migrations/grouping.ts",
    "src/migrations/groups.ts",
    "src/migrations/history.ts",
    "src/migrations/part.ts",
    "src/migrations/payloads.ts",
    "src/migrations/rows.ts",
    "src/native.ts",
    "src/refusal.ts",
    "src/scan.ts",
    "src/schema.ts",
    "src/step.ts",
    "src/stream.ts",
    "src/table.ts",
    "src/testing/guest.ts",
    "src/testing/index.ts",
    "src/testing/indexes.ts",
    "src/testing/meter.ts",
    "src/testing/store.ts",
    "src/testing/values.ts",
    "src/time.ts",
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;

    #[test]
    fn all_typescript_sources_are_bundled() {
        let sdk = Path::new(env!("CARGO_MANIFEST_DIR")).join("bundled/sdk-typescript");
        let (mut found, mut directories) = (BTreeSet::new(), vec![sdk.clone()]);
        while let Some(directory) = directories.pop() {
            for entry in std::fs::read_dir(directory).unwrap() {
                let path = entry.unwrap().path();
                if path.is_dir() {
                    directories.push(path);
                } else {
                    found.insert(path);
                }
            }
        }
        assert_eq!(found, FILES.iter().map(|(path, _)| sdk.join(path)).collect());
    }
}
