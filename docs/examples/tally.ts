// Counts by name: the payload of `count` and of the query `value` is a JSON string, such as "clicks".
// @ts-ignore: decorator
@external("app_1", "get")
declare function get(table: usize, tableLen: u32, key: usize, keyLen: u32, out: usize, capacity: u32): i64;
@external("app_1", "put")
declare function put(table: usize, tableLen: u32, key: usize, keyLen: u32, document: usize, len: u32): void;
@external("app_1", "emit")
declare function emit(stream: usize, streamLen: u32, key: usize, keyLen: u32, value: usize, len: u32): void;

const COUNTERS = String.UTF8.encode("counters");
const COUNTED = String.UTF8.encode("tally.counted");
const DOCUMENT = new ArrayBuffer(20);
let input: usize = 0;
let room: u32 = 0;

export function abi_version(): i32 { return 1; }

export function buffer(length: u32): usize {
  if (length > room) { input = heap.alloc(length); room = length; }
  return input;
}

// `status` is 0 for success and 1 for a refusal.
function answer(status: string, text: string): u64 {
  const bytes = String.UTF8.encode(status + text);
  return (changetype<usize>(bytes) as u64) << 32 | bytes.byteLength;
}
const DONE = "\0", REFUSED = "\x01";

// Returns the count for the name in a payload, or -1 if the payload is not a name.
function read(key: usize, len: u32): i64 {
  const found = get(changetype<usize>(COUNTERS), 8, key, len, changetype<usize>(DOCUMENT), 20);
  return found < 0 ? 0 : I64.parseInt(String.UTF8.decodeUnsafe(changetype<usize>(DOCUMENT), found as usize));
}

function isName(at: usize, end: usize): bool {
  return end > at + 2 && load<u8>(at) == 0x22;
}

export function apply(at: usize, length: u32): u64 {
  const payload = at + 4 + load<u16>(at);          // u16 length, the command's name, u16 version
  const end = at + length;
  if (!isName(payload, end)) return answer(REFUSED, '{"reason":"send a name in quotes"}');
  const key = payload + 1, keyLen = (end - payload - 2) as u32;
  const value = (read(key, keyLen) + 1).toString();
  const document = String.UTF8.encode(value);
  put(changetype<usize>(COUNTERS), 8, key, keyLen, changetype<usize>(document), document.byteLength);
  emit(changetype<usize>(COUNTED), 13, key, keyLen, changetype<usize>(document), document.byteLength);
  return answer(DONE, value);
}

export function query(at: usize, length: u32): u64 {
  const payload = at + 2 + load<u16>(at);          // u16 length, the query's name
  const end = at + length;
  if (!isName(payload, end)) return answer(REFUSED, '{"reason":"send a name in quotes"}');
  return answer(DONE, read(payload + 1, (end - payload - 2) as u32).toString());
}

export function migrate(at: usize, length: u32): u64 {
  return answer(REFUSED, '{"reason":"there is one shape"}');
}
