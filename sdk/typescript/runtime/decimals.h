// Preserves the numbers of a stored row that have more digits than a double.
//
// A handler sees such a number as the nearest double. If it writes that double to the same field of the same row, the
// stored text is written instead. A field is identified by its path without array indexes, so that elements can move.
#pragma once
#include "buffer.h"

// A hash of the field names that lead to a value. The whole document has the path 0.
typedef uint64_t Path;

typedef struct {
    Path path;
    // The nearest double.
    uint64_t bits;
    Slice text;
    // Whether the field has several different numbers with this nearest double.
    bool is_ambiguous;
} Decimal;

Path path_of_field(Path parent, Slice name);

// Returns whether a JSON number has a fraction or an exponent, and a double may change its value.
bool is_long_decimal(Slice number);

// Returns the long decimals of a valid JSON document, as a sorted array of `Decimal`s that refer to the document.
Buffer decimals_of(Slice document);

// Returns the stored number that a double stands for, or null.
const Decimal *decimals_find(const Buffer *decimals, Path path, double value);
