//! A client's view of one transaction, with the handling of errors and lost connections.

use crate::client::{Client, ClientError, Rows};
use crate::world::World;

/// The outcome of a commit that did not certainly fail.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CommitStatus {
    /// The commit was acknowledged.
    Committed,
    /// The transaction may or may not have committed.
    Unknown,
}

/// A client's connection and the errors that it expects.
pub struct TxnContext<'a> {
    /// The shared simulation state.
    pub world: &'a World,
    /// The client's number.
    pub who: u64,
    /// `None`: the connection is lost.
    pub client: &'a mut Option<Client>,
    /// SQLSTATEs that the workload expects, separated by spaces.
    pub allowed: &'static str,
}

impl TxnContext<'_> {
    /// Runs a statement inside a transaction. Returns `None` if it failed and the transaction was rolled back.
    pub async fn ask(&mut self, statement: &str) -> Option<Rows> {
        let client = self.client.as_mut()?;
        match self.world.ask(self.who, client, statement, self.allowed).await {
            Ok(rows) => return Some(rows),
            Err(ClientError::Lost) => *self.client = None,
            Err(ClientError::Refused { .. }) => {
                if self.world.ask(self.who, client, "rollback", "").await.is_err() {
                    *self.client = None;
                }
            }
        }
        None
    }

    /// Runs a statement that commits a transaction. Returns `None` if the transaction certainly aborted.
    pub async fn commit(&mut self, statement: &str) -> Option<(CommitStatus, Rows)> {
        let client = self.client.as_mut()?;
        self.world.committing.update(|clients| clients + 1);
        let response = self.world.ask(self.who, client, statement, self.allowed).await;
        self.world.committing.update(|clients| clients - 1);
        match response {
            Ok(rows) => {
                self.world.commits.set(self.world.commits.get() + 1);
                Some((CommitStatus::Committed, rows))
            }
            Err(ClientError::Lost) => {
                *self.client = None;
                Some((CommitStatus::Unknown, Rows::new()))
            }
            Err(error) if ["40003", "57P01"].contains(&error.state()) => Some((CommitStatus::Unknown, Rows::new())),
            Err(_) => None,
        }
    }
}
