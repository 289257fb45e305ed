// Counts by name: the payload of `count` and of the query `value` is a JSON string, such as "clicks".
typedef unsigned char u8;
typedef unsigned int u32;
typedef unsigned long long u64;
#define HOST(name) __attribute__((import_module("app_1"), import_name(name)))
#define EXPORT(name) __attribute__((export_name(name)))

HOST("get") long long get(const char *table, u32 table_len, const u8 *key, u32 key_len, u8 *out, u32 capacity);
HOST("put") void put(const char *table, u32 table_len, const u8 *key, u32 key_len, const u8 *document, u32 len);
HOST("emit") void emit(const char *stream, u32 stream_len, const u8 *key, u32 key_len, const u8 *value, u32 len);

static u8 input[(1 << 20) + 4096]; // the largest payload or document, and the names before it
static u8 output[32];              // a status byte, then the digits of a number

EXPORT("abi_version") int abi_version(void) { return 1; }
EXPORT("buffer") u8 *buffer(u32 len) { return len <= sizeof input ? input : (__builtin_trap(), input); }

static u64 answer(const u8 *at, u32 len) { return (u64)(u32)at << 32 | len; }
static u64 refuse(void) {
    static const u8 reason[] = "\1{\"reason\":\"send a name in quotes\"}";
    return answer(reason, sizeof reason - 1);
}

// Reads the count for the payload's name and adds `by` to it. Writes the new digits to `output`, from offset 1.
static u32 add(const u8 *key, u32 key_len, u64 by) {
    u8 digits[20];
    long long len = get("counters", 8, key, key_len, digits, sizeof digits);
    u64 value = 0;
    for (int i = 0; i < len; i++) value = value * 10 + (digits[i] - '0');
    value += by;
    u32 from = sizeof digits;
    do digits[--from] = '0' + value % 10; while (value /= 10);
    for (u32 i = from; i < sizeof digits; i++) output[1 + i - from] = digits[i];
    return sizeof digits - from;
}

EXPORT("apply") u64 apply(const u8 *in, u32 len) {
    u32 head = 4 + (in[0] | in[1] << 8); // u16 length, the command's name, u16 version
    const u8 *key = in + head + 1;
    u32 key_len = len - head - 2;
    if (len < head + 3 || key[-1] != '"') return refuse();
    u32 digits = add(key, key_len, 1);
    put("counters", 8, key, key_len, output + 1, digits);
    emit("tally.counted", 13, key, key_len, output + 1, digits);
    return answer(output, 1 + digits);
}

EXPORT("query") u64 query(const u8 *in, u32 len) {
    u32 head = 2 + (in[0] | in[1] << 8); // u16 length, the query's name
    if (len < head + 3 || in[head] != '"') return refuse();
    return answer(output, 1 + add(in + head + 1, len - head - 2, 0));
}

EXPORT("migrate") u64 migrate(const u8 *in, u32 len) { return refuse(); } // there is one shape
