//! Lists and counts of documents.

use axum::http::Uri;
use client::wire::{DocumentCount, DocumentsParameters};

use super::{DocumentList, Stored, as_unknown_collection, expires_at, reject_dropped};
use crate::codes::ApiError;
use crate::documents::collections::APPLICATION;
use crate::documents::collections::manifest::{DOCUMENT_POINTER, rules_of};
use crate::service::Api;
use crate::service::layouts::ClientVersion;
use crate::tables::search::{RowForm, Search};

const FORM: RowForm = RowForm {
    root: DOCUMENT_POINTER,
    matches: |filter, row| Stored::read(row).map(|it| it.value.is_none() && filter.matches(&it.document)),
};

fn search<'a>(collection: &'a str, uri: &Uri, parameters: DocumentsParameters) -> Result<Search<'a>, ApiError> {
    Ok(Search::new(ClientVersion::default(), APPLICATION, collection, uri, parameters)?.with_form(FORM))
}

fn explained<T>(api: &Api, collection: &str, result: Result<T, ApiError>) -> Result<T, ApiError> {
    reject_dropped(api, collection)?;
    result.map_err(|error| as_unknown_collection(error, collection))
}

pub(crate) async fn list(
    api: &Api,
    collection: &str,
    uri: &Uri,
    parameters: DocumentsParameters,
) -> Result<DocumentList, ApiError> {
    let (page, warnings) = explained(api, collection, search(collection, uri, parameters)?.list(api).await)?;
    let mut documents = Vec::with_capacity(page.rows.len());
    for row in &page.rows {
        let id = String::from_utf8_lossy(&row.key).into_owned();
        let expires_at_ms = expires_at(api, collection, &id).await?;
        documents.push(Stored::read(&row.document)?.show(id, expires_at_ms));
    }
    if documents.iter().any(|it| it.expires_at_ms.is_some())
        && let Some(after_ms) = rules_of(api, &api.read_catalog(), collection)?.and_then(|it| it.expire_after_ms)
    {
        for document in &mut documents {
            document.expires_by_rule =
                (document.expires_at_ms == Some(document.changed_ms.saturating_add(after_ms))).then_some(true);
        }
    }
    Ok(DocumentList {
        index: page.index,
        documents,
        more: page.more,
        next: page.next,
        warnings,
    })
}

pub(crate) async fn count(
    api: &Api,
    collection: &str,
    uri: &Uri,
    parameters: DocumentsParameters,
) -> Result<DocumentCount, ApiError> {
    explained(api, collection, search(collection, uri, parameters)?.count(api).await)
}
