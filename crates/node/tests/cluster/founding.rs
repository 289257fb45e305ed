//! The founding check, and join addresses that resolve to several nodes.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use environment::channel::mpsc;
use environment::{BoxFuture, Listener, Network, Stream, timeout};
use futures::FutureExt;
use futures::future::join;
use machine::NodeId;
use node::{FoundingRefusal, StartError};
use store::format::IDENTITY_FILE;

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

#[tokio::test(flavor = "multi_thread")]
async fn shared_name_never_founds_but_joins() {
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
        config.report_wait = Some(Arc::new(move |reason| drop(reported.send(reason.to_owned()))));
    });
    let add_addresses = async {
        assert!(reasons.recv().await.unwrap().contains("no address"));
        sockets.lock().unwrap().push(own.lock().unwrap().parse().unwrap());
        assert!(reasons.recv().await.unwrap().contains("only founder"));
        assert!(!world.data("b").join(IDENTITY_FILE).exists());
        sockets.lock().unwrap().push(a.peer.parse().unwrap());
    };
    let starting = join(world.start("b", &[1], Some("all.invalid:1")), add_addresses);
    let (b, ()) = timeout(&world.environment, WAIT_TIMEOUT, starting).await.unwrap();
    assert_eq!(b.cluster.status().node, NodeId(2));
    stop(b).await;
    stop(a).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn founding_check_delays_or_refuses() {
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
        config.report_wait = Some(Arc::new(move |reason| reported.lock().unwrap().push(reason.to_owned())));
    });
    let error = world.try_start("a", &[1], None).await.err();
    assert!(
        matches!(&error, Some(StartError::FoundingRefused(text)) if text == "no"),
        "{error:?}"
    );
    assert_eq!(*reasons.lock().unwrap(), ["wait"]);
    assert!(!world.data("a").join(IDENTITY_FILE).exists());
    // The second start has data, and runs no check.
    for _ in 0..2 {
        stop(world.start("a", &[1], None).await).await;
    }
}
