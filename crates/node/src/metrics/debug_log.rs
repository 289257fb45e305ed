//! Targets of the `debug` events with which an operator follows a command, an election or a change, as in
//! `--log info,node::election=debug`. They are independent of module paths, so that filters keep working.
//!
//! Compute a value that is needed only for an event inside the macro's arguments, which are evaluated only if the event
//! is enabled. Never log a payload, a row or a token.

use std::fmt::{self, Debug, Display, Write};

/// Each entry from its proposal to its replies. There are no events for individual commands.
pub const COMMAND: &str = "node::command";
/// Terms, votes and leadership transfers.
pub const ELECTION: &str = "node::election";
/// The steps and blockers of changes.
pub const CHANGE: &str = "node::change";

/// Displays the name of an enum's variant without its fields, which may contain user data or secrets.
pub struct VariantName<'a, T>(pub &'a T);

impl<T: Debug> Display for VariantName<'_, T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut name = LeadingName(String::new());
        // The error only stops the formatting at the end of the name.
        write!(name, "{:?}", self.0).ok();
        formatter.write_str(&name.0)
    }
}

/// Collects text up to the first character that is not a letter or digit, and then fails.
struct LeadingName(String);

impl Write for LeadingName {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let end = text.find(|character: char| !character.is_ascii_alphanumeric());
        self.0.push_str(&text[..end.unwrap_or(text.len())]);
        end.map_or(Ok(()), |_| Err(fmt::Error))
    }
}

#[cfg(test)]
mod tests {
    use machine::{Body, TakeoverStep};

    use super::*;

    #[test]
    fn variant_name_omits_fields() {
        let reason = "secret".to_owned();
        let step = TakeoverStep::Fail { reason, lifted: true };
        assert_eq!(VariantName(&step).to_string(), "Fail");
        assert_eq!(VariantName(&Some("secret")).to_string(), "Some");
        assert_eq!(VariantName(&Body::Tick).to_string(), "Tick");
    }
}
