//! Topic ids (KIP-516). They are derived from the catalog, so every node computes the same ones and none is stored.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use kafka::Uuid;
use kafka::messages::TopicRef;
use machine::kafka::{Code, Source};
use machine::{AUDIT_STREAM, Catalog, Digest, Index};
use parking_lot::Mutex;

/// The part of an id that identifies a topic or a stream. The remaining two bytes are the version in `STREAM.vN`.
type Base = [u8; 14];

fn base(name: &str, incarnation: Index) -> Base {
    let digest = Digest::of(format!("{incarnation} {name}").as_bytes());
    let mut base = digest.0.first_chunk().copied().unwrap_or_default();
    // Kafka's tools take an id whose base64 form starts with a dash for a flag.
    base[0] &= 0x7f;
    base
}

/// Returns the id of a topic with the given [incarnation](Catalog::topic_incarnation), or of a version of a stream.
pub(super) fn derive(name: &str, incarnation: Index, version: Option<u16>) -> Uuid {
    let mut id = [0; 16];
    id[..14].copy_from_slice(&base(name, incarnation));
    id[14..].copy_from_slice(&version.unwrap_or(0).to_be_bytes());
    Uuid(id)
}

/// Returns the id of a topic, or `None` if the topic does not exist.
pub(super) fn id_of_topic(catalog: &Catalog, name: &str) -> Option<Uuid> {
    Some(match catalog.source(name)? {
        // A continued topic retains its id.
        Source::Stream { stream, version } if catalog.continued_topic(name).is_none() => {
            derive(stream, Index(0), version)
        }
        Source::Stream { .. } | Source::Plain(_) | Source::Commands { .. } => {
            derive(name, catalog.topic_incarnation(name), None)
        }
    })
}

/// A cache of the names that ids refer to, with the catalog from which it was built.
#[derive(Default)]
pub(super) struct TopicNames(Mutex<(Weak<Catalog>, BTreeMap<Base, String>)>);

impl TopicNames {
    /// Returns the name of the topic that has the given id.
    pub fn name(&self, catalog: &Arc<Catalog>, id: Uuid) -> Result<String, Code> {
        let (built_from, names) = &mut *self.0.lock();
        let find = |names: &BTreeMap<Base, String>| {
            let name = names.get(id.0.first_chunk::<14>()?)?;
            let name = match u16::from_be_bytes([id.0[14], id.0[15]]) {
                0 => name.clone(),
                version => format!("{name}.v{version}"),
            };
            (id_of_topic(catalog, &name) == Some(id)).then_some(name)
        };
        if let Some(name) = find(names) {
            return Ok(name);
        }
        // The catalog changes far more often than its topics, so only a miss rebuilds the cache.
        if built_from.as_ptr() != Arc::as_ptr(catalog) {
            let topics = catalog.topic_names().into_iter();
            let topics = topics.map(|name| (base(&name, catalog.topic_incarnation(&name)), name));
            let streams = catalog.streams().chain([AUDIT_STREAM]);
            *names = topics
                .chain(streams.map(|name| (base(name, Index(0)), name.to_owned())))
                .collect();
            *built_from = Arc::downgrade(catalog);
        }
        find(names).ok_or(Code::UNKNOWN_TOPIC_ID)
    }

    /// Returns the name of a topic in a Produce or Fetch request.
    pub fn resolve(&self, catalog: &Arc<Catalog>, topic: &TopicRef) -> Result<String, Code> {
        if topic.id == Uuid::default() {
            Ok(topic.name.clone())
        } else {
            self.name(catalog, topic.id)
        }
    }
}
