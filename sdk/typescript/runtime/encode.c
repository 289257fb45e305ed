// Validates a value against a schema and writes it as compact JSON, in one pass.
#include <math.h>
#include <stddef.h>
#include <stdint.h>

#include "dtoa.h"
#include "schema.h"

// JS_CLASS_OBJECT, which quickjs.h does not declare.
#define PLAIN_OBJECT_CLASS 1

typedef struct {
    Buffer *out;
    // The number of arrays and objects that are open.
    int nesting;
    const UnknownFields *unknown;
} Writer;

// The functions of this file return JS_UNDEFINED or JS_EXCEPTION.
static JSValue write_value(Writer *writer, const Schema *schema, JSValueConst value);

// The escapes are those of serde_json and JSON.stringify, so that every SDK writes the same bytes.
void encode_string(Slice text, Buffer *out) {
    static const char special[] = "\"\\\b\f\n\r\t", letters[] = "\"\\bfnrt";
    const uint8_t *at = text.bytes, *end = at + text.length;
    buffer_push(out, '"');
    for (;;) {
        const uint8_t *start = at;
        while (at < end && *at >= ' ' && *at != '"' && *at != '\\')
            at++;
        buffer_append(out, (Slice){start, (size_t)(at - start)});
        if (at == end)
            break;
        const char *found = memchr(special, *at, sizeof special - 1);
        buffer_push(out, '\\');
        if (found) {
            buffer_push(out, (uint8_t)letters[found - special]);
        } else {
            buffer_append_text(out, *at < 16 ? "u000" : "u001");
            buffer_push(out, (uint8_t)"0123456789abcdef"[*at & 15]);
        }
        at++;
    }
    buffer_push(out, '"');
}

static JSValue write_text(Writer *writer, JSValueConst value) {
    Slice text;
    text.bytes = (const uint8_t *)JS_ToCStringLen(js, &text.length, value);
    if (!text.bytes)
        return JS_EXCEPTION;
    if (!is_utf8(text))
        return mismatch("the string has an unpaired surrogate");
    encode_string(text, writer->out);
    JS_FreeCString(js, (const char *)text.bytes);
    return JS_UNDEFINED;
}

// Writes a number, a bigint, a boolean or null.
static JSValue write_literal(Writer *writer, JSValueConst value) {
    Buffer *out = writer->out;
    int tag = JS_VALUE_GET_TAG(value);
    if (tag == JS_TAG_INT || tag == JS_TAG_SHORT_BIG_INT) {
        char *end = (char *)buffer_reserve(out, 12);
        out->length += i32toa(end, JS_VALUE_GET_INT(value));
        return JS_UNDEFINED;
    }
    const char *text = JS_ToCString(js, value);
    if (!text)
        return JS_EXCEPTION;
    buffer_append_text(out, text);
    JS_FreeCString(js, text);
    return JS_UNDEFINED;
}

static JSValue write_number(Writer *writer, Kind kind, JSValueConst value) {
    if (JS_VALUE_GET_TAG(value) == JS_TAG_INT)
        return write_literal(writer, value);
    double number = JS_IsNumber(value) ? JS_VALUE_GET_FLOAT64(value) : (double)NAN;
    bool is_safe = fabs(number) <= (double)SAFE_INTEGER_MAX && trunc(number) == number;
    return (kind == KIND_INTEGER ? is_safe : isfinite(number)) ? write_literal(writer, value) : mismatch_kind(kind);
}

static JSValue write_bigint(Writer *writer, Kind kind, JSValueConst value) {
    if (!JS_IsBigInt(value))
        return mismatch_kind(kind);
    Buffer *out = writer->out;
    size_t start = out->length;
    if (JS_IsException(write_literal(writer, value)))
        return JS_EXCEPTION;
    bool fits = kind == KIND_BIGINT || is_int64((Slice){out->bytes + start, out->length - start});
    return fits ? JS_UNDEFINED : mismatch_kind(kind);
}

// Writes a value inside an array or object, and releases it.
static JSValue write_nested(Writer *writer, const Schema *schema, JSValue value) {
    if (JS_IsException(value))
        return value;
    if (writer->nesting == NESTING_MAX)
        return mismatch("the value is nested too deeply, or contains itself");
    writer->nesting++;
    JSValue result = write_value(writer, schema, value);
    writer->nesting--;
    JS_FreeValue(js, value);
    return result;
}

static JSValue write_array(Writer *writer, const Schema *items, JSValueConst array) {
    int64_t length;
    if (!JS_IsArray(array))
        return mismatch_kind(KIND_ARRAY);
    if (JS_GetLength(js, array, &length))
        return JS_EXCEPTION;
    buffer_push(writer->out, '[');
    for (uint32_t i = 0; i < length; i++) {
        if (i > 0)
            buffer_push(writer->out, ',');
        if (JS_IsException(write_nested(writer, items, JS_GetPropertyUint32(js, array, i))))
            return mismatch_in_item(i);
    }
    buffer_push(writer->out, ']');
    return JS_UNDEFINED;
}

static JSValue write_record(Writer *writer, const Schema *values, JSValueConst record) {
    // A Map or a Set has no properties, and would be written as an empty object.
    if (JS_GetClassID(record) != PLAIN_OBJECT_CLASS)
        return mismatch("expected a plain object");
    JSPropertyEnum *names;
    uint32_t count;
    if (JS_GetOwnPropertyNames(js, &names, &count, record, JS_GPN_STRING_MASK | JS_GPN_ENUM_ONLY))
        return JS_EXCEPTION;
    Buffer *out = writer->out;
    buffer_push(out, '{');
    size_t start = out->length;
    for (uint32_t i = 0; i < count; i++) {
        JSValue value = JS_GetProperty(js, record, names[i].atom);
        if (JS_IsException(value))
            return value;
        if (JS_IsUndefined(value))
            continue;
        if (out->length > start)
            buffer_push(out, ',');
        JSValue name = JS_AtomToString(js, names[i].atom);
        if (JS_IsException(write_text(writer, name)))
            return JS_EXCEPTION;
        buffer_push(out, ':');
        if (JS_IsException(write_nested(writer, values, value)))
            return mismatch_in_field(slice_of_text(JS_ToCString(js, name)));
        JS_FreeValue(js, name);
    }
    JS_FreePropertyEnum(js, names, count);
    buffer_push(out, '}');
    return JS_UNDEFINED;
}

static JSValue write_object(Writer *writer, const Schema *schema, JSValueConst object) {
    if (!JS_IsObject(object) || JS_IsArray(object))
        return mismatch_kind(KIND_OBJECT);
    Buffer *out = writer->out;
    buffer_push(out, '{');
    size_t start = out->length;
    for (const Member *field = schema->members; field < schema->members + schema->count; field++) {
        JSValue value = JS_GetProperty(js, object, field->atom);
        if (JS_IsUndefined(value) && field->schema->is_optional)
            continue;
        if (out->length > start)
            buffer_push(out, ',');
        buffer_append(out, field->label);
        if (JS_IsException(write_nested(writer, field->schema, value)))
            return mismatch_in_field(field->name);
    }
    const UnknownFields *unknown = writer->unknown;
    if (writer->nesting == 0 && unknown && unknown->schema == schema) {
        bool is_first = out->length == start;
        buffer_append(out, (Slice){unknown->text.bytes + is_first, unknown->text.length - is_first});
    }
    buffer_push(out, '}');
    return JS_UNDEFINED;
}

static JSValue write_union(Writer *writer, const Schema *schema, JSValueConst value) {
    size_t start = writer->out->length;
    for (size_t i = 0; i < schema->count; i++) {
        JSValue result = write_value(writer, schema->members[i].schema, value);
        if (!JS_IsException(result) || !take_mismatch(NULL))
            return result;
        writer->out->length = start;
    }
    return mismatch_kind(KIND_UNION);
}

static JSValue write_any(Writer *writer, JSValueConst value) {
    if (JS_IsString(value))
        return write_text(writer, value);
    if (JS_IsNumber(value))
        return write_number(writer, KIND_NUMBER, value);
    if (JS_IsBigInt(value) || JS_IsBool(value) || JS_IsNull(value))
        return write_literal(writer, value);
    if (JS_IsArray(value))
        return write_array(writer, &any_json, value);
    if (!JS_IsObject(value))
        return mismatch_kind(KIND_JSON);
    JSValue to_json = JS_GetPropertyStr(js, value, "toJSON");
    if (JS_IsException(to_json))
        return to_json;
    JSValue result = JS_IsFunction(js, to_json) ? write_nested(writer, &any_json, JS_Call(js, to_json, value, 0, NULL))
                                                : write_record(writer, &any_json, value);
    JS_FreeValue(js, to_json);
    return result;
}

// Applies an enum's or a refinement's check. It runs after the value is written, so it can rely on the value's type.
static JSValue write_checked(Writer *writer, const Schema *schema, JSValueConst value) {
    bool is_enum = schema->kind == KIND_ENUM;
    if (JS_IsException(write_value(writer, is_enum ? &any_json : schema->members[0].schema, value)))
        return JS_EXCEPTION;
    JSValue checked = (is_enum ? check_enum : check_refinement)(schema, JS_DupValue(js, value));
    JS_FreeValue(js, checked);
    return JS_IsException(checked) ? checked : JS_UNDEFINED;
}

static JSValue write_value(Writer *writer, const Schema *schema, JSValueConst value) {
    switch (schema->kind) {
    case KIND_JSON:
        return write_any(writer, value);
    case KIND_BYTES:
        return mismatch("bytes cannot be part of a JSON value");
    case KIND_STRING:
        return JS_IsString(value) ? write_text(writer, value) : mismatch_kind(KIND_STRING);
    case KIND_BOOLEAN:
        return JS_IsBool(value) ? write_literal(writer, value) : mismatch_kind(KIND_BOOLEAN);
    case KIND_NUMBER:
    case KIND_INTEGER:
        return write_number(writer, schema->kind, value);
    case KIND_BIGINT:
    case KIND_INT64:
        return write_bigint(writer, schema->kind, value);
    case KIND_ENUM:
    case KIND_REFINED:
        return write_checked(writer, schema, value);
    case KIND_ARRAY:
        return write_array(writer, schema->members[0].schema, value);
    case KIND_RECORD:
        return write_record(writer, schema->members[0].schema, value);
    case KIND_OBJECT:
        return write_object(writer, schema, value);
    case KIND_UNION:
        return write_union(writer, schema, value);
    case KIND_OPTIONAL:
        return write_value(writer, schema->members[0].schema, value);
    case KIND_NULLABLE:
        return JS_IsNull(value) ? write_literal(writer, value) : write_value(writer, schema->members[0].schema, value);
    }
}

bool encode(const Schema *schema, JSValueConst value, const UnknownFields *unknown, Buffer *out) {
    if (schema->kind == KIND_BYTES) {
        Slice bytes = {0};
        if (JS_GetTypedArrayType(value) != JS_TYPED_ARRAY_UINT8)
            return !JS_IsException(mismatch_kind(KIND_BYTES));
        bytes.bytes = JS_GetUint8Array(js, &bytes.length, value);
        if (!bytes.bytes)
            return false;
        buffer_append(out, bytes);
        return true;
    }
    if (JS_IsUndefined(value) && schema->is_optional)
        return true;
    Writer writer = {out, 0, unknown};
    return !JS_IsException(write_value(&writer, schema, value));
}
