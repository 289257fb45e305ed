//! Maps the source's principals. By default, Kafka names a certificate by its whole subject, and this cluster by its common name.

use std::collections::{BTreeMap, BTreeSet};

use client::wire::KafkaMigrationReport;
use kafka::messages::Acl;
use machine::{Access, Holder};

const USER: &str = "User:";

/// The names of principals in this cluster, by their names at the source.
pub(super) struct Mapping(BTreeMap<String, String>);

impl Mapping {
    pub fn new(requested: &BTreeMap<String, String>) -> Result<Mapping, String> {
        let bare = |name: &String| name.strip_prefix(USER).unwrap_or(name).to_owned();
        let names: BTreeMap<_, _> = requested.iter().map(|(from, to)| (bare(from), bare(to))).collect();
        // Mapping the wildcard would also narrow the ACLs that deny.
        let is_special = |name: &&String| ["", "*", machine::ANONYMOUS].contains(&&*name.to_ascii_lowercase());
        match names.keys().chain(names.values()).find(is_special) {
            Some(name) => Err(format!(
                "the principal {name:?} cannot be mapped: specify the name of one client"
            )),
            None => Ok(Mapping(names)),
        }
    }

    /// Replaces the principals of `acls`, and warns of mappings that have no effect or that combine principals.
    pub fn apply(&self, acls: &mut [Acl], report: &mut KafkaMigrationReport) {
        let mut sources = BTreeMap::<String, BTreeSet<String>>::new();
        for principal in acls.iter_mut().filter_map(|acl| acl.entry.principal.as_mut()) {
            if let Some(from) = principal.strip_prefix(USER).map(str::to_owned) {
                let to = self.0.get(&from).unwrap_or(&from).clone();
                *principal = format!("{USER}{to}");
                sources.entry(to).or_default().insert(from);
            }
        }
        for (from, to) in &self.0 {
            let warning = match sources.get(to).filter(|names| names.contains(from)) {
                None => "it is mapped, but none of the copied ACLs names it".to_owned(),
                Some(names) if names.len() > 1 => format!("{to} receives the ACLs of {} principals", names.len()),
                Some(_) => continue,
            };
            report.warnings.insert(format!("principal:{from}"), warning);
        }
    }

    /// Reports the holders of `acls` that are certificate subjects, because no certificate has such a name here.
    pub fn report_subjects(&self, acls: &[(Holder, machine::Acl)], access: &Access, report: &mut KafkaMigrationReport) {
        let tokens = access.tokens.values().map(|token| &token.principal);
        let intended: BTreeSet<&String> = tokens.chain(self.0.values()).collect();
        let findings = if access.required {
            &mut report.losses
        } else {
            &mut report.warnings
        };
        for (holder, _) in acls {
            if let Holder::Principal { name } = holder
                && is_subject(name)
                && !intended.contains(name)
            {
                let advice = format!(
                    "this cluster names a certificate by its common name, so these ACLs would not apply to it. Switch with \
                     --map-principal '{name}={}'",
                    common_name(name).unwrap_or("NAME")
                );
                findings.insert(format!("principal:{name}"), advice);
            }
        }
    }
}

/// Returns whether a name starts like a distinguished name (RFC 2253).
fn is_subject(name: &str) -> bool {
    let is_type =
        |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'.');
    name.split_once('=')
        .is_some_and(|(attribute, value)| is_type(attribute) && !value.trim_matches('=').is_empty())
}

/// Returns the first common name, unless the subject has escapes.
fn common_name(subject: &str) -> Option<&str> {
    let mut attributes = subject.split([',', '+']).filter(|_| !subject.contains('\\'));
    attributes.find_map(|attribute| attribute.trim_start().strip_prefix("CN="))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subjects_are_recognized() {
        for (name, expected) in [
            ("CN=billing", Some(Some("billing"))),
            ("1.2.840.113549.1.9.1=#1603,CN=a b,O=Acme", Some(Some("a b"))),
            ("CN=Doe\\, Jane,O=Acme", Some(None)),
            ("billing", None),
            ("YmlsbGluZw==", None),
        ] {
            assert_eq!(is_subject(name).then(|| common_name(name)), expected, "{name}");
        }
    }

    #[test]
    fn special_principals_cannot_be_mapped() {
        for (from, to) in [("CN=a", "*"), ("User:*", "a"), ("CN=a", "User:ANONYMOUS"), ("CN=a", "")] {
            assert!(
                Mapping::new(&[(from.to_owned(), to.to_owned())].into()).is_err(),
                "{from} {to}"
            );
        }
    }
}
