// Compiles the unmodified QuickJS interpreter together with the functions of engine.h.
#include "quickjs.c"

#include "engine.h"

JSValue engine_object_like(JSContext *js, JSValueConst model, JSValue *values) {
    _Static_assert(sizeof(JSProperty) == sizeof(JSValue), "a data property is a value");
    JSShape *shape = JS_VALUE_GET_OBJ(model)->shape;
    // Only a hashed shape is copied before it is modified, so only such a shape can be shared.
    if (!shape->is_hashed)
        abort();
    return JS_NewObjectFromShape(js, js_dup_shape(shape), JS_CLASS_OBJECT, (JSProperty *)values);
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
