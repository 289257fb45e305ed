//! Sample data for the console's other pages: a collection, and a Kafka topic with a consumer group.

use std::time::Duration;

use client::wire::TopicRequest;
use client::{Admin, HttpRequest};
use environment::Environment;
use kafka::batch;
use kafka::messages::{Commit, OffsetCommit, Produce};
use machine::kafka::{Code, Record};
use machine::{Offset, TimeMs};
use serde_json::json;

use crate::commands::demo::broker::call;
use crate::commands::demo::ledger::account_id;
use crate::commands::demo::load::Random;

/// The id, title, author, year and price in cents of each document in the collection `books`.
const BOOKS: [(&str, &str, &str, u32, u32); 6] = [
    ("dracula", "Dracula", "Bram Stoker", 1897, 899),
    ("emma", "Emma", "Jane Austen", 1815, 799),
    ("frankenstein", "Frankenstein", "Mary Shelley", 1818, 699),
    ("middlemarch", "Middlemarch", "George Eliot", 1871, 1299),
    ("moby-dick", "Moby-Dick", "Herman Melville", 1851, 1099),
    ("persuasion", "Persuasion", "Jane Austen", 1817, 749),
];
const TOPIC: &str = "orders";
const PARTITIONS: u32 = 3;
const GROUP: &str = "shipping";
/// The time between two orders.
const ORDER_INTERVAL: Duration = Duration::from_millis(500);
/// The number of orders between the group's commits in a partition. It is not a multiple of `PARTITIONS`, so that the
/// commits rotate through the partitions.
const ORDERS_PER_COMMIT: u64 = 20;

/// Creates the collection and the topic.
pub async fn create(admin: &Admin) -> anyhow::Result<()> {
    let topic = TopicRequest {
        partitions: Some(PARTITIONS),
        configs: [("retention.ms".to_owned(), "3600000".to_owned())].into(),
    };
    admin.create_topic(TOPIC, &topic).await?;
    let rules = json!({"indexes": [{"name": "author", "fields": ["author", "year"]}]});
    let writes = BOOKS.map(|(id, title, author, year, price)| {
        let document = json!({"title": title, "author": author, "year": year, "price_cents": price});
        json!({"how": "replace", "id": id, "document": document})
    });
    for request in [
        HttpRequest::put("/v1/collections/books", rules.to_string()),
        HttpRequest::post("/v1/collections/books/bulk", json!({"writes": writes}).to_string()),
    ] {
        admin.http().send(&request).await?;
    }
    Ok(())
}

/// Produces orders and occasionally commits the group's offsets, until the future is dropped. Failures are ignored,
/// because the orders are only for display and the visitor may delete the topic.
pub async fn produce_orders(brokers: &[String], accounts: u32, environment: &Environment) {
    let (mut random, mut produced) = (Random::of(0), 0_u64);
    for (number, partition) in (0_u64..).zip((0..PARTITIONS).cycle()) {
        let (book, .., price) = BOOKS[random.below(u32::MAX) as usize % BOOKS.len()];
        let (account, copies) = (account_id(random.below(accounts)), 1 + random.below(3));
        let order = json!({"account": account, "book": book, "copies": copies, "total_cents": copies * price});
        let record = Record {
            time: TimeMs(environment.clock.wall_ms()),
            key: Some(format!("order-{number}").into()),
            value: Some(order.to_string().into()),
            headers: Vec::new(),
        };
        if let Some(offset) = produce(brokers, partition, record, environment).await {
            produced += 1;
            if produced <= u64::from(PARTITIONS) || produced.is_multiple_of(ORDERS_PER_COMMIT) {
                commit(brokers, partition, offset, environment).await;
            }
        }
        environment.sleep(ORDER_INTERVAL).await;
    }
}

/// Offers a record to each broker until one accepts it. Returns its offset.
async fn produce(brokers: &[String], partition: u32, record: Record, environment: &Environment) -> Option<i64> {
    let batch = batch::encode(&[(Offset(0), record)], None);
    let request = Produce {
        acks: -1,
        topics: vec![(TOPIC.into(), vec![(partition, batch)])],
        ..Produce::default()
    };
    for broker in brokers {
        let topics = call(environment, broker, &request)
            .await
            .map(|response| response.topics);
        let mut results = topics.into_iter().flatten().flat_map(|(_, partitions)| partitions);
        if let Some(produced) = results.find(|produced| produced.code == Code::NONE) {
            return Some(produced.base);
        }
    }
    None
}

/// Sends the group's offset to every broker. Only the coordinator accepts it.
async fn commit(brokers: &[String], partition: u32, offset: i64, environment: &Environment) {
    let commit = Commit {
        partition,
        offset,
        ..Commit::default()
    };
    let request = OffsetCommit {
        group: GROUP.to_owned(),
        generation: -1,
        topics: vec![(TOPIC.to_owned(), vec![commit])],
        ..OffsetCommit::default()
    };
    for broker in brokers {
        let _ = call(environment, broker, &request).await;
    }
}
