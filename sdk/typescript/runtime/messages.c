#include "messages.h"

#include <stdlib.h>

#include "dtoa.h"

// The same limit as in the Rust SDK.
#define LOG_BYTES_MAX 8192
// The host reads 1 KiB of a trap's message, which must also contain the stack.
#define REASON_BYTES_MAX 400
#define BUNDLE_POSITION " (bundle.js:"

const SourceMap *source_map;

static Buffer lines;

extern struct Messages {
    Slice lines, trap;
} app_1_messages;
struct Messages app_1_messages;

// Returns the longest prefix of at most `length` bytes that does not split a character.
static Slice truncated(Slice text, size_t length) {
    if (text.length <= length)
        return text;
    while (length > 0 && (text.bytes[length] & 0xc0) == 0x80)
        length--;
    return (Slice){text.bytes, length};
}

void log_line(Slice line) {
    if (lines.length > LOG_BYTES_MAX)
        return;
    size_t room = LOG_BYTES_MAX - lines.length;
    buffer_append(&lines, truncated(line, room));
    buffer_append_text(&lines, line.length < room ? "\n" : "…\n(the rest of this call's log is omitted)\n");
    app_1_messages.lines = slice_of(&lines);
}

void log_clear(void) {
    buffer_free(&lines);
    app_1_messages.lines = slice_of(&lines);
}

static const Mapping *find_mapping(uint32_t line, uint32_t column) {
    const Mapping *mappings = source_map->mappings;
    size_t low = 0, high = source_map->count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (mappings[middle].line < line || (mappings[middle].line == line && mappings[middle].column <= column))
            low = middle + 1;
        else
            high = middle;
    }
    return low > 0 && mappings[low - 1].file ? &mappings[low - 1] : NULL;
}

void append_mapped_stack(Buffer *out, const char *stack) {
    const char *position;
    while ((position = strstr(stack, BUNDLE_POSITION))) {
        const char *start = position;
        while (start > stack && start[-1] != '\n')
            start--;
        char *end;
        uint32_t line = strtoul(position + strlen(BUNDLE_POSITION), &end, 10);
        uint32_t column = *end == ':' ? strtoul(end + 1, &end, 10) : 1;
        stack = end;
        const Mapping *mapping = find_mapping(line, column);
        if (!mapping)
            continue;
        buffer_push(out, '\n');
        buffer_append(out, (Slice){(const uint8_t *)start, (size_t)(position - start)});
        buffer_append_text(out, " (");
        buffer_append_text(out, (const char *)source_map + mapping->file);
        buffer_push(out, ':');
        char digits[12];
        buffer_append(out, (Slice){(const uint8_t *)digits, u32toa(digits, mapping->source_line)});
        buffer_push(out, ')');
    }
}

static JSValue current_stack(void) {
    JSValue error = JS_NewError(js), stack = JS_GetPropertyStr(js, error, "stack");
    JS_FreeValue(js, error);
    return stack;
}

bool is_package_loading(void) {
    JSValue stack = current_stack();
    const char *text = JS_ToCString(js, stack);
    Buffer frames = {0}, mapped = {0};
    // esbuild loads a CommonJS module through this function. The frames after it belong to the importer.
    const char *importer = strstr(text, " at __require (");
    buffer_append(&frames, importer ? (Slice){(const uint8_t *)text, (size_t)(importer - text)} : slice_of_text(text));
    buffer_push(&frames, 0);
    append_mapped_stack(&mapped, (const char *)frames.bytes);
    buffer_push(&mapped, 0);
    int lines_in_packages = 0, lines_in_total = 0;
    for (char *line = strtok((char *)mapped.bytes, "\n"); line; line = strtok(NULL, "\n"), lines_in_total++)
        lines_in_packages += strstr(line, "node_modules/") != NULL;
    buffer_free(&mapped);
    buffer_free(&frames);
    JS_FreeCString(js, text);
    JS_FreeValue(js, stack);
    return lines_in_total > 0 && lines_in_packages == lines_in_total;
}

void trap(const char *reason) {
    app_1_messages.trap = slice_of_text(reason);
    __builtin_trap();
}

static _Noreturn void trap_at(const char *reason, JSValueConst stack) {
    Buffer message = {0};
    buffer_append(&message, truncated(slice_of_text(reason), REASON_BYTES_MAX));
    if (JS_IsString(stack))
        append_mapped_stack(&message, JS_ToCString(js, stack));
    app_1_messages.trap = slice_of(&message);
    __builtin_trap();
}

void trap_here(const char *reason) {
    trap_at(reason, current_stack());
}

void trap_with(JSValueConst exception, JSValueConst stack) {
    JSValue own_stack = JS_IsObject(exception) ? JS_GetPropertyStr(js, exception, "stack") : JS_UNDEFINED;
    const char *reason = JS_ToCString(js, exception);
    trap_at(reason ? reason : "an exception that cannot be converted to a string",
            JS_IsString(own_stack) ? own_stack : stack);
}
