// Schemas, and the conversion between JSON and the JavaScript values that they describe.
//
// The functions in this directory release values only when they succeed. The heap is discarded after each call.
#pragma once
#include "buffer.h"
#include "messages.h"

// src/native.ts has the same list.
typedef enum {
    KIND_JSON,
    KIND_BYTES,
    KIND_STRING,
    KIND_BOOLEAN,
    KIND_NUMBER,
    KIND_INTEGER,
    KIND_BIGINT,
    KIND_INT64,
    KIND_ENUM,
    KIND_ARRAY,
    KIND_RECORD,
    KIND_OBJECT,
    KIND_UNION,
    KIND_OPTIONAL,
    KIND_NULLABLE,
    KIND_REFINED,
    KIND_STANDARD,
} Kind;

typedef struct Schema Schema;

// An object's field, a union's alternative, an enum's value, or the one schema inside an array, record or wrapper.
typedef struct {
    const Schema *schema;
    // The enum's value, or the field's name.
    JSValue value;
    JSAtom atom;
    // The field's name as UTF-8, and as it is written: in quotes, with a colon.
    Slice name, label;
    // Whether every object inherits a property with the field's name, such as `constructor`.
    bool is_inherited;
} Member;

struct Schema {
    Kind kind;
    // Whether a field with this schema may be absent.
    bool is_optional;
    // The model of an object, the function of a refinement, or the description of an enum's values.
    JSValue extra;
    size_t count;
    Member members[];
};

// The parts of a stored row that its value lacks: the fields that its schema does not declare, and excess digits.
typedef struct {
    // The object schema that read the row. Only the same schema writes the fields back.
    const Schema *schema;
    // The fields as they were stored, each preceded by a comma.
    Buffer text;
    // A copy of the row if it has a long decimal (see decimals.h), and otherwise empty.
    Buffer document;
} UnknownFields;

// The maximum nesting of arrays and objects, as in the Rust SDK.
#define NESTING_MAX 128
#define SAFE_INTEGER_MAX 9007199254740991

extern const Schema any_json;

JSValue schema_define(Kind kind, JSValueConst schemas, JSValueConst values, JSValueConst extra);

static inline const Schema *schema_of(JSValueConst handle) {
    return (const Schema *)(uintptr_t)JS_VALUE_GET_INT(handle);
}

// Returns the value, or JS_EXCEPTION. If `unknown` is not null, it receives what the value lacks.
JSValue decode(const Schema *schema, Slice text, UnknownFields *unknown);
// Appends the value, with the contents of `unknown` if that is not null. Returns whether it succeeded.
bool encode(const Schema *schema, JSValueConst value, const UnknownFields *unknown, Buffer *out);
void encode_string(Slice text, Buffer *out);

// These two functions take ownership of a value, and return the value to use or JS_EXCEPTION.
JSValue check_enum(const Schema *schema, JSValue value);
JSValue check_refinement(const Schema *schema, JSValue value, bool is_written);
bool is_int64(Slice digits);

// When `decode` or `encode` fails, either a JavaScript exception is pending, or a mismatch has been recorded.
JSValue mismatch(const char *problem);
JSValue mismatch_kind(Kind expected);
// These two functions prepend a step to the path of the recorded mismatch, and return JS_EXCEPTION.
JSValue mismatch_in_field(Slice name);
JSValue mismatch_in_item(uint32_t index);
// Clears the mismatch, and returns whether there was one. Appends its description to `out` if that is not null.
bool take_mismatch(Buffer *out);
