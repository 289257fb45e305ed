//! A TCP relay on loopback that delays both directions. It uses threads, because an async timer rounds to milliseconds.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// The relays in front of one cluster's peer ports. Dropping it closes their listeners.
#[derive(Default)]
pub struct Relays {
    shared: Arc<Shared>,
    addresses: Vec<SocketAddr>,
}

#[derive(Default)]
struct Shared {
    delay_us: AtomicU64,
    is_closed: AtomicBool,
}

impl Relays {
    /// Returns the address of a new relay to `target`.
    pub fn add(&mut self, target: &str) -> anyhow::Result<String> {
        let (listener, target, shared) = (
            TcpListener::bind("127.0.0.1:0")?,
            target.to_owned(),
            self.shared.clone(),
        );
        let address = listener.local_addr()?;
        self.addresses.push(address);
        thread::spawn(move || {
            let is_open = |_: &TcpStream| !shared.is_closed.load(Ordering::Relaxed);
            for client in listener.incoming().flatten().take_while(is_open) {
                // The target may not have started yet.
                let _ = TcpStream::connect(&target).and_then(|server| {
                    forward(client.try_clone()?, server.try_clone()?, shared.clone())?;
                    forward(server, client, shared.clone())
                });
            }
        });
        Ok(address.to_string())
    }

    pub fn set_round_trip(&self, round_trip: Duration) {
        let delay_us = round_trip.as_micros() as u64 / 2;
        self.shared.delay_us.store(delay_us, Ordering::Relaxed);
    }
}

impl Drop for Relays {
    fn drop(&mut self) {
        self.shared.is_closed.store(true, Ordering::Relaxed);
        for address in &self.addresses {
            let _ = TcpStream::connect(address);
        }
    }
}

fn forward(mut from: TcpStream, mut to: TcpStream, shared: Arc<Shared>) -> std::io::Result<()> {
    to.set_nodelay(true)?;
    let (chunks, delayed) = mpsc::channel::<(Instant, Vec<u8>)>();
    thread::spawn(move || {
        let mut buffer = vec![0; 256 << 10];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            let due = Instant::now() + Duration::from_micros(shared.delay_us.load(Ordering::Relaxed));
            if chunks.send((due, buffer[..count].to_vec())).is_err() {
                break;
            }
        }
    });
    thread::spawn(move || {
        let _ = delayed.iter().try_for_each(|(due, chunk)| {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            to.write_all(&chunk)
        });
        let _ = to.shutdown(Shutdown::Both);
    });
    Ok(())
}
