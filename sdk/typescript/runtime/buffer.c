#include "buffer.h"

#include "heap.h"

void buffer_grow(Buffer *buffer, size_t additional) {
    buffer->capacity = buffer->length + buffer->length / 2 + additional + 255;
    buffer->bytes = heap_resize(buffer->bytes, buffer->capacity);
}

void buffer_append(Buffer *buffer, Slice bytes) {
    uint8_t *end = buffer_reserve(buffer, bytes.length);
    buffer->length += bytes.length;
    // memory.copy calls into the engine, which takes longer than this loop for a few bytes.
    if (bytes.length > 16) {
        memcpy(end, bytes.bytes, bytes.length);
        return;
    }
    for (size_t i = 0; i < bytes.length; i++)
        ((volatile uint8_t *)end)[i] = bytes.bytes[i];
}

void buffer_append_text(Buffer *buffer, const char *text) {
    buffer_append(buffer, slice_of_text(text));
}

void buffer_free(Buffer *buffer) {
    heap_free(buffer->bytes);
    *buffer = (Buffer){0};
}

bool is_utf8(Slice text) {
    static const uint32_t smallest[] = {0, 0x80, 0x800, 0x10000};
    const uint8_t *at = text.bytes, *end = at + text.length;
    while (at < end) {
        uint32_t code = *at++;
        if (code < 0x80)
            continue;
        int rest = code >= 0xf0 ? 3 : code >= 0xe0 ? 2 : 1;
        if (code < 0xc0 || code > 0xf4 || end - at < rest)
            return false;
        code &= 0x3fu >> rest;
        for (int i = 0; i < rest; i++) {
            if ((*at & 0xc0) != 0x80)
                return false;
            code = code << 6 | (*at++ & 0x3f);
        }
        if (code < smallest[rest] || code > 0x10ffff || (code >= 0xd800 && code <= 0xdfff))
            return false;
    }
    return true;
}
