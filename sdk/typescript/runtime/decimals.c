#include "decimals.h"

#include <stdlib.h>

#include "dtoa.h"
#include "reader.h"

// A double preserves 15 significant digits. A decimal also has a point or an exponent.
#define SHORT_BYTES_MAX 16

static bool is_digit(uint8_t byte) {
    return byte >= '0' && byte <= '9';
}

Path path_of_field(Path parent, Slice name) {
    // This is FNV-1a, with a separator that is not a byte.
    Path path = (parent ^ 0x100) * 0x100000001b3;
    for (size_t i = 0; i < name.length; i++)
        path = (path ^ name.bytes[i]) * 0x100000001b3;
    return path;
}

bool is_long_decimal(Slice number) {
    size_t start = number.length;
    while (start > 0 && is_digit(number.bytes[start - 1]))
        start--;
    bool is_integer = start <= 1 && (start == 0 || number.bytes[0] == '-');
    // An exponent of three digits can reach the subnormal doubles, which are less precise.
    return !is_integer && (number.length > SHORT_BYTES_MAX || (number.bytes[start - 1] != '.' && number.length - start > 2));
}

// Returns the part of a number from its first to its last nonzero digit, without the exponent.
static Slice significant_digits(Slice number) {
    Slice digits = {number.bytes, 0};
    for (const uint8_t *at = number.bytes; at < number.bytes + number.length && *at != 'e' && *at != 'E'; at++) {
        if (*at < '1')
            continue;
        if (digits.length == 0)
            digits.bytes = at;
        digits.length = (size_t)(at - digits.bytes) + 1;
    }
    return digits;
}

// Compares two numbers that have the same nearest double.
static bool have_same_value(const Decimal *one, const Decimal *other) {
    Slice left = significant_digits(one->text), right = significant_digits(other->text);
    // Only an underflow to zero gives different powers of ten the same double.
    if (one->bits << 1 == 0 && left.length > 0)
        return slices_equal(one->text, other->text);
    size_t i = 0, j = 0;
    for (; i < left.length && j < right.length; i++, j++) {
        i += left.bytes[i] == '.';
        j += right.bytes[j] == '.';
        if (left.bytes[i] != right.bytes[j])
            return false;
    }
    return i == left.length && j == right.length;
}

static void collect_number(Reader *reader, Path path, Buffer *all) {
    const uint8_t *start = reader->at;
    while (reader->at < reader->end && (is_digit(*reader->at) || strchr("+-.eE", *reader->at)))
        reader->at++;
    Decimal decimal = {.path = path, .text = {start, (size_t)(reader->at - start)}};
    Buffer terminated = {0};
    buffer_append(&terminated, decimal.text);
    buffer_push(&terminated, 0);
    JSATODTempMem scratch;
    double value = js_atod((const char *)terminated.bytes, NULL, 10, 0, &scratch);
    buffer_free(&terminated);
    memcpy(&decimal.bits, &value, sizeof value);
    buffer_append(all, (Slice){(const uint8_t *)&decimal, sizeof decimal});
}

// Appends a `Decimal` for every number in the next value.
static void collect(Reader *reader, Path path, Buffer *scratch, Buffer *all) {
    Slice text;
    if (consume(reader, '[')) {
        for (; !consume(reader, ']'); consume(reader, ','))
            collect(reader, path, scratch, all);
    } else if (consume(reader, '{')) {
        for (; !consume(reader, '}'); consume(reader, ',')) {
            read_string(reader, scratch, &text);
            consume(reader, ':');
            collect(reader, path_of_field(path, text), scratch, all);
        }
    } else if (peek(reader) == '"') {
        read_string(reader, scratch, &text);
    } else if (!consume_word(reader, "true") && !consume_word(reader, "false") && !consume_word(reader, "null")) {
        collect_number(reader, path, all);
    }
}

static int compare(const void *one, const void *other) {
    const Decimal *left = one, *right = other;
    if (left->path != right->path)
        return left->path < right->path ? -1 : 1;
    return (left->bits > right->bits) - (left->bits < right->bits);
}

Buffer decimals_of(Slice document) {
    Reader reader = {.at = document.bytes, .end = document.bytes + document.length};
    Buffer scratch = {0}, all = {0};
    collect(&reader, 0, &scratch, &all);
    buffer_free(&scratch);
    Decimal *decimals = (Decimal *)all.bytes;
    size_t count = all.length / sizeof(Decimal), retained = 0;
    qsort(decimals, count, sizeof(Decimal), compare);
    // Each run of equal doubles becomes one entry, if it has a long decimal.
    for (size_t start = 0, end; start < count; start = end) {
        Decimal merged = decimals[start];
        for (end = start + 1; end < count && compare(&merged, &decimals[end]) == 0; end++) {
            merged.is_ambiguous |= !have_same_value(&merged, &decimals[end]);
            if (is_long_decimal(decimals[end].text))
                merged.text = decimals[end].text;
        }
        if (is_long_decimal(merged.text))
            decimals[retained++] = merged;
    }
    all.length = retained * sizeof(Decimal);
    return all;
}

const Decimal *decimals_find(const Buffer *decimals, Path path, double value) {
    Decimal wanted = {.path = path};
    memcpy(&wanted.bits, &value, sizeof value);
    return bsearch(&wanted, decimals->bytes, decimals->length / sizeof(Decimal), sizeof(Decimal), compare);
}
