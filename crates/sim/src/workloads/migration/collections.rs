//! The client of the document store, and its model of collections, rules, documents, earlier versions and files.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use client::HttpRequest;
use client::wire::{CollectionList, CollectionRules, DocumentList};
use serde_json::{Value, json};

use super::clusters::{Clusters, Session};
use super::registers::Registers;
use super::{Client, HOUR_MS};
use crate::oracles::watch::Finding;
use crate::workloads::context::{ensure, post_json, put_json};

/// The collection with a unique index and a version history.
const BOOKS: &str = "books";
/// The collection of files.
const COVERS: &str = "covers";
/// The maximum number of documents in one collection.
const DOCUMENTS_MAX: u64 = 5;

const RULES: &str = "migrated collections equal the model";
const DOCUMENTS: &str = "migrated documents equal the model";

#[derive(Debug, Clone, Default)]
struct Document {
    /// The body of every version, oldest first.
    bodies: Vec<String>,
    expires_at: Option<u64>,
}

pub(super) struct Collections<'c> {
    clusters: &'c Clusters<'c>,
    session: Session,
    rules: Registers,
    /// The documents of each existing collection, by id.
    documents: BTreeMap<String, BTreeMap<String, Document>>,
    /// The source of unique ids and values.
    serial: u64,
}

impl<'c> Collections<'c> {
    pub async fn new(clusters: &'c Clusters<'c>) -> Result<Self, Finding> {
        let mut collections = Collections {
            clusters,
            session: Session::open(clusters).await?,
            rules: Registers::default(),
            documents: BTreeMap::new(),
            serial: 0,
        };
        collections.change_rules().await?;
        collections.set_rules(COVERS, json!({})).await?;
        collections.add_shelf().await?;
        Ok(collections)
    }

    async fn set_rules(&mut self, collection: &str, rules: Value) -> Result<(), Finding> {
        let request = put_json(format!("/v1/collections/{collection}"), &rules);
        // Compare the rules as the client library writes them.
        let rules = json!(serde_json::from_value::<CollectionRules>(rules).ok());
        self.rules.write(self.clusters, collection, rules, &request).await?;
        self.documents.entry(collection.to_owned()).or_default();
        Ok(())
    }

    async fn change_rules(&mut self) -> Result<(), Finding> {
        let indexes = json!([{"name": "isbn", "fields": ["isbn"], "unique": true}]);
        let versions = 2 + self.clusters.context.below(50);
        self.set_rules(BOOKS, json!({"indexes": indexes, "versions": versions}))
            .await
    }

    /// Creates a collection with one document.
    async fn add_shelf(&mut self) -> Result<(), Finding> {
        let shelf = format!("shelf-{}", self.serial);
        self.set_rules(&shelf, json!({"schema": {"required": ["isbn"]}}))
            .await?;
        self.put(&shelf).await
    }

    async fn drop_shelf(&mut self) -> Result<(), Finding> {
        let Some(shelf) = self.documents.keys().find(|name| name.starts_with("shelf")).cloned() else {
            return Ok(());
        };
        let request = HttpRequest::delete(format!("/v1/collections/{shelf}?for_good=true"));
        self.documents.remove(&shelf);
        self.rules.write(self.clusters, &shelf, Value::Null, &request).await
    }

    /// Returns the id of a random document. If its slot is empty, returns an id that has never been used.
    fn draw_id(&mut self, collection: &str) -> String {
        self.serial += 1;
        let slot = self.clusters.context.below(DOCUMENTS_MAX) as usize;
        let existing = self.documents[collection].keys().nth(slot).cloned();
        existing.unwrap_or_else(|| format!("document-{}", self.serial))
    }

    async fn send(&mut self, request: HttpRequest) -> Result<(), Finding> {
        self.clusters.send(&self.session.number(request)).await.map(drop)
    }

    fn record(&mut self, collection: &str, id: String, body: String, expires_at: Option<u64>) {
        let documents = self.documents.entry(collection.to_owned()).or_default();
        let document = documents.entry(id).or_default();
        document.bodies.push(body);
        document.expires_at = expires_at;
    }

    async fn put(&mut self, collection: &str) -> Result<(), Finding> {
        let (context, id) = (self.clusters.context, self.draw_id(collection));
        let (media, body) = match collection {
            COVERS => ("image/png", format!("cover {}", self.serial)),
            _ => ("application/json", json!({"isbn": self.serial}).to_string()),
        };
        let expires_at = (context.below(3) == 0).then(|| context.environment.clock.wall_ms() + HOUR_MS);
        let query = expires_at.map(|at| format!("?expires_at_ms={at}")).unwrap_or_default();
        let request = HttpRequest::put(path(collection, &id) + &query, body.clone());
        self.send(request.header("content-type", media)).await?;
        self.record(collection, id, body, expires_at);
        Ok(())
    }

    async fn delete(&mut self, collection: &str) -> Result<(), Finding> {
        let id = self.draw_id(collection);
        match self.documents.get_mut(collection).and_then(|all| all.remove(&id)) {
            Some(_) => self.send(HttpRequest::delete(path(collection, &id))).await,
            None => Ok(()),
        }
    }

    /// Exchanges the unique values of two books in one bulk request.
    async fn swap(&mut self) -> Result<(), Finding> {
        let (first, second) = (self.draw_id(BOOKS), self.draw_id(BOOKS));
        let body = |id: &String| self.documents[BOOKS].get(id)?.bodies.last().cloned();
        let Some((one, other)) = body(&first).zip(body(&second)).filter(|_| first != second) else {
            return Ok(());
        };
        let swapped = [(first, other), (second, one)];
        let writes = swapped.each_ref().map(|(id, body)| {
            let document = serde_json::from_str::<Value>(body).ok();
            json!({"how": "replace", "id": id, "document": document})
        });
        let request = post_json(format!("/v1/collections/{BOOKS}/bulk"), &json!({"writes": writes}));
        self.send(request).await?;
        for (id, body) in swapped {
            self.record(BOOKS, id, body, None);
        }
        Ok(())
    }

    async fn verify_documents(&self, collection: &str, model: &BTreeMap<String, Document>) -> Result<(), Finding> {
        let list = format!("/v1/collections/{collection}/documents");
        let list: DocumentList = self.clusters.get(&list).await?;
        let found: Vec<_> = list.documents.iter().map(|it| (&it.id, it.version as usize)).collect();
        let expected: Vec<_> = model.iter().map(|(id, it)| (id, it.bodies.len())).collect();
        ensure(found == expected, DOCUMENTS, || {
            format!("{collection} has the ids and versions {found:?} instead of {expected:?}")
        })?;
        for (id, document) in model {
            let (path, version) = (path(collection, id), document.bodies.len());
            let response = self.clusters.send(&HttpRequest::get(&path)).await?;
            let expires_at = response.headers.get("seachange-expires-at-ms");
            let expires_at = expires_at.and_then(|at| at.to_str().ok()?.parse::<u64>().ok());
            let is_equal = response.body == document.bodies[version - 1] && expires_at == document.expires_at;
            ensure(is_equal, DOCUMENTS, || {
                format!("{path} is {:?} until {expires_at:?}, not {document:?}", response.body)
            })?;
            if collection == BOOKS && version > 1 {
                let earlier = HttpRequest::get(format!("{path}?version={}", version - 1));
                let body = self.clusters.send(&earlier).await?.body;
                ensure(body == document.bodies[version - 2], DOCUMENTS, || {
                    format!("{} is {body:?}, but the model has {document:?}", earlier.path)
                })?;
            }
        }
        Ok(())
    }
}

impl Client for Collections<'_> {
    const PAUSE_MS_MAX: u64 = 400;

    async fn write(&mut self) -> Result<(), Finding> {
        match self.clusters.context.below(12) {
            0..4 => self.put(BOOKS).await,
            4 | 5 => self.put(COVERS).await,
            6 => self.delete(BOOKS).await,
            7 => self.delete(COVERS).await,
            _ => self.swap().await,
        }
    }

    async fn verify(&mut self) -> Result<(), Finding> {
        let list: CollectionList = self.clusters.get("/v1/collections").await?;
        let found = list.collections.into_iter().map(|it| (it.name, json!(it.rules)));
        self.rules.compare(&found.collect(), RULES)?;
        for (collection, model) in &self.documents {
            self.verify_documents(collection, model).await?;
        }
        Ok(())
    }

    /// Changes the collections. A switch is rejected if they change while it runs, or if a collection that is being
    /// followed has been dropped.
    async fn reconfigure(&mut self) -> Result<(), Finding> {
        if !self.clusters.is_following.load(Ordering::Relaxed) {
            self.drop_shelf().await?;
            return self.add_shelf().await;
        }
        match self.clusters.context.below(4) {
            0 => self.add_shelf().await,
            1 => self.change_rules().await,
            _ => Ok(()),
        }
    }
}

fn path(collection: &str, id: &str) -> String {
    format!("/v1/collections/{collection}/documents/{id}")
}
