//! Expiry times of documents: their origin, and their recomputation after a change of `expire_after_ms`.
//!
//! Until a recomputation is complete, the host reports and enforces the extended time of each document in place of the stored one
//! (`crates/machine/src/tables/timers/holds/mod.rs`). The recomputation must therefore store a time even if it appears to be unchanged.

use sdk::{Context, Refusal, Reply};
use serde::{Deserialize, Serialize};

use crate::page::{self, Page, Range};
use crate::rules::Rules;
use crate::stored::{Stored, keep};

/// The command that [`recompute`] implements.
pub const RECOMPUTE: &str = "recompute_expiry";
/// The earliest plausible expiry time: 1973 in milliseconds, but the year 5138 in seconds.
const EXPIRES_AT_MS_MIN: u64 = 100_000_000_000;

/// Rejects an expiry time in seconds, which would delete the document at once.
pub fn check_explicit(at_ms: u64) -> Result<u64, Refusal> {
    if at_ms < EXPIRES_AT_MS_MIN {
        let why = format!("expires_at_ms={at_ms} looks like seconds: use milliseconds since the Unix epoch");
        return Err(Refusal::coded("invalid_document", why));
    }
    Ok(at_ms)
}

/// Returns the expiry time that a rule gives to a document.
pub fn by_rule(stored: &Stored, expire_after_ms: Option<u64>) -> Option<u64> {
    expire_after_ms.map(|after| stored.changed_ms.saturating_add(after))
}

/// Returns whether a client set `at_ms`, the document's current expiry time.
///
/// Rows of 0.2.0 do not record the origin. Their time came from a rule if the collection's current rule or a former one yields it.
pub fn is_explicit(context: &mut Context<'_>, collection: &str, rules: &Rules, stored: &Stored, at_ms: u64) -> bool {
    if stored.explicit_expiry_ms == Some(at_ms) {
        return true;
    }
    let yields_it = |rule| by_rule(stored, rule) == Some(at_ms);
    if stored.expire_after_ms.is_some() || yields_it(rules.expire_after_ms) {
        return false;
    }
    let former: Result<Option<Vec<u64>>, _> = context.config(&format!("/former/{collection}"));
    !former.ok().flatten().into_iter().flatten().map(Some).any(yields_it)
}

/// The effect of a rule on one document.
enum Effect {
    /// The document already follows the rule, or has expired.
    Unchanged,
    Explicit,
    Shortened(u64),
    Extended,
}

/// A rule that is compared with the documents of a collection.
struct Comparison<'a> {
    collection: &'a str,
    active: &'a Rules,
    expire_after_ms: Option<u64>,
    now_ms: u64,
}

impl Comparison<'_> {
    fn effect(&self, context: &mut Context<'_>, stored: &Stored, current: Option<u64>) -> Effect {
        match (current, by_rule(stored, self.expire_after_ms)) {
            (Some(current), _) if current <= self.now_ms => Effect::Unchanged,
            (Some(current), _) if is_explicit(context, self.collection, self.active, stored, current) => {
                Effect::Explicit
            }
            (current, new) if current == new => Effect::Unchanged,
            (current, Some(new)) if current.is_none_or(|current| new < current) => Effect::Shortened(new),
            _ => Effect::Extended,
        }
    }
}

/// Payload of the query `preview_expiry`.
#[derive(Deserialize)]
pub struct Preview {
    collection: String,
    /// The proposed rule.
    expire_after_ms: Option<u64>,
    /// The current time. A query sees the time of the last entry, which is old in an idle cluster.
    now_ms: u64,
    /// The `next` of the previous page.
    after: Option<String>,
}

#[derive(Default, Serialize)]
struct Counts {
    shortened: u64,
    /// The shortened documents whose new expiry time has passed.
    expired: u64,
    extended: u64,
    left_alone: u64,
    next: Option<String>,
}

/// Counts the documents of one page by the effect that a proposed rule would have on them.
pub fn preview(context: &mut Context<'_>, query: &Preview) -> Result<Reply, Refusal> {
    let comparison = Comparison {
        collection: &query.collection,
        active: &Rules::of(context, &query.collection)?,
        expire_after_ms: query.expire_after_ms,
        now_ms: query.now_ms,
    };
    let range = Range::after(query.after.as_deref());
    let page = Page::read(context, &query.collection, &range, page::ROWS_MAX);
    let mut counts = Counts {
        next: page.next(),
        ..Counts::default()
    };
    for row in &page.rows {
        let Some(stored) = row.stored() else { continue };
        let current = context.table::<Stored>(&query.collection).expires_at(&row.key);
        match comparison.effect(context, &stored, current) {
            Effect::Unchanged => {}
            Effect::Explicit => counts.left_alone += 1,
            Effect::Extended => counts.extended += 1,
            Effect::Shortened(at_ms) => {
                counts.shortened += 1;
                counts.expired += u64::from(at_ms <= query.now_ms);
            }
        }
    }
    Reply::json(&counts)
}

/// Payload of the command [`RECOMPUTE`].
#[derive(Deserialize, Serialize)]
pub struct Recompute {
    collection: String,
    /// The key of the timer that runs the next page.
    timer: String,
    /// Whether documents may expire earlier than before.
    shorten: bool,
    /// The rule for which `shorten` was confirmed. A takeover can copy the timer to a cluster that has another rule.
    expire_after_ms: Option<u64>,
    /// The cursor that the previous page returned.
    after: Option<String>,
}

/// Applies the collection's rule to one page of documents, and schedules the next page.
pub fn recompute(context: &mut Context<'_>, mut command: Recompute) -> Result<Reply, Refusal> {
    let (collection, now_ms) = (&command.collection, context.time_ms());
    let rules = Rules::of(context, collection)?;
    let comparison = Comparison {
        collection,
        active: &rules,
        expire_after_ms: rules.expire_after_ms,
        now_ms,
    };
    let page = Page::read(
        context,
        collection,
        &Range::after(command.after.as_deref()),
        page::ROWS_MAX,
    );
    let may_shorten = command.shorten && command.expire_after_ms == rules.expire_after_ms;
    let next = page.visit_with_files(|id, mut stored| {
        let current = context.table::<Stored>(collection).expires_at(id);
        let effect = comparison.effect(context, &stored, current);
        let until = match effect {
            Effect::Explicit if stored.explicit_expiry_ms == current => return,
            Effect::Extended => by_rule(&stored, rules.expire_after_ms),
            Effect::Shortened(at_ms) if may_shorten => Some(at_ms),
            Effect::Shortened(_) | Effect::Unchanged | Effect::Explicit => current,
        };
        if !matches!(effect, Effect::Explicit) {
            let lifetime_ms = until.map(|until| until.saturating_sub(stored.changed_ms));
            (stored.explicit_expiry_ms, stored.expire_after_ms) = (None, lifetime_ms);
        }
        // A damaged file must not stop the other documents from being updated.
        if let Some(file) = &stored.value {
            keep(file, context, until).ok();
        }
        // The row is rewritten so that feeds and migrations see the new expiry time.
        stored.put(context, collection, id, until).ok();
    });
    if next.is_some() {
        command.after = next;
        context.schedule(&command.timer, now_ms, RECOMPUTE, &command)?;
    }
    Ok(Reply::empty())
}
