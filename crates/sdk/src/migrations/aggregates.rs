use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{Group, Refusal, json};

impl Group<'_> {
    /// Looks up an aggregate that the manifest declares for this conversion. Only `up` can call this.
    ///
    /// `by` has one value for each of the aggregate's `by` fields: `[&id]`, `(&room, day)`, or `()` for a whole table.
    ///
    /// | Function | `T` |
    /// |---|---|
    /// | `count` | `u64` |
    /// | `sum` | An integer type, such as `i128`, which is never rounded. `f64` rounds. |
    /// | `min`, `max` | An `Option` of the field's type |
    /// | `first` | `Option<String>`: the key of the first matching row |
    ///
    /// # Errors
    /// Refuses if `by` is not an array or a tuple, or if the result is not a `T`.
    pub fn aggregate<T: DeserializeOwned>(&mut self, name: &str, by: impl Serialize) -> Result<T, Refusal> {
        let values = json::to_json(&by)?;
        let key = match std::str::from_utf8(&values) {
            Ok("null") => "[]",
            Ok(array) if array.starts_with('[') => array,
            _ => {
                return Err(Refusal::new(format!(
                    "cannot look up the aggregate {name}: pass its values as an array or a tuple"
                )));
            }
        };
        self.lookup(&format!("/aggregate/{name}"), key)?
            .ok_or_else(|| Refusal::new(format!("the host does not have the aggregate {name}")))
    }
}
