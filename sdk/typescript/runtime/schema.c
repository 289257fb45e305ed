#include "schema.h"

#include "dtoa.h"
#include "heap.h"

const Schema any_json = {.kind = KIND_JSON};

static struct {
    const char *problem;
    // A JSON pointer, which is built from its end. Outer steps that do not fit are omitted.
    uint8_t path[96];
    size_t path_length;
} recorded;

static void define_field(Schema *object, Member *field) {
    field->atom = JS_ValueToAtom(js, field->value);
    field->name.bytes = (const uint8_t *)JS_ToCStringLen(js, &field->name.length, field->value);
    Buffer label = {0};
    encode_string(field->name, &label);
    buffer_push(&label, ':');
    field->label = (Slice){memcpy(heap_allocate(label.length), label.bytes, label.length), label.length};
    buffer_free(&label);
    field->is_inherited = JS_HasProperty(js, object->extra, field->atom) > 0;
    JS_DefinePropertyValue(js, object->extra, field->atom, JS_UNDEFINED, JS_PROP_C_W_E);
}

JSValue schema_define(Kind kind, JSValueConst schemas, JSValueConst values, JSValueConst extra) {
    int64_t length;
    if (JS_GetLength(js, kind == KIND_ENUM ? values : schemas, &length))
        return JS_EXCEPTION;
    size_t count = (size_t)length;
    Schema *schema = heap_allocate(sizeof(Schema) + count * sizeof(Member));
    *schema = (Schema){.kind = kind, .count = count};
    schema->extra = kind == KIND_OBJECT ? JS_NewObject(js) : JS_DupValue(js, extra);
    for (size_t i = 0; i < count; i++) {
        Member *member = &schema->members[i];
        *member = (Member){.schema = schema_of(JS_GetPropertyUint32(js, schemas, i))};
        member->value = JS_GetPropertyUint32(js, values, i);
        if (kind == KIND_OBJECT)
            define_field(schema, member);
        if (kind == KIND_UNION || kind == KIND_NULLABLE || kind == KIND_REFINED || kind == KIND_STANDARD)
            schema->is_optional |= member->schema->is_optional;
    }
    schema->is_optional |= kind == KIND_OPTIONAL;
    return JS_NewInt32(js, (int32_t)(uintptr_t)schema);
}

JSValue check_enum(const Schema *schema, JSValue value) {
    if (JS_IsException(value))
        return value;
    for (size_t i = 0; i < schema->count; i++)
        if (JS_IsStrictEqual(js, value, schema->members[i].value))
            return value;
    JS_FreeValue(js, value);
    return mismatch(JS_ToCString(js, schema->extra));
}

JSValue check_refinement(const Schema *schema, JSValue value, bool is_written) {
    if (JS_IsException(value))
        return value;
    // The function returns a description of the problem, or an array that contains the value.
    JSValue arguments[] = {value, JS_NewBool(js, is_written)};
    JSValue result = JS_Call(js, schema->extra, JS_UNDEFINED, 2, arguments);
    JS_FreeValue(js, value);
    if (JS_IsException(result))
        return result;
    if (JS_IsString(result))
        return mismatch(JS_ToCString(js, result));
    value = JS_GetPropertyUint32(js, result, 0);
    JS_FreeValue(js, result);
    return value;
}

bool is_int64(Slice digits) {
    const char *extreme = digits.bytes[0] == '-' ? "-9223372036854775808" : "9223372036854775807";
    size_t length = digits.bytes[0] == '-' ? 20 : 19;
    return digits.length < length || (digits.length == length && memcmp(digits.bytes, extreme, length) <= 0);
}

JSValue mismatch(const char *problem) {
    recorded.problem = problem;
    recorded.path_length = 0;
    return JS_EXCEPTION;
}

JSValue mismatch_kind(Kind expected) {
    static const char *const problems[] = {
        [KIND_JSON] = "expected a JSON value",
        [KIND_BYTES] = "expected a Uint8Array",
        [KIND_STRING] = "expected a string",
        [KIND_BOOLEAN] = "expected a boolean",
        [KIND_NUMBER] = "expected a finite number that a double represents",
        [KIND_INTEGER] = "expected an integer within ±(2^53 - 1)",
        [KIND_BIGINT] = "expected an integer (a bigint)",
        [KIND_INT64] = "expected a 64-bit integer (a bigint)",
        [KIND_ARRAY] = "expected an array",
        [KIND_RECORD] = "expected an object",
        [KIND_OBJECT] = "expected an object",
        [KIND_UNION] = "expected one of the union's alternatives",
    };
    return mismatch(problems[expected]);
}

JSValue mismatch_in_field(Slice name) {
    if (recorded.problem && name.length < sizeof recorded.path - recorded.path_length) {
        recorded.path_length += name.length + 1;
        uint8_t *start = recorded.path + sizeof recorded.path - recorded.path_length;
        *start = '/';
        memcpy(start + 1, name.bytes, name.length);
    }
    return JS_EXCEPTION;
}

JSValue mismatch_in_item(uint32_t index) {
    char digits[12];
    return mismatch_in_field((Slice){(const uint8_t *)digits, u32toa(digits, index)});
}

bool take_mismatch(Buffer *out) {
    if (!recorded.problem)
        return false;
    if (out) {
        size_t length = recorded.path_length;
        buffer_append(out, (Slice){recorded.path + sizeof recorded.path - length, length});
        buffer_append_text(out, length ? ": " : "");
        buffer_append_text(out, recorded.problem);
    }
    recorded.problem = NULL;
    return true;
}
