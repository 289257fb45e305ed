//! The keywords, and the form of each one's value.

use crate::json::Json;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Form {
    Schema,
    SchemaArray,
    SchemaObject,
    /// An object whose values are schemas or arrays of property names.
    Dependencies,
    Names,
    NamesObject,
    Types,
    Count,
    Number,
    PositiveNumber,
    Boolean,
    Array,
    Pattern,
    Reference,
    /// Any value.
    Any,
}

/// Returns the form of a keyword's value, or `None` for an unknown keyword. `definitions` and `dependencies` come from
/// earlier drafts, and the 2020-12 metaschema still describes them. Pydantic writes `discriminator`, and Zod writes `id`.
pub fn form(keyword: &str) -> Option<Form> {
    Some(match keyword {
        "items" | "contains" | "additionalProperties" | "propertyNames" | "if" | "then" | "else" | "not" => {
            Form::Schema
        }
        "unevaluatedItems" | "unevaluatedProperties" | "contentSchema" => Form::Schema,
        "allOf" | "anyOf" | "oneOf" | "prefixItems" => Form::SchemaArray,
        "$defs" | "definitions" | "properties" | "patternProperties" | "dependentSchemas" => Form::SchemaObject,
        "dependencies" => Form::Dependencies,
        "required" => Form::Names,
        "dependentRequired" => Form::NamesObject,
        "type" => Form::Types,
        "minLength" | "maxLength" | "minItems" | "maxItems" | "minProperties" | "maxProperties" => Form::Count,
        "minContains" | "maxContains" => Form::Count,
        "minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum" => Form::Number,
        "multipleOf" => Form::PositiveNumber,
        "uniqueItems" => Form::Boolean,
        "enum" => Form::Array,
        "pattern" => Form::Pattern,
        "$ref" | "$dynamicRef" => Form::Reference,
        "const" | "$schema" | "$id" | "$anchor" | "$dynamicAnchor" | "$vocabulary" | "$comment" => Form::Any,
        "title" | "description" | "default" | "examples" | "deprecated" | "readOnly" | "writeOnly" => Form::Any,
        "format" | "contentEncoding" | "contentMediaType" | "discriminator" | "id" => Form::Any,
        _ => return None,
    })
}

/// The place of a subschema within its keyword's value.
pub enum Place<'s> {
    Whole,
    Item(usize),
    Member(&'s str),
}

/// Calls `visit` for each subschema in the value of a keyword.
pub fn visit_subschemas<'s>(form: Form, value: &'s Json<'s>, visit: &mut dyn FnMut(Place<'s>, &'s Json<'s>)) {
    if form == Form::Schema {
        visit(Place::Whole, value);
    } else if form == Form::SchemaArray {
        for (position, item) in value.items().iter().enumerate() {
            visit(Place::Item(position), item);
        }
    } else if form == Form::SchemaObject || form == Form::Dependencies {
        for (name, member) in value.members() {
            if form == Form::SchemaObject || !matches!(member, Json::Array(_)) {
                visit(Place::Member(name), member);
            }
        }
    }
}
