//! The findings that an operator should know, and that never prevent a takeover.

use client::wire::{ConsumerRecord, GroupRecord, GroupType, GroupsParameters, SettingRecord, TopicDefaults};
use client::{Admin, Error};
use machine::kafka::{BROKER_CONFIGS, is_partition};
use machine::migration::model::assessment::{Finding, FindingStatus};
use machine::{
    Catalog, ChangeId, DOCUMENTS, Feature, Level, Migration, MigrationTable, PlanMigration, Setting, TRANSFORM, Version,
};

use super::{Assessment, Inventory, accepts, coverage, layouts};

/// The properties of the source that only the advice depends on.
pub(super) struct Context {
    pub level: Level,
    settings: Vec<SettingRecord>,
    consumers: Vec<ConsumerRecord>,
    topic_defaults: TopicDefaults,
    /// The groups whose protocol the destination's level lacks.
    unsupported_groups: Vec<GroupRecord>,
}

impl Context {
    pub async fn fetch(source: &Admin, destination: &Catalog) -> Result<Context, Error> {
        let (level, settings, consumers) =
            futures::try_join!(source.level(), source.settings(), source.stream_consumers())?;
        let level = Level(level.level);
        let topic_defaults = if level < Feature::TopicDefaults.level() {
            TopicDefaults::default()
        } else {
            source.topic_defaults().await?
        };
        let mut unsupported_groups = Vec::new();
        if level >= Feature::ConsumerProtocol.level() && !destination.has(Feature::ConsumerProtocol) {
            unsupported_groups = source.groups(&GroupsParameters::default()).await?.groups;
            unsupported_groups.retain(|group| group.group_type == Some(GroupType::Consumer));
        }
        Ok(Context {
            level,
            unsupported_groups,
            topic_defaults,
            settings: settings.settings,
            consumers: consumers.consumers,
        })
    }
}

/// Returns the advice. `decisive` are the findings that decide whether the takeover proceeds.
pub(super) fn findings(
    assessment: Assessment<'_>,
    source: &Inventory,
    context: &Context,
    decisive: &[Finding],
) -> Vec<Finding> {
    let mut findings = unmatched_names(assessment, source, decisive);
    findings.extend(missing_applications(assessment, source));
    findings.extend(one_way_tables(assessment, source));
    findings.extend(context.consumers.iter().filter_map(|it| consumer(assessment, it)));
    findings.extend(context.settings.iter().filter_map(|it| setting(assessment, it)));
    findings.extend(
        BROKER_CONFIGS
            .iter()
            .filter_map(|(name, _)| topic_default(assessment, context, name)),
    );
    for (id, migration) in assessment.following() {
        let name = &migration.plan.application;
        let reasons = revert_obstacles(assessment, id, migration, source).into_iter();
        findings.extend(reasons.map(|reason| {
            let message = format!("the switch cannot be reverted for {name}: {reason}");
            Finding::new(Finding::NO_REVERT, FindingStatus::Warning, name, message)
        }));
        findings.extend(unverified(assessment, id, migration, context.level));
        findings.extend(layouts::findings(assessment, id, migration, source, context.level));
    }
    findings.extend(context.unsupported_groups.iter().map(unsupported_group));
    findings.extend(lower_levels(assessment, context.level));
    findings.extend(missing_features(assessment, context.level));
    findings.extend(uncompressed_retention(assessment, context.level));
    findings.extend(super::local_state::findings(assessment, source));
    findings
}

fn unmatched_names(assessment: Assessment<'_>, source: &Inventory, decisive: &[Finding]) -> Vec<Finding> {
    let is_used = |name: &String| {
        let mut accepted = decisive.iter().filter(|it| it.status == FindingStatus::Accepted);
        let is_missing = source.active_version(name).is_some() && assessment.catalog.active_version(name).is_none();
        is_missing || accepted.any(|finding| accepts(name, finding))
    };
    let finding = |name: &String| {
        let message = format!("the excluded name {name:?} matches nothing that currently stays behind");
        Finding::new("unmatched_name", FindingStatus::Warning, name, message)
    };
    let names = assessment.plan.excluded.iter();
    names.filter(|name| !is_used(name)).map(finding).collect()
}

/// Reports the applications that this cluster lacks. Their tables and streams are separate findings.
fn missing_applications(assessment: Assessment<'_>, source: &Inventory) -> Vec<Finding> {
    let names = source.active().map(|(application, _)| &application.name);
    let names = names.filter(|name| *name != DOCUMENTS && assessment.catalog.active_version(name).is_none());
    let finding = |name: &String| {
        let message =
            format!("application {name} is not installed at the destination, so its commands fail after the switch");
        Finding::new("missing_application", FindingStatus::Warning, name, message)
    };
    names.map(finding).collect()
}

/// Reports the tables of this cluster's version that no source table corresponds to.
fn one_way_tables(assessment: Assessment<'_>, source: &Inventory) -> Vec<Finding> {
    let (catalog, mut findings) = (assessment.catalog, Vec::new());
    for (application, theirs) in source.active().filter(|(it, _)| it.name != DOCUMENTS) {
        let name = &application.name;
        let is_filled = |table: &String| {
            let mut migrations = assessment.following().filter(|(_, it)| it.plan.application == *name);
            migrations.any(|(id, migration)| match catalog.replications.get(&id) {
                Some(replication) => replication.targets.contains_key(table),
                None => migration.plan.tables.iter().any(|spec| spec.to == *table),
            })
        };
        let own = catalog.active_version(name).into_iter();
        for table in own.flat_map(|own| &own.manifest.tables).map(|spec| &spec.name) {
            if !is_filled(table) && theirs.manifest.tables.iter().all(|spec| spec.name != *table) {
                let name = format!("{name}.{table}");
                let message = format!(
                    "the source's version has no table {name}, so a revert would leave its rows behind, and any rows \
                     that it already has become visible to clients"
                );
                findings.push(Finding::new("one_way_table", FindingStatus::Warning, name, message));
            }
        }
    }
    findings
}

fn consumer(assessment: Assessment<'_>, consumer: &ConsumerRecord) -> Option<Finding> {
    let ConsumerRecord { stream, name, .. } = consumer;
    if is_partition(stream) || consumer.end == 0 || coverage::is_copied(assessment, stream) {
        return None;
    }
    let message = format!(
        "consumer {name} loses its position, because stream {stream} stays behind. It continues in the destination's own \
         stream (unread events at the source: {})",
        consumer.lag
    );
    Some(Finding::new("reset_consumer", FindingStatus::Warning, stream, message).with_count(consumer.lag))
}

fn setting(assessment: Assessment<'_>, record: &SettingRecord) -> Option<Finding> {
    let (name, known) = (&record.name, Setting::named(&record.name));
    let own = known.and_then(|setting| assessment.catalog.setting(setting));
    let is_copied = known == Some(Setting::IdempotencyKeysPaused)
        && record.value == Some(1)
        && assessment.catalog.has(Feature::RequestKeys);
    if own == record.value || is_copied || known == Some(Setting::RollingSince) {
        return None;
    }
    let [theirs, ours] = [record.value, own].map(|value| value.map_or("unset".to_owned(), |value| value.to_string()));
    let message = format!("setting {name} is {theirs} at the source and {ours} at the destination, and is not copied");
    Some(Finding::new("different_setting", FindingStatus::Warning, name, message))
}

fn topic_default(assessment: Assessment<'_>, context: &Context, name: &str) -> Option<Finding> {
    let [theirs, ours] = [
        &context.topic_defaults.configs,
        &assessment.catalog.topic_defaults.configs,
    ]
    .map(|it| it.get(name).map_or("unset", String::as_str));
    let message =
        format!("topic default {name} is {theirs} at the source and {ours} at the destination, and is not copied");
    (theirs != ours).then(|| Finding::new("different_setting", FindingStatus::Warning, name, message))
}

/// Returns the reasons why the source cannot replicate a migration's rows back after the takeover.
fn revert_obstacles(
    assessment: Assessment<'_>,
    id: ChangeId,
    migration: &Migration,
    source: &Inventory,
) -> Vec<String> {
    let plan = &migration.plan;
    match assessment.catalog.replications.get(&id) {
        Some(replication) => replication.mapping.reverse(&plan.tables).err().unwrap_or_default(),
        None => feed_obstacles(assessment, plan, source),
    }
}

fn feed_obstacles(assessment: Assessment<'_>, plan: &PlanMigration, source: &Inventory) -> Vec<String> {
    let obstacle = |table: &MigrationTable| {
        if !table.command.is_empty() {
            return Some(format!("table {} is imported through a command", table.from));
        }
        let lacks_inverse = table.program.is_empty() != table.undo.is_empty();
        lacks_inverse.then(|| format!("the transform of table {} has no inverse", table.from))
    };
    let mut reasons: Vec<String> = plan.tables.iter().filter_map(obstacle).collect();
    let has_transform = (source.applications.iter()).any(|it| it.name == TRANSFORM && it.in_force.is_some());
    if !has_transform && plan.tables.iter().any(|table| !table.undo.is_empty()) {
        reasons.push(format!(
            "the source lacks the application {TRANSFORM}, which runs the inverse"
        ));
    }
    let name = &plan.application;
    let own = assessment.catalog.active_version(name).map(|own| own.manifest.version);
    let theirs = source.active_version(name).map(|it| Version(it.manifest.version));
    if let Some((own, _)) = own
        .zip(theirs)
        .filter(|(own, theirs)| name != DOCUMENTS && own > theirs)
    {
        reasons.push(format!("the source must first be upgraded to version {own}"));
    }
    reasons
}

/// Reports the checks that a migration cannot provide.
fn unverified(assessment: Assessment<'_>, id: ChangeId, migration: &Migration, source: Level) -> Vec<Finding> {
    let (catalog, name) = (assessment.catalog, &migration.plan.application);
    let commands = migration.plan.tables.iter().filter(|table| !table.command.is_empty());
    let commands = commands.map(|MigrationTable { from, command, .. }| {
        let message =
            format!("table {name}.{from} is imported through command {command}, whose writes are not verified");
        Finding::new(
            "unverified_command",
            FindingStatus::Unverified,
            format!("{name}.{from}"),
            message,
        )
    });
    let mut findings: Vec<Finding> = commands.collect();
    if catalog.replications.contains_key(&id) {
        return findings;
    }
    let required = Feature::VerifiedMigrations.level();
    let cause = if source < required {
        format!("the source is at level {source}")
    } else if catalog.cluster.level < required {
        format!("the destination is at level {}", catalog.cluster.level)
    } else if migration.plan.since.is_some() {
        format!("migration {id} reverses a migration that was not verified")
    } else {
        format!("migration {id} began below level {required}")
    };
    let remedy = if source.min(catalog.cluster.level) < required {
        String::new()
    } else {
        format!(
            ". To replace the migration with a verified one, run `seachange migrate stop {id}` and \
             `seachange migrate start --from {} --app {name} --follow --overwrite`, with its tables and transforms",
            migration.plan.from.join(",")
        )
    };
    let message = format!(
        "the rows of {name} are not verified with digests, because {cause}. Rows that exist only at the destination are not \
         detected, rows that it wrote itself are replaced, and moves between versions do not run. Run \
         `seachange migrate compare {id}` on the cluster that takes over{remedy}"
    );
    findings.push(Finding::new(
        "unverified_rows",
        FindingStatus::Unverified,
        name,
        message,
    ));
    if source < required {
        let message = format!(
            "the source's feeds omit a change of an expiry time alone. The switch reads the rows of {name} that expire at the \
             destination again: {} per table before the fence, and {} after it. An expiry time that the source gave to a \
             permanent row without writing it is not copied",
            crate::limits::TAKEOVER_EXPIRIES_MAX,
            crate::limits::TAKEOVER_EXPIRIES_FENCED_MAX,
        );
        findings.push(Finding::new(
            "unverified_expiry",
            FindingStatus::Unverified,
            name,
            message,
        ));
    }
    findings
}

/// Reports the compacted topics whose `retention.bytes` counts produced bytes in only one of the clusters.
fn uncompressed_retention(assessment: Assessment<'_>, source: Level) -> Vec<Finding> {
    let catalog = assessment.catalog;
    let required = Feature::ProducedBytes.level();
    let (cluster, when) = match (source >= required, catalog.has(Feature::ProducedBytes)) {
        (true, false) => ("destination", "the switch"),
        (false, true) => ("source", "a revert"),
        (true, true) | (false, false) => return Vec::new(),
    };
    let mut findings = Vec::new();
    for (name, topic) in &catalog.topics {
        if topic.limits_compacted_bytes() && catalog.maintained_copy(name).is_some() {
            let message = format!(
                "topic {name} can lose keys after {when}, because the {cluster} is below level {required}, where \
                 retention.bytes counts uncompressed bytes: raise the topic's limit"
            );
            findings.push(Finding::new("different_setting", FindingStatus::Warning, name, message));
        }
    }
    findings
}

fn unsupported_group(group: &GroupRecord) -> Finding {
    let message = format!(
        "the consumers of group {:?} fail after the switch, because group.protocol=consumer requires level {}: raise the \
         destination's level",
        group.name,
        Feature::ConsumerProtocol.level()
    );
    Finding::new("group_protocol", FindingStatus::Warning, &group.name, message)
}

/// Reports that the destination lacks features on which the source's clients can rely.
fn missing_features(assessment: Assessment<'_>, source: Level) -> Option<Finding> {
    let own = assessment.catalog.cluster.level;
    let message = format!(
        "the destination is at level {own}, so clients lose the features of level {source}, such as the idempotency keys of \
         Kafka records. `seachange level show` lists them: raise the destination's level"
    );
    let is_affected = own < source && source >= Feature::CommandRecords.level();
    is_affected.then(|| Finding::new("lower_level", FindingStatus::Warning, "", message))
}

/// Reports the guarantees that require level 3 in one of the clusters.
fn lower_levels(assessment: Assessment<'_>, source: Level) -> Vec<Finding> {
    let (own, required) = (assessment.catalog.cluster.level, Feature::VerifiedMigrations.level());
    let (cluster, level, when) = if own < required {
        ("destination", own, "the switch")
    } else if source < required {
        ("source", source, "a revert")
    } else {
        return Vec::new();
    };
    let effects = [
        ("index_order", format!("context.index() can go backwards at {when}")),
        (
            "kafka_clients",
            "Kafka clients may not be redirected, and their producer state and group members stay behind".to_owned(),
        ),
    ];
    let finding = |(code, effect)| {
        let message = format!("{effect}, because the {cluster} is at level {level}");
        Finding::new(code, FindingStatus::Unverified, "", message)
    };
    effects.into_iter().map(finding).collect()
}
