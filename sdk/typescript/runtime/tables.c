// The bindings for tables and streams.
#include "abi.h"
#include "bindings.h"
#include "heap.h"
#include "unknown.h"

// The size of the buffer for one row or one page of a scan. A larger row is read again, into a buffer of its own size.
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

static JSValue decode_row(const Schema *schema, Slice table, Slice key, Slice document) {
    UnknownFields unknown = {0};
    JSValue value = decode(schema, document, call.can_write ? &unknown : NULL);
    if (JS_IsException(value))
        return throw_row_mismatch("the stored row \"", table, key);
    if (unknown.text.length > 0 || unknown.document.length > 0)
        unknown_remember(table, key, unknown);
    return value;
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
        value = decode_row(schema_of(arguments[2]), table, key, (Slice){document, (size_t)length});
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
    Slice table, key;
    Buffer document = {0};
    if (!borrow_row(arguments, &table, &key))
        return JS_EXCEPTION;
    if (!encode(schema_of(arguments[2]), arguments[3], unknown_find(table, key), &document))
        return throw_row_mismatch("the new row \"", table, key);
    host_put(table.bytes, table.length, key.bytes, key.length, document.bytes, document.length);
    buffer_free(&document);
    release_row(arguments, table, key);
    return JS_UNDEFINED;
}

BINDING(delete_row) {
    Slice table, key;
    if (!borrow_row(arguments, &table, &key))
        return JS_EXCEPTION;
    host_delete(table.bytes, table.length, key.bytes, key.length);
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

// Reads a byte string that is preceded by its length, and advances `*at` past it.
static Slice take_slice(const uint8_t **at) {
    Slice slice = {*at + 4, 0};
    memcpy(&slice.length, *at, 4);
    *at = slice.bytes + slice.length;
    return slice;
}

// Appends the key and the document of each row in a page to `rows`. Returns the last position, or null bytes.
static Slice decode_page(const Schema *schema, Slice source, Slice page, JSValueConst rows) {
    // The name of an index is TABLE/INDEX. Only the name of a virtual table starts with a slash.
    const uint8_t *slash = memchr(source.bytes, '/', source.length);
    bool is_index = slash && slash != source.bytes;
    Slice table = {source.bytes, is_index ? (size_t)(slash - source.bytes) : source.length}, position = {0};
    uint32_t count = 0;
    for (const uint8_t *at = page.bytes; at < page.bytes + page.length;) {
        position = take_slice(&at);
        size_t skipped = is_index ? 2 + (size_t)(position.bytes[0] << 8 | position.bytes[1]) : 0;
        Slice key = {position.bytes + skipped, position.length - skipped};
        JSValue document = decode_row(schema, table, key, take_slice(&at));
        if (JS_IsException(document))
            return (Slice){0};
        JS_DefinePropertyValueUint32(js, rows, count++, key_value(key), JS_PROP_C_W_E);
        JS_DefinePropertyValueUint32(js, rows, count++, document, JS_PROP_C_W_E);
    }
    return position;
}

BINDING(scan) {
    Slice source, start, end = {NULL, ABSENT};
    uint32_t limit, reverse = (uint32_t)JS_ToBool(js, arguments[5]);
    if (JS_ToUint32(js, &limit, arguments[4]) || !borrow_row(arguments, &source, &start) ||
        (!JS_IsUndefined(arguments[2]) && !borrow_bytes(arguments[2], &end)))
        return JS_EXCEPTION;
    uint8_t *page = NULL;
    int64_t length = -(int64_t)READ_BYTES;
    while (length < 0) {
        page = heap_resize(page, (size_t)-length);
        length = host_scan(source.bytes, source.length, start.bytes, start.length, end.bytes, end.length, limit, reverse,
                           page, (size_t)-length);
    }
    JSValue result = JS_UNDEFINED;
    if (length > 0) {
        JSValue rows = JS_NewArray(js);
        Slice last = decode_page(schema_of(arguments[3]), source, (Slice){page, (size_t)length}, rows);
        if (!last.bytes)
            return JS_EXCEPTION;
        // The smallest position after the last one has an additional zero byte.
        Buffer next = {0};
        buffer_append(&next, last);
        buffer_push(&next, 0);
        // Only a command can write, and then needs the position of an earlier row to read the rest again.
        JSValue raw = call.can_write ? JS_NewUint8ArrayCopy(js, page, (size_t)length) : JS_UNDEFINED;
        JSValue parts[] = {rows, JS_NewUint8ArrayCopy(js, next.bytes, next.length - reverse), JS_NewInt64(js, length), raw};
        result = JS_NewArrayFrom(js, 4, parts);
        buffer_free(&next);
    }
    heap_free(page);
    release_bytes(arguments[2], end);
    release_row(arguments, source, start);
    return result;
}

void add_table_bindings(JSValueConst native) {
    bind(native, "get", get, 3);
    bind(native, "has", has, 2);
    bind(native, "put", put, 4);
    bind(native, "delete", delete_row, 2);
    bind(native, "emit", emit, 4);
    bind(native, "scan", scan, 6);
}
