// The operations that need the internals of QuickJS.
#pragma once
#include "buffer.h"
#include "quickjs.h"

// Returns a plain object with the same properties as `model`, and takes ownership of one value for each of them. The
// model must be an unmodified plain object. This is several times faster than adding the properties one by one.
JSValue engine_object_like(JSContext *js, JSValueConst model, JSValue *values);

// The names and the order of an object's properties.
typedef struct JSShape JSShape;

// Replaces `*shape`, which can be null, with the current shape of a model. The model can then be modified or released.
void engine_retain_shape(JSContext *js, JSValueConst model, JSShape **shape);
// Does the same as `engine_object_like`, with a retained shape.
JSValue engine_object_with_shape(JSContext *js, JSShape *shape, JSValue *values);

// Gets the UTF-8 of a string that is stored with one byte per character, and so has no surrogates. Returns false for
// any other value. The caller releases the text with JS_FreeCString.
bool engine_borrow_latin1(JSContext *js, JSValueConst value, Slice *text);

// Returns a string, without scanning the text as JS_NewStringLen does. The text must be ASCII.
JSValue engine_new_ascii(JSContext *js, Slice text);

// Returns the stack at which the uncaught exception was thrown, even if the exception is not an Error.
JSValue engine_take_stack(JSContext *js);

// Allows a stack trace to be taken after the host has interrupted a call.
void engine_prepare_stack(JSContext *js);
