//! Runs a test in simulated time.

use sim_world::{Host, Incarnation, Nanos, NodeClock, Rng, SECOND, SimDisk, SimNetwork, Trace, World};

/// The machine on which all nodes run.
pub const HOST: Host = Host(1);
/// The message of the only panic in a task that does not fail the test.
pub const INJECTED_PANIC: &str = "an injected panic";
const DEADLINE: Nanos = 1800 * SECOND;

/// Runs `test` with a simulated current environment. The variable `NODE_TEST_SEED` selects another schedule.
pub fn simulate(test: impl Future<Output = ()>) {
    simulate_hosts(async |_| test.await);
}

/// The network of a test that needs further machines.
pub struct Hosts {
    world: World,
    seed: u64,
    pub network: SimNetwork,
}

impl Hosts {
    /// Returns the environment of a process on another machine.
    pub fn start(&self, host: Host) -> environment::Environment {
        let rng = Rng::new(self.seed, "hosts").split(host.0.into());
        let disk = SimDisk::new(&self.world, rng.split(1));
        let clock = NodeClock::new(self.world.clone(), 0);
        Incarnation::start(&self.world, &self.network, host, &disk, clock, rng.split(2)).environment
    }
}

/// Like [`simulate`], with access to the network.
pub fn simulate_hosts(test: impl AsyncFnOnce(Hosts)) {
    let seed = std::env::var("NODE_TEST_SEED").map_or(1, |seed| seed.parse().expect("NODE_TEST_SEED is a number"));
    let world = World::new(seed, Trace::new(false));
    let network = SimNetwork::new(&world, Rng::new(seed, "network"));
    let disk = SimDisk::new(&world, Rng::new(seed, "disk"));
    let clock = NodeClock::new(world.clone(), 0);
    let process = Incarnation::start(&world, &network, HOST, &disk, clock, Rng::new(seed, "process"));
    let hosts = Hosts {
        world: world.clone(),
        seed,
        network,
    };
    let outcome = world.block_on(&process.environment, DEADLINE, test(hosts));
    let mut panics = world.take_panics();
    panics.retain(|panic| !panic.contains(INJECTED_PANIC));
    world.clear();
    assert!(panics.is_empty(), "tasks panicked: {panics:?}");
    outcome.expect("the test ends before its deadline");
}
