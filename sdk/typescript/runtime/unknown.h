// Remembers the undeclared fields of the rows that a call has read, so that writing such a row preserves them. After a
// revert, the old version therefore does not lose data that the newer one wrote. Long decimals are remembered too.
#pragma once
#include "schema.h"

// A row as the host has returned it, and the schema with which the call has requested it.
typedef struct {
    Slice table, key, document;
    const Schema *schema;
    // The number of the read, which all rows of a page share. Rows are not always decoded in the order of their reads.
    uint32_t read;
} StoredRow;

// The number of the call's last read. The first one has the number 1.
extern uint32_t last_read;

// Returns the row's value, or JS_EXCEPTION. Remembers what the value lacks, unless a later read has been remembered.
JSValue unknown_decode(const StoredRow *row);
const UnknownFields *unknown_find(Slice table, Slice key);
// Forgets only the undeclared fields.
void unknown_forget(Slice table, Slice key);
