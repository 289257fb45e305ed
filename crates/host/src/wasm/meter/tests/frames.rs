//! Measures the native stack used per unit of depth, searching for the worst case with generated modules.

use wasmtime::{Engine, Instance, Module, OptLevel, RegallocAlgorithm, Store, Trap, Val};

use super::super::{BUDGET_GLOBAL, DEPTH_GLOBAL};
use super::{engine, metered, on_large_stack};
use crate::wasm::engine::STACK_BYTES_PER_UNIT;

/// The number of generated modules.
const MODULES: u64 = 300;
/// The native stack for each module, in bytes. Every run exhausts it.
const STACK: usize = 8 << 20;

#[test]
#[ignore = "slow"]
fn native_stack_has_double_worst_case_margin() {
    on_large_stack(|| {
        let engine = engine(OptLevel::Speed, RegallocAlgorithm::Backtracking, STACK);
        let measure = |text: &str| bytes_per_unit(&engine, &metered(text).expect("accepted"));
        // The worst known case: results are passed in memory, and each is stored in 16 bytes.
        let floats = "f64 ".repeat(128);
        let results = format!("(func $f0 (result {floats}) (call $f0))");
        let mut worst = (measure(&module(&results, "(call $f0)", 128)), 0);
        assert!(worst.0 > 2.0, "{worst:?}");
        for seed in 1..=MODULES {
            let bytes = measure(&Generated::module(seed));
            if bytes > worst.0 {
                worst = (bytes, seed);
            }
        }
        assert!(
            worst.0 * 2.0 <= STACK_BYTES_PER_UNIT as f64,
            "bytes per unit, seed: {worst:?}"
        );
    });
}

/// Returns a module whose `run` makes a call that returns `results` values.
fn module(functions: &str, call: &str, results: usize) -> String {
    format!(
        r#"(module (memory (export "memory") 1) (global $go (mut i32) (i32.const 0)) {functions}
        (func (export "run") {call} {}))"#,
        "drop ".repeat(results)
    )
}

/// Runs a module until it overflows the native stack, and returns the stack bytes used per depth unit.
fn bytes_per_unit(engine: &Engine, module: &[u8]) -> f64 {
    let module = Module::new(engine, module).expect("compiled");
    let mut store = Store::new(engine, ());
    let instance = Instance::new(&mut store, &module, &[]).expect("instantiated");
    let budget = instance.get_global(&mut store, BUDGET_GLOBAL).expect("exported");
    let depth = instance.get_global(&mut store, DEPTH_GLOBAL).expect("exported");
    budget.set(&mut store, Val::I64(i64::MAX)).expect("mutable i64");
    depth.set(&mut store, Val::I32(i32::MAX)).expect("mutable i32");
    let run = instance.get_func(&mut store, "run").expect("exported");
    let error = run.call(&mut store, &[], &mut []).expect_err("it recurses forever");
    assert_eq!(error.downcast_ref(), Some(&Trap::StackOverflow));
    STACK as f64 / f64::from(i32::MAX - depth.get(&mut store).unwrap_i32())
}

/// A generator of functions that recurse forever while keeping as many values live as possible. All values have one
/// type, so one call's results can be passed to the next without costing depth units.
struct Generated {
    rng: u64,
    /// The type of the values.
    ty: &'static str,
    /// The parameter and result counts of each function.
    functions: Vec<(u64, u64)>,
    /// The number of locals in the current function, including parameters.
    locals: u64,
    text: String,
}

impl Generated {
    fn module(seed: u64) -> String {
        let mut new = Generated {
            rng: seed.wrapping_mul(0x9e37_79b9_7f4a_7c15),
            ty: "",
            functions: Vec::new(),
            locals: 0,
            text: String::new(),
        };
        new.ty = ["f64", "f64", "f32", "i64", "i32"][new.below(5) as usize];
        new.functions = (0..1 + new.below(3)).map(|_| (new.arity(), new.arity())).collect();
        for function in 0..new.functions.len() {
            new.function(function);
        }
        let (params, results) = new.functions[0];
        let zeros = format!("({}.const 0) ", new.ty).repeat(params as usize);
        module(&new.text, &format!("{zeros} (call $f0)"), results as usize)
    }

    fn below(&mut self, limit: u64) -> u64 {
        self.rng ^= self.rng << 13;
        self.rng ^= self.rng >> 7;
        self.rng ^= self.rng << 17;
        (self.rng >> 11) % limit
    }

    /// Returns a random arity that is usually near zero or near the maximum.
    fn arity(&mut self) -> u64 {
        match self.below(4) {
            0 => self.below(3),
            1 => self.below(129),
            _ => 128 - self.below(2),
        }
    }

    fn put(&mut self, text: &str) {
        self.text.push_str(text);
        self.text.push(' ');
    }

    fn types(&self, count: u64) -> String {
        format!("{} ", self.ty).repeat(count as usize)
    }

    fn function(&mut self, function: usize) {
        let (params, results) = self.functions[function];
        let declared = if self.below(2) == 0 { 0 } else { self.below(200) };
        self.locals = params + declared;
        let head = format!(
            "(func $f{function} (param {}) (result {}) (local {})",
            self.types(params),
            self.types(results),
            self.types(declared)
        );
        self.put(&head);
        let steps_max = [1, 1, 3, 12][self.below(4) as usize];
        let steps = self.below(steps_max);
        let stack_height = self.steps(0, steps, 3);
        let stack_height = self.call(stack_height);
        self.settle(stack_height, results);
        self.put(")\n");
    }

    /// Emits `steps` random steps. `stack_height` is the operand stack height before them, and the return value is the height
    /// after them.
    fn steps(&mut self, mut stack_height: u64, steps: u64, nesting: u32) -> u64 {
        for _ in 0..steps {
            stack_height = match self.below(8) {
                0..=2 => self.call(stack_height),
                3 if nesting > 0 => self.nested(stack_height, nesting - 1),
                4 if self.locals > 0 => {
                    let count = self.below(self.locals);
                    (0..count.min(stack_height)).for_each(|local| self.put(&format!("local.set {local}")));
                    stack_height - count.min(stack_height)
                }
                5 if self.locals > 0 => {
                    let count = self.below(self.locals);
                    (0..count).for_each(|local| self.put(&format!("local.get {local}")));
                    stack_height + count
                }
                6 => {
                    let count = self.below(100);
                    (0..count).for_each(|at| self.put(&format!("({}.load (i32.const {}))", self.ty, 8 * at)));
                    stack_height + count
                }
                _ => stack_height,
            };
        }
        stack_height
    }

    fn call(&mut self, stack_height: u64) -> u64 {
        let callee = self.below(self.functions.len() as u64) as usize;
        let (params, results) = self.functions[callee];
        let stack_height = self.fill(stack_height, params);
        self.put(&format!("call $f{callee}"));
        stack_height - params + results
    }

    /// Emits a loop or block with random parameter and result counts.
    fn nested(&mut self, stack_height: u64, nesting: u32) -> u64 {
        let (taken, provided) = (self.arity().min(stack_height), self.arity());
        let is_loop = self.below(2) == 0;
        let kind = if is_loop { "loop" } else { "block" };
        self.put(&format!(
            "({kind} (param {}) (result {})",
            self.types(taken),
            self.types(provided)
        ));
        let steps = self.below(6);
        let inner = self.steps(taken, steps, nesting);
        if is_loop {
            let inner = self.fill(inner, taken);
            self.put("(br_if 0 (global.get $go))");
            self.settle(inner, provided);
        } else {
            self.settle(inner, provided);
            self.put("(br_if 0 (global.get $go))");
        }
        self.put(")");
        stack_height - taken + provided
    }

    /// Pushes values until the stack holds at least `wanted`.
    fn fill(&mut self, stack_height: u64, wanted: u64) -> u64 {
        for at in stack_height..wanted {
            self.put(&format!("({}.load (i32.const {}))", self.ty, 8 * at));
        }
        stack_height.max(wanted)
    }

    /// Adjusts the stack to exactly `wanted` values. Excess values are consumed rather than dropped, so that the
    /// compiler must keep them live.
    fn settle(&mut self, stack_height: u64, wanted: u64) {
        let mut stack_height = self.fill(stack_height, wanted);
        // A call consumes many values at once, and costs very few depth units.
        let sink = self
            .functions
            .iter()
            .position(|(params, results)| *params > results + 16);
        if let Some(sink) = sink {
            let (params, results) = self.functions[sink];
            while stack_height >= wanted + params - results && stack_height >= params {
                self.put(&format!("call $f{sink}"));
                stack_height = stack_height - params + results;
            }
        }
        for _ in wanted..stack_height {
            self.put(&format!("{}.add", self.ty));
        }
        if wanted == 0 && stack_height > 0 {
            // The last value has no second operand, so drop it.
            let add = self.text.rfind(&format!("{}.add", self.ty)).expect("just written");
            self.text.replace_range(add.., "drop ");
        }
    }
}
