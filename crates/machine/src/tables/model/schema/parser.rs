//! Parsing. Each node stands for a set of subschemas that apply to the same value.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;
use sha2::{Digest, Sha256};

use super::numbers::Number;
use super::validation::canonical;
use super::{ANY, Alternative, Budget, CONTEXTUAL, Kind, Node, NodeId, SCHEMA_STEPS_MAX, Schema};
use crate::tables::model::json;
use crate::tables::model::remainders::equality::{DEPTH_MAX, Members, elements, members, name};

/// The cost of an alternative, which bounds the memory of a schema.
const ALTERNATIVE_STEPS: usize = 32;
const BOUND_BYTES_MAX: usize = 128;

const KINDS: [(Kind, &str); 6] = [
    (Kind::Null, "null"),
    (Kind::Boolean, "boolean"),
    (Kind::Number, "number"),
    (Kind::String, "string"),
    (Kind::Array, "array"),
    (Kind::Object, "object"),
];

impl Schema {
    /// Parses a schema. If it is malformed or too complex, everything about it is undecidable.
    pub(crate) fn parse(text: &[u8]) -> Schema {
        let mut parser = Parser {
            budget: Budget(SCHEMA_STEPS_MAX),
            sets: vec![Vec::new()],
            ids: BTreeMap::from([(Vec::new(), ANY)]),
            objects: BTreeMap::new(),
            branches: Vec::new(),
            generator: Generator::of(text),
        };
        let (root, nodes) = parser.run(text.trim_ascii()).unzip();
        Schema {
            nodes: nodes.unwrap_or_default(),
            root,
            digest: Sha256::digest(text).into(),
            is_serde: parser.generator.is_serde,
            has_validator: parser.generator.has_validator,
            is_refined: parser.generator.is_refined,
        }
    }
}

/// The conventions that the root of a schema declares.
struct Generator {
    is_serde: bool,
    has_validator: bool,
    is_refined: bool,
    /// Whether the draft is older than 2019-09, so that keywords beside a reference have no effect.
    ignores_siblings: bool,
}

impl Generator {
    fn of(text: &[u8]) -> Generator {
        let keyword = |keyword| json::member(text, keyword).and_then(name).unwrap_or_default();
        Generator {
            is_serde: keyword("x-decoder") == "serde",
            has_validator: keyword("x-decoder") == "typescript",
            is_refined: json::member(text, "x-refined").is_some_and(|it| it == b"true"),
            ignores_siblings: keyword("$schema").contains("//json-schema.org/draft-0"),
        }
    }
}

/// A subschema, and the enclosing schema that its references start at.
#[derive(Clone, Copy)]
struct Source<'t> {
    text: &'t [u8],
    base: &'t [u8],
}

/// The keywords of one subschema.
#[derive(Clone)]
struct Part<'t> {
    keywords: Rc<Members<'t>>,
    base: &'t [u8],
    is_resolved: bool,
    /// The number of references and applicators that lead from the node's source to this subschema.
    depth: usize,
}

impl<'t> Part<'t> {
    fn get(&self, keyword: &str) -> Option<&'t [u8]> {
        self.keywords.get(keyword).copied()
    }

    fn source(&self, text: &'t [u8]) -> Source<'t> {
        Source { text, base: self.base }
    }

    fn child(&self, keyword: &str) -> Option<Source<'t>> {
        self.get(keyword).map(|text| self.source(text))
    }

    /// Returns the keywords for the leading and the remaining elements. Tuples had other keywords before 2020-12.
    fn element_keywords(&self) -> [&'static str; 2] {
        match self.get("items") {
            Some([b'[', ..]) => ["items", "additionalItems"],
            _ => ["prefixItems", "items"],
        }
    }

    /// Returns a keyword's value. If adjacent keywords affect its meaning, returns an array that includes theirs.
    fn meaning(&self, keyword: &str, value: &[u8]) -> Bytes {
        let adjacent = match keyword {
            "if" => ["then", "else"],
            "contains" => ["minContains", "maxContains"],
            "additionalProperties" => ["properties", "patternProperties"],
            _ => return Bytes::copy_from_slice(value),
        };
        let [one, other] = adjacent.map(|keyword| self.get(keyword).unwrap_or(b"null"));
        [b"[", value, b",", one, b",", other, b"]"].concat().into()
    }

    /// Returns the key pattern and value schema of a map with one pattern. Schemars generates this for integer keys.
    fn pattern_map(&self) -> Option<(String, Source<'t>)> {
        let is_closed = self.get("additionalProperties")? == b"false" && self.get("properties").is_none();
        let mut patterns = members(self.get("patternProperties")?)?;
        let (pattern, text) = patterns.pop_first()?;
        (is_closed && patterns.is_empty()).then(|| (json::quoted(&pattern), self.source(text)))
    }
}

/// A union of intersections.
type Union<'t> = Vec<Vec<Part<'t>>>;

/// Subschemas are identified by their addresses. They are all slices of one text, so their order is deterministic.
struct Parser<'t> {
    budget: Budget,
    sets: Vec<Vec<Source<'t>>>,
    ids: BTreeMap<Vec<*const u8>, NodeId>,
    objects: BTreeMap<*const u8, Rc<Members<'t>>>,
    /// The branches of the current node.
    branches: Vec<(bool, usize)>,
    generator: Generator,
}

impl<'t> Parser<'t> {
    fn run(&mut self, text: &'t [u8]) -> Option<(NodeId, Vec<Node>)> {
        let root = self.node(vec![Source { text, base: text }])?;
        let mut nodes = Vec::<Node>::new();
        while let Some(sources) = self.sets.get(nodes.len()).cloned() {
            let (mut alternatives, mut has_default) = (Vec::new(), false);
            for parts in self.intersection(vec![Vec::new()], sources, 0)? {
                self.add_alternatives(&parts, &mut alternatives)?;
                has_default |= parts.iter().any(|part| part.get("default").is_some());
            }
            nodes.push(Node {
                is_free_form: nodes.first().is_none_or(|any| *any.alternatives == *alternatives),
                branches: std::mem::take(&mut self.branches).into(),
                has_default,
                alternatives: alternatives.into(),
            });
        }
        Some((root, nodes))
    }

    /// Returns the node for the intersection of `sources`, and schedules it for parsing if it is new.
    fn node(&mut self, mut sources: Vec<Source<'t>>) -> Option<NodeId> {
        self.budget.spend(1 + sources.len())?;
        sources.retain(|source| !matches!(source.text, b"true" | b"{}"));
        // All plain references to a definition share one node.
        for source in sources.iter_mut().filter(|source| source.text.starts_with(b"{")) {
            let keywords = self.object(source.text)?;
            if let Some(reference) = keywords.get("$ref").filter(|_| keywords.len() == 1) {
                *source = self.resolve(source.base, reference).unwrap_or(*source);
            }
        }
        sources.sort_by_key(|source| source.text.as_ptr());
        sources.dedup_by_key(|source| source.text.as_ptr());
        let key = sources.iter().map(|source| source.text.as_ptr()).collect();
        Some(*self.ids.entry(key).or_insert_with(|| {
            self.sets.push(sources);
            self.sets.len() - 1
        }))
    }

    fn object(&mut self, text: &'t [u8]) -> Option<Rc<Members<'t>>> {
        if !self.objects.contains_key(&text.as_ptr()) {
            self.budget.scan(text)?;
            self.objects.insert(text.as_ptr(), Rc::new(members(text)?));
        }
        self.objects.get(&text.as_ptr()).cloned()
    }

    fn list(&mut self, text: Option<&'t [u8]>) -> Option<Vec<&'t [u8]>> {
        self.budget.scan(text.unwrap_or_default())?;
        text.map_or(Some(Vec::new()), elements)
    }

    /// Resolves a reference that is a JSON pointer in a URI fragment.
    fn resolve(&mut self, mut base: &'t [u8], reference: &[u8]) -> Option<Source<'t>> {
        self.budget.scan(reference)?;
        let reference = percent_decoded(&name(reference)?)?;
        let mut tokens = reference.split('/');
        tokens.next().filter(|first| *first == "#")?;
        let mut text = base;
        for token in tokens {
            text = if text.starts_with(b"[") {
                self.list(Some(text))?.get(token.parse::<usize>().ok()?)?
            } else {
                let object = self.object(text)?;
                base = if has_id(&object) { text } else { base };
                object.get(&*json::unescaped(token))?
            };
        }
        Some(Source { text, base })
    }

    fn expand(&mut self, source: Source<'t>, depth: usize) -> Option<Union<'t>> {
        self.budget.spend(1).filter(|()| depth < DEPTH_MAX)?;
        let keywords = match source.text {
            b"true" => return Some(vec![Vec::new()]),
            b"false" => return Some(Vec::new()),
            text => self.object(text)?,
        };
        let is_replaced = self.generator.ignores_siblings && keywords.contains_key("$ref");
        let is_resource = has_id(&keywords) && !is_replaced;
        let base = if is_resource { source.text } else { source.base };
        let target = keywords.get("$ref").and_then(|reference| self.resolve(base, reference));
        let part = Part {
            keywords,
            base,
            is_resolved: target.is_some(),
            depth,
        };
        let mut union = self.apply(&part, target)?;
        // The adjacent keywords reject nothing. They still declare fields, because some validators apply them.
        self.budget.spend(if is_replaced { part.keywords.len() } else { 0 })?;
        if is_replaced && part.keywords.keys().any(|it| it != "$ref" && !is_annotation(it)) {
            let reference = part
                .keywords
                .get_key_value("$ref")
                .map(|(name, it)| (name.clone(), *it));
            let keywords = Rc::new(reference.into_iter().collect());
            union.extend(self.apply(&Part { keywords, ..part }, target)?);
        }
        Some(union)
    }

    /// Combines a subschema with the target of its reference, and with the subschemas that apply to the same value.
    fn apply(&mut self, part: &Part<'t>, target: Option<Source<'t>>) -> Option<Union<'t>> {
        if matches!(part.get("not"), Some(b"{}" | b"true")) {
            return Some(Vec::new());
        }
        let depth = part.depth + 1;
        let all = self.list(part.get("allOf"))?.into_iter().map(|text| part.source(text));
        let mut union = self.intersection(vec![vec![part.clone()]], all.chain(target).collect(), depth)?;
        for keyword in ["anyOf", "oneOf"] {
            let Some(list) = part.get(keyword) else { continue };
            let mut choices = Vec::new();
            for text in self.list(Some(list))? {
                let branch = self.expand(part.source(text), depth)?;
                self.branches.push((keyword == "oneOf", branch.len()));
                choices.extend(branch);
            }
            union = self.product(&union, &choices)?;
        }
        Some(union)
    }

    fn intersection(&mut self, union: Union<'t>, sources: Vec<Source<'t>>, depth: usize) -> Option<Union<'t>> {
        sources.into_iter().try_fold(union, |union, source| {
            let other = self.expand(source, depth)?;
            self.product(&union, &other)
        })
    }

    fn product(&mut self, one: &Union<'t>, other: &Union<'t>) -> Option<Union<'t>> {
        let mut product = Vec::new();
        for left in one {
            for right in other {
                self.budget.spend(1 + left.len() + right.len())?;
                product.push([left.as_slice(), right].concat());
            }
        }
        Some(product)
    }

    fn add_alternatives(&mut self, parts: &[Part<'t>], alternatives: &mut Vec<Alternative>) -> Option<()> {
        let mut types = Vec::new();
        for text in parts.iter().filter_map(|part| part.get("type")) {
            self.budget.scan(text)?;
            let names = elements(text).unwrap_or_else(|| vec![text]).into_iter();
            let is_known = |name: &str| name == "integer" || KINDS.iter().any(|(_, known)| name == *known);
            types.push(
                names
                    .map(|it| name(it).filter(|it| is_known(it)))
                    .collect::<Option<BTreeSet<_>>>()?,
            );
        }
        for (kind, name) in KINDS {
            if !types
                .iter()
                .all(|it| it.contains(name) || (kind == Kind::Number && it.contains("integer")))
            {
                continue;
            }
            let mut alternative = Alternative {
                kind,
                ..Alternative::default()
            };
            alternative.range.is_integer = kind != Kind::Number || types.iter().any(|it| !it.contains("number"));
            for part in parts {
                self.add_assertions(part, &mut alternative)?;
            }
            match kind {
                Kind::Object => self.add_members(parts, &mut alternative)?,
                Kind::Array => self.add_elements(parts, &mut alternative)?,
                _ => {}
            }
            if kind != Kind::Number {
                alternative.range.at_least(Number::default(), false)?;
            }
            if !alternative.range.is_empty() && !alternative.values.as_ref().is_some_and(BTreeSet::is_empty) {
                self.budget.spend(ALTERNATIVE_STEPS)?;
                alternatives.push(alternative);
            }
        }
        Some(())
    }

    fn add_assertions(&mut self, part: &Part<'t>, alternative: &mut Alternative) -> Option<()> {
        for (keyword, value) in part.keywords.iter() {
            self.budget.scan(keyword.as_bytes())?;
            if is_assertion(keyword, alternative.kind, part) {
                self.budget.scan(value)?;
                if constrain(alternative, keyword, value, part).is_none() {
                    let meaning = part.meaning(keyword, value);
                    self.budget.spend(ALTERNATIVE_STEPS)?;
                    self.budget.scan(&meaning[value.len()..])?;
                    alternative.undecidable.push((keyword.to_string(), meaning));
                }
            }
        }
        Some(())
    }

    fn add_members(&mut self, parts: &[Part<'t>], object: &mut Alternative) -> Option<()> {
        let mut layers = Vec::new();
        let mut names = BTreeSet::new();
        for part in parts {
            let fields = part
                .get("properties")
                .map_or(Some(Rc::default()), |text| self.object(text))?;
            for name in fields.keys() {
                self.budget.scan(name.as_bytes())?;
                names.insert(name.to_string());
            }
            for required in self.list(part.get("required"))? {
                object.required.insert(name(required)?.into_owned());
            }
            let rest = match part.get("patternProperties") {
                Some(_) => part.pattern_map().map(|(_, values)| values),
                None => part.child("additionalProperties"),
            };
            layers.push((part, fields, rest));
        }
        for name in names.union(&object.required) {
            self.budget.spend(layers.len())?;
            let sources = (layers.iter())
                .filter_map(|(part, fields, rest)| fields.get(name.as_str()).map(|text| part.source(text)).or(*rest));
            object.fields.insert(name.clone(), self.node(sources.collect())?);
        }
        let rest: Vec<_> = layers.iter().filter_map(|(_, _, rest)| *rest).collect();
        let may_declare = object
            .undecidable
            .iter()
            .any(|(keyword, value)| match keyword.as_str() {
                "$ref" | "$dynamicRef" | "patternProperties" | "unevaluatedProperties" => value != "false",
                "then" | "else" | "dependentSchemas" => {
                    let value = String::from_utf8_lossy(value);
                    value.contains("roperties\"") || value.contains("$ref")
                }
                _ => false,
            });
        if !is_evaluated_by_name(parts, object.required.is_subset(&names)) {
            object.undecidable.push((CONTEXTUAL.into(), Bytes::new()));
        }
        // Schemars omits `properties` for a struct without fields, and always describes the values of a map.
        let is_struct = parts.iter().any(|part| {
            part.get("properties").is_some() || (self.generator.is_serde && part.get("type") == Some(b"\"object\""))
        });
        object.is_map =
            rest.iter().all(|rest| rest.text != b"false") && (may_declare || !rest.is_empty() || !is_struct);
        object.rest = self.node(rest)?;
        object.names = self.node(parts.iter().filter_map(|part| part.child("propertyNames")).collect())?;
        Some(())
    }

    fn add_elements(&mut self, parts: &[Part<'t>], array: &mut Alternative) -> Option<()> {
        let mut layers = Vec::new();
        for part in parts {
            let [prefix, rest] = part.element_keywords();
            layers.push((part, self.list(part.get(prefix))?, part.child(rest)));
        }
        for position in 0..=layers.iter().map(|(_, prefix, _)| prefix.len()).max().unwrap_or(0) {
            self.budget.spend(layers.len())?;
            let sources: Vec<_> = (layers.iter())
                .filter_map(|(part, prefix, rest)| prefix.get(position).map(|text| part.source(text)).or(*rest))
                .collect();
            if sources.iter().any(|source| source.text == b"false") {
                array.range.at_most(Number::of(position), false)?;
            }
            array.prefix.push(self.node(sources)?);
        }
        array.rest = array.prefix.pop()?;
        Some(())
    }
}

fn has_id(keywords: &Members<'_>) -> bool {
    keywords
        .get("$id")
        .is_some_and(|id| id.starts_with(b"\"") && !id.starts_with(b"\"#"))
}

/// Returns whether any `unevaluatedProperties` applies to exactly the members that are not fields of the object.
fn is_evaluated_by_name(parts: &[Part<'_>], has_only_properties: bool) -> bool {
    let Some(start) = parts.iter().position(|it| it.get("unevaluatedProperties").is_some()) else {
        return true;
    };
    // The keyword sees only its own subschema, and those nested in it.
    let nested = parts[start + 1..].iter().take_while(|it| it.depth > parts[start].depth);
    let visible = start..=start + nested.count();
    has_only_properties
        && parts.iter().enumerate().all(|(position, part)| {
            part.keywords.keys().all(|keyword| match &**keyword {
                "properties" => visible.contains(&position),
                "unevaluatedProperties" => position == start,
                "additionalProperties" | "patternProperties" | "if" | "dependentSchemas" | "$dynamicRef" => false,
                "$ref" => part.is_resolved,
                _ => true,
            })
        })
}

fn is_annotation(keyword: &str) -> bool {
    match keyword {
        "$schema" | "$id" | "id" | "$anchor" | "$dynamicAnchor" | "$vocabulary" | "$comment" | "$defs"
        | "definitions" | "title" | "description" | "default" | "deprecated" | "readOnly" | "writeOnly"
        | "examples" | "contentEncoding" | "contentMediaType" | "contentSchema" => true,
        _ => keyword.starts_with("x-"),
    }
}

/// Returns whether a keyword may constrain values of a kind in a way that the edges of the graph do not express.
fn is_assertion(keyword: &str, kind: Kind, part: &Part<'_>) -> bool {
    match keyword {
        "type" | "allOf" | "anyOf" | "oneOf" | "properties" | "required" | "propertyNames" | "prefixItems" => false,
        "$ref" => !part.is_resolved,
        "items" | "additionalItems" => false,
        "additionalProperties" => kind == Kind::Object && part.get("patternProperties").is_some(),
        "minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum" | "multipleOf" => kind == Kind::Number,
        "minLength" | "maxLength" | "pattern" => kind == Kind::String,
        "format" => matches!(kind, Kind::Number | Kind::String),
        "minItems" | "maxItems" | "uniqueItems" | "contains" | "minContains" | "maxContains" | "unevaluatedItems" => {
            kind == Kind::Array
        }
        "minProperties"
        | "maxProperties"
        | "patternProperties"
        | "unevaluatedProperties"
        | "dependentRequired"
        | "dependentSchemas" => kind == Kind::Object,
        _ => !is_annotation(keyword),
    }
}

/// Applies an assertion. Returns `None` if it is undecidable.
fn constrain(alternative: &mut Alternative, keyword: &str, value: &[u8], part: &Part<'_>) -> Option<()> {
    let bound = || Number::parse(value).filter(|_| value.len() <= BOUND_BYTES_MAX);
    let range = &mut alternative.range;
    match keyword {
        "minimum" | "minLength" | "minItems" => range.at_least(bound()?, false),
        "maximum" | "maxLength" | "maxItems" => range.at_most(bound()?, false),
        "exclusiveMinimum" => range.at_least(bound()?, true),
        "exclusiveMaximum" => range.at_most(bound()?, true),
        "uniqueItems" => (value == b"false").then_some(()),
        "additionalProperties" => part.pattern_map().map(drop),
        "patternProperties" => {
            alternative
                .undecidable
                .push(("pattern".into(), part.pattern_map()?.0.into()));
            Some(())
        }
        "const" | "enum" => {
            let listed = if keyword == "enum" {
                elements(value)?
            } else {
                vec![value]
            };
            let listed = listed
                .into_iter()
                .filter(|value| Kind::of(value) == Some(alternative.kind));
            let mut values: BTreeSet<_> = listed.map(canonical).collect::<Option<_>>()?;
            values.retain(|value| alternative.values.iter().all(|earlier| earlier.contains(value)));
            alternative.values = Some(values);
            Some(())
        }
        // The SDKs' decoders enforce these widths, but the generators state them only as formats.
        "format" if alternative.kind == Kind::Number => {
            let (low, high): (i128, u128) = match &*name(value)? {
                "bigint" | "float" | "double" => return Some(()),
                "int8" => (i8::MIN.into(), i8::MAX as u128),
                "int16" => (i16::MIN.into(), i16::MAX as u128),
                "int32" => (i32::MIN.into(), i32::MAX as u128),
                "int64" => (i64::MIN.into(), i64::MAX as u128),
                "int128" => (i128::MIN, i128::MAX as u128),
                "uint8" => (0, u8::MAX.into()),
                "uint16" => (0, u16::MAX.into()),
                "uint32" => (0, u32::MAX.into()),
                "uint64" => (0, u64::MAX.into()),
                "uint128" => (0, u128::MAX),
                _ => return None,
            };
            range.at_least(Number::of(low), false)?;
            range.at_most(Number::of(high), false)
        }
        _ => None,
    }
}

fn percent_decoded(text: &str) -> Option<String> {
    let mut chunks = text.split('%');
    let mut decoded = chunks.next()?.as_bytes().to_vec();
    for chunk in chunks {
        let (digits, rest) = chunk.split_at_checked(2)?;
        decoded.push(u8::from_str_radix(digits, 16).ok()?);
        decoded.extend_from_slice(rest.as_bytes());
    }
    String::from_utf8(decoded).ok()
}
