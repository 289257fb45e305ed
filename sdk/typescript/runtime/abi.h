// The host functions of docs/reference/wasm-abi.md.
#pragma once
#include <stddef.h>
#include <stdint.h>

#define IMPORT(name) __attribute__((import_module("app_1"), import_name(name)))
#define EXPORT(name) __attribute__((export_name(name)))

// The length of an absent key or bound.
#define ABSENT ((size_t)-1)

IMPORT("get")
int64_t host_get(const void *table, size_t table_length, const void *key, size_t key_length, void *out, size_t capacity);
IMPORT("put")
void host_put(const void *table, size_t table_length, const void *key, size_t key_length, const void *document,
              size_t length);
IMPORT("delete") void host_delete(const void *table, size_t table_length, const void *key, size_t key_length);
IMPORT("scan")
int64_t host_scan(const void *table, size_t table_length, const void *start, size_t start_length, const void *end,
                  size_t end_length, uint32_t limit, uint32_t reverse, void *out, size_t capacity);
IMPORT("emit")
void host_emit(const void *stream, size_t stream_length, const void *key, size_t key_length, const void *value,
               size_t length);
IMPORT("time") uint64_t host_time(void);
IMPORT("index") uint64_t host_index(void);
IMPORT("random") uint64_t host_random(void);
