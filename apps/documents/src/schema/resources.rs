//! The schema resources (`$id`) and anchors of a schema, and the resolution of references.

use std::sync::OnceLock;

use super::keywords::{self, Form};
use super::{cycles, uri};
use crate::json::{Json, pointer};

/// The base URI of a schema without an `$id`.
const DEFAULT_BASE: &str = "seachange:/";
/// The common prefix of the URIs in [`METASCHEMAS`].
const METASCHEMA_PREFIX: &str = "https://json-schema.org/draft/2020-12/";
/// An array of the 2020-12 metaschema and its vocabularies' metaschemas.
const METASCHEMAS: &str = include_str!("metaschemas.json");

/// A subschema, and the position of the resource that contains it.
#[derive(Clone, Copy)]
pub struct Target<'s> {
    pub schema: &'s Json<'s>,
    pub resource: usize,
}

struct Resource<'s> {
    uri: String,
    root: &'s Json<'s>,
    anchors: Vec<Anchor<'s>>,
}

struct Anchor<'s> {
    name: &'s str,
    is_dynamic: bool,
    schema: &'s Json<'s>,
}

pub struct Resources<'s> {
    /// The root is first, and the metaschemas are last.
    all: Vec<Resource<'s>>,
    /// The number of resources that are not metaschemas.
    own: usize,
    needs_metaschemas: bool,
    /// Whether every pointer starts at the root, as in release 0.2.0.
    ignores_ids: bool,
}

impl<'s> Resources<'s> {
    pub fn of(root: &'s Json<'s>) -> Resources<'s> {
        let mut resources = Resources {
            all: Vec::new(),
            own: 0,
            needs_metaschemas: false,
            ignores_ids: false,
        };
        resources.collect(root, None);
        resources.own = resources.all.len();
        if resources.needs_metaschemas {
            static PARSED: OnceLock<Json<'static>> = OnceLock::new();
            let metaschemas = PARSED.get_or_init(|| Json::parse(METASCHEMAS).unwrap_or(Json::Null));
            for metaschema in metaschemas.items() {
                resources.collect(metaschema, None);
            }
        }
        resources
    }

    /// Like [`Resources::of`], but ignores the nested `$id`s of a schema that has a cycle. A new schema cannot have one, so
    /// release 0.2.0 has stored this schema, and its author relied on the way in which that release resolved pointers.
    pub fn of_stored(root: &'s Json<'s>) -> Resources<'s> {
        let mut resources = Resources::of(root);
        resources.ignores_ids = resources.own > 1 && cycles::find(&resources).is_some();
        resources
    }

    fn collect(&mut self, schema: &'s Json<'s>, parent: Option<usize>) {
        let id = schema.get("$id").and_then(Json::as_str);
        let (id, id_anchor) = uri::split_fragment(id.unwrap_or_default());
        let resource = parent.filter(|_| id.is_empty()).unwrap_or_else(|| {
            let base = parent.map_or(DEFAULT_BASE, |parent| &self.all[parent].uri);
            self.all.push(Resource {
                uri: uri::resolve(base, id),
                root: schema,
                anchors: Vec::new(),
            });
            self.all.len() - 1
        });
        // Earlier drafts declare an anchor as the fragment of an `$id`.
        self.add_anchor(Target { schema, resource }, id_anchor, false);
        for (keyword, value) in schema.members() {
            let text = value.as_str().unwrap_or_default();
            match keywords::form(keyword) {
                _ if keyword == "$anchor" || keyword == "$dynamicAnchor" => {
                    self.add_anchor(Target { schema, resource }, text, keyword != "$anchor");
                }
                Some(Form::Reference) if !text.starts_with('#') => {
                    self.needs_metaschemas |=
                        uri::resolve(&self.all[resource].uri, text).starts_with(METASCHEMA_PREFIX);
                }
                Some(form) => {
                    keywords::visit_subschemas(form, value, &mut |_, child| self.collect(child, Some(resource)))
                }
                None => {}
            }
        }
    }

    fn add_anchor(&mut self, Target { schema, resource }: Target<'s>, name: &'s str, is_dynamic: bool) {
        if !name.is_empty() {
            let anchor = Anchor {
                name,
                is_dynamic,
                schema,
            };
            self.all[resource].anchors.push(anchor);
        }
    }

    pub fn root(&self) -> Target<'s> {
        Target {
            schema: self.all[0].root,
            resource: 0,
        }
    }

    pub fn is_metaschema(&self, resource: usize) -> bool {
        resource >= self.own
    }

    /// Returns the resource whose root is `schema`, unless the whole schema is a single resource.
    #[inline(never)]
    pub fn rooted_at(&self, schema: &Json<'_>) -> Option<usize> {
        if self.all.len() == 1 || schema.get("$id").is_none() {
            return None;
        }
        let is_root = |resource: &Resource<'_>| std::ptr::addr_eq(resource.root, schema);
        self.all.iter().position(is_root)
    }

    /// Resolves a reference that appears in the resource `from`.
    pub fn resolve(&self, from: usize, reference: &str) -> Option<Target<'s>> {
        let (location, fragment) = uri::split_fragment(reference);
        if !location.is_empty() {
            let uri = uri::resolve(&self.all[from].uri, location);
            let resource = self.all.iter().position(|resource| resource.uri == uri)?;
            return self.find(resource, &uri::decode(fragment)?);
        }
        let from = if self.ignores_ids { 0 } else { from };
        let standard = uri::decode(fragment).and_then(|fragment| self.find(from, &fragment));
        // Release 0.2.0 resolved every pointer against the root, and did not decode it.
        standard.or_else(|| self.follow(0, fragment))
    }

    /// Like [`Resources::resolve`], but prefers the outermost resource of `scope` that has the same dynamic anchor.
    #[inline(never)]
    pub fn resolve_dynamic(&self, scope: &[usize], reference: &str) -> Option<Target<'s>> {
        let initial = self.resolve(*scope.last()?, reference)?;
        let name = uri::split_fragment(reference).1;
        let dynamic = |resource: &usize| {
            let mut anchors = self.all[*resource].anchors.iter();
            let anchor = anchors.find(|anchor| anchor.is_dynamic && anchor.name == name)?;
            Some(Target {
                schema: anchor.schema,
                resource: *resource,
            })
        };
        let outermost = dynamic(&initial.resource).and_then(|_| scope.iter().find_map(dynamic));
        outermost.or(Some(initial))
    }

    fn find(&self, resource: usize, fragment: &str) -> Option<Target<'s>> {
        self.follow(resource, fragment).or_else(|| {
            let mut anchors = self.all[resource].anchors.iter();
            let schema = anchors.find(|anchor| anchor.name == fragment)?.schema;
            Some(Target { schema, resource })
        })
    }

    fn follow(&self, mut resource: usize, pointer: &str) -> Option<Target<'s>> {
        let mut schema = self.all[resource].root;
        for token in pointer::tokens(pointer)? {
            schema = schema.child(&token)?;
            resource = self.rooted_at(schema).unwrap_or(resource);
        }
        Some(Target { schema, resource })
    }
}
