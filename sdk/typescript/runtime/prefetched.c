#include "prefetched.h"

#include <stdlib.h>

#include "engine.h"
#include "heap.h"
#include "key_map.h"

#define BUCKETS 1024
#define RETAINED_BYTES_MAX ((size_t)1 << 20)

typedef struct Copy {
    struct Copy *next;
    uint32_t hash;
    // Its slices point into `bytes`.
    StoredRow row;
    uint8_t bytes[];
} Copy;

// A hash table, which is allocated when the first row is added. It can have several copies of a row.
static Copy **buckets;
static size_t retained_bytes;

static size_t size_of_copy(const StoredRow *row) {
    return sizeof(Copy) + row->table.length + row->key.length + row->document.length;
}

void prefetched_retain(const StoredRow *row) {
    if (!buckets)
        buckets = calloc(BUCKETS, sizeof *buckets);
    size_t size = size_of_copy(row);
    retained_bytes += size;
    Copy *copy = heap_allocate(size);
    uint8_t *key = copy->bytes + row->table.length, *document = key + row->key.length;
    copy->row = *row;
    copy->row.table.bytes = memcpy(copy->bytes, row->table.bytes, row->table.length);
    copy->row.key.bytes = memcpy(key, row->key.bytes, row->key.length);
    copy->row.document.bytes = memcpy(document, row->document.bytes, row->document.length);
    copy->hash = key_hash(row->key);
    copy->next = buckets[copy->hash % BUCKETS];
    buckets[copy->hash % BUCKETS] = copy;
}

// Returns the first link from `link` on that points to a copy of the row, or the null link at the end of the bucket.
static Copy **find(Copy **link, uint32_t hash, Slice table, Slice key) {
    while (*link && !((*link)->hash == hash && slices_equal((*link)->row.key, key) &&
                      slices_equal((*link)->row.table, table)))
        link = &(*link)->next;
    return link;
}

// Removes a copy from its bucket. The caller frees it.
static Copy *take(Copy **link) {
    Copy *copy = *link;
    *link = copy->next;
    retained_bytes -= size_of_copy(&copy->row);
    return copy;
}

void prefetched_release(const StoredRow *row) {
    if (retained_bytes == 0)
        return;
    uint32_t hash = key_hash(row->key);
    for (Copy **link = &buckets[hash % BUCKETS]; *(link = find(link, hash, row->table, row->key));) {
        const StoredRow *other = &(*link)->row;
        if (other->read <= row->read && other->schema == row->schema && slices_equal(other->document, row->document))
            heap_free(take(link));
        else
            link = &(*link)->next;
    }
}

// Invalidates all links, because a refinement can read and write tables.
static void decode_copy(Copy **link) {
    Copy *copy = take(link);
    prefetched_release(&copy->row);
    JSValue value = unknown_decode(&copy->row);
    // A row that does not match its schema has no fields to preserve. That is no error, because it was not returned.
    if (JS_IsException(value) && !take_mismatch(NULL)) {
        JS_FreeValue(js, engine_take_stack(js));
        value = JS_GetException(js);
    }
    JS_FreeValue(js, value);
    heap_free(copy);
}

void prefetched_decode(Slice table, Slice key) {
    if (retained_bytes == 0)
        return;
    uint32_t hash = key_hash(key);
    for (Copy **link; *(link = find(&buckets[hash % BUCKETS], hash, table, key));)
        decode_copy(link);
}

void prefetched_limit_memory(void) {
    // A refinement that scans a table would otherwise cause one level of recursion for each row.
    static bool is_decoding;
    if (retained_bytes <= RETAINED_BYTES_MAX || is_decoding)
        return;
    is_decoding = true;
    for (size_t i = 0; i < BUCKETS; i++)
        while (buckets[i])
            decode_copy(&buckets[i]);
    is_decoding = false;
}
