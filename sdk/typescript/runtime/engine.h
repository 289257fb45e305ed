// The operations that need the internals of QuickJS.
#pragma once
#include "quickjs.h"

// Returns a plain object with the same properties as `model`, and takes ownership of one value for each of them. The
// model must be an unmodified plain object. This is several times faster than adding the properties one by one.
JSValue engine_object_like(JSContext *js, JSValueConst model, JSValue *values);

// Returns the stack at which the uncaught exception was thrown, even if the exception is not an Error.
JSValue engine_take_stack(JSContext *js);

// Allows a stack trace to be taken after the host has interrupted a call.
void engine_prepare_stack(JSContext *js);
