// A hash table from the keys of rows to numbers.
#pragma once
#include "buffer.h"

// It is empty when it is zeroed.
typedef struct {
    struct KeyMapEntry **buckets;
    // The number of buckets is zero or a power of two, and at least the number of entries.
    size_t bucket_count, entry_count;
} KeyMap;

uint32_t key_hash(Slice key);

// Returns the address of a key's number, which is 0 if the key is new. The address is valid until the map is freed.
uint32_t *key_map_insert(KeyMap *map, Slice key);
// Returns 0 if the key is absent.
uint32_t key_map_get(const KeyMap *map, Slice key);
void key_map_free(KeyMap *map);
