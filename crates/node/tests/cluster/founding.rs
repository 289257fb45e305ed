//! The founding check, and join addresses that resolve to several nodes.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex};

use environment::channel::mpsc;
use environment::{BoxFuture, Listener, Network, Stream, timeout};
use futures::FutureExt;
use futures::future::join;
use machine::{Level, NodeId};
use node::{FoundingRefusal, StartError};
use store::format::IDENTITY_FILE;

use crate::simulation::simulate;
use crate::world::{WAIT_TIMEOUT, World, stop};

/// A network in which every name resolves to the same sockets.
struct Names {
    inner: Arc<dyn Network>,
    sockets: Arc<Mutex<Vec<SocketAddr>>>,
}

impl Network for Names {
    fn bind<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        self.inner.bind(address)
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        match address.parse::<SocketAddr>() {
            Ok(_) => self.inner.connect(address),
            Err(_) => Box::pin(async { Err(io::ErrorKind::NotFound.into()) }),
        }
    }

    fn resolve<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        Box::pin(async { Ok(self.sockets.lock().unwrap().clone()) })
    }
}

#[test]
fn shared_name_never_founds_but_joins() {
    simulate(async {
        let mut world = World::new();
        let sockets = Arc::<Mutex<Vec<SocketAddr>>>::default();
        world.environment.network = Arc::new(Names {
            inner: world.environment.network.clone(),
            sockets: sockets.clone(),
        });
        let a = world.start("a", &[1], None).await;
        let (reported, mut reasons) = mpsc::unbounded_channel();
        let own = Arc::new(Mutex::new(String::new()));
        let address = own.clone();
        world.configure = Box::new(move |config| {
            config.peer_address.clone_into(&mut address.lock().unwrap());
            let reported = reported.clone();
            config.bootstrap = true;
            config.report_wait = Some(Arc::new(move |reason| drop(reported.send(reason.to_string()))));
        });
        let add_addresses = async {
            assert!(reasons.recv().await.unwrap().contains("no address"));
            sockets.lock().unwrap().push(own.lock().unwrap().parse().unwrap());
            assert!(reasons.recv().await.unwrap().contains("only founder"));
            assert!(!world.exists(&world.data("b").join(IDENTITY_FILE)));
            sockets.lock().unwrap().push(a.peer.parse().unwrap());
        };
        let starting = join(world.start("b", &[1], Some("all.invalid:1")), add_addresses);
        let (b, ()) = timeout(&world.environment, WAIT_TIMEOUT, starting).await.unwrap();
        assert_eq!(b.cluster.status().node, NodeId(2));
        stop(b).await;
        stop(a).await;
    });
}

#[test]
fn founding_check_delays_or_refuses() {
    simulate(async {
        let mut world = World::new();
        let (wait, refuse) = (
            FoundingRefusal::Wait("wait".into()),
            FoundingRefusal::Refuse("no".into()),
        );
        let results = Arc::new(Mutex::new(vec![Err(wait), Err(refuse), Ok(())].into_iter()));
        let reasons = Arc::new(Mutex::new(Vec::new()));
        let reported = reasons.clone();
        world.configure = Box::new(move |config| {
            let (results, reported) = (results.clone(), reported.clone());
            let check = move || std::future::ready(results.lock().unwrap().next().expect("no further check")).boxed();
            config.founding_check = Some(Arc::new(check));
            config.report_wait = Some(Arc::new(move |reason| {
                reported.lock().unwrap().push(reason.to_string())
            }));
        });
        let error = world.try_start("a", &[1], None).await.err();
        assert!(
            matches!(&error, Some(StartError::FoundingRefused(text)) if text == "no"),
            "{error:?}"
        );
        assert_eq!(*reasons.lock().unwrap(), ["wait"]);
        assert!(!world.exists(&world.data("a").join(IDENTITY_FILE)));
        // The second start has data, and runs no check.
        for _ in 0..2 {
            stop(world.start("a", &[1], None).await).await;
        }
    });
}

#[test]
fn rejections_count_only_after_a_pause() {
    simulate(async {
        let mut world = World::new();
        world.configure = Box::new(|config| config.level_max = Level(1));
        let a = world.start("a", &[1], None).await;
        world
            .until(&a, "the genesis entry", |status, _| status.level == Level(1))
            .await;
        stop(a).await;
        node::backup::begin_pause(&*world.environment.disk, &world.data("a")).unwrap();
        let a = world.start("a", &[1], None).await;
        let peer = a.peer.clone();
        // Level 1 has no learners, so that rejection's message does not mention the pause.
        let mut joining = pin!(join(world.try_start("b", &[1], Some(&peer)), async {
            let rejected = world.try_start("learner", &[1], Some(&peer)).await.err();
            (rejected, a.cluster.is_paused())
        }));
        assert!(timeout(&world.environment, WAIT_TIMEOUT, &mut joining).await.is_err());
        a.cluster.resume().await.unwrap();
        let (b, learner) = joining.await;
        assert!(matches!(learner, (Some(StartError::Join { .. }), false)), "{learner:?}");
        stop(b.unwrap()).await;
    });
}
