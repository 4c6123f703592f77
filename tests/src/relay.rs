//! A way to an instance that can be made bad: late, or without anything getting through.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// How often a way looks whether it has changed.
const LOOK: Duration = Duration::from_millis(5);

/// Connects whoever comes with one instance. Its threads last as long as the test.
pub struct Relay {
    /// Where it listens.
    pub port: u16,
    way: Arc<Way>,
}

#[derive(Default)]
struct Way {
    /// Nothing gets to the instance.
    in_cut: AtomicBool,
    /// Nothing comes back on these connections.
    out_cut: AtomicBool,
    /// How much later everything arrives, in milliseconds.
    delay: AtomicU64,
    /// Bytes relayed, in both directions.
    bytes: AtomicU64,
}

impl Relay {
    /// The way to the instance that listens, or will, at this port.
    pub fn to(port: u16) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0)).expect("a free port");
        let own = listener.local_addr().expect("it is bound").port();
        let way = Arc::new(Way::default());
        let ways = way.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let ways = ways.clone();
                thread::spawn(move || {
                    // An instance that does not run refuses: so does its relay, by hanging up.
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

    /// Cuts the ways to the instance and back, each for itself.
    pub fn cut(&self, to_it: bool, back: bool) {
        self.way.in_cut.store(to_it, Ordering::Relaxed);
        self.way.out_cut.store(back, Ordering::Relaxed);
    }

    /// Bytes relayed so far, in both directions.
    pub fn bytes(&self) -> u64 {
        self.way.bytes.load(Ordering::Relaxed)
    }

    /// Everything arrives later by this much.
    pub fn delay(&self, by: Duration) {
        self.way.delay.store(by.as_millis().try_into().expect("short"), Ordering::Relaxed);
    }
}

/// What comes while the way is cut waits, as TCP has it.
fn carry(mut from: TcpStream, mut to: TcpStream, way: &Way, cut: &AtomicBool) {
    let mut buffer = vec![0; 1 << 16];
    while let Ok(read @ 1..) = from.read(&mut buffer) {
        let until = Instant::now() + Duration::from_millis(way.delay.load(Ordering::Relaxed));
        thread::sleep(until.saturating_duration_since(Instant::now()));
        while cut.load(Ordering::Relaxed) {
            thread::sleep(LOOK);
        }
        way.bytes.fetch_add(read as u64, Ordering::Relaxed);
        if to.write_all(&buffer[..read]).is_err() {
            break;
        }
    }
    // Whoever has gone already needs no word.
    let _ = (to.shutdown(Shutdown::Both), from.shutdown(Shutdown::Both));
}
