//! Reduces the input of a failed migration test.

use serde_json::Value;

use super::round_trip::{Failure, Versions, Write};

/// The number of runs after which the smallest input so far is reported.
const RUNS_MAX: usize = 400;

pub(super) type Test<'t> = &'t dyn Fn(&[Write]) -> Result<(), Failure>;

struct Shrinker<'v> {
    versions: &'v Versions,
    test: Test<'v>,
    writes: Vec<Write>,
    failure: Failure,
    runs: usize,
}

/// Returns the smallest input found that fails at the same stage, and its failure.
pub(super) fn shrink(
    versions: &Versions,
    test: Test<'_>,
    writes: Vec<Write>,
    failure: Failure,
) -> (Vec<Write>, Failure) {
    let mut shrinker = Shrinker {
        versions,
        test,
        writes,
        failure,
        runs: 0,
    };
    shrinker.remove_rows();
    for position in 0..shrinker.writes.len() {
        while shrinker.simplify_row(position) {}
    }
    (shrinker.writes, shrinker.failure)
}

impl Shrinker<'_> {
    fn adopt_if_failing(&mut self, writes: Vec<Write>) -> bool {
        self.runs += 1;
        match (self.test)(&writes) {
            Err(failure) if failure.stage == self.failure.stage => {
                (self.writes, self.failure) = (writes, failure);
                true
            }
            Ok(()) | Err(_) => false,
        }
    }

    /// Removes large rows first, so that the smallest failing row remains.
    fn remove_rows(&mut self) {
        let mut sorted = self.writes.clone();
        sorted.sort_by_key(|it| std::cmp::Reverse(it.document.as_ref().map(|it| it.len())));
        self.adopt_if_failing(sorted);
        let mut size = self.writes.len();
        while size > 0 {
            let mut start = 0;
            while start < self.writes.len() && self.runs < RUNS_MAX {
                let mut fewer = self.writes.clone();
                fewer.drain(start..self.writes.len().min(start + size));
                start += if self.adopt_if_failing(fewer) { 0 } else { size };
            }
            size /= 2;
        }
    }

    /// Without a schema, a document stays as it is, because a smaller one could fail merely by being invalid.
    fn simplify_row(&mut self, position: usize) -> bool {
        let write = &self.writes[position];
        let document = write.document.as_ref().and_then(|it| json::parse(it).ok());
        let Some((schema, document)) = self.versions.schema_of(write).zip(document) else {
            return false;
        };
        let documents = simpler(&document).take(RUNS_MAX).map(|it| it.to_string());
        let documents = documents.filter(|it| schema.violation(it.as_bytes()).is_none());
        documents.take(RUNS_MAX.saturating_sub(self.runs)).any(|document| {
            let mut writes = self.writes.clone();
            writes[position].document = Some(document.into());
            self.adopt_if_failing(writes)
        })
    }
}

/// Returns a sequence without all items, without either half, and without the last item.
fn shorter<T>(items: &[T]) -> impl Iterator<Item = &[T]> {
    let (length, half) = (items.len(), items.len() / 2);
    [0..0, 0..half, half..length, 0..length.saturating_sub(1)]
        .into_iter()
        .filter(move |it| it.len() < length)
        .map(|it| &items[it])
}

/// Returns values that differ from `value` by one simplification.
fn simpler(value: &Value) -> Box<dyn Iterator<Item = Value> + '_> {
    fn within<'v>(value: &'v Value, at: impl serde_json::value::Index + Copy + 'v) -> impl Iterator<Item = Value> + 'v {
        simpler(&value[at]).map(move |inner| {
            let mut value = value.clone();
            value[at] = inner;
            value
        })
    }
    match value {
        Value::Object(fields) => {
            let without = fields.keys().map(|name| {
                fields
                    .clone()
                    .into_iter()
                    .filter(|(it, _)| it != name)
                    .collect::<Value>()
            });
            Box::new(without.chain(fields.keys().flat_map(|name| within(value, name))))
        }
        Value::Array(items) => Box::new(
            shorter(items)
                .map(Value::from)
                .chain((0..items.len()).flat_map(|at| within(value, at))),
        ),
        Value::String(text) => {
            let characters = Vec::from_iter(text.chars());
            Box::new(Vec::from_iter(shorter(&characters).map(|it| Value::from(String::from_iter(it)))).into_iter())
        }
        Value::Number(number) => {
            let number = number.as_f64().unwrap_or_default();
            let candidates = [0, 1, -1, (number / 1024.0) as i64, (number / 2.0) as i64];
            Box::new(
                candidates
                    .into_iter()
                    .filter(move |it| (*it as f64).abs() < number.abs())
                    .map(Value::from),
            )
        }
        Value::Null | Value::Bool(_) => Box::new(std::iter::empty()),
    }
}
