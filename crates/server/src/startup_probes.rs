//! Responds to health checks on the client port until the node serves, so that a supervisor does not restart a node that
//! is merely waiting.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use client::wire::HealthCode;
use credentials::TlsReloader;
use edge::AuthOptions;
use environment::channel::{Notify, oneshot};
use environment::{BoxFuture, Environment, Listener, Stream, timeout};
use futures::{FutureExt, select_biased};
use node::Wait as Reason;
use parking_lot::Mutex;

/// Time for which connections stay in the backlog if the node reports no wait. The node serves them itself after a
/// normal start, so that its clients see no error.
const GRACE_PERIOD: Duration = Duration::from_secs(5);
/// Time limit for the requests in progress when the node takes over the port.
const DRAIN_LIMIT: Duration = Duration::from_millis(200);

/// The temporary owner of the client port. Dropping it closes the port.
pub(super) struct StartupProbes {
    listener: SharedListener,
    wait: Arc<Wait>,
    stop: oneshot::Sender<()>,
    stopped: oneshot::Receiver<()>,
}

#[derive(Default)]
struct Wait {
    reason: Mutex<Option<Reason>>,
    reported: Notify,
}

impl Wait {
    fn describe(&self) -> (HealthCode, String) {
        let reason = match &*self.reason.lock() {
            Some(Reason::Conflict(reason)) => return (HealthCode::HistoryConflict, reason.clone()),
            Some(Reason::Repair(reason)) => format!("the node is waiting to be repaired: {reason}"),
            Some(Reason::Cluster(reason)) => format!("the node is waiting to join or found a cluster: {reason}"),
            None => "the node is starting; its log shows what it is waiting for".to_owned(),
        };
        (HealthCode::MemberNotReady, reason)
    }
}

impl StartupProbes {
    /// Takes over `listener`. `is_strict` and `tls` are the transport rules of the node's client port.
    pub fn start(
        environment: &Environment,
        listener: Box<dyn Listener>,
        tls: Option<Arc<TlsReloader>>,
        is_strict: bool,
    ) -> StartupProbes {
        let (stop, stopping) = oneshot::channel();
        let (done, stopped) = oneshot::channel::<()>();
        let probes = StartupProbes {
            listener: SharedListener(listener.into()),
            wait: Arc::default(),
            stop,
            stopped,
        };
        let auth = AuthOptions {
            tls,
            is_strict,
            ..AuthOptions::default()
        };
        let serving = serve(
            environment.clone(),
            probes.listener.clone(),
            auth,
            probes.wait.clone(),
            stopping,
        );
        environment.spawn("startup probes", serving.map(move |()| drop(done)));
        probes
    }

    /// Returns the function with which the node reports why it waits.
    pub fn reporter(&self) -> node::ReportWait {
        let wait = self.wait.clone();
        Arc::new(move |reason| {
            *wait.reason.lock() = Some(reason);
            wait.reported.notify_one();
        })
    }

    /// Stops responding, and returns the listener, which has stayed open.
    pub async fn finish(self) -> Box<dyn Listener> {
        drop(self.stop);
        // The channel only signals by closing.
        self.stopped.await.ok();
        Box::new(self.listener)
    }
}

async fn serve(
    environment: Environment,
    listener: SharedListener,
    auth: AuthOptions,
    wait: Arc<Wait>,
    stopping: oneshot::Receiver<()>,
) {
    let mut stopping = stopping.fuse();
    select_biased! {
        _ = stopping => return,
        _ = timeout(&environment, GRACE_PERIOD, wait.reported.notified()).fuse() => {}
    }
    let server = edge::starting::serve(environment, Box::new(listener), &auth, move || wait.describe());
    stopping.await.ok();
    server.drain(DRAIN_LIMIT).await;
}

#[derive(Clone)]
struct SharedListener(Arc<dyn Listener>);

impl Listener for SharedListener {
    fn local_addr(&self) -> SocketAddr {
        self.0.local_addr()
    }

    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Stream>, SocketAddr)>> {
        self.0.accept()
    }

    fn accept_with_local(&self) -> BoxFuture<'_, io::Result<environment::Incoming>> {
        self.0.accept_with_local()
    }
}
