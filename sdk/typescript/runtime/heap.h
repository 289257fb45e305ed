// The allocator, and the snapshot of the heap from which every call starts.
//
//   | stack | constants | variables, heap | copy of variables and heap | source map | allocations of one call |
//
// The memory has its maximum size from the start. Growing it would cost fuel only in the first call that needs the space.
#pragma once
#include <stddef.h>
#include <stdint.h>

// These functions trap if the memory is exhausted, so that an application cannot catch that condition.
void *heap_allocate(size_t size);
void *heap_resize(void *block, size_t size);
void heap_free(void *block);
size_t heap_size_of(const void *block);

// Reserves memory that is not part of the snapshot, for an input of the build.
void *heap_stage(size_t size);

// Ends the build. Takes the snapshot, starting at `variables`, and moves the `size` bytes at `*constant` behind it.
// Returns the end of the memory that the module must initialize.
uint8_t *heap_seal(uint8_t *variables, const void **constant, size_t size);

// Returns 0 until the snapshot has been taken.
size_t heap_snapshot_bytes(void);

// Resets every variable and the whole heap to the snapshot.
void heap_restore(void);
