//! Corrupts every file of a data directory in several ways. The node must either recover all its data or report a
//! remedy.

use std::fs;
use std::path::{Path, PathBuf};

use environment::timeout;
use futures::StreamExt;
use host::{NativeApplication, Registry};
use machine::manifest::CommandSpec;
use machine::{Body, Code, Consistency, Decision, Manifest, Offset, PlanApplication, Read, ReadValue, Version};
use node::{ExitReason, StartError};
use sdk::{Application, Command, Context, Refusal, Reply};
use store::log::LogOptions;

use crate::simulation::simulate;
use crate::world::{Adder, Member, WAIT_TIMEOUT, World, manifest, stop};

const STREAM: &str = "adder.added";
/// The number of commands before the snapshot, and also after it.
const HALF: u64 = 5;
/// The number of nodes that run concurrently. Each node spends most of its time waiting for its election.
const CONCURRENCY: usize = 8;

/// An adder that also emits each addend to a stream.
struct EmittingAdder;

impl Application for EmittingAdder {
    fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        let add: u64 = command.json()?;
        context.emit_unkeyed(STREAM, &add)?;
        Adder(1).apply(context, command)
    }
}

fn registry() -> Registry {
    Registry::new(vec![NativeApplication::new("adder", Version(1), EmittingAdder)])
}

fn with_stream() -> Manifest {
    Manifest {
        commands: vec![CommandSpec {
            name: "add".into(),
            versions: vec![1],
        }],
        streams: vec![STREAM.into()],
        ..manifest(1)
    }
}

type Damage = fn(&Path);

const CORRUPTIONS: [(&str, Damage); 7] = [
    ("empty", |file| fs::write(file, b"").unwrap()),
    ("cut in half", |file| {
        change(file, |bytes| bytes.truncate(bytes.len() / 2))
    }),
    ("its first bit flipped", |file| flip(file, |_| 0)),
    ("a bit in its middle flipped", |file| flip(file, |used| used / 2)),
    ("garbage", |file| {
        change(file, |bytes| {
            let mut next = 1_u32;
            bytes.iter_mut().for_each(|byte| {
                next = next.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                *byte = (next >> 24) as u8;
            });
        });
    }),
    ("gone", |file| fs::remove_file(file).unwrap()),
    ("a directory in its place", |file| {
        fs::remove_file(file).unwrap();
        fs::create_dir(file).unwrap();
    }),
];

fn change(file: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(file).unwrap();
    change(&mut bytes);
    fs::write(file, bytes).unwrap();
}

/// Flips one bit of the file's contents.
fn flip(file: &Path, at: impl FnOnce(usize) -> usize) {
    change(file, |bytes| {
        let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        if let Some(byte) = bytes.get_mut(at(used)) {
            *byte ^= 1;
        }
    });
}

/// Copies a directory recursively, and returns the paths of the copied files.
fn copy(from: &Path, to: &Path) -> Vec<PathBuf> {
    fs::create_dir_all(to).unwrap();
    let mut files = Vec::new();
    for entry in fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        let target = to.join(path.file_name().unwrap());
        if path.is_dir() {
            files.extend(copy(&path, &target));
        } else {
            fs::copy(&path, &target).unwrap();
            files.push(target);
        }
    }
    files
}

/// Creates the data directory of a stopped node, with rows, events, a snapshot, and entries after the snapshot.
async fn filled(world: &World) {
    let member = world.try_start_with("whole", registry(), None).await.unwrap();
    let plan = PlanApplication {
        manifest: with_stream(),
        code: Code::Native,
        finalize: false,
    };
    let Decision::Planned(change) = world.propose(&[&member], Body::PlanApplication(plan)).await else {
        panic!("it is not planned");
    };
    world.switched(&member, change).await;
    for _ in 0..HALF {
        world.add(&[&member], 1).await;
    }
    member.node.maintenance().create().await.expect("a snapshot");
    for _ in 0..HALF {
        world.add(&[&member], 1).await;
    }
    stop(member).await;
}

/// Starts the node and follows its restarts. Returns `Ok` if it recovers all its data, or else the message with which
/// it stops.
async fn run_until_recovered(world: &World, name: &str) -> Result<(), String> {
    let mut started = world.try_start_with(name, registry(), None).await;
    loop {
        let member = match started {
            Ok(member) => member,
            Err(error @ StartError::InUse(_)) => panic!("{name}: {error}"),
            Err(error) => return Err(error.to_string()),
        };
        let (Err(_), ending) = is_intact(world, &member).await else {
            stop(member).await;
            return Ok(());
        };
        stop(member).await;
        match ending {
            Some(ExitReason::Restart(_)) => started = world.try_start_with(name, registry(), None).await,
            Some(ExitReason::Stop(reason) | ExitReason::Removed(reason)) => return Err(reason),
            None => return Err("the node serves, but its data has changed".to_owned()),
        }
    }
}

/// Returns whether the node has all its data and passes a scan, and the reason that it stopped, if it did.
async fn is_intact(world: &World, member: &Member) -> (Result<(), ()>, Option<ExitReason>) {
    let looked = async {
        world
            .until(member, "a leader", |status, _| status.leader.is_some())
            .await;
        let read = Read::Get {
            application: "adder".into(),
            table: "totals".into(),
            key: "all".into(),
        };
        let read = member
            .cluster
            .read(read, Consistency::Linearizable)
            .await
            .map_err(drop)?;
        let total = (2 * HALF).to_string();
        let has_total = matches!(read.value, ReadValue::Document(Some(document)) if document == total);
        let events = member.cluster.streams().get(STREAM).map(|stream| stream.end);
        let scanned = member.node.maintenance().scan().await;
        if has_total && events == Some(Offset(2 * HALF)) && scanned.is_ok() {
            Ok(())
        } else {
            Err(())
        }
    };
    let ended = member.node.ended();
    futures::pin_mut!(looked, ended);
    match futures::future::select(looked, ended).await {
        futures::future::Either::Left((Ok(()), _)) => (Ok(()), None),
        futures::future::Either::Left((Err(()), ended)) => {
            let soon = timeout(&world.environment, std::time::Duration::from_secs(1), ended).await;
            (Err(()), soon.ok())
        }
        futures::future::Either::Right((ending, _)) => (Err(()), Some(ending)),
    }
}

/// A startup error must mention one of these remedies.
const REMEDIES: [&str; 5] = [
    "seachange rebuild",
    "seachange restore",
    "remove this node's data and let it join again",
    "remove it",
    "put the file back",
];

#[test]
#[ignore = "slow"]
fn any_file_corruption_recovers_or_reports_remedy() {
    simulate(async {
        let mut world = World::new().on_disk();
        // Small segments keep the per-case copy cheap.
        world.log = LogOptions {
            segment_bytes: 64 << 10,
            ..LogOptions::default()
        };
        filled(&world).await;
        let whole = world.data("whole");
        let files = copy(&whole, &world.data("list"));
        let files: Vec<PathBuf> = files
            .iter()
            .map(|file| file.strip_prefix(world.data("list")).unwrap().to_owned())
            .collect();
        for kind in ["identity", "log", "state", "streams", "snapshots"] {
            assert!(files.iter().any(|file| file.starts_with(kind)), "{kind}: {files:?}");
        }
        let cases = files
            .iter()
            .flat_map(|file| CORRUPTIONS.iter().map(move |way| (file, way)));
        let seen = futures::stream::iter(cases.enumerate()).map(|(number, (file, (how, damage)))| {
            let (world, whole) = (&world, &whole);
            async move {
                let name = format!("node-{number}");
                copy(whole, &world.data(&name));
                damage(&world.data(&name).join(file));
                let outcome = timeout(&world.environment, 2 * WAIT_TIMEOUT, run_until_recovered(world, &name)).await;
                let outcome = outcome.unwrap_or_else(|_| Err("timed out".to_owned()));
                fs::remove_dir_all(world.data(&name)).ok();
                let what = format!("{}: {how}", file.display());
                // A single node can rebuild its rows, events and snapshots from its log.
                let must_come_back = ["state", "streams", "snapshots"]
                    .iter()
                    .any(|kind| file.starts_with(kind));
                match outcome {
                    Ok(()) => None,
                    Err(text) if must_come_back => Some(format!("{what}: did not recover: {text}")),
                    Err(text) if REMEDIES.iter().any(|way| text.contains(way)) => None,
                    Err(text) => Some(format!("{what}: no remedy in the message: {text}")),
                }
            }
        });
        let wrong: Vec<String> = seen
            .buffer_unordered(CONCURRENCY)
            .filter_map(|wrong| async { wrong })
            .collect()
            .await;
        assert!(wrong.is_empty(), "{} cases:\n{}", wrong.len(), wrong.join("\n"));
    });
}
