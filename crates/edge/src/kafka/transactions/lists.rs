//! ListTransactions and DescribeTransactions.

use kafka::limits::ELEMENTS_MAX;
use kafka::messages::{
    DescribeTransactions, DescribeTransactionsResponse, DescribedTransaction, ListTransactions,
    ListTransactionsResponse, ListedTransaction,
};
use machine::AclResource;
use machine::kafka::{Code, KafkaError, Transaction, TransactionStatus};
use regex_lite::{Regex, RegexBuilder};

use super::requests::wire_producer;
use crate::kafka::connection::Connection;
use crate::kafka::distinct;
use crate::kafka::groups::coordinator::as_coordinator;

/// The number of transactional ids in one read.
const PAGE_IDS: usize = 256;
/// The maximum size of a compiled pattern, which bounds the time to match an id.
const PATTERN_BYTES_MAX: usize = 16 << 10;
/// All of Kafka's states. A transaction here is never in one of the last four.
const STATES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "CompleteCommit",
    "CompleteAbort",
    "PrepareCommit",
    "PrepareAbort",
    "PrepareEpochFence",
    "Dead",
];

fn state_of(transaction: &Transaction) -> &'static str {
    match transaction.status {
        TransactionStatus::Empty => "Empty",
        TransactionStatus::Open => "Ongoing",
        TransactionStatus::Committed => "CompleteCommit",
        TransactionStatus::Aborted => "CompleteAbort",
    }
}

/// Compiles a pattern that must match a whole id.
fn compile(pattern: &str) -> Result<Regex, Code> {
    let mut builder = RegexBuilder::new(&format!("^(?:{pattern})$"));
    let built = builder.size_limit(PATTERN_BYTES_MAX).build();
    built.map_err(|_| Code::INVALID_REGULAR_EXPRESSION)
}

impl Connection {
    pub(in crate::kafka) async fn list_transactions(&self, request: ListTransactions) -> ListTransactionsResponse {
        let listed = self.matching_transactions(&request).await;
        let unknown = request.states.into_iter().filter(|it| !STATES.contains(&it.as_str()));
        ListTransactionsResponse {
            throttle_ms: 0,
            code: Code::of(&listed),
            unknown_states: distinct(unknown.collect()),
            transactions: listed.unwrap_or_default(),
        }
    }

    async fn matching_transactions(&self, request: &ListTransactions) -> Result<Vec<ListedTransaction>, KafkaError> {
        let pattern = request.pattern.as_deref().filter(|pattern| !pattern.is_empty());
        let (pattern, mut listed) = (pattern.map(compile).transpose()?, Vec::new());
        if !self.broker.lists_as_coordinator().await? {
            return Ok(listed);
        }
        let states = Vec::from_iter(
            STATES
                .into_iter()
                .filter(|it| request.states.iter().any(|state| state == it)),
        );
        let producers = std::collections::BTreeSet::from_iter(&request.producers);
        let (now_ms, mut from) = (self.broker.environment.clock.wall_ms(), Some(String::new()));
        while let Some(first) = from.filter(|_| listed.len() < ELEMENTS_MAX) {
            let page = self.read_transactions(first, PAGE_IDS).await?;
            from = page.last().map(|(id, _)| format!("{id}\0"));
            for (id, transaction) in page {
                let (state, producer) = (state_of(&transaction), transaction.producer.id as i64);
                let is_open = transaction.status == TransactionStatus::Open;
                let age_ms = now_ms.saturating_sub(transaction.since.0) as i64;
                if (request.states.is_empty() || states.contains(&state))
                    && (producers.is_empty() || producers.contains(&producer))
                    && (request.duration_ms_min < 0 || is_open && age_ms > request.duration_ms_min)
                    && pattern.as_ref().is_none_or(|pattern| pattern.is_match(&id))
                    && self.may_describe(AclResource::TransactionalId, &id)
                {
                    listed.push(ListedTransaction {
                        transactional_id: id,
                        producer,
                        state: state.to_owned(),
                    });
                }
            }
        }
        Ok(listed)
    }

    pub(in crate::kafka) async fn describe_transactions(
        &self,
        request: DescribeTransactions,
    ) -> DescribeTransactionsResponse {
        let fresh = self.broker.fresh().await.map_err(as_coordinator);
        let mut response = DescribeTransactionsResponse::default();
        for id in distinct(request.transactional_ids) {
            let found = async {
                let catalog = fresh.clone()?;
                self.require_describe(AclResource::TransactionalId, &id)?;
                let first = self.read_transactions(id.clone(), 1).await?.pop();
                let (_, transaction) = first.filter(|it| it.0 == id).ok_or(Code::TRANSACTIONAL_ID_NOT_FOUND)?;
                let is_open = transaction.status == TransactionStatus::Open;
                let topics = transaction.partitions.iter();
                let topics = topics.filter(|(name, _)| is_open && catalog.lists_topic(self.caller(), name));
                Ok(DescribedTransaction {
                    state: state_of(&transaction).to_owned(),
                    timeout_ms: transaction.timeout_ms as i32,
                    start_time_ms: if is_open { transaction.since.0 as i64 } else { -1 },
                    producer: wire_producer(transaction.producer),
                    topics: topics
                        .map(|(name, it)| (name.clone(), it.iter().copied().collect()))
                        .collect(),
                    ..Default::default()
                })
            };
            let found = found.await;
            response.transactions.push(DescribedTransaction {
                code: Code::of(&found),
                transactional_id: id,
                ..found.unwrap_or_default()
            });
        }
        response
    }

    async fn read_transactions(&self, from: String, count: usize) -> Result<Vec<(String, Transaction)>, KafkaError> {
        let page = self.broker.topics.transactions(from, count).await;
        page.map_err(|_| Code::COORDINATOR_NOT_AVAILABLE.into())
    }
}
