// Parses JSON and validates it against a schema, in one pass.
#include "engine.h"
#include "reader.h"

#define INVALID "the JSON is invalid"
#define RECENT_SHAPE_BITS 5

static JSValue read_value(Reader *reader, const Schema *schema);

// Reads a value inside an array or object.
static JSValue read_nested(Reader *reader, const Schema *schema) {
    if (reader->nesting == NESTING_MAX)
        return mismatch("the value is nested too deeply");
    reader->nesting++;
    JSValue value = read_value(reader, schema);
    reader->nesting--;
    return value;
}

// Returns the value of an optional schema without input. It is undefined unless a Standard Schema has a default.
static JSValue read_absent(const Schema *schema) {
    if (schema->kind == KIND_OPTIONAL)
        return JS_UNDEFINED;
    const Member *inner = schema->members;
    while (!inner->schema->is_optional)
        inner++;
    JSValue value = read_absent(inner->schema);
    bool is_checked = schema->kind == KIND_STANDARD || (schema->kind == KIND_REFINED && !JS_IsUndefined(value));
    return is_checked ? check_refinement(schema, value, false) : value;
}

// Only the schema of a whole value can be that of bytes, so this consumes all input.
static JSValue read_bytes(Reader *reader) {
    const uint8_t *start = reader->at;
    reader->at = reader->end;
    return JS_NewUint8ArrayCopy(js, start, (size_t)(reader->end - start));
}

static JSValue read_text(Reader *reader) {
    if (peek(reader) != '"')
        return mismatch_kind(KIND_STRING);
    Buffer scratch = {0};
    Slice text;
    if (!read_string(reader, &scratch, &text))
        return mismatch("the string is not valid JSON or not valid Unicode");
    JSValue value = JS_NewStringLen(js, (const char *)text.bytes, text.length);
    if (scratch.bytes)
        buffer_free(&scratch);
    return value;
}

static JSValue read_array(Reader *reader, const Schema *items) {
    if (!consume(reader, '['))
        return mismatch_kind(KIND_ARRAY);
    JSValue array = JS_NewArray(js);
    if (consume(reader, ']'))
        return array;
    uint32_t index = 0;
    do {
        JSValue item = read_nested(reader, items);
        if (JS_IsException(item))
            return mismatch_in_item(index);
        JS_DefinePropertyValueUint32(js, array, index++, item, JS_PROP_C_W_E);
    } while (consume(reader, ','));
    return consume(reader, ']') ? array : mismatch(INVALID);
}

static JSValue read_record(Reader *reader, const Schema *values) {
    if (!consume(reader, '{'))
        return mismatch_kind(KIND_RECORD);
    JSValue record = JS_NewObject(js);
    if (consume(reader, '}'))
        return record;
    Buffer scratch = {0};
    do {
        Slice name;
        if (!read_string(reader, &scratch, &name) || !consume(reader, ':'))
            return mismatch(INVALID);
        JSValue value = read_nested(reader, values);
        if (JS_IsException(value))
            return mismatch_in_field(name);
        JSValue key = JS_NewStringLen(js, (const char *)name.bytes, name.length);
        JSAtom atom = JS_ValueToAtom(js, key);
        JS_DefinePropertyValue(js, record, atom, value, JS_PROP_C_W_E);
        JS_FreeAtom(js, atom);
        JS_FreeValue(js, key);
    } while (consume(reader, ','));
    buffer_free(&scratch);
    return consume(reader, '}') ? record : mismatch(INVALID);
}

// Returns the index of a field, or the number of fields. The search starts at `expected`, since most input is in order.
static size_t find_field(const Schema *object, Slice name, size_t expected) {
    for (size_t i = 0, index = expected; i < object->count; i++, index++) {
        index = index < object->count ? index : 0;
        if (slices_equal(object->members[index].name, name))
            return index;
    }
    return object->count;
}

// Reads the fields after the opening brace into `values`. Returns JS_UNDEFINED or JS_EXCEPTION.
static JSValue read_fields(Reader *reader, const Schema *object, JSValue *values) {
    UnknownFields *unknown = reader->nesting == 0 ? reader->unknown : NULL;
    Buffer scratch = {0};
    size_t expected = 0;
    do {
        const uint8_t *start = reader->at;
        Slice name;
        if (!read_string(reader, &scratch, &name) || !consume(reader, ':'))
            return mismatch(INVALID);
        size_t index = find_field(object, name, expected);
        bool is_known = index < object->count;
        JSValue value = is_known && !JS_IsUninitialized(values[index])
                            ? mismatch("the field is repeated")
                            : read_nested(reader, is_known ? object->members[index].schema : &any_json);
        if (JS_IsException(value))
            return mismatch_in_field(name);
        if (is_known) {
            values[index] = value;
            expected = index + 1;
            continue;
        }
        JS_FreeValue(js, value);
        if (unknown) {
            unknown->schema = object;
            buffer_push(&unknown->text, ',');
            buffer_append(&unknown->text, (Slice){start, (size_t)(reader->at - start)});
        }
    } while (consume(reader, ','));
    if (scratch.bytes)
        buffer_free(&scratch);
    return consume(reader, '}') ? JS_UNDEFINED : mismatch(INVALID);
}

// Returns an object with the fields whose values are initialized. Takes ownership of the values, and reorders them.
// `absent` has a bit for each other field, so it identifies them only if the schema has at most 64.
static JSValue partial_object(const Schema *object, JSValue *values, uint64_t absent) {
    // The rows of a table usually lack the same optional fields, and a shape costs more fuel than the object itself.
    static struct RecentShape {
        const Schema *object;
        uint64_t absent;
        JSShape *shape;
    } recent_shapes[1 << RECENT_SHAPE_BITS];

    uint64_t hash = (absent ^ (uintptr_t)object) * 0x9e3779b97f4a7c15;
    struct RecentShape *recent = &recent_shapes[hash >> (64 - RECENT_SHAPE_BITS)];
    if (recent->object == object && recent->absent == absent) {
        for (size_t i = 0, present = 0; i < object->count; i++)
            if (!JS_IsUninitialized(values[i]))
                values[present++] = values[i];
        return engine_object_with_shape(js, recent->shape, values);
    }
    JSValue result = JS_NewObject(js);
    for (size_t i = 0; i < object->count; i++)
        if (!JS_IsUninitialized(values[i]))
            JS_DefinePropertyValue(js, result, object->members[i].atom, values[i], JS_PROP_C_W_E);
    if (object->count <= 64) {
        recent->object = object;
        recent->absent = absent;
        engine_retain_shape(js, result, &recent->shape);
    }
    return result;
}

static JSValue read_object(Reader *reader, const Schema *object) {
    if (!consume(reader, '{'))
        return mismatch_kind(KIND_OBJECT);
    JSValue values[object->count + 1];
    for (size_t i = 0; i < object->count; i++)
        values[i] = JS_UNINITIALIZED;
    if (!consume(reader, '}') && JS_IsException(read_fields(reader, object, values)))
        return JS_EXCEPTION;
    uint64_t absent = 0;
    for (size_t i = 0; i < object->count; i++) {
        if (!JS_IsUninitialized(values[i]))
            continue;
        const Member *field = &object->members[i];
        JSValue value = field->schema->is_optional ? read_absent(field->schema) : mismatch("the field is missing");
        if (JS_IsException(value))
            return mismatch_in_field(field->name);
        // An absent field must hide the inherited property with its name.
        if (!JS_IsUndefined(value) || field->is_inherited)
            values[i] = value;
        else
            absent |= (uint64_t)1 << i % 64;
    }
    return absent ? partial_object(object, values, absent) : engine_object_like(js, object->extra, values);
}

static JSValue read_union(Reader *reader, const Schema *schema) {
    const uint8_t *start = reader->at;
    for (size_t i = 0; i < schema->count; i++) {
        JSValue value = read_value(reader, schema->members[i].schema);
        if (!JS_IsException(value) || !take_mismatch(NULL))
            return value;
        reader->at = start;
        if (reader->nesting == 0 && reader->unknown) {
            reader->unknown->text.length = 0;
            reader->unknown->schema = NULL;
        }
    }
    return mismatch_kind(KIND_UNION);
}

static JSValue read_boolean(Reader *reader) {
    if (consume_word(reader, "true"))
        return JS_TRUE;
    return consume_word(reader, "false") ? JS_FALSE : mismatch_kind(KIND_BOOLEAN);
}

static JSValue read_any(Reader *reader) {
    switch (peek(reader)) {
    case '"':
        return read_text(reader);
    case '[':
        return read_array(reader, &any_json);
    case '{':
        return read_record(reader, &any_json);
    case 't':
    case 'f':
        return read_boolean(reader);
    default:
        return consume_word(reader, "null") ? JS_NULL : read_number(reader, KIND_JSON);
    }
}

static JSValue read_value(Reader *reader, const Schema *schema) {
    switch (schema->kind) {
    case KIND_JSON:
        return read_any(reader);
    case KIND_BYTES:
        return read_bytes(reader);
    case KIND_STRING:
        return read_text(reader);
    case KIND_BOOLEAN:
        return read_boolean(reader);
    case KIND_NUMBER:
    case KIND_INTEGER:
    case KIND_BIGINT:
    case KIND_INT64:
        return read_number(reader, schema->kind);
    case KIND_ENUM:
        return check_enum(schema, read_any(reader));
    case KIND_ARRAY:
        return read_array(reader, schema->members[0].schema);
    case KIND_RECORD:
        return read_record(reader, schema->members[0].schema);
    case KIND_OBJECT:
        return read_object(reader, schema);
    case KIND_UNION:
        return read_union(reader, schema);
    case KIND_OPTIONAL:
        return read_value(reader, schema->members[0].schema);
    case KIND_NULLABLE:
        return consume_word(reader, "null") ? JS_NULL : read_value(reader, schema->members[0].schema);
    case KIND_REFINED:
    case KIND_STANDARD:
        return check_refinement(schema, read_value(reader, schema->members[0].schema), false);
    }
}

JSValue decode(const Schema *schema, Slice text, UnknownFields *unknown) {
    // An empty payload stands for no value, or for an object without fields.
    if (text.length == 0 && schema->is_optional)
        return read_absent(schema);
    if (text.length == 0 && schema->kind == KIND_OBJECT)
        text = slice_of_text("{}");
    Reader reader = {.at = text.bytes, .end = text.bytes + text.length, .unknown = unknown};
    JSValue value = read_value(&reader, schema);
    // A timer has no empty payload, so `null` stands for it.
    if (JS_IsException(value) && schema->is_optional && slices_equal(text, slice_of_text("null")) && take_mismatch(NULL))
        return read_absent(schema);
    if (unknown && reader.has_long_decimal && !JS_IsException(value))
        buffer_append(&unknown->document, text);
    peek(&reader);
    return JS_IsException(value) || reader.at == reader.end ? value : mismatch(INVALID);
}
