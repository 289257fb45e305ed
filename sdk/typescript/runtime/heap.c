#include "heap.h"

#include <string.h>

#include "messages.h"

#define MEMORY_BYTES ((size_t)64 << 20)
// There are eight size classes for each power of two up to MEMORY_BYTES.
#define CLASSES 168

// A header precedes each block. Its size aligns the block for every type that QuickJS uses.
typedef struct {
    _Alignas(8) size_t size;
} Header;

extern uint8_t __heap_base;

static uint8_t *top = &__heap_base;
static uint8_t *limit = (uint8_t *)MEMORY_BYTES;
static void *free_lists[CLASSES];

static struct {
    uint8_t *live, *copy;
    // Equal to `live` in a new instance, and to `copy` after that.
    const uint8_t *source;
    size_t size;
} snapshot;

static _Noreturn void out_of_memory(void) {
    trap("out of memory: an application has 64 MiB, including its modules' variables");
}

// Rounds `*size` up to its size class, and returns the index of that class.
static size_t classify(size_t *size) {
    if (*size <= 128) {
        size_t last = *size ? *size - 1 : 0;
        *size = (last | 7) + 1;
        return last >> 3;
    }
    if (*size > MEMORY_BYTES)
        out_of_memory();
    size_t last = *size - 1;
    size_t shift = 28 - (size_t)__builtin_clzl(last);
    *size = ((last >> shift) + 1) << shift;
    return (shift - 3) * 8 + (last >> shift);
}

// Makes the block that starts at `block` the last one, with the given size.
static void *extend(uint8_t *block, size_t size) {
    if (block + size > limit)
        out_of_memory();
    ((Header *)block)[-1].size = size;
    top = block + size;
    return block;
}

void *heap_allocate(size_t size) {
    void **list = &free_lists[classify(&size)];
    void *block = *list;
    if (!block)
        return extend(top + sizeof(Header), size);
    *list = *(void **)block;
    return block;
}

size_t heap_size_of(const void *block) {
    return block ? ((const Header *)block)[-1].size : 0;
}

void heap_free(void *block) {
    if (!block)
        return;
    size_t size = heap_size_of(block);
    if ((uint8_t *)block + size == top) {
        top = (uint8_t *)block - sizeof(Header);
        return;
    }
    void **list = &free_lists[classify(&size)];
    *(void **)block = *list;
    *list = block;
}

void *heap_resize(void *block, size_t size) {
    if (!block)
        return heap_allocate(size);
    size_t old_size = heap_size_of(block);
    if (size <= old_size)
        return block;
    if ((uint8_t *)block + old_size == top) {
        classify(&size);
        return extend(block, size);
    }
    void *moved = memcpy(heap_allocate(size), block, old_size);
    heap_free(block);
    return moved;
}

static uint8_t *aligned(uint8_t *address) {
    return address + (-(uintptr_t)address & 63);
}

void *heap_stage(size_t size) {
    if (size + 64 > (size_t)(limit - top))
        out_of_memory();
    limit = aligned(limit - size - 64);
    return limit;
}

uint8_t *heap_seal(uint8_t *variables, const void **constant, size_t size) {
    snapshot.source = snapshot.live = variables;
    snapshot.size = (size_t)(top - variables);
    // The copy is fastest if both sides have the same alignment.
    snapshot.copy = aligned(top) + ((uintptr_t)variables & 63);
    uint8_t *place = aligned(snapshot.copy + snapshot.size);
    top = aligned(place + size);
    if (top > limit)
        out_of_memory();
    limit = (uint8_t *)MEMORY_BYTES;
    *constant = memcpy(place, *constant, size);
    memcpy(snapshot.copy, snapshot.live, snapshot.size);
    return top;
}

size_t heap_snapshot_bytes(void) {
    return snapshot.size;
}

void heap_restore(void) {
    // A new instance copies the heap onto itself. That costs the same fuel as in later calls, but touches no pages.
    memmove(snapshot.live, snapshot.source, snapshot.size);
    // The copy has overwritten this file's variables too.
    __asm__ volatile("" ::: "memory");
    snapshot.source = snapshot.copy;
}
