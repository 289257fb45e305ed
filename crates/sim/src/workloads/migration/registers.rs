//! A model of named values that are written without a session, so that a failed write may or may not take effect.

use std::collections::BTreeMap;

use client::HttpRequest;
use client::wire::Code;
use serde_json::Value;

use super::clusters::Clusters;
use crate::oracles::watch::Finding;
use crate::workloads::context::ensure;

/// The codes with which a `DELETE` reports that its object does not exist.
const ABSENT: [Code; 5] = [
    Code::ChangeRefused,
    Code::NotFound,
    Code::UnknownConsumer,
    Code::UnknownStream,
    Code::UnknownTable,
];

/// The values that one name may have. `null` stands for an object that does not exist.
#[derive(Debug, Default)]
struct Register {
    acknowledged: Value,
    /// The values of writes that failed. They remain possible, because a delayed request can overtake a later one.
    uncertain: Vec<Value>,
}

#[derive(Debug, Default)]
pub(super) struct Registers(BTreeMap<String, Register>);

impl Registers {
    /// Records one attempt to write a value.
    pub fn record(&mut self, name: &str, value: Value, is_acknowledged: bool) {
        let register = self.0.entry(name.to_owned()).or_default();
        if is_acknowledged {
            register.acknowledged = value;
        } else {
            register.uncertain.push(value);
        }
    }

    /// Repeats an idempotent request that writes `value`, until it is acknowledged.
    pub async fn write(
        &mut self,
        clusters: &Clusters<'_>,
        name: &str,
        value: Value,
        request: &HttpRequest,
    ) -> Result<(), Finding> {
        loop {
            match clusters.send_once(request).await {
                Err(error) if !(request.method == "DELETE" && ABSENT.contains(&error.code())) => {
                    self.record(name, value.clone(), false);
                    // A collection cannot change while its previous change is in progress.
                    if error.code() == Code::ChangeRefused {
                        clusters.context.record_error(error);
                        clusters.back_off().await;
                    } else {
                        clusters.tolerate(request, error).await?;
                    }
                }
                // The change continues in the background.
                Ok(response) if response.status == 202 => self.record(name, value.clone(), false),
                Ok(_) | Err(_) => break,
            }
        }
        self.record(name, value, true);
        Ok(())
    }

    /// Checks that exactly the expected objects exist, each with a possible value.
    pub fn compare(&self, found: &BTreeMap<String, Value>, invariant: &'static str) -> Result<(), Finding> {
        let unwritten = Register::default();
        found.keys().chain(self.0.keys()).try_for_each(|name| {
            let register = self.0.get(name).unwrap_or(&unwritten);
            let value = found.get(name).unwrap_or(&Value::Null);
            let is_possible = register.acknowledged == *value || register.uncertain.contains(value);
            ensure(is_possible, invariant, || {
                format!("{name} is {value}, but the model has {register:?}")
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_written_values_are_accepted() {
        let mut registers = Registers::default();
        registers.record("a", json!(1), true);
        registers.record("a", json!(2), false);
        registers.record("a", json!(3), true);
        let accepts = |found: &[(&str, u64)]| {
            let found = found.iter().map(|(name, value)| ((*name).to_owned(), json!(value)));
            registers.compare(&found.collect(), "invariant").is_ok()
        };
        assert!(accepts(&[("a", 3)]) && accepts(&[("a", 2)]));
        assert!(!accepts(&[("a", 1)]), "an overwritten value");
        assert!(!accepts(&[]), "a lost object");
        assert!(!accepts(&[("a", 3), ("b", 1)]), "an object that was never written");
    }
}
