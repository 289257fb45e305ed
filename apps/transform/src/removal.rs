//! `delpaths`, on which `del` is built. As in jq, all paths refer to the original value, and the remaining items keep
//! their order. jaq's version removes paths one at a time, and fills the gap in an object with its last field.

use jaq_core::path::Opt;
use jaq_core::{Error, ValR, ValT, ValX};
use jaq_json::{Rc, Val};
use jaq_std::ValT as _;

use crate::value::{Value, place};

/// Returns `value` with the items at `paths` removed.
pub(crate) fn remove(value: Value, paths: Value) -> ValR<Value> {
    let mut paths = elements(paths)?
        .into_iter()
        .map(elements)
        .collect::<Result<Vec<_>, _>>()?;
    // Remove from last to first, so that no removal shifts an index in another path.
    paths.sort();
    paths.dedup();
    paths.iter().rev().try_fold(value, |value, path| without(value, path))
}

fn elements(value: Value) -> Result<Vec<Value>, Error<Value>> {
    value.into_seq().map_err(|value| Error::typ(value, "array"))
}

fn without(value: Value, path: &[Value]) -> ValR<Value> {
    match (path, value) {
        // There is nothing to remove.
        (_, Value(Val::Null)) | ([], _) => Ok(Value::default()),
        ([last], value) => without_child(value, last),
        ([next, rest @ ..], value) => match value.clone().index(next)? {
            Value(Val::Null) => Ok(value),
            _ => changed(value.map_index(next, Opt::Essential, |child| {
                std::iter::once(without(child, rest).map_err(Into::into))
            })),
        },
    }
}

fn without_child(mut value: Value, key: &Value) -> ValR<Value> {
    match (&mut value.0, &key.0) {
        (Val::Obj(fields), key @ Val::TStr(_)) => {
            if fields.contains_key(key) {
                Rc::make_mut(fields).shift_remove(key);
            }
            Ok(value)
        }
        // The index is before the first element.
        (Val::Arr(elements), number @ Val::Num(_)) if place(number, elements.len()).is_none() => Ok(value),
        _ => changed(value.map_index(key, Opt::Essential, |_| std::iter::empty())),
    }
}

/// Converts an exception to an error. Removal never breaks or halts, so no other exception can occur.
fn changed(result: ValX<'_, Value>) -> ValR<Value> {
    result.map_err(|exception| exception.get_err().unwrap_or_else(|_| Error::str("it was broken off")))
}
