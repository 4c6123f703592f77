//! A TCP proxy in front of an instance that can delay or block traffic.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// How often a blocked connection checks whether it has been unblocked.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Forwards every incoming connection to one instance. Its threads run until the process exits.
pub struct Relay {
    /// The proxy's port.
    pub port: u16,
    way: Arc<Link>,
}

#[derive(Default)]
struct Link {
    /// Blocks traffic to the instance.
    in_cut: AtomicBool,
    /// Blocks traffic from the instance on these connections.
    out_cut: AtomicBool,
    /// Added latency in milliseconds.
    delay: AtomicU64,
    /// Bytes relayed, in both directions.
    bytes: AtomicU64,
}

impl Relay {
    /// Starts a proxy for the instance that listens, or will listen, on this port.
    pub fn to(port: u16) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0)).expect("a free port");
        let own = listener.local_addr().expect("it is bound").port();
        let way = Arc::new(Link::default());
        let ways = way.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let ways = ways.clone();
                thread::spawn(move || {
                    // If the instance is down, close the client's connection.
                    let Ok(server) = TcpStream::connect(("127.0.0.1", port)) else { return };
                    let _ = (client.set_nodelay(true), server.set_nodelay(true));
                    let (Ok(client_in), Ok(server_in)) = (client.try_clone(), server.try_clone()) else { return };
                    let there = ways.clone();
                    thread::spawn(move || carry(client_in, server, &there, &there.in_cut));
                    carry(server_in, client, &ways, &ways.out_cut);
                });
            }
        });
        Self { port: own, way }
    }

    /// Blocks or unblocks each direction.
    pub fn cut(&self, to_it: bool, back: bool) {
        self.way.in_cut.store(to_it, Ordering::Relaxed);
        self.way.out_cut.store(back, Ordering::Relaxed);
    }

    /// Bytes relayed so far, in both directions.
    pub fn bytes(&self) -> u64 {
        self.way.bytes.load(Ordering::Relaxed)
    }

    /// Sets the added latency.
    pub fn delay(&self, by: Duration) {
        self.way.delay.store(by.as_millis().try_into().expect("short"), Ordering::Relaxed);
    }
}

/// Copies one direction of a connection. While it is blocked, data is delayed and not lost, as with TCP.
fn carry(mut from: TcpStream, mut to: TcpStream, way: &Link, cut: &AtomicBool) {
    let mut buffer = vec![0; 1 << 16];
    while let Ok(read @ 1..) = from.read(&mut buffer) {
        let until = Instant::now() + Duration::from_millis(way.delay.load(Ordering::Relaxed));
        thread::sleep(until.saturating_duration_since(Instant::now()));
        while cut.load(Ordering::Relaxed) {
            thread::sleep(POLL_INTERVAL);
        }
        way.bytes.fetch_add(read as u64, Ordering::Relaxed);
        if to.write_all(&buffer[..read]).is_err() {
            break;
        }
    }
    // Either side may already be closed.
    let _ = (to.shutdown(Shutdown::Both), from.shutdown(Shutdown::Both));
}
