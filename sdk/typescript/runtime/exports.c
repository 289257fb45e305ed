// The module's exports: those of the ABI, and those with which src/build/snapshot.ts initializes the heap.
#include <stdlib.h>

#include "abi.h"
#include "bindings.h"
#include "engine.h"
#include "heap.h"
#include "reader.h"

// A call collects reference cycles only after it has allocated this much. Other garbage is freed immediately.
#define COLLECTION_BYTES ((size_t)8 << 20)

JSContext *js;

// The number of rejected promises that have no handler, and the reason of the first.
static int unhandled_rejections;
static JSValue first_rejection;

// The dispatcher's functions.
static JSValue apply_function, query_function, migrate_function;

static void *js_calloc_hook(void *opaque, size_t count, size_t size) {
    return calloc(count, size);
}

static void *js_malloc_hook(void *opaque, size_t size) {
    return heap_allocate(size);
}

static void js_free_hook(void *opaque, void *block) {
    heap_free(block);
}

static void *js_realloc_hook(void *opaque, void *block, size_t size) {
    return heap_resize(block, size);
}

static void track_rejection(JSContext *context, JSValueConst promise, JSValueConst reason, bool is_handled, void *opaque) {
    if (!is_handled && unhandled_rejections == 0)
        first_rejection = JS_DupValue(js, reason);
    unhandled_rejections += is_handled ? -1 : 1;
}

static JSValue checked(JSValue value) {
    if (JS_IsException(value))
        trap_with(JS_GetException(js), engine_take_stack(js));
    return value;
}

static void start_interpreter(void) {
    static const JSMallocFunctions hooks = {js_calloc_hook, js_malloc_hook, js_free_hook, js_realloc_hook, heap_size_of};
    JSRuntime *runtime = JS_NewRuntime2(&hooks, NULL);
    // QuickJS would throw an exception that the application can catch. The host's depth limit traps instead.
    JS_SetMaxStackSize(runtime, 0);
    JS_SetHostPromiseRejectionTracker(runtime, track_rejection, NULL);
    // This is the standard context without `performance`, which measures real time.
    js = JS_NewContextRaw(runtime);
    if (JS_AddIntrinsicBaseObjects(js) || JS_AddIntrinsicDate(js) || JS_AddIntrinsicEval(js) ||
        JS_AddIntrinsicRegExp(js) || JS_AddIntrinsicJSON(js) || JS_AddIntrinsicProxy(js) || JS_AddIntrinsicMapSet(js) ||
        JS_AddIntrinsicTypedArrays(js) || JS_AddIntrinsicPromise(js) || JS_AddIntrinsicWeakRef(js) ||
        JS_AddIntrinsicAToB(js))
        abort();
}

// Returns a location in the format of the ABI.
static uint64_t locate(const uint8_t *bytes, size_t length) {
    return (uint64_t)(uintptr_t)bytes << 32 | length;
}

EXPORT("build_stage") void *build_stage(size_t length) {
    return heap_stage(length);
}

// Compiles a bundle, which must be followed by a zero byte. The build does this in an instance of its own, so that the
// parser's garbage and the source text are not part of the snapshot.
EXPORT("build_compile") uint64_t build_compile(const char *bundle, size_t length, const SourceMap *map) {
    source_map = map;
    start_interpreter();
    int flags = JS_EVAL_TYPE_GLOBAL | JS_EVAL_FLAG_STRICT | JS_EVAL_FLAG_COMPILE_ONLY;
    JSValue script = checked(JS_Eval(js, bundle, length, "bundle.js", flags));
    uint8_t *bytecode = JS_WriteObject(js, &length, script, JS_WRITE_OBJ_BYTECODE | JS_WRITE_OBJ_STRIP_SOURCE);
    checked(bytecode ? JS_UNDEFINED : JS_EXCEPTION);
    return locate(bytecode, length);
}

// Runs the top level of the application's modules.
EXPORT("build_evaluate") void build_evaluate(const uint8_t *bytecode, size_t length, const SourceMap *map) {
    source_map = map;
    start_interpreter();
    JSValue global = JS_GetGlobalObject(js), native = JS_NewObject(js);
    bigint_function = JS_GetPropertyStr(js, global, "BigInt");
    add_bindings(native);
    add_table_bindings(native);
    JS_SetPropertyStr(js, global, "seachangeRuntime", native);
    JSValue script = checked(JS_ReadObject(js, bytecode, length, JS_READ_OBJ_BYTECODE));
    JS_FreeValue(js, checked(JS_EvalFunction(js, script)));
    JSContext *context;
    while (JS_IsJobPending(JS_GetRuntime(js)))
        checked(JS_ExecutePendingJob(JS_GetRuntime(js), &context) < 0 ? JS_EXCEPTION : JS_UNDEFINED);
    if (unhandled_rejections > 0)
        trap_with(first_rejection, JS_UNDEFINED);
    apply_function = JS_GetPropertyStr(js, call.dispatcher, "apply");
    query_function = JS_GetPropertyStr(js, call.dispatcher, "query");
    migrate_function = JS_GetPropertyStr(js, call.dispatcher, "migrate");
}

// Takes the snapshot, and returns the end of the initialized memory.
EXPORT("build_seal") uint8_t *build_seal(uint8_t *variables, size_t source_map_bytes) {
    JSRuntime *runtime = JS_GetRuntime(js);
    JS_RunGC(runtime);
    JSMemoryUsage usage;
    JS_ComputeMemoryUsage(runtime, &usage);
    JS_SetGCThreshold(runtime, (size_t)usage.malloc_size + COLLECTION_BYTES);
    JS_FreeValue(js, engine_take_stack(js));
    log_clear();
    return heap_seal(variables, (const void **)&source_map, source_map_bytes);
}

EXPORT("build_snapshot_bytes") size_t build_snapshot_bytes(void) {
    return heap_snapshot_bytes();
}

// Calls one of the dispatcher's functions, and returns the location of the output.
static uint64_t dispatch(JSValueConst function, int count, JSValueConst *arguments) {
    buffer_push(&call.output, 0);
    if (JS_IsException(JS_Call(js, function, JS_UNDEFINED, count, arguments))) {
        JSValue stack = engine_take_stack(js), exception = JS_GetException(js);
        JSValue refuse = JS_GetPropertyStr(js, call.dispatcher, "refuse");
        if (!JS_ToBool(js, checked(JS_Call(js, refuse, JS_UNDEFINED, 1, &exception))))
            trap_with(exception, stack);
        call.output.bytes[0] = 1;
    }
    if (unhandled_rejections > 0)
        trap_with(first_rejection, JS_UNDEFINED);
    if (JS_IsJobPending(JS_GetRuntime(js)))
        trap("the handler started asynchronous work, which would never run: remove `await` and `then`");
    return locate(call.output.bytes, call.output.length);
}

// Returns the declarations of the application, as a reply.
EXPORT("build_describe") uint64_t build_describe(void) {
    return dispatch(JS_GetPropertyStr(js, call.dispatcher, "describe"), 0, NULL);
}

EXPORT("abi_version") int abi_version(void) {
    return 1;
}

// The presence of this export selects the host's keyed generator. It is never called.
EXPORT("seachange_keyed_random") void keyed_random(void) {}

// The host calls this function after it has interrupted a call at the limit of its fuel or depth.
EXPORT("seachange_trap_position") void trap_position(void) {
    engine_prepare_stack(js);
    trap_here("");
}

// The host calls this function first in every call.
EXPORT("buffer") void *buffer(size_t length) {
    heap_restore();
    return heap_allocate(length);
}

// These functions remove an item from the start of the input.
static Slice take_bytes(size_t length) {
    Slice taken = {call.input.bytes, length};
    call.input = (Slice){taken.bytes + length, call.input.length - length};
    return taken;
}

static uint16_t take_u16(void) {
    const uint8_t *bytes = take_bytes(2).bytes;
    return (uint16_t)(bytes[0] | bytes[1] << 8);
}

static JSValue take_name(void) {
    Slice name = take_bytes(take_u16());
    return JS_NewStringLen(js, (const char *)name.bytes, name.length);
}

EXPORT("apply") uint64_t apply(const uint8_t *input, size_t length) {
    call.input = (Slice){input, length};
    call.can_write = true;
    JSValue name = take_name();
    JSValue arguments[] = {name, JS_NewInt32(js, take_u16())};
    return dispatch(apply_function, 2, arguments);
}

EXPORT("query") uint64_t query(const uint8_t *input, size_t length) {
    call.input = (Slice){input, length};
    JSValue name = take_name();
    return dispatch(query_function, 1, &name);
}

EXPORT("migrate") uint64_t migrate(const uint8_t *input, size_t length) {
    call.input = (Slice){input, length};
    call.is_conversion = true;
    JSValue table = take_name();
    JSValue from = JS_NewInt32(js, take_u16());
    JSValue to = JS_NewInt32(js, take_u16());
    size_t key_length;
    memcpy(&key_length, take_bytes(4).bytes, 4);
    JSValue arguments[] = {table, from, to, key_value(take_bytes(key_length))};
    return dispatch(migrate_function, 4, arguments);
}
