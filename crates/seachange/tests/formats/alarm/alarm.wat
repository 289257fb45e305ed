;; An application for the fixtures, because no example application sets timers. Command `set` stores its payload as a
;; timer, and command `ring` stores its payload in table `rung`. In both cases the key is the payload version, as a digit.
(module
  (import "app_1" "put" (func $put (param i32 i32 i32 i32 i32 i32)))
  (memory (export "memory") 2)
  (data (i32.const 0) "/timers")
  (data (i32.const 8) "rung")

  (func (export "abi_version") (result i32) (i32.const 1))
  (func (export "buffer") (param i32) (result i32) (i32.const 1024))

  ;; Input: u16 length of the command's name, the name, u16 payload version, the payload.
  (func (export "apply") (param $input i32) (param $len i32) (result i64)
    (local $name_len i32) (local $is_set i32)
    (local.set $name_len (i32.load16_u (local.get $input)))
    (local.set $is_set (i32.eq (local.get $name_len) (i32.const 3)))
    (i32.store8 (i32.const 16)
      (i32.add (i32.const 48) (i32.load8_u offset=1026 (local.get $name_len))))
    (call $put
      (select (i32.const 0) (i32.const 8) (local.get $is_set))
      (select (i32.const 7) (i32.const 4) (local.get $is_set))
      (i32.const 16) (i32.const 1)
      (i32.add (local.get $name_len) (i32.const 1028))
      (i32.sub (local.get $len) (i32.add (local.get $name_len) (i32.const 4))))
    (call $empty_reply))

  ;; The zero byte at address 32.
  (func $empty_reply (result i64) (i64.const 0x2000000001))
  (func (export "query") (param i32 i32) (result i64) (call $empty_reply))
  (func (export "migrate") (param i32 i32) (result i64) (call $empty_reply)))
