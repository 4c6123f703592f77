//! A proxy that checks `cairn dump` on the schemas that a client creates. Clients drop what they create, so the check
//! runs before each DROP and at the end, while all their connections wait.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::thread;

use cairn_tests::Server;

use super::native::via_file;
use super::{assert_round_trip, dump, server};

/// A server behind the proxy.
pub(crate) struct DumpingProxy {
    port: u16,
    checker: Arc<Mutex<Checker>>,
}

struct Checker {
    server: Server,
    /// The lines of the schemas that have been checked.
    seen: BTreeSet<String>,
    round_trips: usize,
}

impl Checker {
    /// Checks the schema if it has anything new. A client in the middle of a migration holds locks; its schema is
    /// checked later.
    fn check(&mut self) {
        let schema = self.server.client_program("pg_dump").args(["--schema-only", "--lock-wait-timeout=500"]).output();
        let schema = String::from_utf8(schema.expect("pg_dump is installed").stdout).expect("UTF-8");
        let lines = schema.lines().filter(|line| !line.starts_with(['\\', '-']) && !line.starts_with("SE"));
        let known = self.seen.len();
        self.seen.extend(lines.filter(|line| !line.is_empty()).map(str::to_owned));
        if self.seen.len() > known {
            assert_round_trip(&self.server, &dump(&self.server), "cairn dump", via_file);
            self.round_trips += 1;
        }
    }
}

impl DumpingProxy {
    pub(crate) fn start() -> Self {
        let (listener, server) = (TcpListener::bind("127.0.0.1:0").expect("a free port"), server());
        let (port, upstream) = (listener.local_addr().expect("it is bound").port(), server.port());
        let checker = Arc::new(Mutex::new(Checker { server, seen: BTreeSet::new(), round_trips: 0 }));
        let weak = Arc::downgrade(&checker);
        thread::spawn(move || {
            for (client, checker) in listener.incoming().flatten().map_while(|client| Some((client, weak.upgrade()?))) {
                let server = TcpStream::connect(("127.0.0.1", upstream)).expect("the server listens");
                thread::spawn(move || forward(&client, &server, &checker));
            }
        });
        Self { port, checker }
    }

    /// Makes `command` connect to the proxy.
    pub(crate) fn client_command(&self, command: Command) -> Command {
        let mut command = self.checker.lock().expect("no check has failed").server.client_command(command);
        command.env("PGPORT", self.port.to_string());
        command
    }

    /// Checks the final schema, and returns the number of schemas checked.
    pub(crate) fn finish(self) -> usize {
        let mut checker = self.checker.lock().expect("no check has failed");
        checker.check();
        checker.round_trips
    }
}

/// Relays one connection. Errors only mean that a side has closed it.
fn forward(mut client: &TcpStream, mut server: &TcpStream, checker: &Mutex<Checker>) {
    let _ = (client.set_nodelay(true), server.set_nodelay(true));
    let (mut replies, mut receiver) = (server.try_clone().expect("a descriptor"), client.try_clone().expect("another"));
    thread::spawn(move || {
        let _ = std::io::copy(&mut replies, &mut receiver);
        let _ = receiver.shutdown(Shutdown::Both);
    });
    let mut buffer = vec![0; 1 << 16];
    while let (Ok(length @ 1..), Ok(mut checker)) = (client.read(&mut buffer), checker.lock()) {
        let drops = buffer[..length].windows(5).any(|word| word.eq_ignore_ascii_case(b"drop "));
        // A failed check poisons the mutex, which fails the test in `finish`. The client must not wait for a reply.
        let _closer = drops.then(|| CloseOnPanic(server));
        if drops {
            checker.check();
        }
        drop(checker);
        if server.write_all(&buffer[..length]).is_err() {
            break;
        }
    }
    let _ = server.shutdown(Shutdown::Both);
}

struct CloseOnPanic<'a>(&'a TcpStream);

impl Drop for CloseOnPanic<'_> {
    fn drop(&mut self) {
        if thread::panicking() {
            let _ = self.0.shutdown(Shutdown::Both);
        }
    }
}
