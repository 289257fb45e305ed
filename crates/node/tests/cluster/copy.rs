//! Copying snapshots and the log from a running node, and replaying the copy.

use std::path::Path;

use bytes::Bytes;
use machine::{Cluster, CopyId, CopyListing, Index, ReadError};
use node::StartError;
use node::replay::{Archive, Error, LogCopy, Proof, SnapshotCopy, Source, Witness, start};
use store::format::ReportedDigest;

use crate::replay::{node_with_history, proofs, run};
use crate::simulation::simulate;
use crate::snapshots::{eager, purged};
use crate::world::{World, registry};

/// Starts a copy from the snapshot that is needed to replay the entries from `from` onwards.
async fn begin(
    world: &World,
    cluster: &dyn Cluster,
    directory: &Path,
    from: Option<Index>,
) -> (CopyListing, SnapshotCopy, Index) {
    let listing = cluster.begin_copy().await.expect("no other copy is in progress");
    let nothing = (listing.first <= Index(1)).then_some(Index(0));
    let continues = |index: &Index| index.next() >= listing.first;
    let snapshots = listing
        .snapshots
        .iter()
        .map(|snapshot| snapshot.index)
        .filter(continues);
    let starts: Vec<Index> = nothing.into_iter().chain(snapshots).collect();
    let start = start(&starts, listing.last, from, None).expect("it is there");
    let start = start.expect("there is one");
    let copy = SnapshotCopy::begin(
        &world.environment,
        directory,
        store::log::Identity {
            cluster: listing.cluster,
            node: listing.node,
        },
        start,
    );
    (listing, copy.expect("the directory is empty"), start)
}

/// Makes a complete copy.
pub async fn take(world: &World, cluster: &dyn Cluster, directory: &Path, from: Option<Index>) -> CopyListing {
    let (listing, mut snapshot, start) = begin(world, cluster, directory, from).await;
    while start > Index(0) {
        let chunk = cluster
            .copy_snapshot(listing.copy, start, snapshot.bytes())
            .await
            .expect("the snapshot is retained");
        if chunk.is_empty() {
            break;
        }
        snapshot.put(&chunk).expect("the write succeeds");
    }
    let mut log = snapshot.end().await.expect("that is the snapshot");
    while log.next() <= listing.last {
        let page = cluster
            .copy_entries(listing.copy, log.next())
            .await
            .expect("the entries are retained");
        log.put(&page, listing.last).await.expect("those are the entries");
    }
    let message = ReportedDigest {
        index: listing.applied,
        digest: listing.digest,
    };
    log.end(listing.last, vec![message]).await.expect("the write succeeds");
    cluster.end_copy(listing.copy);
    listing
}

fn replayed(world: &World, directory: &Path) -> Vec<Proof> {
    let archive = Archive::open(&world.environment, directory, None).expect("it is a copy");
    assert_eq!(archive.warnings(), [] as [&str; 0]);
    let replay = archive.replay(&registry(&[1, 2]), None, None).expect("it begins");
    let mut all = replay.current_proofs();
    all.extend(proofs(&run(replay).1));
    all
}

#[test]
fn copy_of_running_node_replays_to_same_digest() {
    simulate(async {
        let world = World::new();
        let (a, mark) = node_with_history(&world).await;
        let whole = world.data("whole");
        let listing = take(&world, &*a.cluster, &whole, None).await;
        assert_eq!((listing.first, listing.snapshots.len()), (Index(1), 1));
        let proofs = replayed(&world, &whole);
        assert!(proofs.iter().all(Proof::is_equal), "{proofs:#?}");
        let last = proofs.last().expect("there are some");
        assert_eq!(
            (last.index, last.witness, last.ours),
            (listing.applied, Witness::Requested, listing.digest)
        );
        assert!(proofs.iter().any(|proof| proof.index == mark), "{proofs:?}");

        // A copy that starts from the snapshot is smaller, and produces the same digest.
        let later = world.data("later");
        let snapshot = listing.snapshots[0].index;
        // The node may have appended an internal entry in the meantime.
        let again = take(&world, &*a.cluster, &later, Some(snapshot.next())).await;
        let archive = Archive::open(&world.environment, &later, None).expect("it is a copy");
        let too_old = archive.replay(&registry(&[1, 2]), Some(snapshot), None).err();
        assert!(
            matches!(too_old, Some(Error::TooOld { oldest, .. }) if oldest == snapshot),
            "{too_old:?}"
        );
        drop(archive);
        let proofs = replayed(&world, &later);
        let last = proofs.last().expect("there are some");
        assert_eq!(
            (last.index, last.witness, last.ours, last.theirs),
            (again.applied, Witness::Requested, again.digest, again.digest)
        );

        // Replay detects a wrong digest, and a node refuses to serve from a copy.
        store::format::copied::write(
            &*world.environment.disk,
            &whole,
            &store::format::Copied {
                cluster: listing.cluster,
                node: listing.node,
                last: listing.last,
                digests: vec![ReportedDigest {
                    index: listing.applied,
                    digest: Default::default(),
                }],
            },
        )
        .expect("the write succeeds");
        assert!(!replayed(&world, &whole).last().expect("there are some").is_equal());
        let served = world.try_start("later", &[1, 2], None).await.err();
        assert!(matches!(&served, Some(StartError::ReplayCopy(_))), "{served:?}");
        a.node.shutdown().await;
    });
}

#[test]
fn corrupt_copy_error_names_the_file() {
    simulate(async {
        let world = World::new().on_disk();
        let (a, _) = node_with_history(&world).await;
        let position = world.data("copy");
        let listing = take(&world, &*a.cluster, &position, None).await;
        let later = world.data("later");
        take(&world, &*a.cluster, &later, Some(listing.snapshots[0].index.next())).await;
        a.node.shutdown().await;
        let snapshot = later.join("snapshots");
        let snapshot = std::fs::read_dir(&snapshot).expect("a directory").next();
        let snapshot = snapshot.expect("there is one").expect("a file").path();
        let end = std::fs::metadata(&snapshot).expect("a file").len() as usize;
        for (copy, file, at) in [
            (&position, position.join("copied"), 20),
            (&position, position.join("log/00000000000000000001.log"), 200),
            (&later, snapshot.clone(), 30),
            (&later, snapshot, end - 100),
        ] {
            let whole = std::fs::read(&file).expect("a file");
            let mut damaged = whole.clone();
            damaged[at] ^= 0x10;
            std::fs::write(&file, damaged).expect("a file");
            let archive = Archive::open(&world.environment, copy, None);
            let replay = archive.and_then(|archive| archive.replay(&registry(&[1, 2]), None, None));
            match replay.err() {
                Some(Error::Damaged {
                    whose: Source::Copy,
                    what,
                }) => assert!(what.contains(&file.display().to_string()), "{what}"),
                other => panic!("{}: {other:?}", file.display()),
            }
            std::fs::write(&file, whole).expect("a file");
        }
    });
}

#[test]
fn concurrent_copy_and_purged_entries_are_rejected() {
    simulate(async {
        let world = eager();
        let a = world.start("a", &[1], None).await;
        let change = world.plan(&[&a], 1).await;
        world.switched(&a, change).await;
        for _ in 0..150 {
            world.add(&[&a], 1).await;
        }
        purged(&world, &a, Index(20)).await;
        // A later snapshot would delete one that the copy has listed.
        let (last, maintenance) = (a.cluster.status().applied, a.node.maintenance());
        let is_covered = || maintenance.snapshot_store().newest().is_some_and(|it| it.index >= last);
        world.until(&a, "the last snapshot", |_, _| is_covered()).await;
        let cluster = &*a.cluster;
        let listing = cluster.begin_copy().await.expect("no other copy is in progress");
        let copy = listing.copy;
        let second = cluster.begin_copy().await.err();
        assert!(matches!(&second, Some(ReadError::CopyInProgress(_))), "{second:?}");
        let gone = cluster.copy_entries(copy, Index(0)).await.err();
        assert!(
            matches!(gone, Some(ReadError::EntriesPurged { requested: Index(1), first }) if first > Index(20)),
            "{gone:?}"
        );
        let other = CopyId(copy.0 ^ 1);
        cluster.end_copy(other);
        assert_eq!(
            cluster.copy_entries(other, listing.last).await,
            Err(ReadError::UnknownCopy)
        );
        assert_eq!(
            cluster.copy_snapshot(other, listing.last, 0).await,
            Err(ReadError::UnknownCopy)
        );
        assert!(
            cluster.begin_copy().await.is_err(),
            "ending a different copy id must not end this copy"
        );
        let unknown = cluster.copy_snapshot(copy, Index(3), 0).await;
        assert!(matches!(unknown, Err(ReadError::UnknownSnapshot(_))), "{unknown:?}");
        assert_eq!(cluster.copy_entries(copy, listing.last.next()).await, Ok(Bytes::new()));
        cluster.end_copy(copy);
        assert_eq!(
            cluster.copy_entries(copy, listing.last).await,
            Err(ReadError::UnknownCopy)
        );

        let position = world.data("place");
        let listing = take(&world, cluster, &position, None).await;
        assert!(listing.first > Index(20));
        let proofs = replayed(&world, &position);
        assert!(proofs.iter().all(Proof::is_equal), "{proofs:#?}");
        assert!(
            proofs.iter().any(|proof| proof.witness == Witness::Requested),
            "{proofs:?}"
        );
        a.node.shutdown().await;
    });
}

async fn refused(copy: impl Future<Output = Result<LogCopy, Error>>) -> String {
    copy.await.err().expect("the copy is invalid").to_string()
}

#[test]
fn malformed_copy_data_is_rejected() {
    simulate(async {
        let world = World::new();
        let (a, _) = node_with_history(&world).await;
        let cluster = &*a.cluster;
        let position = |name: &str| world.data(name);
        let (listing, snapshot, start) = begin(&world, cluster, &position("one"), None).await;
        assert_eq!(start, Index(0));
        let page = cluster
            .copy_entries(listing.copy, Index(1))
            .await
            .expect("the entries are retained");
        let behind = cluster
            .copy_entries(listing.copy, Index(2))
            .await
            .expect("the entries are retained");
        let index = listing.snapshots[0].index;
        let mut bytes = cluster
            .copy_snapshot(listing.copy, index, 0)
            .await
            .expect("the snapshot is retained")
            .to_vec();
        cluster.end_copy(listing.copy);
        let mut log = snapshot.end().await.expect("no snapshot is needed");
        let mut flipped = page.to_vec();
        flipped[8] ^= 1;
        for (wrong, reason) in [
            (Bytes::new(), "did not send entry 1"),
            (flipped.into(), "checksum"),
            (behind, "entry 2"),
            (page.slice(1..), "byte 0"),
        ] {
            let error = log
                .put(&wrong, listing.last)
                .await
                .expect_err("the entries are invalid")
                .to_string();
            assert!(error.contains(reason), "{error}");
        }
        let past = log
            .put(&page, Index(3))
            .await
            .expect_err("it is past the last")
            .to_string();
        assert!(past.contains("of 3"), "{past}");
        log.put(&page, listing.last).await.expect("those are the entries");
        drop(log);
        let open = |name: &str| Archive::open(&world.environment, &position(name), None).err();
        assert_eq!(
            open("one"),
            Some(Error::NoNode(position("one"))),
            "the copy was never completed"
        );

        let other = |name: &str, start: Index| {
            SnapshotCopy::begin(
                &world.environment,
                &position(name),
                store::log::Identity {
                    cluster: listing.cluster,
                    node: listing.node,
                },
                start,
            )
            .expect("new")
        };
        let mut wrong = other("two", index.next());
        wrong.put(&bytes).expect("the write succeeds");
        assert!(refused(wrong.end()).await.contains("but requested"));
        let mut short = other("three", index);
        short.put(&bytes[..20]).expect("the write succeeds");
        assert!(refused(short.end()).await.contains("damaged"));
        bytes[30] ^= 1;
        let mut damaged = other("four", index);
        damaged.put(&bytes).expect("the write succeeds");
        assert!(refused(damaged.end()).await.contains("damaged"));
        a.node.shutdown().await;
    });
}
