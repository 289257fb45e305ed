#include "unknown.h"

#include <stdlib.h>

#include "heap.h"

#define BUCKETS 1024

typedef struct Row {
    struct Row *next;
    Slice table, key;
    UnknownFields fields;
    uint32_t read;
} Row;

uint32_t last_read;

// A hash table, which is allocated when the first row is added.
static Row **buckets;

// Returns the link that points to the row, or the null link at the end of its bucket.
static Row **find(Slice table, Slice key) {
    uint32_t hash = 2166136261;
    for (size_t i = 0; i < key.length; i++)
        hash = (hash ^ key.bytes[i]) * 16777619;
    Row **link = &buckets[(hash >> 16) % BUCKETS];
    while (*link && !(slices_equal((*link)->key, key) && slices_equal((*link)->table, table)))
        link = &(*link)->next;
    return link;
}

static Slice copy(Slice bytes) {
    return (Slice){memcpy(heap_allocate(bytes.length), bytes.bytes, bytes.length), bytes.length};
}

// Takes ownership of the buffers in `fields`.
static void remember(const StoredRow *stored, UnknownFields fields) {
    if (!buckets)
        buckets = calloc(BUCKETS, sizeof *buckets);
    Row **link = find(stored->table, stored->key);
    if (!*link) {
        *link = heap_allocate(sizeof(Row));
        **link = (Row){.table = copy(stored->table), .key = copy(stored->key)};
    }
    Row *row = *link;
    UnknownFields outdated = fields;
    // A page of an index can contain a row twice. The second entry must not restore fields that have been forgotten.
    if (stored->read > row->read) {
        outdated = row->fields;
        row->fields = fields;
        row->read = stored->read;
    }
    buffer_free(&outdated.text);
    buffer_free(&outdated.document);
}

JSValue unknown_decode(const StoredRow *row) {
    UnknownFields fields = {0};
    JSValue value = decode(row->schema, row->document, &fields);
    if (!JS_IsException(value) && (fields.text.length > 0 || fields.document.length > 0))
        remember(row, fields);
    return value;
}

const UnknownFields *unknown_find(Slice table, Slice key) {
    Row *row = buckets ? *find(table, key) : NULL;
    return row ? &row->fields : NULL;
}

void unknown_forget(Slice table, Slice key) {
    Row *row = buckets ? *find(table, key) : NULL;
    if (row)
        row->fields.schema = NULL;
}
