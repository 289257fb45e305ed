// The bindings for tables and streams.
#include "abi.h"
#include "bindings.h"
#include "cursor.h"
#include "engine.h"
#include "heap.h"
#include "prefetched.h"
#include "unknown.h"

// The size of the buffer for one row. A larger row is read again, into a buffer of its own size.
#define READ_BYTES ((size_t)32 << 10)

// Gets the name of a table or stream, and a key, from the first two arguments.
static bool borrow_row(JSValueConst *arguments, Slice *name, Slice *key) {
    require_call("tables, streams or configuration values");
    return borrow_bytes(arguments[0], name) && borrow_bytes(arguments[1], key);
}

static void release_row(JSValueConst *arguments, Slice name, Slice key) {
    release_bytes(arguments[0], name);
    release_bytes(arguments[1], key);
}

static JSValue throw_row_mismatch(const char *what, Slice table, Slice key) {
    Buffer name = {0};
    // QuickJS truncates a long message.
    buffer_append(&name, (Slice){key.bytes, key.length < 64 ? key.length : 64});
    buffer_append_text(&name, "\" of ");
    buffer_append(&name, table);
    return throw_mismatch(what, slice_of(&name));
}

static JSValue decode_row(const StoredRow *row) {
    prefetched_release(row);
    JSValue value = call.can_write ? unknown_decode(row) : decode(row->schema, row->document, NULL);
    return JS_IsException(value) ? throw_row_mismatch("the stored row \"", row->table, row->key) : value;
}

// Ensures that the undeclared fields of a row are remembered if a cursor has read the row, even without returning it.
static void prepare_write(Slice table, Slice key) {
    cursor_prepare_write(table, key);
    prefetched_decode(table, key);
}

BINDING(get) {
    Slice table, key;
    if (!borrow_row(arguments, &table, &key))
        return JS_EXCEPTION;
    uint8_t *document = heap_allocate(READ_BYTES);
    int64_t length = host_get(table.bytes, table.length, key.bytes, key.length, document, READ_BYTES);
    if (length > (int64_t)READ_BYTES) {
        document = heap_resize(document, (size_t)length);
        host_get(table.bytes, table.length, key.bytes, key.length, document, (size_t)length);
    }
    JSValue value = JS_UNDEFINED;
    if (length >= 0)
        value = decode_row(&(StoredRow){table, key, {document, (size_t)length}, schema_of(arguments[2]), ++last_read});
    heap_free(document);
    release_row(arguments, table, key);
    return value;
}

BINDING(has) {
    Slice table, key;
    if (!borrow_row(arguments, &table, &key))
        return JS_EXCEPTION;
    bool exists = host_get(table.bytes, table.length, key.bytes, key.length, NULL, 0) >= 0;
    release_row(arguments, table, key);
    return JS_NewBool(js, exists);
}

BINDING(put) {
    // The buffer of the previous write. It is taken while in use, because a getter or a refinement can write too.
    static Buffer spare;
    Slice table, key;
    if (!borrow_row(arguments, &table, &key))
        return JS_EXCEPTION;
    Buffer document = {spare.bytes, 0, spare.capacity};
    spare = (Buffer){0};
    prepare_write(table, key);
    bool is_valid = encode(schema_of(arguments[2]), arguments[3], unknown_find(table, key), &document);
    // As in 0.4.0, a write that throws also counts. It determines the size of the next page, and so the prefetched rows.
    cursor_record_write(table, key);
    if (spare.bytes)
        buffer_free(&spare);
    spare = document;
    if (!is_valid)
        return throw_row_mismatch("the new row \"", table, key);
    host_put(table.bytes, table.length, key.bytes, key.length, document.bytes, document.length);
    release_row(arguments, table, key);
    return JS_UNDEFINED;
}

BINDING(delete_row) {
    Slice table, key;
    if (!borrow_row(arguments, &table, &key))
        return JS_EXCEPTION;
    prepare_write(table, key);
    host_delete(table.bytes, table.length, key.bytes, key.length);
    cursor_record_write(table, key);
    unknown_forget(table, key);
    release_row(arguments, table, key);
    return JS_UNDEFINED;
}

BINDING(emit) {
    Slice stream, key = {NULL, ABSENT};
    Buffer event = {0};
    bool has_key = !JS_IsNull(arguments[1]);
    require_call("tables, streams or configuration values");
    if (!borrow_bytes(arguments[0], &stream) || (has_key && !borrow_bytes(arguments[1], &key)))
        return JS_EXCEPTION;
    if (!encode(schema_of(arguments[2]), arguments[3], NULL, &event))
        return throw_mismatch("the event for ", stream);
    host_emit(stream.bytes, stream.length, key.bytes, key.length, event.bytes, event.length);
    buffer_free(&event);
    release_row(arguments, stream, key);
    return JS_UNDEFINED;
}

// The class of the objects that own a cursor. An iteration that is abandoned releases its cursor with the object.
static JSClassID cursor_class;
// An object with the properties of a row, for `engine_object_like`.
static JSValue row_model;

static void finalize_cursor(JSRuntime *runtime, JSValueConst object) {
    cursor_close(JS_GetOpaque(object, cursor_class));
}

BINDING(open_cursor) {
    Range range = {.end = {NULL, ABSENT}, .reverse = JS_ToBool(js, arguments[4])};
    double limit;
    if (JS_ToFloat64(js, &limit, arguments[3]) || !borrow_row(arguments, &range.source, &range.start) ||
        (!JS_IsUndefined(arguments[2]) && !borrow_bytes(arguments[2], &range.end)))
        return JS_EXCEPTION;
    range.limit = limit < UINT32_MAX ? (uint32_t)limit : UINT32_MAX;
    JSValue object = JS_NewObjectClass(js, cursor_class);
    JS_SetOpaque(object, cursor_open(range, schema_of(arguments[5]), call.can_write));
    release_bytes(arguments[2], range.end);
    release_row(arguments, range.source, range.start);
    return object;
}

// Returns a row whose key is not UTF-8.
static JSValue binary_row(Slice key, JSValue key_bytes, JSValue document) {
    Buffer text = {0};
    buffer_append_lossy(&text, key);
    JSValue row = JS_NewObject(js);
    JS_DefinePropertyValueStr(js, row, "key", JS_NewStringLen(js, (const char *)text.bytes, text.length), JS_PROP_C_W_E);
    JS_DefinePropertyValueStr(js, row, "keyBytes", key_bytes, JS_PROP_C_W_E);
    JS_DefinePropertyValueStr(js, row, "document", document, JS_PROP_C_W_E);
    buffer_free(&text);
    return row;
}

BINDING(next_row) {
    StoredRow row;
    if (!cursor_advance(JS_GetOpaque(arguments[0], cursor_class), &row))
        return JS_UNDEFINED;
    JSValue document = decode_row(&row);
    if (JS_IsException(document))
        return JS_EXCEPTION;
    JSValue values[] = {key_value(row.key), document};
    return JS_IsString(values[0]) ? engine_object_like(js, row_model, values) : binary_row(row.key, values[0], document);
}

void add_table_bindings(JSValueConst native) {
    JSRuntime *runtime = JS_GetRuntime(js);
    JS_NewClass(runtime, JS_NewClassID(runtime, &cursor_class),
                &(JSClassDef){.class_name = "Cursor", .finalizer = finalize_cursor});
    row_model = JS_NewObject(js);
    JS_DefinePropertyValueStr(js, row_model, "key", JS_UNDEFINED, JS_PROP_C_W_E);
    JS_DefinePropertyValueStr(js, row_model, "document", JS_UNDEFINED, JS_PROP_C_W_E);
    bind(native, "get", get, 3);
    bind(native, "has", has, 2);
    bind(native, "put", put, 4);
    bind(native, "delete", delete_row, 2);
    bind(native, "emit", emit, 4);
    bind(native, "openCursor", open_cursor, 6);
    bind(native, "nextRow", next_row, 1);
}
