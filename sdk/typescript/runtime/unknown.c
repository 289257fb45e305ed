#include "unknown.h"

#include <stdlib.h>

#include "heap.h"

#define BUCKETS 1024

typedef struct Row {
    struct Row *next;
    Slice table, key;
    UnknownFields fields;
} Row;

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

void unknown_remember(Slice table, Slice key, UnknownFields fields) {
    if (!buckets)
        buckets = calloc(BUCKETS, sizeof *buckets);
    Row **link = find(table, key);
    if (!*link) {
        *link = heap_allocate(sizeof(Row));
        **link = (Row){.table = copy(table), .key = copy(key)};
    }
    buffer_free(&(*link)->fields.text);
    buffer_free(&(*link)->fields.document);
    (*link)->fields = fields;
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
