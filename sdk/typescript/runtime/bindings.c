#include "bindings.h"

#include "abi.h"
#include "collation.h"
#include "engine.h"
#include "heap.h"

struct Call call;

void require_call(const char *what) {
    if (heap_snapshot_bytes() > 0 && !call.is_conversion)
        return;
    Buffer reason = {0};
    buffer_append_text(&reason, call.is_conversion ? "A conversion cannot use " : "The top level of a module cannot use ");
    buffer_append_text(&reason, what);
    buffer_append_text(&reason, call.is_conversion ? ", because its result must depend only on the row."
                                                   : ", because it runs once, during the build.");
    buffer_append_text(&reason, " Move the code into a command or query.");
    buffer_push(&reason, 0);
    trap_here((const char *)reason.bytes);
}

bool borrow_bytes(JSValueConst value, Slice *bytes) {
    if (engine_borrow_latin1(js, value, bytes))
        return true;
    if (JS_IsString(value)) {
        bytes->bytes = (const uint8_t *)JS_ToCStringLen(js, &bytes->length, value);
        if (!bytes->bytes || is_utf8(*bytes))
            return bytes->bytes;
        JS_ThrowTypeError(js, "the string has an unpaired surrogate");
    } else if (JS_GetTypedArrayType(value) == JS_TYPED_ARRAY_UINT8) {
        bytes->bytes = JS_GetUint8Array(js, &bytes->length, value);
        if (!bytes->bytes)
            return false;
        // A getter or a refinement could resize the array while its bytes are in use.
        bytes->bytes = memcpy(heap_allocate(bytes->length), bytes->bytes, bytes->length);
        return true;
    } else {
        JS_ThrowTypeError(js, "expected a string or a Uint8Array");
    }
    return false;
}

void release_bytes(JSValueConst value, Slice bytes) {
    if (JS_IsString(value))
        JS_FreeCString(js, (const char *)bytes.bytes);
    else
        heap_free((void *)(uintptr_t)bytes.bytes);
}

JSValue key_value(Slice key) {
    if (is_ascii(key))
        return engine_new_ascii(js, key);
    return is_utf8(key) ? JS_NewStringLen(js, (const char *)key.bytes, key.length)
                        : JS_NewUint8ArrayCopy(js, key.bytes, key.length);
}

JSValue throw_mismatch(const char *what, Slice name) {
    Buffer text = {0};
    buffer_append_text(&text, what);
    buffer_append(&text, name);
    buffer_append_text(&text, " does not match its schema: ");
    if (take_mismatch(&text))
        JS_ThrowTypeError(js, "%.*s", (int)text.length, (const char *)text.bytes);
    return JS_EXCEPTION;
}

static JSValue string_of(Buffer *buffer) {
    JSValue string = JS_NewStringLen(js, (const char *)buffer->bytes, buffer->length);
    buffer_free(buffer);
    return string;
}

BINDING(define) {
    return schema_define((Kind)JS_VALUE_GET_INT(arguments[0]), arguments[1], arguments[2], arguments[3]);
}

BINDING(serve) {
    call.dispatcher = JS_DupValue(js, arguments[0]);
    return JS_UNDEFINED;
}

BINDING(input) {
    JSValue value = decode(schema_of(arguments[0]), call.input, call.is_conversion ? &call.converted : NULL);
    // A conversion does not preserve undeclared fields.
    call.converted.schema = NULL;
    Buffer text = {0};
    if (!JS_IsException(value) || !take_mismatch(&text))
        return value;
    JSValue problem = string_of(&text);
    return JS_Call(js, arguments[1], JS_UNDEFINED, 1, &problem);
}

BINDING(output) {
    if (JS_IsPromise(arguments[1]))
        return JS_ThrowTypeError(js, "the handler returned a promise, but handlers must be synchronous");
    call.output.length = 1;
    bool is_written = encode(schema_of(arguments[0]), arguments[1], &call.converted, &call.output);
    return is_written ? JS_UNDEFINED : throw_mismatch("the handler's result", (Slice){0});
}

BINDING(parse) {
    Slice text;
    if (!borrow_bytes(arguments[1], &text))
        return JS_EXCEPTION;
    JSValue value = decode(schema_of(arguments[0]), text, NULL);
    release_bytes(arguments[1], text);
    return JS_IsException(value) ? throw_mismatch("the JSON", (Slice){0}) : value;
}

BINDING(stringify) {
    Buffer text = {0};
    bool is_written = encode(schema_of(arguments[0]), arguments[1], NULL, &text);
    return is_written ? string_of(&text) : throw_mismatch("the value", (Slice){0});
}

BINDING(to_utf8) {
    Slice text;
    if (!borrow_bytes(arguments[0], &text))
        return JS_EXCEPTION;
    JSValue bytes = JS_NewUint8ArrayCopy(js, text.bytes, text.length);
    release_bytes(arguments[0], text);
    return bytes;
}

BINDING(from_utf8) {
    Slice bytes;
    if (!borrow_bytes(arguments[0], &bytes))
        return JS_EXCEPTION;
    JSValue text = JS_UNDEFINED;
    if (is_utf8(bytes)) {
        text = JS_NewStringLen(js, (const char *)bytes.bytes, bytes.length);
    } else if (!JS_ToBool(js, arguments[1])) {
        Buffer replaced = {0};
        buffer_append_lossy(&replaced, bytes);
        text = string_of(&replaced);
    }
    release_bytes(arguments[0], bytes);
    return text;
}

BINDING(compare_text) {
    Slice one, other;
    if (!(one.bytes = (const uint8_t *)JS_ToCStringLen(js, &one.length, arguments[0])) ||
        !(other.bytes = (const uint8_t *)JS_ToCStringLen(js, &other.length, arguments[1])))
        return JS_EXCEPTION;
    int order;
    bool is_supported = collate(one, other, (unsigned)JS_VALUE_GET_INT(arguments[2]), &order);
    JS_FreeCString(js, (const char *)one.bytes);
    JS_FreeCString(js, (const char *)other.bytes);
    return is_supported ? JS_NewInt32(js, order) : JS_UNDEFINED;
}

BINDING(write_log) {
    Slice line;
    if (!borrow_bytes(arguments[0], &line))
        return JS_EXCEPTION;
    log_line(line);
    release_bytes(arguments[0], line);
    return JS_UNDEFINED;
}

BINDING(map_stack) {
    const char *stack = JS_ToCString(js, arguments[0]);
    if (!stack)
        return JS_EXCEPTION;
    Buffer mapped = {0};
    append_mapped_stack(&mapped, stack);
    JS_FreeCString(js, stack);
    return string_of(&mapped);
}

BINDING(entry_index) {
    require_call("the log index");
    return JS_NewBigUint64(js, host_index());
}

BINDING(random_bits) {
    require_call("random numbers");
    return JS_NewBigUint64(js, host_random());
}

BINDING(random_fraction) {
    require_call("random numbers");
    return JS_NewFloat64(js, (double)(host_random() >> 11) * 0x1p-53);
}

BINDING(entry_time) {
    require_call("the current time");
    return JS_NewInt64(js, (int64_t)host_time());
}

void add_bindings(JSValueConst native) {
    bind(native, "define", define, 4);
    bind(native, "serve", serve, 1);
    bind(native, "input", input, 2);
    bind(native, "output", output, 2);
    bind(native, "parse", parse, 2);
    bind(native, "stringify", stringify, 2);
    bind(native, "toUtf8", to_utf8, 1);
    bind(native, "fromUtf8", from_utf8, 2);
    bind(native, "collate", compare_text, 3);
    bind(native, "log", write_log, 1);
    bind(native, "mapStack", map_stack, 1);
    bind(native, "index", entry_index, 0);
    bind(native, "randomBits", random_bits, 0);
    bind(native, "random", random_fraction, 0);
    bind(native, "time", entry_time, 0);
}
