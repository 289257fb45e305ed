//! Prefetching of cold rows, with real threads.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use machine::{Manifest, Outcome, Request, Row, TableId};
use store::state::{Backend, Error, View, Write};

use crate::collection::install;
use crate::world::{World, manifest, stop};

const COUNTER: &[u8] = include_bytes!("../../../../apps/counter-wat/counter.wasm");
const COMMANDS: usize = 200;

#[derive(Default)]
struct Reads {
    running: AtomicUsize,
    running_max: AtomicUsize,
}

/// A backend on which reading a counter takes a millisecond.
struct SlowDisk(Arc<dyn Backend>, Arc<Reads>);

impl Backend for SlowDisk {
    #[expect(clippy::disallowed_methods, reason = "a disk read blocks its thread")]
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Row>, Error> {
        if key.starts_with(b"key-") {
            let running = self.1.running.fetch_add(1, Ordering::Relaxed) + 1;
            self.1.running_max.fetch_max(running, Ordering::Relaxed);
            std::thread::sleep(Duration::from_millis(1));
            self.1.running.fetch_sub(1, Ordering::Relaxed);
        }
        self.0.get(table, key)
    }

    fn scan(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), Error> {
        self.0.scan(table, start, end, reverse, visit)
    }

    fn write(&self, batch: Vec<Write>) -> Result<(), Error> {
        self.0.write(batch)
    }

    fn approximate_rows(&self) -> u64 {
        self.0.approximate_rows()
    }

    fn view(&self) -> Arc<dyn View> {
        self.0.view()
    }

    fn check_files(&self) -> Result<(), Error> {
        self.0.check_files()
    }
}

fn counter() -> Manifest {
    let mut counter = manifest(1);
    counter.application = "counter".into();
    counter.commands[0].name = "count".into();
    counter.tables[0].name = "counters".into();
    counter.streams.push("counter.counted".into());
    counter
}

#[tokio::test(flavor = "multi_thread")]
async fn cold_rows_are_read_concurrently() {
    let mut world = World::real().await;
    let reads = Arc::<Reads>::default();
    let counted = reads.clone();
    world.wrap_backend = Arc::new(move |backend| Arc::new(SlowDisk(backend, counted.clone())));
    let node = world.start("a", &[], None).await;
    install(&world, &[&node], counter(), COUNTER).await;
    for batch in 0..5 {
        // Each key is counted twice in a row, so a prefetch races with the write of its row.
        let request = |number: usize| Request {
            caller: None,
            request_key: None,
            idempotency_key: None,
            application: "counter".into(),
            command: "count".into(),
            version: 1,
            payload: format!("\"key-{batch}-{}\"", number / 2).into(),
        };
        let replies = node.cluster.submit_in_order((0..COMMANDS).map(request).collect());
        for (number, reply) in replies.into_iter().enumerate() {
            let expected = Outcome::Applied((number % 2 + 1).to_string().into());
            assert_eq!(reply.await.unwrap().outcome, expected);
        }
    }
    assert!(reads.running_max.load(Ordering::Relaxed) > 1);
    assert_eq!(node.cluster.streams()["counter.counted"].end.0, 5 * COMMANDS as u64);
    stop(node).await;
}
