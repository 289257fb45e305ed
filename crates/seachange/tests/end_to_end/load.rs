//! A client that opens ledger accounts one after another while a test changes the cluster.

use std::time::Duration;

use client::{Client, Options};
use environment::Environment;
use seachange::demo::local_cluster::LocalCluster;
use tokio::sync::{oneshot, watch};

/// Pause between commands, which leaves CPU time for concurrent tests.
const PACE: Duration = Duration::from_millis(5);

pub struct Load {
    sent: watch::Receiver<u64>,
    ended: oneshot::Receiver<u64>,
}

impl Load {
    pub fn start(cluster: &LocalCluster, environment: Environment, prefix: &'static str) -> Load {
        let client = Client::connect(environment.clone(), Options::new(cluster.addresses())).unwrap();
        let ((count, sent), (done, ended)) = (watch::channel(0), oneshot::channel());
        environment.clone().spawn("load", async move {
            let mut number = 0;
            while count.send(number).is_ok() {
                let payload = format!(r#"{{"id":"{prefix}-{number}","owner":"x","balance":1}}"#);
                client.submit("ledger", "open", 1, payload).await.unwrap();
                number += 1;
                environment.sleep(PACE).await;
            }
            let _ = done.send(number);
        });
        Load { sent, ended }
    }

    /// Waits until 20 more commands have been acknowledged.
    pub async fn wait_for_progress(&self) {
        let (mut sent, before) = (self.sent.clone(), *self.sent.borrow());
        sent.wait_for(|sent| *sent >= before + 20)
            .await
            .expect("a request failed");
    }

    /// Stops the client, and returns the number of acknowledged commands.
    pub async fn end(self) -> u64 {
        drop(self.sent);
        self.ended.await.expect("a request failed")
    }
}
