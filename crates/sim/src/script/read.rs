use std::str::FromStr;

use client::wire::Stage;

use super::{Action, Area, Condition, Event, NodeSelector, Port, Script, StandbyAction, Statement, Topic};
use crate::workloads::{MigrationStep, Operation, Workload};
use crate::world::{BucketFault, FileKind, Nanos, SECOND};

/// A syntax error in a script.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: cannot parse {text:?}: {reason}")]
pub struct Error {
    /// The line number, starting at 1.
    pub line: usize,
    /// The text of the line.
    pub text: String,
    /// The reason why the line is invalid.
    pub reason: String,
}

type ParseResult<T> = Result<T, String>;

impl FromStr for Script {
    type Err = Error;

    fn from_str(text: &str) -> Result<Script, Error> {
        let mut script = Script::default();
        let mut in_body = false;
        for (at, line) in text.lines().enumerate() {
            let read = if in_body {
                script.read_statement(line)
            } else {
                script.read_header(line, &mut in_body)
            };
            read.map_err(|why| Error {
                line: at + 1,
                text: line.to_owned(),
                reason: why,
            })?;
        }
        Ok(script)
    }
}

impl Script {
    fn read_header(&mut self, line: &str, in_body: &mut bool) -> ParseResult<()> {
        if let Some(comment) = line.strip_prefix('#') {
            self.comments.push(comment.to_owned());
            return Ok(());
        }
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[..] {
            [] => {}
            ["---"] => *in_body = true,
            ["seed", value] => self.seed = number(value)?,
            ["nodes", value] => self.nodes = number(value)?,
            ["standbys", value] => self.standbys = number(value)?,
            ["beside", value] => self.second_nodes = number(value)?,
            ["founders", value] => self.founders = number(value)?,
            ["zones", ref zones @ ..] => self.zones = owned(zones),
            ["level", value] => self.level = Some(number(value)?),
            ["clients", value] => self.clients = number(value)?,
            ["rest-ms", value] => self.rest_ms = number(value)?,
            ["workload", name] => self.workloads.push(workload(name)?),
            ["log-segment-bytes", value] => self.sizes.log_segment_bytes = number(value)?,
            ["snapshot-log-bytes", value] => self.sizes.snapshot_log_bytes = number(value)?,
            ["log-keep-entries", value] => self.sizes.log_keep_entries = number(value)?,
            ["replay-keep-bytes", value] => self.sizes.replay_keep_bytes = number(value)?,
            ["scan-seconds", value] => self.sizes.scan_seconds = number(value)?,
            ["backup"] => self.backup = true,
            ["tiering"] => self.tiering = true,
            [..] => return Err("unknown setting".to_owned()),
        }
        Ok(())
    }

    fn read_statement(&mut self, line: &str) -> ParseResult<()> {
        if let Some(recorded) = line.strip_prefix("  ") {
            let Some(Statement::Show(_, lines)) = self.statements.last_mut() else {
                return Err("only the recorded output of a show statement may be indented".to_owned());
            };
            lines.push(recorded.to_owned());
            return Ok(());
        }
        if let Some(comment) = line.strip_prefix('#') {
            self.statements.push(Statement::Comment(comment.to_owned()));
            return Ok(());
        }
        let words: Vec<&str> = line.split_whitespace().collect();
        let statement = match &words[..] {
            [] => return Ok(()),
            ["at", time, rest @ ..] => Statement::At(seconds(time)?, action(rest)?),
            ["set-up"] => Statement::SetUp,
            ["wait", time] => Statement::Wait(seconds(time)?),
            ["await", name, limit] => Statement::Await(event(name)?, seconds(limit)?),
            ["until", rest @ ..] => Statement::Until(condition(rest)?),
            ["show", rest @ ..] => Statement::Show(topic(rest)?, Vec::new()),
            rest => Statement::Now(action(rest)?),
        };
        self.statements.push(statement);
        Ok(())
    }
}

fn owned(words: &[&str]) -> Vec<String> {
    words.iter().copied().map(str::to_owned).collect()
}

fn bucket_fault(word: &str) -> ParseResult<BucketFault> {
    let found = BucketFault::ALL.into_iter().find(|(_, name)| *name == word);
    found
        .map(|(fault, _)| fault)
        .ok_or_else(|| format!("unknown state of the bucket {word:?}"))
}

fn workload(word: &str) -> ParseResult<Workload> {
    let found = Workload::ALL.into_iter().find(|workload| workload.name() == word);
    found.ok_or_else(|| {
        format!(
            "unknown workload {word:?}: use {}",
            Workload::ALL.map(Workload::name).join(", ")
        )
    })
}

fn step(word: &str) -> ParseResult<MigrationStep> {
    let found = MigrationStep::ALL.into_iter().find(|step| step.name() == word);
    found.ok_or_else(|| format!("{word:?} is not a step of a migration"))
}

fn operation(word: &str) -> ParseResult<Operation> {
    let found = Operation::ALL.iter().copied().find(|it| it.name() == word);
    found.ok_or_else(|| format!("{word:?} is not an operation"))
}

fn event(word: &str) -> ParseResult<Event> {
    let all = [
        &Event::TAKEOVER[..],
        &Event::MEMBERS,
        &Event::PROMOTION,
        &Event::CONSENSUS,
    ]
    .concat();
    let found = all.into_iter().find(|event| event.name() == word);
    found.ok_or_else(|| format!("{word:?} is not an event"))
}

fn number<T: FromStr>(word: &str) -> ParseResult<T> {
    word.parse()
        .map_err(|_| format!("{word:?} is not a valid number, or is out of range"))
}

fn seconds(word: &str) -> ParseResult<Nanos> {
    let seconds: f64 = number(word)?;
    if !(0.0..1e6).contains(&seconds) {
        return Err(format!("{word} seconds is out of range"));
    }
    Ok((seconds * SECOND as f64).round() as Nanos)
}

fn node_selector(word: &str) -> ParseResult<NodeSelector> {
    match word {
        "leader" => Ok(NodeSelector::Leader),
        "follower" => Ok(NodeSelector::Follower),
        "leader-beside" => Ok(NodeSelector::SecondLeader),
        "that" => Ok(NodeSelector::EventNode),
        "marked-leader" => Ok(NodeSelector::Marked(0)),
        other => match other.strip_prefix("marked-") {
            Some(rank) => number(rank).map(NodeSelector::Marked),
            None => number(other).map(NodeSelector::Node),
        },
    }
}

fn area(word: &str) -> ParseResult<Area> {
    let found = Area::ALL.into_iter().find(|area| area.name() == word);
    found.ok_or_else(|| format!("unknown disk area {word:?}"))
}

fn file_kind(word: &str) -> ParseResult<FileKind> {
    let found = FileKind::ALL.into_iter().find(|kind| kind.name() == word);
    found.ok_or_else(|| format!("unknown kind of file {word:?}"))
}

fn port(word: &str) -> ParseResult<Port> {
    let found = [Port::Peers, Port::Clients]
        .into_iter()
        .find(|port| port.name() == word);
    found.ok_or_else(|| format!("unknown port {word:?}"))
}

fn action(words: &[&str]) -> ParseResult<Action> {
    let act = match *words {
        ["after", time, ref rest @ ..] => Action::After(seconds(time)?, Box::new(action(rest)?)),
        ["mark"] => Action::Mark,
        ["burst", clients, ms, bytes] => Action::Burst {
            clients: number(clients)?,
            ms: number(ms)?,
            value_bytes_max: number(bytes)?,
        },
        ["kill", node] => Action::Kill(node_selector(node)?),
        ["power", node] => Action::PowerLoss(node_selector(node)?),
        ["die", node, operations] => Action::PowerLossDuringIo(node_selector(node)?, number(operations)?),
        ["start", node] => Action::Start(node_selector(node)?),
        ["stop", node] => Action::Stop(node_selector(node)?),
        ["pause", node] => Action::Pause(node_selector(node)?),
        ["resume", node] => Action::Resume(node_selector(node)?),
        ["slow", node, ms] => Action::Slow(node_selector(node)?, number(ms)?),
        ["disk", node, "slow", times] => Action::DiskSlow(node_selector(node)?, number(times)?),
        ["disk", node, "full", bytes] => Action::DiskFull(node_selector(node)?, number(bytes)?),
        ["disk", node, "sync-fails"] => Action::SyncFails(node_selector(node)?),
        ["disk", node, "stall", kind, ms] => Action::Stall(node_selector(node)?, file_kind(kind)?, number(ms)?),
        ["disk", node, "reads-hang"] => Action::ReadsHang(node_selector(node)?),
        ["truncate", node, part] => Action::Truncate(node_selector(node)?, area(part)?),
        ["delete", node, part] => Action::Delete(node_selector(node)?, area(part)?),
        ["only-copy", node] => Action::OnlyCopy(node_selector(node)?),
        ["disk", node, "sound"] => Action::HealDisk(node_selector(node)?),
        ["flip", node, part] => Action::Flip(node_selector(node)?, area(part)?),
        ["remove", node, part] => Action::Remove(node_selector(node)?, area(part)?),
        ["date", node, ms] => Action::ClockSkew(node_selector(node)?, number(ms)?),
        ["binary", node, level] => Action::Binary(node_selector(node)?, number(level)?),
        ["rebuild", node] => Action::Rebuild(node_selector(node)?),
        ["wipe", node] => Action::Wipe(node_selector(node)?),
        ["on", name, ref rest @ ..] => Action::On(event(name)?, Box::new(action(rest)?)),
        ["restart", node, ms] => Action::Restart(node_selector(node)?, number(ms)?),
        ["compile-time", node, ms] => Action::CompileTime(node_selector(node)?, number(ms)?),
        ["lose-zone", zone] => Action::LoseZone(zone.to_owned()),
        ["start-zone", zone] => Action::StartZone(zone.to_owned()),
        ["join"] => Action::Join,
        ["follow"] => Action::JoinAsLearner,
        ["bucket", "cut", node] => Action::CutBucket(node_selector(node)?),
        ["bucket", fault] => Action::Bucket(bucket_fault(fault)?),
        ["heal"] => Action::Heal,
        ref rest => return network_action(rest).or_else(|_| operator_action(rest)),
    };
    Ok(act)
}

fn network_action(words: &[&str]) -> ParseResult<Action> {
    let action = match *words {
        ["cut", from, to] => Action::Cut(node_selector(from)?, node_selector(to)?),
        ["withhold", from, to] => Action::Withhold(node_selector(from)?, node_selector(to)?),
        ["heal", from, to] => Action::HealLink(node_selector(from)?, node_selector(to)?),
        ["lossy", from, to, per_mille] => Action::Lossy(node_selector(from)?, node_selector(to)?, number(per_mille)?),
        ["latency", from, to, ms] => Action::Latency(node_selector(from)?, node_selector(to)?, number(ms)?),
        ["delay", from, to, ms] => Action::Delay(node_selector(from)?, node_selector(to)?, number(ms)?),
        ["delay-acks", from, to, ms] => Action::DelayAcks(node_selector(from)?, node_selector(to)?, number(ms)?),
        ["bandwidth", from, to, kilobits] => {
            Action::Bandwidth(node_selector(from)?, node_selector(to)?, number(kilobits)?)
        }
        ["apart", ms] => Action::WideArea(number(ms)?),
        ["hang", one, other] => Action::Hang(node_selector(one)?, node_selector(other)?),
        ["part"] => Action::PartitionClusters,
        ["shut", node] => Action::BlockClients(node_selector(node)?),
        ["repeat", node, kind] => Action::Repeat(node_selector(node)?, port(kind)?),
        [..] => return Err("unknown action, or invalid arguments".to_owned()),
    };
    Ok(action)
}

fn operator_action(words: &[&str]) -> ParseResult<Action> {
    let action = match *words {
        ["upgrade", name, version] => Action::Upgrade(name.to_owned(), number(version)?, false),
        ["upgrade", name, version, "finalize"] => Action::Upgrade(name.to_owned(), number(version)?, true),
        ["upgrade", name, version, "confirm-within", seconds] => {
            Action::UpgradeUnlessConfirmed(name.to_owned(), number(version)?, number(seconds)?)
        }
        ["upgrade", name, version, "rehearse", commands] => {
            Action::UpgradeOnceRehearsed(name.to_owned(), number(version)?, number(commands)?)
        }
        ["approve", name] => Action::Approve(name.to_owned()),
        ["confirm", name] => Action::Confirm(name.to_owned()),
        ["replaced", name, version] => Action::Replaced(name.to_owned(), number(version)?),
        ["revert", name] => Action::Revert(name.to_owned()),
        ["finalize", name] => Action::Finalize(name.to_owned()),
        ["abort", name] => Action::Abort(name.to_owned()),
        ["snapshot", node] => Action::Snapshot(node_selector(node)?),
        ["raise"] => Action::Raise,
        ["raise-beside"] => Action::RaiseSecond,
        ["poison"] => Action::Poison,
        ["skip"] => Action::Skip,
        ["trim"] => Action::Trim,
        ["watch"] => Action::Watch,
        ["verify", node] => Action::Verify(node_selector(node)?),
        ["vote", ref nodes @ ..] if !nodes.is_empty() => {
            Action::Vote(nodes.iter().map(|node| number(node)).collect::<ParseResult<_>>()?)
        }
        ["expect"] => Action::Expect,
        ["restrict-joining"] => Action::RestrictJoining,
        ["admit", node] => Action::Admit(number(node)?),
        ["give-up"] => Action::AbortMembershipChange,
        ["lead", node] => Action::Lead(node_selector(node)?),
        ["drain", node] => Action::Drain(node_selector(node)?),
        ["copy", node] => Action::Copy(node_selector(node)?),
        ["put-back", node] => Action::RestoreCopy(node_selector(node)?),
        ["put-back", node, "if-detectable"] => Action::RestoreCopyIfDetectable(node_selector(node)?),
        ["migrate"] => Action::Migrate,
        ["switch", ms] => Action::Switch(number(ms)?),
        ["step", name] => Action::Step(step(name)?),
        ["operate", name] => Action::Operate(operation(name)?),
        ["prefer-zones", ref zones @ ..] if !zones.is_empty() => Action::PreferZones(owned(zones)),
        ["reopen"] => Action::Reopen,
        ["set", name, value] => Action::Set(name.to_owned(), number(value)?),
        ["recover", "without", ref nodes @ ..] if !nodes.is_empty() => {
            Action::RecoverWithout(nodes.iter().map(|node| number(node)).collect::<ParseResult<_>>()?)
        }
        ["recover-founder"] => Action::RecoverFounder,
        ["open-sessions"] => Action::OpenSessions,
        ["recover", node] => Action::Recover(node_selector(node)?),
        [..] => Action::Standby(StandbyAction::parse(words).ok_or("unknown action, or invalid arguments")?),
    };
    Ok(action)
}

fn condition(words: &[&str]) -> ParseResult<Condition> {
    let condition = match *words {
        ["leader"] => Condition::Leader,
        ["serving", node] => Condition::Serving(node_selector(node)?),
        ["parked", node] => Condition::Parked(node_selector(node)?),
        ["applying", node] => Condition::Applying(node_selector(node)?),
        ["stopped", node] => Condition::Stopped(node_selector(node)?),
        ["change", name, stage] => Condition::Change(
            name.to_owned(),
            Stage::from_name(stage).ok_or_else(|| format!("unknown stage {stage:?}"))?,
        ),
        ["repaired", node] => Condition::Repaired(node_selector(node)?),
        ["agreement"] => Condition::Agreement,
        ["served", "here"] => Condition::ServedBySecond(false),
        ["served", "beside"] => Condition::ServedBySecond(true),
        ["workloads", count] => Condition::Workloads(number(count)?),
        ["standbys"] => Condition::Standbys,
        ["steps"] => Condition::Steps,
        ["following"] => Condition::Following,
        ["acknowledged", count] => Condition::Acknowledged(number(count)?),
        [..] => return Err("unknown condition".to_owned()),
    };
    Ok(condition)
}

fn topic(words: &[&str]) -> ParseResult<Topic> {
    let topic = match *words {
        ["versions"] => Topic::Versions,
        ["parked"] => Topic::Parked,
        ["stopped"] => Topic::Stopped,
        ["change", name] => Topic::Change(name.to_owned()),
        ["waiting"] => Topic::Waiting,
        ["streams"] => Topic::Streams,
        ["leader"] => Topic::Leader,
        ["takeovers"] => Topic::Takeovers,
        ["elections"] => Topic::Elections,
        ["levels"] => Topic::Levels,
        ["topology"] => Topic::Topology,
        ["errors"] => Topic::Errors,
        ["command-errors"] => Topic::CommandErrors,
        ["status"] => Topic::Status,
        ["backup"] => Topic::Backup,
        ["tiering"] => Topic::Tiering,
        ["command", limit] => Topic::Command(seconds(limit)?),
        ["round-trips", time] => Topic::RoundTrips(seconds(time)?),
        ["full-quorum"] => Topic::FullQuorum,
        ["only-copy"] => Topic::OnlyCopy,
        ["standbys"] => Topic::Standbys,
        ["verdict"] => Topic::Verdict,
        [..] => return Err("unknown topic for show".to_owned()),
    };
    Ok(topic)
}
