// Remembers the undeclared fields of the rows that a call has read, so that writing such a row preserves them. After a
// revert, the old version therefore does not lose data that the newer one wrote. Long decimals are remembered too.
#pragma once
#include "schema.h"

// Takes ownership of the buffers in `fields`.
void unknown_remember(Slice table, Slice key, UnknownFields fields);
const UnknownFields *unknown_find(Slice table, Slice key);
// Forgets only the undeclared fields.
void unknown_forget(Slice table, Slice key);
