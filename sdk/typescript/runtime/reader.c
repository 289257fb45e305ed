#include "reader.h"

#include <math.h>

#include "cutils.h"
#include "decimals.h"

JSValue bigint_function;

bool consume_word(Reader *reader, const char *word) {
    if (peek(reader) != (uint8_t)*word)
        return false;
    size_t length = strlen(word);
    bool is_next = (size_t)(reader->end - reader->at) >= length && memcmp(reader->at, word, length) == 0;
    reader->at += is_next ? length : 0;
    return is_next;
}

// Reads `uXXXX`. Returns the code unit, or -1.
static int32_t read_code_unit(Reader *reader) {
    if (reader->end - reader->at < 5 || *reader->at++ != 'u')
        return -1;
    int32_t unit = 0;
    for (int i = 0; i < 4; i++) {
        int digit = from_hex(*reader->at++);
        if (digit < 0)
            return -1;
        unit = unit << 4 | digit;
    }
    return unit;
}

// Reads what follows a backslash.
static bool read_escape(Reader *reader, Buffer *out) {
    static const char letters[] = "\"\\/bfnrt", meanings[] = "\"\\/\b\f\n\r\t";
    const char *letter = reader->at < reader->end ? memchr(letters, *reader->at, sizeof letters - 1) : NULL;
    if (letter) {
        reader->at++;
        buffer_push(out, (uint8_t)meanings[letter - letters]);
        return true;
    }
    int32_t code = read_code_unit(reader);
    if (code >= 0xd800 && code < 0xdc00) {
        int32_t low = reader->at < reader->end && *reader->at++ == '\\' ? read_code_unit(reader) : -1;
        code = low >= 0xdc00 && low < 0xe000 ? 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00) : -1;
    }
    if (code < 0 || (code >= 0xdc00 && code < 0xe000))
        return false;
    uint8_t *end = buffer_reserve(out, UTF8_CHAR_LEN_MAX);
    out->length += utf8_encode(end, (uint32_t)code);
    return true;
}

bool read_string(Reader *reader, Buffer *scratch, Slice *text) {
    if (!consume(reader, '"'))
        return false;
    scratch->length = 0;
    for (;;) {
        const uint8_t *at = reader->at, *end = reader->end;
        uint8_t bits = 0;
        for (; at < end && *at != '"' && *at != '\\' && *at >= ' '; at++)
            bits |= *at;
        *text = (Slice){reader->at, (size_t)(at - reader->at)};
        if (at == end || *at < ' ' || (bits >= 0x80 && !is_utf8(*text)))
            return false;
        reader->at = at + 1;
        if (*at == '"' && scratch->length == 0)
            return true;
        buffer_append(scratch, *text);
        *text = slice_of(scratch);
        if (*at == '"')
            return true;
        if (!read_escape(reader, scratch))
            return false;
    }
}

static bool skip_byte(Reader *reader, uint8_t one, uint8_t other) {
    bool is_next = reader->at < reader->end && (*reader->at == one || *reader->at == other);
    reader->at += is_next;
    return is_next;
}

// Returns the number of digits. `*value` is their value if there are at most 18.
static size_t read_digits(Reader *reader, uint64_t *value) {
    const uint8_t *start = reader->at, *at = start;
    uint64_t sum = 0;
    for (uint64_t digit; at < reader->end && (digit = *at - (uint64_t)'0') < 10; at++)
        sum = sum * 10 + digit;
    reader->at = at;
    *value = sum;
    return (size_t)(at - start);
}

// Converts a number with a fraction, an exponent or many digits.
static JSValue convert_number(Slice text, Kind kind, bool is_integer) {
    JSValue string = JS_NewStringLen(js, (const char *)text.bytes, text.length), number;
    if (is_integer && kind != KIND_NUMBER) {
        number = JS_Call(js, bigint_function, JS_UNDEFINED, 1, &string);
    } else {
        double value;
        JS_ToFloat64(js, &value, string);
        number = isfinite(value) ? JS_NewNumber(js, value) : mismatch_kind(KIND_NUMBER);
        if (is_integer && !JS_IsException(number)) {
            // A double can stand for an integer only if it is written back with the same digits.
            JSValue written = JS_ToString(js, number);
            number = JS_IsStrictEqual(js, written, string) ? number : mismatch_kind(KIND_NUMBER);
            JS_FreeValue(js, written);
        }
    }
    JS_FreeValue(js, string);
    return number;
}

JSValue read_number(Reader *reader, Kind kind) {
    peek(reader);
    const uint8_t *start = reader->at;
    bool is_negative = skip_byte(reader, '-', '-');
    uint64_t magnitude, ignored;
    size_t digits = read_digits(reader, &magnitude);
    bool is_valid = digits == 1 || (digits > 1 && start[is_negative] != '0');
    const uint8_t *integer_end = reader->at;
    // Most numbers are small integers that end a field, and need none of the checks below.
    if (is_valid && digits <= 9 && !is_negative && kind != KIND_BIGINT && kind != KIND_INT64 &&
        integer_end < reader->end && (*integer_end == ',' || *integer_end == '}'))
        return JS_NewInt32(js, (int32_t)magnitude);
    if (skip_byte(reader, '.', '.')) {
        // In JSON Schema, a number with a zero fraction is an integer.
        const uint8_t *fraction = reader->at;
        while (kind == KIND_INTEGER && skip_byte(reader, '0', '0'))
            integer_end = reader->at;
        read_digits(reader, &ignored);
        is_valid &= reader->at > fraction;
    }
    if (skip_byte(reader, 'e', 'E')) {
        skip_byte(reader, '+', '-');
        is_valid &= read_digits(reader, &ignored) > 0;
    }
    Slice text = {start, (size_t)(reader->at - start)};
    bool is_integer = reader->at == integer_end;
    bool wants_bigint = kind == KIND_BIGINT || kind == KIND_INT64;
    if (!is_valid || (!is_integer && (wants_bigint || kind == KIND_INTEGER)))
        return mismatch_kind(kind);
    if (is_integer && digits <= 18) {
        int64_t value = is_negative ? -(int64_t)magnitude : (int64_t)magnitude;
        if (wants_bigint)
            return JS_NewBigInt64(js, value);
        if (magnitude == 0 && is_negative && kind != KIND_INTEGER)
            return JS_NewFloat64(js, -0.0);
        if (magnitude <= SAFE_INTEGER_MAX)
            return JS_NewInt64(js, value);
    }
    if (kind == KIND_INTEGER || (kind == KIND_INT64 && !is_int64(text)))
        return mismatch_kind(kind);
    reader->has_long_decimal |= is_long_decimal(text);
    return convert_number(text, kind, is_integer);
}
