// Byte strings.
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

typedef struct {
    const uint8_t *bytes;
    size_t length;
} Slice;

// A growable byte string. It is empty when it is zeroed.
typedef struct {
    uint8_t *bytes;
    size_t length, capacity;
} Buffer;

void buffer_grow(Buffer *buffer, size_t additional);
void buffer_append(Buffer *buffer, Slice bytes);
void buffer_append_text(Buffer *buffer, const char *text);
// Appends bytes as UTF-8. Replaces invalid sequences with U+FFFD, as the WHATWG Encoding standard does.
void buffer_append_lossy(Buffer *buffer, Slice bytes);
void buffer_free(Buffer *buffer);

// Returns whether the bytes are UTF-8. QuickJS encodes an unpaired surrogate as bytes that are not.
bool is_utf8(Slice text);

static inline Slice slice_of(const Buffer *buffer) {
    return (Slice){buffer->bytes, buffer->length};
}

static inline Slice slice_of_text(const char *text) {
    return (Slice){(const uint8_t *)text, strlen(text)};
}

static inline bool slices_equal(Slice one, Slice other) {
    if (one.length != other.length)
        return false;
    // The library's memcmp compares single bytes. With a constant size, the compiler replaces it with one comparison.
    size_t at = 0;
    for (; at + 4 <= one.length; at += 4)
        if (memcmp(one.bytes + at, other.bytes + at, 4) != 0)
            return false;
    for (; at < one.length; at++)
        if (one.bytes[at] != other.bytes[at])
            return false;
    return true;
}

// Returns the end of the buffer, at which `additional` bytes can be written.
static inline uint8_t *buffer_reserve(Buffer *buffer, size_t additional) {
    if (additional > buffer->capacity - buffer->length)
        buffer_grow(buffer, additional);
    return buffer->bytes + buffer->length;
}

static inline void buffer_push(Buffer *buffer, uint8_t byte) {
    *buffer_reserve(buffer, 1) = byte;
    buffer->length++;
}
