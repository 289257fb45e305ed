//! The objects that a project has applied, according to the records in the cluster.

use std::collections::{BTreeMap, BTreeSet};

use client::wire::{Code, ProjectObject};
use machine::projects::{ObjectKind, UNNAMED};
use machine::{BUILT_IN, Feature};

use super::Target;
use super::build::LocalBuild;
use super::difference::Difference;
use super::file::Project;
use super::record::{Coverage, Record, Removals};
use super::report::{Cause, Report};
use super::selection::{self, Selector};
use super::state::{self, Fields, ObjectId};
use crate::cli::exit::{CliError, Exit};
use crate::cli::output;

/// The coverage of an object that the file no longer declares.
static NOTHING: Coverage = Coverage::Only(Vec::new());

/// An object that the file declares, or that the project has a record of.
#[derive(Default)]
pub(super) struct Object {
    /// `None` if the file does not declare the object.
    coverage: Option<Coverage>,
    record: Option<Record>,
    /// Whether the recorded object was removed. An object that has its name now is another one.
    was_removed: bool,
    /// The other projects that have applied the object.
    others: BTreeMap<String, Record>,
    /// The fields when the run began, or `None` if the object did not exist or has no record.
    current: Option<Fields>,
    build: Option<LocalBuild>,
}

pub(super) struct Ownership {
    project: String,
    /// The name of the file, if the project has no name. It tells the files of one repository apart.
    file: Option<String>,
    file_name: String,
    removals: Removals,
    /// Whether the cluster stores records.
    is_recorded: bool,
    pub objects: BTreeMap<ObjectId, Object>,
}

impl Object {
    fn own_record(&self) -> Option<&Record> {
        self.record.as_ref().filter(|_| !self.was_removed)
    }

    /// Returns the fields that were removed from the file, and that no other project has set.
    pub fn leftovers(&self) -> BTreeSet<&String> {
        let coverage = self.coverage.as_ref().unwrap_or(&NOTHING);
        let both = self.own_record().zip(self.current.as_ref()).into_iter();
        let leftovers = both.flat_map(|(record, current)| record.leftovers(coverage, current));
        leftovers
            .filter(|field| self.others.values().all(|other| !other.applied.contains_key(*field)))
            .collect()
    }

    /// Returns the current fields that the project has not set.
    pub fn foreign_fields(&self) -> Vec<&str> {
        let is_own = |name: &String| self.own_record().is_some_and(|it| it.applied.contains_key(name));
        let names = self.current.iter().flat_map(|fields| fields.keys());
        names.filter(|name| !is_own(name)).map(String::as_str).collect()
    }

    /// Returns whether the object was removed from the file, and belongs to this project alone.
    pub fn is_abandoned(&self, (kind, name): &ObjectId) -> bool {
        let is_owned = match kind {
            // A setting that was changed by hand no longer has the project's value.
            ObjectKind::Setting => !self.leftovers().is_empty(),
            ObjectKind::Role if BUILT_IN.contains(&name.as_str()) => false,
            // A project that has only added holders has not defined the role.
            ObjectKind::Role
                if self
                    .own_record()
                    .is_none_or(|it| !it.applied.keys().any(|field| field.starts_with(state::GRANT))) =>
            {
                false
            }
            _ => self.own_record().is_some() && self.current.is_some(),
        };
        is_owned && self.coverage.is_none() && self.others.is_empty()
    }

    fn staleness(&self) -> Option<String> {
        self.build
            .as_ref()?
            .staleness(self.record.as_ref().and_then(|it| it.build.as_ref()))
    }

    fn changes(&self, kind: ObjectKind, differs: bool) -> Vec<String> {
        match (&self.coverage, &self.record, &self.current) {
            (Some(_), ..) if self.was_removed && differs => vec![format!("the {} was removed", kind.name())],
            (Some(coverage), Some(record), Some(current)) if !self.was_removed => {
                record.changes(kind, coverage, current, differs)
            }
            _ => Vec::new(),
        }
    }
}

impl Ownership {
    /// Reads the records of the selected objects. `project` must declare only selected objects.
    pub async fn read(
        project: &Project,
        only: &[Selector],
        removals: Removals,
        target: &Target<'_>,
    ) -> anyhow::Result<Ownership> {
        let stored = stored_records(project, removals, target).await?;
        let mut ownership = Ownership {
            project: project.name.as_deref().unwrap_or(UNNAMED).to_owned(),
            file: project.name.is_none().then(|| project.file_name.clone()),
            file_name: project.file_name.clone(),
            removals,
            is_recorded: stored.is_some(),
            objects: BTreeMap::new(),
        };
        for (id, coverage) in project.coverage() {
            let application = project
                .applications
                .get(&id.1)
                .filter(|_| id.0 == ObjectKind::Application);
            let object = Object {
                coverage: Some(coverage),
                build: application.and_then(|it| it.local_build(&project.directory)),
                ..Object::default()
            };
            ownership.objects.insert(id, object);
        }
        stored
            .into_iter()
            .flatten()
            .for_each(|stored| ownership.add(stored, only));
        let objects = &mut ownership.objects;
        objects.retain(|_, object| object.coverage.is_some() || object.record.is_some());
        selection::require_matches(only, &Vec::from_iter(objects.keys()))?;
        let recorded = objects.iter().filter(|(_, object)| object.record.is_some());
        let mut current = state::read(recorded.map(|(id, _)| id.0).collect(), target).await?;
        for (id, object) in objects {
            object.current = current.remove(id);
        }
        Ok(ownership)
    }

    fn add(&mut self, stored: ProjectObject, only: &[Selector]) {
        // A later release may know more kinds.
        let id = ObjectKind::named(&stored.kind).map(|kind| (kind, stored.name));
        let Some(id) = id.filter(|id| selection::includes(only, id)) else {
            return;
        };
        let object = self.objects.entry(id).or_default();
        let record = serde_json::from_str::<Record>(&stored.declaration).ok();
        if stored.project == self.project {
            object.record = record.filter(|record| record.file == self.file);
            object.was_removed = stored.removed && object.record.is_some();
        } else if !stored.removed {
            object.others.insert(stored.project, record.unwrap_or_default());
        }
    }

    /// Fails unless the object still belongs to this project alone. An upgrade may have taken long since the comparison.
    pub async fn require_sole_owner(&self, kind: ObjectKind, name: &str, target: &Target<'_>) -> anyhow::Result<()> {
        let records = target.admin.project_objects().await?.objects.into_iter();
        let owners = Vec::from_iter(
            records
                .filter(|it| it.kind == kind.name() && it.name == name && !it.removed)
                .map(|it| it.project),
        );
        anyhow::ensure!(
            owners == [self.project.as_str()],
            "it was recreated, or declared by another project, since the comparison"
        );
        Ok(())
    }

    pub fn reports(&self, differences: &[Difference<'_>]) -> Vec<Report> {
        let mut reports = Vec::new();
        for (id, object) in &self.objects {
            let (kind, name) = (id.0.name(), &id.1);
            let mut add = |code, details: Vec<String>, remedy| {
                if !details.is_empty() {
                    let name = name.clone();
                    reports.push(Report {
                        kind,
                        name,
                        code,
                        details,
                        remedy,
                    });
                }
            };
            if self.removals == Removals::Report {
                add(
                    Cause::RemovedFromFile,
                    self.describe_removal(id, object),
                    self.removal_remedy(),
                );
            }
            let differs = differences.iter().any(|difference| difference.is_of(id));
            if differs || self.removals != Removals::Forget {
                let remedy =
                    "`apply` restores only the fields that the file declares. To accept the others, add --forget.";
                add(Cause::ChangedByHand, object.changes(id.0, differs), remedy);
            }
            let remedy = "Run `seachange app build`, because `apply` does not build.";
            add(Cause::StaleBuild, Vec::from_iter(object.staleness()), remedy);
        }
        reports
    }

    fn describe_removal(&self, id: &ObjectId, object: &Object) -> Vec<String> {
        if object.is_abandoned(id) {
            return vec![format!("the {} is still in the cluster", id.0.name())];
        }
        let leftovers = object.leftovers().into_iter();
        leftovers
            .map(|field| format!("{field} is still in the cluster"))
            .collect()
    }

    fn removal_remedy(&self) -> &'static str {
        if self.file.is_none() {
            return "Remove it with `apply --prune`, or keep it with `apply --forget`.";
        }
        "Remove it by hand, or keep it with `apply --forget`. If it belongs to another project, give each file a `name`."
    }

    /// Brings the records of the matching objects up to date, after they have been applied. A failure is only a warning,
    /// because the objects themselves are correct.
    pub async fn store(&self, is_applied: impl Fn(&ObjectId) -> bool, target: &Target<'_>) {
        let objects = Vec::from_iter(self.objects.iter().filter(|(id, _)| self.is_recorded && is_applied(id)));
        let warn = |subject: &str, error: anyhow::Error| {
            output::progress(output::one_line(&format!(
                "warning: cannot record {subject}, so later runs neither report it nor protect it from another project's --prune: {error}"
            )));
        };
        let current = match state::read(objects.iter().map(|(id, _)| id.0).collect(), target).await {
            Ok(current) => current,
            Err(error) => return warn("the project's objects", error),
        };
        for (id, object) in objects {
            if let Err(error) = self.store_one(id, object, current.get(id), target).await {
                warn(&format!("{} {}", id.0.name(), id.1), error);
            }
        }
    }

    async fn store_one(
        &self,
        id: &ObjectId,
        object: &Object,
        current: Option<&Fields>,
        target: &Target<'_>,
    ) -> anyhow::Result<()> {
        let next = current.and_then(|current| self.next_record(id, object, current));
        // A file that has gained a name takes over its own records.
        let replaces_unnamed = object.coverage.is_some()
            && object
                .others
                .get(UNNAMED)
                .is_some_and(|it| it.file.as_ref() == Some(&self.file_name));
        if next == object.record && !object.was_removed && !replaces_unnamed {
            return Ok(());
        }
        let (admin, (kind, name)) = (&target.admin, id);
        let permission = kind.permission(name).to_string();
        anyhow::ensure!(
            !target.is_denied(&permission).await,
            "that requires the permission `{permission}`"
        );
        let text = next.as_ref().map(serde_json::to_string).transpose()?;
        admin
            .record_project_object(&self.project, kind.name(), name, text)
            .await?;
        if replaces_unnamed {
            admin.record_project_object(UNNAMED, kind.name(), name, None).await?;
        }
        Ok(())
    }

    fn next_record(&self, id: &ObjectId, object: &Object, current: &Fields) -> Option<Record> {
        let Some(coverage) = &object.coverage else {
            let is_reported = self.removals == Removals::Report && !self.describe_removal(id, object).is_empty();
            return object.record.clone().filter(|_| is_reported);
        };
        let build = object.build.as_ref().filter(|_| object.staleness().is_none());
        Some(Record {
            file: self.file.clone(),
            build: build
                .map(|it| it.digests.clone())
                .or_else(|| object.record.as_ref()?.build.clone()),
            ..Record::after(object.own_record(), id.0, coverage, current, self.removals)
        })
    }
}

/// Returns the records of all projects, or `None` if the cluster cannot provide them.
async fn stored_records(
    project: &Project,
    removals: Removals,
    target: &Target<'_>,
) -> anyhow::Result<Option<Vec<ProjectObject>>> {
    let level = Feature::Projects.level();
    let cause = match target.admin.project_objects().await {
        Ok(list) if list.enabled => {
            if project
                .name
                .as_ref()
                .is_some_and(|name| list.with_hidden_roles.contains(name))
            {
                output::progress("warning: only an administrator can check whether roles were removed from the file");
            }
            return Ok(Some(list.objects));
        }
        Err(error) if error.code() != Code::NotFound => return Err(error.into()),
        Ok(_) | Err(_) => format!("the cluster records the objects of projects only from level {level}"),
    };
    if removals != Removals::Report {
        let what = format!("nothing was changed, because {cause}");
        return Err(CliError::new(Exit::Blocked, what, "Run `seachange level raise` first.").into());
    }
    if project.name.is_some() {
        output::progress(format!(
            "warning: removals and changes by hand are not reported, because {cause}"
        ));
    }
    Ok(None)
}
