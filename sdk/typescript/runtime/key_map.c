#include "key_map.h"

#include <stdlib.h>

#include "heap.h"

#define FIRST_BUCKETS 8

typedef struct KeyMapEntry {
    struct KeyMapEntry *next;
    uint32_t hash, number;
    size_t length;
    uint8_t key[];
} Entry;

// Mixes four bytes at a time, because fuel is charged per instruction.
uint32_t key_hash(Slice key) {
    uint32_t hash = (uint32_t)key.length, word;
    size_t at = 0;
    for (; at + 4 <= key.length; at += 4) {
        memcpy(&word, key.bytes + at, 4);
        hash = (hash ^ word) * 0x9e3779b1;
        hash ^= hash >> 15;
    }
    for (word = 0; at < key.length; at++)
        word = word << 8 | key.bytes[at];
    hash = (hash ^ word) * 0x9e3779b1;
    return hash ^ hash >> 15;
}

static Entry *find(const KeyMap *map, Slice key, uint32_t hash) {
    Entry *entry = map->buckets ? map->buckets[hash & (map->bucket_count - 1)] : NULL;
    while (entry && !(entry->hash == hash && slices_equal((Slice){entry->key, entry->length}, key)))
        entry = entry->next;
    return entry;
}

static void link_entry(KeyMap *map, Entry *entry) {
    Entry **bucket = &map->buckets[entry->hash & (map->bucket_count - 1)];
    entry->next = *bucket;
    *bucket = entry;
}

static void grow(KeyMap *map) {
    KeyMap old = *map;
    map->bucket_count = old.buckets ? 4 * old.bucket_count : FIRST_BUCKETS;
    map->buckets = calloc(map->bucket_count, sizeof *map->buckets);
    for (size_t i = 0; i < old.bucket_count; i++) {
        for (Entry *entry = old.buckets[i], *next; entry; entry = next) {
            next = entry->next;
            link_entry(map, entry);
        }
    }
    heap_free(old.buckets);
}

uint32_t *key_map_insert(KeyMap *map, Slice key) {
    uint32_t hash = key_hash(key);
    Entry *entry = find(map, key, hash);
    if (entry)
        return &entry->number;
    if (map->entry_count++ == map->bucket_count)
        grow(map);
    entry = heap_allocate(sizeof(Entry) + key.length);
    *entry = (Entry){.hash = hash, .length = key.length};
    memcpy(entry->key, key.bytes, key.length);
    link_entry(map, entry);
    return &entry->number;
}

uint32_t key_map_get(const KeyMap *map, Slice key) {
    const Entry *entry = find(map, key, key_hash(key));
    return entry ? entry->number : 0;
}

void key_map_free(KeyMap *map) {
    for (size_t i = 0; i < map->bucket_count; i++) {
        for (Entry *entry = map->buckets[i], *next; entry; entry = next) {
            next = entry->next;
            heap_free(entry);
        }
    }
    heap_free(map->buckets);
    *map = (KeyMap){0};
}
