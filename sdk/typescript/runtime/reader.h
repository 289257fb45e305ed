// The tokens of JSON text.
#pragma once
#include "schema.h"

typedef struct {
    const uint8_t *at, *end;
    // The number of arrays and objects that are open.
    int nesting;
    UnknownFields *unknown;
    bool has_long_decimal;
} Reader;

// Skips whitespace, and returns the next byte without consuming it, or 0 at the end.
static inline uint8_t peek(Reader *reader) {
    for (; reader->at < reader->end; reader->at++) {
        uint8_t byte = *reader->at;
        if (byte > ' ' || (byte != ' ' && byte != '\n' && byte != '\t' && byte != '\r'))
            return byte;
    }
    return 0;
}

static inline bool consume(Reader *reader, uint8_t byte) {
    bool is_next = peek(reader) == byte;
    reader->at += is_next;
    return is_next;
}

bool consume_word(Reader *reader, const char *word);

// Reads a string. `*text` refers to the input, or to `scratch` if the string has escapes. Returns whether it is valid.
bool read_string(Reader *reader, Buffer *scratch, Slice *text);

// Reads a number as the given kind, without ever rounding an integer.
JSValue read_number(Reader *reader, Kind kind);

// The global function BigInt.
extern JSValue bigint_function;
