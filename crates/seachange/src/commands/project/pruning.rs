//! `--prune`: the removal of the objects and fields that a project has applied, and that its file no longer declares.

use client::HttpRequest;
use client::wire::CollectionChanged;
use futures::TryFutureExt;
use machine::projects::ObjectKind;
use machine::topology::LEADER_ZONES;

use super::difference::Difference;
use super::file::Project;
use super::ownership::Ownership;
use super::state::{self, CONFIG};
use super::{Target, collections};
use crate::commands::documents::api::Collection;

/// Makes the declarations reset the fields that were removed from them. The usual checks then apply.
pub(super) fn reset_fields(project: &mut Project, ownership: &Ownership) {
    let remaining = ownership.objects.iter().filter(|(id, object)| !object.is_abandoned(id));
    for ((kind, name), object) in remaining {
        for field in object.leftovers() {
            match (kind, field.split_once(' ')) {
                (ObjectKind::Topic, Some((CONFIG, config))) => {
                    project.topics.entry(name.clone()).or_default().reset(config)
                }
                (ObjectKind::Role, _) => project.roles.entry(name.clone()).or_default().reset(field),
                _ => {}
            }
        }
    }
}

/// Returns the removals of the objects of these kinds, in that order.
pub(super) async fn removals<'a>(
    kinds: &[ObjectKind],
    ownership: &'a Ownership,
    target: &'a Target<'a>,
) -> anyhow::Result<Vec<Difference<'a>>> {
    let mut differences = Vec::new();
    for &kind in kinds {
        let abandoned = ownership
            .objects
            .iter()
            .filter(|(id, object)| id.0 == kind && object.is_abandoned(id));
        for ((_, name), object) in abandoned {
            let mut difference = Difference::removal(kind.name(), name);
            difference.permission = Some(kind.permission(name).to_string());
            difference.destructive.push(loss(kind).to_owned());
            let foreign = object.foreign_fields();
            if kind == ObjectKind::Role && !foreign.is_empty() {
                let fields = foreign.join(", ");
                difference
                    .destructive
                    .push(format!("it has fields that this project did not apply: {fields}"));
            }
            if kind == ObjectKind::Application {
                let app = target.admin.app(name).await?;
                let open = app.reversible.or(app.change);
                let blocker = |id| format!("change {id} is still open: finalize or abort it first");
                difference.blockers.extend(open.map(blocker));
            }
            differences.extend(difference.with_work(async move {
                // A concurrent run may have removed the object.
                let is_owner = ownership.require_sole_owner(kind, name, target);
                match is_owner.and_then(|()| remove(kind, name, target)).await {
                    Err(error) if !is_absent(kind, name, target).await => Err(error),
                    Ok(()) | Err(_) => Ok(()),
                }
            }));
        }
    }
    Ok(differences)
}

fn loss(kind: ObjectKind) -> &'static str {
    match kind {
        ObjectKind::Setting => "each node uses its own flag or the default again, which may retain less",
        ObjectKind::Topic => "its records and committed offsets are deleted permanently",
        ObjectKind::Collection => "it stops serving requests; its documents are retained",
        ObjectKind::Application => "it stops serving requests; its data is retained",
        ObjectKind::Role => "all of its holders lose its grants",
    }
}

async fn remove(kind: ObjectKind, name: &str, target: &Target<'_>) -> anyhow::Result<()> {
    let admin = &target.admin;
    match kind {
        ObjectKind::Setting if name == LEADER_ZONES => _ = admin.set_leader_zones(Vec::new()).await?,
        ObjectKind::Setting => _ = admin.change_setting(name, None).await?,
        ObjectKind::Topic => _ = admin.delete_topic(name).await?,
        ObjectKind::Collection => {
            let collection = Collection::for_change(name, target.flags, target.environment)?;
            let request = HttpRequest::delete(collection.path("", &[]));
            while !collection.send(&request).await?.json::<CollectionChanged>()?.done {
                target.environment.sleep(collections::POLL_INTERVAL).await;
            }
        }
        ObjectKind::Application => {
            _ = admin
                .remove_app(name, Some("removed from its project file".to_owned()))
                .await?
        }
        ObjectKind::Role => _ = admin.remove_role(name).await?,
    }
    Ok(())
}

async fn is_absent(kind: ObjectKind, name: &str, target: &Target<'_>) -> bool {
    let objects = state::read([kind].into(), target).await;
    objects.is_ok_and(|objects| !objects.contains_key(&(kind, name.to_owned())))
}
