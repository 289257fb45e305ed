// Compiles the unmodified QuickJS interpreter together with the functions of engine.h.
#include "quickjs.c"

#include "engine.h"

JSValue engine_object_with_shape(JSContext *js, JSShape *shape, JSValue *values) {
    _Static_assert(sizeof(JSProperty) == sizeof(JSValue), "a data property is a value");
    // Only a hashed shape is copied before it is modified, so only such a shape can be shared.
    if (!shape->is_hashed)
        abort();
    return JS_NewObjectFromShape(js, js_dup_shape(shape), JS_CLASS_OBJECT, (JSProperty *)values);
}

JSValue engine_object_like(JSContext *js, JSValueConst model, JSValue *values) {
    return engine_object_with_shape(js, JS_VALUE_GET_OBJ(model)->shape, values);
}

void engine_retain_shape(JSContext *js, JSValueConst model, JSShape **shape) {
    JSShape *previous = *shape;
    *shape = js_dup_shape(JS_VALUE_GET_OBJ(model)->shape);
    js_free_shape_null(js->rt, previous);
}

bool engine_borrow_latin1(JSContext *js, JSValueConst value, Slice *text) {
    if (JS_VALUE_GET_TAG(value) != JS_TAG_STRING)
        return false;
    JSString *string = JS_VALUE_GET_STRING(value);
    if (string->is_wide_char)
        return false;
    *text = (Slice){str8(string), string->len};
    // JS_FreeCString expects the characters directly after the header, where only a normal string has them.
    if (string->kind == JS_STRING_KIND_NORMAL && is_ascii(*text))
        JS_REF_COUNT(string)++;
    else
        text->bytes = (const uint8_t *)JS_ToCStringLen(js, &text->length, value);
    return text->bytes;
}

JSValue engine_new_ascii(JSContext *js, Slice text) {
    return text.length == 0 ? js_empty_string(js->rt) : js_new_string8_len(js, (const char *)text.bytes, text.length);
}

JSValue engine_take_stack(JSContext *js) {
    JSValue stack = js->error_back_trace;
    js->error_back_trace = JS_UNDEFINED;
    return stack;
}

void engine_prepare_stack(JSContext *js) {
    // The interrupted operation may have left objects in a state that the collector cannot traverse.
    JS_SetGCThreshold(js->rt, SIZE_MAX);
    for (JSStackFrame *frame = js->rt->current_stack_frame; frame; frame = frame->prev_frame) {
        JSFunctionBytecode *code = JS_GetFunctionBytecode(frame->cur_func);
        // A function records its position only when it calls something.
        if (code && !frame->cur_pc)
            frame->cur_pc = code->byte_code_buf + 1;
    }
}
