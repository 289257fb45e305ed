// The order of English in the Unicode collation algorithm, for printable ASCII and white space.
#pragma once
#include "buffer.h"

// The flags that modify the order. src/native.ts has the same values.
enum {
    // Sequences of digits are compared by their value.
    COLLATION_NUMERIC = 1,
    COLLATION_UPPER_FIRST = 2,
    // The order of en-US-POSIX, which is that of the code points.
    COLLATION_POSIX = 4,
};

// Sets `*order` to -1, 0 or 1. Returns false if the order depends on another character.
bool collate(Slice one, Slice other, unsigned flags, int *order);
