//! A blocking session for scripted scenarios. Each call runs the simulation until it has its result.

use tokio::task::JoinHandle;

use crate::client::{Client, ClientError, Rows};
use crate::run::Run;
use crate::swarm::QueryProtocol;
use crate::world::words;

type Response = (Client, Result<Rows, ClientError>);

/// A client's connection. Dropping it while it is idle closes it.
pub struct Session {
    idle: Option<Client>,
    running: Option<JoinHandle<Response>>,
    protocol: QueryProtocol,
}

impl Session {
    /// Connects to a listener.
    pub fn open(run: &mut Run, address: &str) -> Self {
        let (net, name) = (run.world.net.clone(), address.to_owned());
        let client = run.wait_for(async move { Client::connect(&net, &name).await });
        Self {
            idle: Some(client.expect("the login ends").expect(address)),
            running: None,
            protocol: QueryProtocol::Simple,
        }
    }

    /// Sends all further commands with this protocol.
    #[doc(hidden)]
    pub fn set_protocol(&mut self, protocol: QueryProtocol) {
        self.protocol = protocol;
    }

    /// Sends a command without waiting for its result.
    pub fn send(&mut self, run: &mut Run, command: &str) {
        let (mut client, command) = (self.idle.take().expect("the session is idle"), command.to_owned());
        let protocol = self.protocol;
        let ask = async move {
            let result = client.ask_with(protocol, &command).await;
            (client, result)
        };
        self.running = run.wait_for(async move { Some(tokio::task::spawn_local(ask)) }).flatten();
    }

    /// Returns whether the last command has not ended yet.
    pub fn is_busy(&self) -> bool {
        self.running.as_ref().is_some_and(|running| !running.is_finished())
    }

    /// Waits for the rows of the last command, on one line, or for its SQLSTATE.
    pub fn receive(&mut self, run: &mut Run) -> Result<String, String> {
        self.result(run).map_err(|error| error.state().to_owned())
    }

    /// Runs a command.
    pub fn ask(&mut self, run: &mut Run, command: &str) -> Result<String, String> {
        self.send(run, command);
        self.receive(run)
    }

    /// Runs a command that must succeed.
    pub fn ok(&mut self, run: &mut Run, command: &str) -> String {
        self.send(run, command);
        self.result(run).expect(command)
    }

    fn result(&mut self, run: &mut Run) -> Result<String, ClientError> {
        let running = self.running.take().expect("a command was sent");
        let (client, result) = run.wait_for(running).expect("the command ends").expect("the client does not panic");
        self.idle = Some(client);
        result.map(|rows| words(&rows))
    }
}
