// Log lines and traps, which the host reads through `app_1_messages`.
#pragma once
#include "buffer.h"
#include "quickjs.h"

// The only JavaScript context.
extern JSContext *js;

// One entry of the source map, as src/build/source-map.ts writes it. It applies until the next entry.
typedef struct {
    uint32_t line, column;
    // The offset of the file's name from the start of the map, or 0 for code that stack traces omit.
    uint32_t file;
    uint32_t source_line;
} Mapping;

typedef struct {
    uint32_t count;
    Mapping mappings[];
} SourceMap;

extern const SourceMap *source_map;

// Appends one line for each frame of a QuickJS stack trace, with its position in the application's sources.
void append_mapped_stack(Buffer *out, const char *stack);

// Returns whether the running code is the top level of an npm package, or has been called only by packages from there.
bool is_package_loading(void);

void log_line(Slice line);
void log_clear(void);

_Noreturn void trap(const char *reason);
// Traps with the current JavaScript stack.
_Noreturn void trap_here(const char *reason);
// Traps because of an exception. `stack` is used if the exception has no stack of its own.
_Noreturn void trap_with(JSValueConst exception, JSValueConst stack);
