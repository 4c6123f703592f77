//! A Cairn cluster whose instances all run on this machine.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use super::cairn::clear_environment;
use super::{Cairn, Launch, SqlServer, ports, psql};
use crate::error::{BenchError, output};

const STATUS_PAUSE: Duration = Duration::from_millis(100);

/// The instances of a cluster, numbered from 0 in the order of their start. They are killed when it is dropped.
#[derive(Debug)]
pub struct Cluster {
    binary: PathBuf,
    directory: PathBuf,
    instances: Vec<Instance>,
}

#[derive(Debug)]
struct Instance {
    server: Cairn,
    /// The address for traffic between instances.
    address: String,
}

/// Returns the output of `cairn status` for the instance at `peer`.
pub(super) fn status(binary: &Path, peer: &str) -> Result<String, BenchError> {
    let mut command = Command::new(binary);
    clear_environment(&mut command);
    output(command.args(["status", "--peer", peer]))
}

impl Cluster {
    /// Starts the first instance, without waiting for it. `arguments` are passed to `cairn run`.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn bootstrap(
        binary: &Path,
        directory: &Path,
        replication_factor: u32,
        arguments: &[&str],
    ) -> Result<Self, BenchError> {
        let mut cluster = Self { binary: binary.to_owned(), directory: directory.to_owned(), instances: Vec::new() };
        let (address, factor) = (ports::free_address()?, replication_factor.to_string());
        let mut all = vec!["--init-replication-factor", factor.as_str()];
        if replication_factor == 1 {
            // Without a peer, the instance would run as a single node rather than as a cluster.
            all.extend(["--peer", address.as_str()]);
        }
        all.extend(arguments);
        cluster.spawn(&address, &all)?;
        Ok(cluster)
    }

    /// Starts `replicas` instances of one replica set and waits until it is healthy.
    ///
    /// # Errors
    /// If an instance does not start, or the replica set is not healthy within `timeout`.
    pub fn replicated(
        binary: &Path,
        directory: &Path,
        replicas: u32,
        arguments: &[&str],
        timeout: Duration,
    ) -> Result<Self, BenchError> {
        let mut cluster = Self::bootstrap(binary, directory, replicas, arguments)?;
        let factor = replicas.to_string();
        let joining = [&["--init-replication-factor", factor.as_str()], arguments].concat();
        for _ in 1..replicas {
            cluster.join(&joining)?;
        }
        cluster.wait_until_healthy("", timeout)?;
        Ok(cluster)
    }

    /// Starts an instance that joins through the first one, without waiting for it.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn join(&mut self, arguments: &[&str]) -> Result<(), BenchError> {
        let peer = self.instances[0].address.clone();
        self.spawn(&ports::free_address()?, &[&["--peer", peer.as_str()], arguments].concat())
    }

    fn spawn(&mut self, address: &str, arguments: &[&str]) -> Result<(), BenchError> {
        let directory = self.directory.join(format!("instance{}", self.instances.len() + 1));
        let launch = Launch::new(&self.binary, &directory)?.args(&["--iproto-listen", address]).args(arguments);
        self.instances.push(Instance { server: launch.spawn()?, address: address.to_owned() });
        Ok(())
    }

    /// Waits until an instance has exited, and then starts it again with the same ports and data.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn restart(&mut self, instance: usize) -> Result<(), BenchError> {
        self.server_mut(instance).background().wait()?;
        let mut launch = self.server(instance).launch().clone();
        if !launch.arguments.iter().any(|argument| argument == "--peer") {
            launch = launch.args(&["--peer", self.instances[0].address.as_str()]);
        }
        self.instances[instance].server = launch.spawn()?;
        Ok(())
    }

    /// Returns the server of an instance.
    pub fn server(&self, instance: usize) -> &Cairn {
        &self.instances[instance].server
    }

    /// Returns the server of an instance, for stopping it or waiting for it.
    pub fn server_mut(&mut self, instance: usize) -> &mut Cairn {
        &mut self.instances[instance].server
    }

    /// Returns the servers of all instances.
    pub fn servers(&self) -> impl Iterator<Item = &Cairn> {
        self.instances.iter().map(|instance| &instance.server)
    }

    /// Returns the ports that the instances use for traffic between them.
    pub fn peer_ports(&self) -> impl Iterator<Item = &str> {
        self.instances.iter().filter_map(|instance| instance.address.rsplit(':').next())
    }

    /// Waits until `cairn status` prints an `All is well` line that contains `detail`.
    ///
    /// # Errors
    /// If an instance exits, or on timeout.
    pub fn wait_until_healthy(&mut self, detail: &str, timeout: Duration) -> Result<(), BenchError> {
        let deadline = Instant::now() + timeout;
        loop {
            let text = status(&self.binary, &self.instances[0].address).unwrap_or_else(|error| error.to_string());
            if text.lines().any(|line| line.starts_with("All is well") && line.contains(detail)) {
                return Ok(());
            }
            for Instance { server, .. } in &mut self.instances {
                if !server.background().is_running() {
                    return Err(server.failure());
                }
            }
            if Instant::now() > deadline {
                return Err(BenchError::parse("the status of a healthy cluster", &text));
            }
            std::thread::sleep(STATUS_PAUSE);
        }
    }

    /// Returns the number of the Raft leader. The cluster must consist of one healthy replica set.
    ///
    /// # Errors
    /// If `cairn status` fails or shows no leader.
    pub fn leader(&self) -> Result<usize, BenchError> {
        let text = status(&self.binary, &self.instances[0].address)?;
        let leader = self.instances.iter().position(|instance| is_leader(&text, &instance.address));
        leader.ok_or_else(|| BenchError::parse("a leader", &text))
    }

    /// Runs `sql` through the first instance that accepts a connection, as a client with a multi-host URL would.
    ///
    /// # Errors
    /// If psql is missing, no instance is reachable, or the statement fails.
    pub fn query_any(&self, sql: &str) -> Result<String, BenchError> {
        let ports: Vec<String> = self.servers().map(|server| server.port().to_string()).collect();
        let mut command = psql::command(self.server(0));
        command.env("PGHOST", vec!["127.0.0.1"; ports.len()].join(",")).env("PGPORT", ports.join(","));
        output(command.env("PGCONNECT_TIMEOUT", "2").args(["-c", sql]))
    }
}

/// Returns whether the table of `cairn status` shows the instance at `address` as a leader.
fn is_leader(status: &str, address: &str) -> bool {
    status.lines().any(|line| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        columns.get(1) == Some(&"leader") && columns.contains(&address)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_leader_is_found_by_its_exact_address() {
        let status = "one  follower  online  0  127.0.0.1:330   127.0.0.1:4327\n\
            two  leader    online  0  127.0.0.1:3302  127.0.0.1:4328\n";
        assert!(is_leader(status, "127.0.0.1:3302"));
        assert!(!is_leader(status, "127.0.0.1:330"));
    }
}
