// The functions that the SDK calls. src/native.ts declares their parameters.
#pragma once
#include "schema.h"

// The state of the current call.
extern struct Call {
    // The payload, or the document to convert.
    Slice input;
    Buffer output;
    bool can_write, is_conversion;
    // The long decimals of the document to convert.
    UnknownFields converted;
    // The object that the SDK has passed to `serve`.
    JSValue dispatcher;
} call;

// Traps unless a command or query is running. `what` names the thing that other code cannot use.
void require_call(const char *what);

// Gets the bytes of a string or a Uint8Array. Returns false if it has thrown an exception.
bool borrow_bytes(JSValueConst value, Slice *bytes);
void release_bytes(JSValueConst value, Slice bytes);

// Returns a key as a string if it is UTF-8, and otherwise as a Uint8Array.
JSValue key_value(Slice key);

// Turns a recorded mismatch into a TypeError about `what`, followed by `name`. Returns JS_EXCEPTION.
JSValue throw_mismatch(const char *what, Slice name);

void add_bindings(JSValueConst native);
void add_table_bindings(JSValueConst native);

#define BINDING(name) static JSValue name(JSContext *context, JSValueConst self, int count, JSValueConst *arguments)

// QuickJS pads the arguments with `undefined` up to `parameters`.
static inline void bind(JSValueConst object, const char *name, JSCFunction *function, int parameters) {
    JS_SetPropertyStr(js, object, name, JS_NewCFunction(js, function, name, parameters));
}
