// Retains the rows that a command's cursors have read from the host, but have not returned.
//
// Writing such a row preserves its undeclared fields (see unknown.h), and applications of earlier releases rely on that.
// Few of these rows are ever written, so they are decoded only on demand. Decoding can run the application's refinements.
#pragma once
#include "unknown.h"

// Copies the row. It runs no JavaScript, so a finalizer can call it.
void prefetched_retain(const StoredRow *row);
// Releases the copies that decoding this row makes redundant.
void prefetched_release(const StoredRow *row);
// Decodes and releases the copies of a row.
void prefetched_decode(Slice table, Slice key);
// Decodes and releases all rows, if they use too much memory.
void prefetched_limit_memory(void);
