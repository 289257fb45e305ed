// Validates a value against a schema and writes it as compact JSON, in one pass.
#include <math.h>
#include <stddef.h>
#include <stdint.h>

#include "decimals.h"
#include "dtoa.h"
#include "engine.h"
#include "schema.h"

// JS_CLASS_OBJECT, which quickjs.h does not declare.
#define PLAIN_OBJECT_CLASS 1

typedef struct {
    Buffer *out;
    // The number of arrays and objects that are open.
    int nesting;
    // The number of unions that are open.
    int unions;
    const UnknownFields *unknown;
    // The long decimals of the row that is being replaced. `path` is updated only if there are any.
    Buffer decimals;
    Path path;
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

// Gets the UTF-8 of a string, which the caller releases with JS_FreeCString.
static JSValue borrow_text(JSValueConst value, Slice *text) {
    if (engine_borrow_latin1(js, value, text))
        return JS_UNDEFINED;
    text->bytes = (const uint8_t *)JS_ToCStringLen(js, &text->length, value);
    if (!text->bytes)
        return JS_EXCEPTION;
    return is_utf8(*text) ? JS_UNDEFINED : mismatch("the string has an unpaired surrogate");
}

static JSValue write_bytes(Writer *writer, JSValueConst value) {
    if (JS_GetTypedArrayType(value) != JS_TYPED_ARRAY_UINT8)
        return mismatch_kind(KIND_BYTES);
    Slice bytes;
    bytes.bytes = JS_GetUint8Array(js, &bytes.length, value);
    if (!bytes.bytes)
        return JS_EXCEPTION;
    buffer_append(writer->out, bytes);
    return JS_UNDEFINED;
}

static JSValue write_text(Writer *writer, JSValueConst value) {
    Slice text;
    if (JS_IsException(borrow_text(value, &text)))
        return JS_EXCEPTION;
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

static JSValue write_decimal(Writer *writer, Kind kind, const Decimal *stored) {
    if (kind == KIND_INTEGER)
        return mismatch_kind(kind);
    if (stored->is_ambiguous)
        return mismatch("writing would round a stored number, because the field has another with the same double");
    buffer_append(writer->out, stored->text);
    return JS_UNDEFINED;
}

static JSValue write_with_exponent(Writer *writer, double number) {
    int flags = JS_DTOA_FORMAT_FREE | JS_DTOA_EXP_ENABLED;
    char *end = (char *)buffer_reserve(writer->out, (size_t)js_dtoa_max_len(number, 10, 0, flags) + 1);
    JSDTOATempMem scratch;
    writer->out->length += (size_t)js_dtoa(end, number, 10, 0, flags, &scratch);
    return JS_UNDEFINED;
}

static JSValue write_number(Writer *writer, Kind kind, JSValueConst value) {
    bool is_small = JS_VALUE_GET_TAG(value) == JS_TAG_INT;
    if (is_small && writer->decimals.length == 0)
        return write_literal(writer, value);
    double number = is_small ? JS_VALUE_GET_INT(value) : JS_IsNumber(value) ? JS_VALUE_GET_FLOAT64(value) : (double)NAN;
    bool is_large = fabs(number) > (double)SAFE_INTEGER_MAX;
    if (!isfinite(number) || (kind == KIND_INTEGER && (is_large || trunc(number) != number)))
        return mismatch_kind(kind == KIND_INTEGER ? kind : KIND_NUMBER);
    // In a union, an integer must leave a long decimal to the alternative that has read it.
    bool may_be_decimal = kind != KIND_INTEGER || writer->unions > 0;
    const Decimal *stored = may_be_decimal ? decimals_find(&writer->decimals, writer->path, number) : NULL;
    if (stored)
        return write_decimal(writer, kind, stored);
    // In untyped JSON, the reader may expect an integer, so the sign of zero is dropped as by JSON.stringify.
    if (number == 0 && signbit(number) && kind == KIND_NUMBER) {
        buffer_append_text(writer->out, "-0.0");
        return JS_UNDEFINED;
    }
    // Without an exponent, the number could be read back as a bigint.
    if (is_large && (kind == KIND_JSON || writer->unions > 0))
        return write_with_exponent(writer, number);
    return write_literal(writer, value);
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

static JSValue write_field(Writer *writer, const Schema *schema, Slice name, JSValue value) {
    Path parent = writer->path;
    if (writer->decimals.length > 0)
        writer->path = path_of_field(parent, name);
    JSValue result = write_nested(writer, schema, value);
    writer->path = parent;
    return JS_IsException(result) ? mismatch_in_field(name) : result;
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
        JSValue key = JS_AtomToString(js, names[i].atom);
        Slice name;
        if (JS_IsException(borrow_text(key, &name)))
            return JS_EXCEPTION;
        encode_string(name, out);
        buffer_push(out, ':');
        if (JS_IsException(write_field(writer, values, name, value)))
            return JS_EXCEPTION;
        JS_FreeCString(js, (const char *)name.bytes);
        JS_FreeValue(js, key);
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
        bool is_absent = field->is_inherited && JS_GetOwnProperty(js, NULL, object, field->atom) == 0;
        JSValue value = is_absent ? JS_UNDEFINED : JS_GetProperty(js, object, field->atom);
        if (JS_IsUndefined(value) && field->schema->is_optional)
            continue;
        if (out->length > start)
            buffer_push(out, ',');
        buffer_append(out, field->label);
        if (JS_IsException(write_field(writer, field->schema, field->name, value)))
            return JS_EXCEPTION;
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
        writer->unions++;
        JSValue result = write_value(writer, schema->members[i].schema, value);
        writer->unions--;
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
        return write_number(writer, KIND_JSON, value);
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
    JSValue copy = JS_DupValue(js, value);
    JSValue checked = is_enum ? check_enum(schema, copy) : check_refinement(schema, copy, true);
    JS_FreeValue(js, checked);
    return JS_IsException(checked) ? checked : JS_UNDEFINED;
}

static JSValue write_value(Writer *writer, const Schema *schema, JSValueConst value) {
    switch (schema->kind) {
    case KIND_JSON:
        return write_any(writer, value);
    case KIND_BYTES:
        return write_bytes(writer, value);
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
    case KIND_STANDARD:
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
    if (JS_IsUndefined(value) && schema->is_optional)
        return true;
    Writer writer = {.out = out, .unknown = unknown};
    // A refinement could read the row again, which releases the remembered copy.
    Buffer stored = {0};
    if (unknown && unknown->document.length > 0) {
        buffer_append(&stored, slice_of(&unknown->document));
        writer.decimals = decimals_of(slice_of(&stored));
    }
    bool is_written = !JS_IsException(write_value(&writer, schema, value));
    if (stored.bytes) {
        buffer_free(&writer.decimals);
        buffer_free(&stored);
    }
    return is_written;
}
