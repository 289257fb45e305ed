//! Copy-on-write storage for the parts of the catalog that can grow large.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use crate::log::codec::{Codec, Error, Reader};

/// A value that is shared between clones of the catalog until one of them modifies it.
///
/// Readers hold the previous catalog while an entry is applied, so every update clones the catalog. That clone copies
/// only a pointer for each section. The first mutable access then copies the section, even if it changes nothing.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Section<T>(Arc<T>);

impl<T> Deref for Section<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T: Clone> DerefMut for Section<T> {
    fn deref_mut(&mut self) -> &mut T {
        Arc::make_mut(&mut self.0)
    }
}

impl<T: fmt::Debug> fmt::Debug for Section<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

impl<T: Codec> Codec for Section<T> {
    fn encode(&self, out: &mut Vec<u8>) {
        self.0.encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        T::decode(reader).map(Section::from)
    }
}

impl<T> From<T> for Section<T> {
    fn from(value: T) -> Self {
        Section(Arc::new(value))
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for Section<BTreeMap<K, V>> {
    fn from(entries: [(K, V); N]) -> Self {
        entries.into_iter().collect()
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for Section<BTreeMap<K, V>> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        Section(Arc::new(entries.into_iter().collect()))
    }
}

impl<'s, K, V> IntoIterator for &'s Section<BTreeMap<K, V>> {
    type Item = (&'s K, &'s V);
    type IntoIter = std::collections::btree_map::Iter<'s, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}

#[cfg(test)]
mod tests {
    use std::ptr;

    use super::*;
    use crate::{Digest, Machine, Module, TimeMs};

    #[test]
    fn update_shares_untouched_sections() {
        let mut machine = Machine::default();
        let before = Arc::clone(machine.catalog());
        let module = Module {
            bytes_total: 2,
            local_bytes: 1,
            since: TimeMs(1),
        };
        machine.catalog_mut().modules.insert(Digest([1; 32]), module);

        let after = machine.catalog();
        assert_eq!((before.modules.len(), after.modules.len()), (0, 1));
        assert!(ptr::eq(&*before.applications, &*after.applications));
        assert!(ptr::eq(&*before.changes, &*after.changes));
        assert!(ptr::eq(&*before.contracts, &*after.contracts));
    }

    #[test]
    fn unshared_section_is_updated_in_place() {
        let mut section: Section<BTreeMap<u8, u8>> = [(1, 1)].into();
        let address = ptr::from_ref(&*section);
        section.insert(2, 2);
        assert!(ptr::eq(address, &*section));
    }
}
