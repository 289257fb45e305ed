// Iterates over a table or an index. The result is that of reading one row at a time, although rows are read in pages.
//
// This is not part of the SDK's TypeScript, because the interpreter would double the fuel of a loop that writes.
#pragma once
#include "unknown.h"

typedef struct Cursor Cursor;

// The arguments of the host's `scan`. The length of `end` can be ABSENT.
typedef struct {
    // The name of a table, or TABLE/INDEX.
    Slice source;
    Slice start, end;
    uint32_t limit;
    bool reverse;
} Range;

// Copies the range. If the call cannot write, the cursor neither records nor retains rows.
Cursor *cursor_open(Range range, const Schema *schema, bool can_write);
// Returns false at the end of the range. The row is valid until the cursor is advanced or closed.
bool cursor_advance(Cursor *cursor, StoredRow *row);
void cursor_close(Cursor *cursor);

// Must be called before a row is written. If an open cursor has read the row but not returned it, prefetched.h gets it.
void cursor_prepare_write(Slice table, Slice key);
// Must be called for every write, so that the open cursors of the table see it.
void cursor_record_write(Slice table, Slice key);
