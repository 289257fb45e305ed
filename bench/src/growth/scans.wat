;; The application of the scan and timer benchmarks. A payload starts with a key of 16 bytes. The commands are
;; distinguished by the lengths of their names.
(module
  (import "app_1" "put" (func $put (param i32 i32 i32 i32 i32 i32)))
  (import "app_1" "scan" (func $scan (param i32 i32 i32 i32 i32 i32 i32 i32 i32 i32) (result i64)))

  ;; The input is at 64 KiB, and the rows of a scan are at 128 KiB.
  (memory (export "memory") 16)
  (data (i32.const 16) "values")
  (data (i32.const 32) "/timers")

  (func (export "abi_version") (result i32) (i32.const 1))
  (func (export "buffer") (param i32) (result i32) (i32.const 0x10000))
  (func (export "query") (param i32 i32) (result i64) (unreachable))
  (func (export "migrate") (param i32 i32) (result i64) (unreachable))

  (func (export "apply") (param $input i32) (param $len i32) (result i64)
    (local $name_len i32) (local $key i32) (local $rest i32) (local $rest_len i32)
    (local.set $name_len (i32.load16_u (local.get $input)))
    (local.set $key (i32.add (i32.add (local.get $input) (local.get $name_len)) (i32.const 4)))
    (local.set $rest (i32.add (local.get $key) (i32.const 16)))
    (local.set $rest_len (i32.sub (i32.add (local.get $input) (local.get $len)) (local.get $rest)))
    ;; `put` stores the rest of the payload.
    (if (i32.eq (local.get $name_len) (i32.const 3))
      (then (call $put
        (i32.const 16) (i32.const 6) (local.get $key) (i32.const 16) (local.get $rest) (local.get $rest_len))))
    ;; `scan` reads ten rows, and traps if it finds none.
    (if (i32.eq (local.get $name_len) (i32.const 4))
      (then (if (i64.le_s
          (call $scan
            (i32.const 16) (i32.const 6) (local.get $key) (i32.const 16) (i32.const 0) (i32.const -1)
            (i32.const 10) (i32.const 0) (i32.const 0x20000) (i32.const 0xe0000))
          (i64.const 0))
        (then (unreachable)))))
    ;; `fired` stores a row. A timer's payload is JSON, so this key is in quotes.
    (if (i32.eq (local.get $name_len) (i32.const 5))
      (then (call $put
        (i32.const 16) (i32.const 6) (i32.add (local.get $key) (i32.const 1)) (i32.const 16)
        (local.get $key) (i32.const 18))))
    ;; `schedule` stores the rest of the payload as a timer.
    (if (i32.eq (local.get $name_len) (i32.const 8))
      (then (call $put
        (i32.const 32) (i32.const 7) (local.get $key) (i32.const 16) (local.get $rest) (local.get $rest_len))))
    ;; The zero byte at address 0 is an empty reply.
    (i64.const 1)))
