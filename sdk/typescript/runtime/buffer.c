#include "buffer.h"

#include "heap.h"

void buffer_grow(Buffer *buffer, size_t additional) {
    buffer->capacity = buffer->length + buffer->length / 2 + additional + 255;
    buffer->bytes = heap_resize(buffer->bytes, buffer->capacity);
}

void buffer_append(Buffer *buffer, Slice bytes) {
    uint8_t *end = buffer_reserve(buffer, bytes.length);
    buffer->length += bytes.length;
    // memory.copy calls into the engine, which takes longer than overlapping copies of a constant size.
    if (bytes.length > 16) {
        memcpy(end, bytes.bytes, bytes.length);
    } else if (bytes.length >= 8) {
        memcpy(end, bytes.bytes, 8);
        memcpy(end + bytes.length - 8, bytes.bytes + bytes.length - 8, 8);
    } else if (bytes.length >= 4) {
        memcpy(end, bytes.bytes, 4);
        memcpy(end + bytes.length - 4, bytes.bytes + bytes.length - 4, 4);
    } else if (bytes.length > 0) {
        end[0] = bytes.bytes[0];
        end[bytes.length / 2] = bytes.bytes[bytes.length / 2];
        end[bytes.length - 1] = bytes.bytes[bytes.length - 1];
    }
}

void buffer_append_text(Buffer *buffer, const char *text) {
    buffer_append(buffer, slice_of_text(text));
}

void buffer_free(Buffer *buffer) {
    heap_free(buffer->bytes);
    *buffer = (Buffer){0};
}

// Advances past a character that is not ASCII, and returns whether it is valid. If it is not, advances past the longest
// prefix of a valid character, or else past one byte.
static bool skip_character(const uint8_t **at, const uint8_t *end) {
    uint8_t first = *(*at)++;
    if (first < 0xc2 || first > 0xf4)
        return false;
    // The range of the second byte excludes overlong forms, surrogates and code points beyond U+10FFFF.
    uint8_t low = first == 0xe0 ? 0xa0 : first == 0xf0 ? 0x90 : 0x80;
    uint8_t high = first == 0xed ? 0x9f : first == 0xf4 ? 0x8f : 0xbf;
    for (int rest = first >= 0xf0 ? 3 : first >= 0xe0 ? 2 : 1; rest > 0; rest--, (*at)++) {
        if (*at == end || **at < low || **at > high)
            return false;
        low = 0x80;
        high = 0xbf;
    }
    return true;
}

bool is_utf8(Slice text) {
    const uint8_t *at = text.bytes, *end = at + text.length;
    // Most keys and names are ASCII.
    while (end - at >= 4 && !(word_at(at) & 0x80808080))
        at += 4;
    while (at < end) {
        if (*at < 0x80)
            at++;
        else if (!skip_character(&at, end))
            return false;
    }
    return true;
}

void buffer_append_lossy(Buffer *buffer, Slice bytes) {
    for (const uint8_t *at = bytes.bytes, *end = at + bytes.length; at < end;) {
        const uint8_t *start = at;
        if (*at < 0x80)
            buffer_push(buffer, *at++);
        else if (skip_character(&at, end))
            buffer_append(buffer, (Slice){start, (size_t)(at - start)});
        else
            buffer_append_text(buffer, "\xef\xbf\xbd");
    }
}
