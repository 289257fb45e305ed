//! Reads pages in log order, and checks that they belong to one history.

use std::collections::VecDeque;

use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use machine::{Index, Term};
use store::log::Record;

use super::error::conclusive;
use super::names::{History, PageName};
use super::{Bucket, Error, Page};

/// The number of pages that are downloaded concurrently.
const READ_AHEAD: usize = 8;

/// A reader of consecutive pages.
pub struct PageReader {
    pages: BoxStream<'static, (PageName, Result<Page, Error>)>,
    /// The last entry and the error of each unreadable page that other pages have not replaced yet.
    unreadable: Vec<(Index, Error)>,
    /// Every unreadable page so far, with its error.
    pub(super) failures: Vec<(PageName, String)>,
    /// The last entry that was returned, and its term.
    position: (Index, Term),
    /// The returned records that a later page may repeat. Invariant: they are consecutive, and end at `position`.
    recent: VecDeque<Record>,
}

impl PageReader {
    /// Starts to read `pages`, which are ordered by their first entry and continue the log after `start`.
    #[must_use]
    pub fn new(bucket: &Bucket, history: History, start: (Index, Term), pages: Vec<PageName>) -> PageReader {
        let bucket = bucket.clone();
        let download = move |name| {
            let source = bucket.clone();
            // A task continues while the caller blocks to apply a page. Dropping the handle cancels it.
            let (task, handle) = async move { (name, source.page(history, name).await) }.remote_handle();
            bucket.environment().spawn("backup page", task);
            handle
        };
        PageReader {
            pages: futures::stream::iter(pages).map(download).buffered(READ_AHEAD).boxed(),
            position: start,
            unreadable: Vec::new(),
            failures: Vec::new(),
            recent: VecDeque::new(),
        }
    }

    /// Reads the remaining pages, which must not disagree with the returned ones.
    pub(super) async fn require_agreement(&mut self) -> Result<(), Error> {
        loop {
            match conclusive(self.next().await)? {
                Ok(Some(_)) => {}
                Err(conflict @ Error::Conflict(_)) => return Err(conflict),
                Ok(None) | Err(_) => return Ok(()),
            }
        }
    }

    /// Returns the next page that has new records, without the records that were already returned.
    ///
    /// # Errors
    /// No readable page has the next entry, or a page disagrees with an earlier one.
    pub async fn next(&mut self) -> Result<Option<Page>, Error> {
        while let Some((name, page)) = self.pages.next().await {
            let (index, term) = self.position;
            self.unreadable.retain(|(last, _)| *last > index);
            if name.previous() > index && !self.unreadable.is_empty() {
                break;
            }
            let mut page = match conclusive(page)? {
                Ok(page) => page,
                Err(error) => {
                    self.failures.push((name, error.to_string()));
                    self.unreadable.push((name.last, error));
                    continue;
                }
            };
            while self.recent.front().is_some_and(|record| record.index < page.name.first) {
                self.recent.pop_front();
            }
            let oldest = self.recent.front().map_or(index, |record| record.index);
            let repeated = page.records.iter().skip_while(|record| record.index < oldest);
            let differs = self.recent.iter().zip(repeated).any(|(ours, theirs)| ours != theirs);
            if differs || (page.name.last >= index && page.name.term_at(index) != Some(term)) {
                return Err(Error::Conflict(format!(
                    "the page {} disagrees with the log before it, so two clusters with the same id wrote to this backup; \
                     restore to an entry before {}",
                    page.name, page.name.first
                )));
            }
            if page.name.last > index {
                page.records.retain(|record| record.index > index);
                self.recent.extend(page.records.iter().cloned());
                self.position = (page.name.last, page.name.term);
                return Ok(Some(page));
            }
        }
        let needed = self.unreadable.drain(..).find(|(last, _)| *last > self.position.0);
        needed.map_or(Ok(None), |(_, error)| Err(error))
    }
}
