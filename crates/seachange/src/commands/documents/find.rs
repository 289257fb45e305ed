//! `seachange collection find` and `count`.

use client::HttpRequest;
use environment::Environment;
use serde_json::json;

use super::api::{self, Collection, Page};
use super::record::single_line;
use crate::cli::connection::ClusterFlags;
use crate::cli::output;
use crate::commands::tables::get::Freshness;
use crate::commands::tables::view::consistently;

/// Number of documents requested per page. A node returns fewer if they are large.
pub(super) const PAGE_DOCUMENTS: u64 = 1000;

/// The arguments that select documents.
#[derive(Debug, clap::Args)]
pub struct Search {
    /// Collection name
    pub collection: String,
    /// Conditions on the documents' fields, as JSON [default: all documents]
    pub filter: Option<String>,
    /// Search in this index. --prefix, --start and --end then apply to its first field, or to the first field after
    /// those given with --equals
    #[arg(long, value_name = "NAME")]
    pub index: Option<String>,
    /// With --index, the value of its first field, or an array of values for its first fields
    #[arg(long, requires = "index", value_name = "VALUE", allow_negative_numbers = true)]
    pub equals: Option<String>,
    /// Select only ids with this prefix
    #[arg(long)]
    pub prefix: Option<String>,
    /// First id (inclusive)
    #[arg(long, allow_negative_numbers = true)]
    pub start: Option<String>,
    /// Last id (exclusive)
    #[arg(long, allow_negative_numbers = true)]
    pub end: Option<String>,
    #[command(flatten)]
    pub freshness: Freshness,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// Flags of `collection find`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange collection find books '{\"year\":{\"$gte\":1960},\"tags/*\":\"classic\"}'

A filter maps fields to values, or to the operators $eq, $ne, $in, $nin, $gt, $gte, $lt, $lte, $prefix and $exists. Write a
nested field as address/city, and the elements of an array as tags/*. $and, $or and $not combine filters. A filter reads
every document that the other flags select, so use --index for a large collection.")]
pub struct FindArguments {
    #[command(flatten)]
    pub search: Search,
    /// Maximum number of documents to return
    #[arg(long, default_value_t = 100, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub limit: u64,
    /// Return all documents, without a limit
    #[arg(long, conflicts_with = "limit")]
    pub all: bool,
    /// List in descending order
    #[arg(long)]
    pub reverse: bool,
}

/// Flags of `collection count`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange collection count books '{\"year\":{\"$lt\":2000}}'")]
pub struct CountArguments {
    #[command(flatten)]
    pub search: Search,
}

/// The pages of a search.
pub(super) struct Pages {
    pub collection: Collection,
    route: &'static str,
    parameters: Vec<(&'static str, Option<String>)>,
    /// `None` after the last page. The cursor of the first page is empty.
    cursor: Option<String>,
    /// The warnings of the first page, until a later page has a match.
    warnings: Vec<String>,
}

impl Search {
    /// Runs `read` on pages that reflect one log index.
    pub(super) async fn consistently<T, F: Future<Output = anyhow::Result<T>>>(
        &self,
        route: &'static str,
        environment: &Environment,
        read: impl FnOnce(Pages) -> F,
    ) -> anyhow::Result<T> {
        let mut pages = self.pages(route, environment)?;
        let admin = pages.collection.admin.clone();
        consistently(
            &admin,
            machine::DOCUMENTS,
            self.freshness.consistency(),
            environment,
            |_, view| {
                pages.parameters.push(("view", view.ok().map(|it| it.view)));
                read(pages)
            },
        )
        .await
    }

    fn pages(&self, route: &'static str, environment: &Environment) -> anyhow::Result<Pages> {
        Ok(Pages {
            collection: Collection::new(&self.collection, &self.cluster, environment)?,
            route,
            parameters: vec![
                ("filter", self.filter.clone()),
                ("by", self.index.clone()),
                ("equals", self.equals.clone()),
                ("prefix", self.prefix.clone()),
                ("start", self.start.clone()),
                ("end", self.end.clone()),
                ("consistency", self.freshness.stale.then(|| "stale".to_owned())),
            ],
            cursor: Some(String::new()),
            warnings: Vec::new(),
        })
    }
}

impl Pages {
    async fn count(mut self) -> anyhow::Result<u64> {
        let mut count = 0;
        while let Some(page) = self.next(None).await? {
            count += page.count;
        }
        Ok(count)
    }

    pub async fn next(&mut self, limit: Option<u64>) -> Result<Option<Page>, client::Error> {
        let Some(cursor) = self.cursor.take() else {
            api::print_warnings(&std::mem::take(&mut self.warnings));
            return Ok(None);
        };
        let paging = [
            ("limit", limit.map(|limit| limit.to_string())),
            ("cursor", Some(cursor).filter(|cursor| !cursor.is_empty())),
        ];
        let path = self
            .collection
            .path(self.route, &[&self.parameters[..], &paging].concat());
        let mut page: Page = self.collection.send(&HttpRequest::get(path)).await?.json()?;
        self.cursor = page.next.take();
        self.warnings.append(&mut page.warnings);
        if page.count > 0 || !page.documents.is_empty() {
            self.warnings.clear();
        }
        Ok(Some(page))
    }
}

impl FindArguments {
    pub(super) async fn run(self, environment: &Environment) -> anyhow::Result<()> {
        // A view costs the node a checkpoint, which a single page does not need.
        if !self.print(self.search.pages("/documents", environment)?, true).await? {
            self.search
                .consistently("/documents", environment, |pages| self.print(pages, false))
                .await?;
        }
        Ok(())
    }

    /// Prints the documents and returns true. With `is_single_page`, prints nothing and returns false if more pages are needed.
    async fn print(&self, mut pages: Pages, is_single_page: bool) -> anyhow::Result<bool> {
        pages
            .parameters
            .push(("reverse", self.reverse.then(|| true.to_string())));
        let mut left = if self.all { u64::MAX } else { self.limit };
        while left > 0
            && let Some(page) = pages.next(Some(left.min(PAGE_DOCUMENTS))).await?
        {
            left = left.saturating_sub(page.documents.len() as u64);
            if is_single_page && left > 0 && pages.cursor.is_some() {
                return Ok(false);
            }
            for listed in page.documents {
                if self.search.cluster.json {
                    output::unescaped_line(&single_line(&serde_json::to_string(&listed)?))?;
                    continue;
                }
                let document = match &listed.value {
                    Some(file) => format!("(a file of {} bytes, {})", file.bytes, output::one_line(&file.media)),
                    None => output::text(listed.document.get().as_bytes()),
                };
                output::line(format!("{}\t{document}", output::one_line(&listed.id)))?;
            }
        }
        if pages.cursor.is_some() && !self.search.cluster.json {
            output::progress(format!(
                "There may be more documents than the {} shown. Use --all to list them all, or raise --limit.",
                self.limit
            ));
        }
        Ok(true)
    }
}

impl CountArguments {
    pub(super) async fn run(self, environment: &Environment) -> anyhow::Result<()> {
        let mut pages = self.search.pages("/count", environment)?;
        let first = pages.next(None).await?.map_or(0, |page| page.count);
        let count = if pages.cursor.is_some() {
            self.search.consistently("/count", environment, Pages::count).await?
        } else {
            first + pages.count().await?
        };
        self.search.cluster.print(&json!({"count": count}), count.to_string())
    }
}
