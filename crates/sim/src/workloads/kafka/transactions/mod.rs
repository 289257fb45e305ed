//! A transactional producer writes each transaction's number to a plain topic and a compacted one, and commits it as a
//! group's offset. `read_committed` consumers check that a transaction takes effect everywhere or nowhere.

mod producer;
mod reader;

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;

use futures::future::{select, try_join, try_join_all};
use kafka::messages::OffsetFetch;
use machine::Feature;
use parking_lot::Mutex;

use self::producer::Producer;
use super::connection::{Connection, accept};
use crate::oracles::watch::Finding;
use crate::workloads::context::{Context, ensure};

const ISOLATED: &str = "consumers see only committed Kafka transactions, once each";
const ATOMIC: &str = "a Kafka transaction takes effect everywhere or nowhere";
const FENCED: &str = "a fenced Kafka producer cannot commit";

const PLAIN: &str = "payments";
const COMPACTED: &str = "balances";
/// Every transaction writes to partition 0 of these topics.
const TOPICS: [&str; 2] = [PLAIN, COMPACTED];
const GROUP: &str = "transactions";

/// The progress of a commit, as its producer sees it. A transaction without a commit request must not be visible.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Commit {
    Requested,
    Acknowledged,
}

#[derive(Default)]
struct Model {
    commits: BTreeMap<i64, Commit>,
    /// Whether the producer has stopped, and has left no transaction open.
    is_finished: bool,
}

impl Model {
    fn acknowledged(&self) -> impl Iterator<Item = i64> {
        let acknowledged = self.commits.iter().filter(|it| *it.1 == Commit::Acknowledged);
        acknowledged.map(|it| *it.0)
    }
}

pub(super) async fn run(context: &Context) -> Result<(), Finding> {
    if !context.reaches(Feature::Transactions).await {
        return Ok(());
    }
    create_topics(context).await;
    let model = Mutex::new(Model::default());
    let ((), seen) = try_join(Producer::run(context, &model, || ()), read(context, &model)).await?;
    let acknowledged = model.lock().acknowledged().collect();
    check_outcome(context, &seen, &acknowledged).await
}

/// Runs the producer while recoveries lose acknowledged entries. A recovery can undo whole transactions, so the topics
/// are read only at the end, and only the last commit, which follows the faults, must be visible.
pub(in crate::workloads) async fn run_through_recoveries(context: &Context) -> Result<(), Finding> {
    create_topics(context).await;
    let model = Mutex::new(Model::default());
    Producer::run(context, &model, || context.complete()).await?;
    let seen = read(context, &model).await?;
    let last = model.lock().acknowledged().last().into_iter().collect();
    check_outcome(context, &seen, &last).await
}

/// Runs the producer while whole transactions may be lost at any time, even with their topics.
pub(in crate::workloads) async fn run_through_losses(context: &Context) -> Result<(), Finding> {
    let model = Mutex::new(Model::default());
    let check = async {
        create_topics(context).await;
        Producer::run(context, &model, || ()).await?;
        check_outcome(context, &read(context, &model).await?, &BTreeSet::new()).await
    };
    let recreate = async {
        loop {
            let era = context.disruptions();
            while era == context.disruptions() {
                context.pause().await;
            }
            create_topics(context).await;
        }
    };
    select(pin!(check), pin!(recreate)).await.factor_first().0
}

async fn create_topics(context: &Context) {
    // With these configs, clock skew cannot cause a record to be rejected or to expire.
    let plain = [("message.timestamp.type", "LogAppendTime"), ("retention.ms", "-1")];
    let compacted = [plain[0], ("cleanup.policy", "compact"), ("min.compaction.lag.ms", "0")];
    context.retry(|| super::create(context, PLAIN, 1, &plain)).await;
    context.retry(|| super::create(context, COMPACTED, 1, &compacted)).await;
}

/// Returns the visible transactions of each topic, once the producer has finished.
async fn read(context: &Context, model: &Mutex<Model>) -> Result<Vec<BTreeSet<i64>>, Finding> {
    try_join_all(TOPICS.map(|topic| reader::run(context, model, topic))).await
}

/// Checks that the topics and the group's offset reflect the same transactions, and that those include `durable`.
async fn check_outcome(context: &Context, seen: &[BTreeSet<i64>], durable: &BTreeSet<i64>) -> Result<(), Finding> {
    ensure(seen[0] == seen[1] && seen[0].is_superset(durable), ATOMIC, || {
        format!("{durable:?} were acknowledged, and the topics have {seen:?}")
    })?;
    let (offset, last) = (context.retry(|| committed_offset(context)).await, seen[0].last());
    ensure(offset == last.copied().unwrap_or(-1), ATOMIC, || {
        format!("the last transaction in the topics is {last:?}, but the group's offset is {offset}")
    })
}

async fn committed_offset(context: &Context) -> anyhow::Result<i64> {
    let request = OffsetFetch {
        group: GROUP.to_owned(),
        topics: Some(vec![(PLAIN.to_owned(), vec![0])]),
        requires_stable: true,
        ..OffsetFetch::default()
    };
    let mut coordinator = Connection::to_coordinator(context, GROUP).await?;
    let response = coordinator.call_in(7, &request).await?;
    let found = response.topics.into_iter().flat_map(|(_, offsets)| offsets).next();
    let found = found.ok_or_else(|| anyhow::anyhow!("OffsetFetch returned no partition"))?;
    accept("OffsetFetch", found.code).map(|()| found.offset)
}
