;; A minimal application that calls another system, for `seachange bench calls` and for tests.
;;
;; - `call` takes `["KEY",CALL]`, without whitespace around the key, and writes CALL to the table `/calls`.
;; - `record` takes the result of a call, and stores it in the table `results` under the call's key.
;; - `trap` takes the result of a call, and traps.
;;
;; A key ends at the first quotation mark. Clients choose the whole call, so do not install this application on a cluster
;; whose endpoint `receiver` is a real system.
(module
  (import "app_1" "put" (func $put (param i32 i32 i32 i32 i32 i32)))
  ;; Enough for the largest response as text.
  (memory (export "memory") 20)
  (data (i32.const 0) "/calls")
  (data (i32.const 8) "results")

  (func (export "abi_version") (result i32) (i32.const 1))
  (func (export "buffer") (param i32) (result i32) (i32.const 1024))

  ;; Returns the address of the first quotation mark from $at on.
  (func $quote (param $at i32) (result i32)
    (loop $next
      (if (i32.ne (i32.load8_u (local.get $at)) (i32.const 34))
        (then
          (local.set $at (i32.add (local.get $at) (i32.const 1)))
          (br $next))))
    (local.get $at))

  ;; Input: u16 length of the command's name, the name, u16 payload version, the payload.
  (func (export "apply") (param $input i32) (param $len i32) (result i64)
    (local $initial i32) (local $payload i32) (local $end i32) (local $key i32) (local $key_end i32)
    (local.set $initial (i32.load8_u offset=2 (local.get $input)))
    (local.set $payload (i32.add (i32.add (local.get $input) (i32.const 4)) (i32.load16_u (local.get $input))))
    (local.set $end (i32.add (local.get $input) (local.get $len)))
    (if (i32.eq (local.get $initial) (i32.const 116 (; t ;)))
      (then (unreachable)))
    (if (i32.eq (local.get $initial) (i32.const 99 (; c ;)))
      (then
        (local.set $key (i32.add (local.get $payload) (i32.const 2)))
        (local.set $key_end (call $quote (local.get $key)))
        (call $put (i32.const 0) (i32.const 6)
          (local.get $key) (i32.sub (local.get $key_end) (local.get $key))
          (i32.add (local.get $key_end) (i32.const 2))
          (i32.sub (i32.sub (local.get $end) (local.get $key_end)) (i32.const 3))))
      (else
        ;; The payload starts with {"key":".
        (local.set $key (i32.add (local.get $payload) (i32.const 8)))
        (call $put (i32.const 8) (i32.const 7)
          (local.get $key) (i32.sub (call $quote (local.get $key)) (local.get $key))
          (local.get $payload) (i32.sub (local.get $end) (local.get $payload)))))
    (call $empty_reply))

  ;; The zero byte at address 32.
  (func $empty_reply (result i64) (i64.const 0x2000000001))
  (func (export "query") (param i32 i32) (result i64) (call $empty_reply))
  (func (export "migrate") (param i32 i32) (result i64) (call $empty_reply)))
