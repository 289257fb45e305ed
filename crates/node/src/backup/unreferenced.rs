//! Finds the objects that no snapshot needs. A snapshot's absence from a listing does not prove that it is gone.

use std::collections::BTreeSet;

use environment::objects::ObjectError;
use machine::Index;

use super::error::conclusive;
use super::{Bucket, Error, History, SnapshotName};

impl Bucket {
    /// Returns the keys of the objects of no complete snapshot. Those from the index `before` on may belong to a running upload.
    /// The snapshots in `known` count as complete, even if the listing omits them.
    pub(super) async fn unreferenced(
        &self,
        history: History,
        before: Index,
        known: &[SnapshotName],
    ) -> Result<Vec<String>, Error> {
        let mut files = BTreeSet::from_iter(self.snapshot_files(history).await?);
        let mut segments = self.segments(history).await?;
        let mut complete = BTreeSet::from_iter(self.snapshots(history).await?);
        complete.extend(known);
        segments.retain(|segment, _| segment.index < before);
        for snapshot in &complete | &files {
            match conclusive(self.manifest(history, snapshot).await)? {
                Ok(manifest) => {
                    let needed = BTreeSet::from_iter(manifest.segments);
                    segments.retain(|segment, _| !needed.contains(segment));
                }
                Err(Error::Object {
                    error: ObjectError::NotFound,
                    ..
                }) if !complete.contains(&snapshot) => continue,
                // A restore can find the objects without the manifest.
                Err(_) => segments.retain(|segment, _| segment.index > snapshot.index),
            }
            files.remove(&snapshot);
        }
        let files = files
            .iter()
            .filter(|file| file.index < before)
            .map(|it| it.key(history));
        Ok(files.chain(segments.keys().map(|it| it.key(history))).collect())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use environment::objects::{Download, ObjectStore, Operation, Upload};
    use store::state::files::StateFile;

    use super::*;
    use crate::backup::inventory::tests::inventory;
    use crate::backup::names::SegmentName;
    use crate::backup::objects::Manifest;

    /// A read-only store whose listings omit the keys that contain `hidden`.
    struct Forgetful {
        objects: BTreeMap<String, Vec<u8>>,
        hidden: &'static str,
    }

    struct Whole(Option<Vec<u8>>);

    impl Download for Whole {
        fn read(&mut self) -> Operation<'_, Option<Vec<u8>>> {
            Box::pin(async { Ok(self.0.take()) })
        }
    }

    impl ObjectStore for Forgetful {
        fn download<'a>(&'a self, key: &'a str) -> Operation<'a, Box<dyn Download>> {
            let found = self.objects.get(key).cloned().ok_or(ObjectError::NotFound);
            Box::pin(async { Ok(Box::new(Whole(Some(found?))) as Box<dyn Download>) })
        }

        fn list<'a>(&'a self, directory: &'a str, _: Option<&'a str>) -> Operation<'a, Vec<String>> {
            let is_listed = move |key: &&String| key.starts_with(directory) && !key.contains(self.hidden);
            Box::pin(async move { Ok(self.objects.keys().filter(is_listed).cloned().collect()) })
        }

        fn sizes<'a>(&'a self, directory: &'a str) -> Operation<'a, Vec<(String, u64)>> {
            Box::pin(async move {
                Ok(self
                    .list(directory, None)
                    .await?
                    .into_iter()
                    .map(|key| (key, 0))
                    .collect())
            })
        }

        fn directories<'a>(&'a self, _: &'a str) -> Operation<'a, Vec<String>> {
            unreachable!()
        }

        fn put<'a>(&'a self, _: &'a str, _: Vec<u8>) -> Operation<'a, ()> {
            unreachable!()
        }

        fn upload<'a>(&'a self, _: &'a str, _: u64) -> Operation<'a, Box<dyn Upload>> {
            unreachable!()
        }

        fn delete<'a>(&'a self, _: &'a str) -> Operation<'a, ()> {
            unreachable!()
        }
    }

    #[tokio::test]
    async fn unlisted_snapshot_keeps_its_objects() {
        let listed = inventory("1", &[5, 9], &[]);
        let (history, complete, abandoned) = (listed.history, listed.snapshots[0], listed.snapshots[1]);
        let file = StateFile {
            name: String::new(),
            bytes: 1,
            hash: 2,
        };
        let [needed, unused] = [complete, abandoned].map(|snapshot| SegmentName::of_state_file(&file, snapshot));
        let garbage = [abandoned.key(history), unused.key(history)];
        let keys = [complete.key(history), needed.key(history)]
            .into_iter()
            .chain(garbage.clone());
        let mut objects = BTreeMap::from_iter(keys.map(|key| (key, Vec::new())));
        objects.insert(
            complete.manifest_key(history),
            Manifest { segments: vec![needed] }.sealed(),
        );
        for (hidden, known, expected) in [
            ("nothing", &[][..], &garbage[..]),
            (".done", &[], &garbage),
            ("/snapshots/", &[complete], &garbage[1..]),
        ] {
            let store = Arc::new(Forgetful {
                objects: objects.clone(),
                hidden,
            });
            let bucket = Bucket::new(&environment::real::environment(), store);
            assert_eq!(
                bucket.unreferenced(history, Index(20), known).await.unwrap(),
                expected,
                "{hidden}"
            );
        }
    }
}
