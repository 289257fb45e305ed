//! Reads the producers and groups of the cluster that hands over.

use client::Admin;
use machine::kafka::CLIENT_STATE_PREFIX;
use machine::limits::CLIENT_STATE_PAGE_BYTES;
use machine::log::codec::Codec;
use machine::{Catalog, ClientStatePage, Feature};

use crate::migration::Error;

/// Continues the last page of the other client state, which starts after the key `after`, with the Kafka state. A
/// source sends that state only on request, and release 0.2.0 responds with an empty page.
pub(crate) async fn add_kafka_state(
    catalog: &Catalog,
    source: &Admin,
    after: &[u8],
    page: &mut ClientStatePage,
) -> Result<(), Error> {
    let first = [CLIENT_STATE_PREFIX];
    if page.more || after >= first.as_slice() || !catalog.has(Feature::VerifiedMigrations) {
        return Ok(());
    }
    let kafka = ClientStatePage::from_bytes(&source.client_state_page(&first).await?);
    let kafka = kafka.map_err(|error| Error::Blocked(format!("cannot decode the source's Kafka state: {error}")))?;
    let rows = page.rows.iter().chain(&kafka.rows);
    let bytes: usize = rows.map(|row| row.key.len() + row.value.len()).sum();
    if page.rows.is_empty() || bytes <= CLIENT_STATE_PAGE_BYTES {
        page.rows.extend(kafka.rows);
        page.more = kafka.more;
    } else {
        // The next page has no other rows, so it takes the first branch.
        page.more = !kafka.rows.is_empty();
    }
    Ok(())
}
