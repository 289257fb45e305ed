//! Reads the client state that a source sends only on request.

use client::Admin;
use machine::limits::CLIENT_STATE_PAGE_BYTES;
use machine::log::codec::Codec;
use machine::{Catalog, ClientStatePage, Feature, kafka, remainders};

use crate::migration::Error;

/// Continues the last page of the other client state, which starts after the key `after`, with the Kafka state and the
/// remainders. A release that predates either responds with an empty page.
pub(super) async fn add_optional_state(
    catalog: &Catalog,
    source: &Admin,
    after: &[u8],
    page: &mut ClientStatePage,
) -> Result<(), Error> {
    for (first, feature) in [
        ([kafka::CLIENT_STATE_PREFIX], Feature::VerifiedMigrations),
        ([remainders::CLIENT_STATE_PREFIX], Feature::Remainders),
    ] {
        if page.more || after >= first.as_slice() || !catalog.has(feature) {
            continue;
        }
        let next = ClientStatePage::from_bytes(&source.client_state_page(&catalog.client_state_request(&first)).await?);
        let next = next.map_err(|error| Error::Blocked(format!("cannot decode the source's client state: {error}")))?;
        let rows = page.rows.iter().chain(&next.rows);
        let bytes: usize = rows.map(|row| row.key.len() + row.value.len()).sum();
        if page.rows.is_empty() || bytes <= CLIENT_STATE_PAGE_BYTES {
            page.rows.extend(next.rows);
            page.more = next.more;
        } else {
            // The next page has no other rows, so it takes the first branch.
            page.more = !next.rows.is_empty();
        }
    }
    Ok(())
}
