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

// Fuel is charged per instruction, so loops read four bytes at a time. Their last word overlaps the preceding one.
static inline uint32_t word_at(const uint8_t *bytes) {
    uint32_t word;
    memcpy(&word, bytes, sizeof word);
    return word;
}

// Returns a word that contains each of at most three bytes.
static inline uint32_t short_word(Slice text) {
    if (text.length == 0)
        return 0;
    return (uint32_t)(text.bytes[0] << 16 | text.bytes[text.length / 2] << 8 | text.bytes[text.length - 1]);
}

static inline bool slices_equal(Slice one, Slice other) {
    if (one.length != other.length)
        return false;
    if (one.length < 4)
        return short_word(one) == short_word(other);
    size_t last = one.length - 4;
    for (size_t at = 0; at < last; at += 4)
        if (word_at(one.bytes + at) != word_at(other.bytes + at))
            return false;
    return word_at(one.bytes + last) == word_at(other.bytes + last);
}

static inline bool is_ascii(Slice text) {
    if (text.length < 4)
        return !(short_word(text) & 0x808080);
    const uint8_t *last = text.bytes + text.length - 4;
    for (const uint8_t *at = text.bytes; at < last; at += 4)
        if (word_at(at) & 0x80808080)
            return false;
    return !(word_at(last) & 0x80808080);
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
