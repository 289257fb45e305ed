;; An application for the fixtures, because no example application reads its caller. Command `identify` replies with the
;; caller. The reply to an anonymous client is empty.
(module
  (import "app_1" "get" (func $get (param i32 i32 i32 i32 i32 i32) (result i64)))
  (memory (export "memory") 2)
  (data (i32.const 512) "/caller")

  (func (export "abi_version") (result i32) (i32.const 1))
  (func (export "buffer") (param i32) (result i32) (i32.const 1024))

  ;; Output: the zero byte at address 0, followed by the caller.
  (func (export "apply") (param i32 i32) (result i64)
    (local $len i64)
    (local.set $len (call $get (i32.const 512) (i32.const 7) (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 511)))
    (select (i64.const 1) (i64.add (local.get $len) (i64.const 1)) (i64.lt_s (local.get $len) (i64.const 0))))

  (func (export "query") (param i32 i32) (result i64) (i64.const 1))
  (func (export "migrate") (param i32 i32) (result i64) (i64.const 1)))
