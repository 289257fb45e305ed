//! Makes compilation take simulated time, so that a restarted node can win an election while it is still parked,
//! waiting for a module to compile.

use std::sync::Arc;
use std::time::Duration;

use environment::{BoxFuture, Environment, Tasks};

/// The name of the worker on which a node compiles a module.
const COMPILE_TASK: &str = "compile";

struct SlowCompiler {
    inner: Environment,
    delay: Duration,
}

impl Tasks for SlowCompiler {
    fn spawn(&self, name: &'static str, future: BoxFuture<'static, ()>) {
        self.inner.tasks.spawn(name, future);
    }

    fn spawn_worker(&self, name: &'static str, future: BoxFuture<'static, ()>) {
        if name != COMPILE_TASK {
            return self.inner.tasks.spawn_worker(name, future);
        }
        let (environment, delay) = (self.inner.clone(), self.delay);
        self.inner.spawn_worker(name, async move {
            environment.sleep(delay).await;
            future.await;
        });
    }
}

/// Returns an environment in which compiling a module takes `delay`.
#[must_use]
pub fn with_compile_time(environment: &Environment, delay: Duration) -> Environment {
    let inner = environment.clone();
    if delay.is_zero() {
        return inner;
    }
    Environment {
        tasks: Arc::new(SlowCompiler { inner, delay }),
        ..environment.clone()
    }
}
