//! Savepoints and SET CONSTRAINTS on participants.
//!
//! Before a participant runs a statement, its savepoints and constraint modes equal the coordinator's. The coordinator
//! sends them lazily: SAVEPOINT and RELEASE cost a participant nothing until it is used again, and a participant that
//! has not been used since a savepoint has nothing to roll back. SQL savepoints and PL/pgSQL blocks with an EXCEPTION
//! clause share this mechanism. On a participant, a savepoint is named after its position in the stack.

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::Table;
use cairn_sql_types::SqlError;
use cairn_txn::SavepointId;

use super::join::{Branches, Joined};
use super::seat::Seat;
use crate::block::Savepoint;
use crate::session::Session;

/// A SET CONSTRAINTS command, and the replica sets that have the constraint. `None` means all of them.
pub(super) struct Constrain {
    command: String,
    clusters: Option<Vec<Arc<str>>>,
}

impl Constrain {
    fn is_for(&self, cluster: &Arc<str>) -> bool {
        self.clusters.as_ref().is_none_or(|known| known.contains(cluster))
    }
}

/// The savepoint and constraint state of one participant in the current transaction.
#[derive(Default)]
pub(super) struct RemoteSavepoints {
    /// The savepoints that are open on it, outermost first.
    open: Vec<SavepointId>,
    /// How many of the transaction's SET CONSTRAINTS commands are in effect on it.
    constraints: usize,
    /// It must still roll back to the last of `open`.
    needs_rollback: bool,
}

impl RemoteSavepoints {
    /// Returns the pending ROLLBACK TO, and marks it as sent.
    fn take_rollback(&mut self) -> Option<String> {
        std::mem::take(&mut self.needs_rollback).then(|| format!("ROLLBACK TO cairn_{}", self.open.len() - 1))
    }

    /// Returns the commands that bring the participant to the coordinator's state, and marks them as sent.
    fn take_commands(&mut self, cluster: &Arc<str>, wanted: &[Savepoint], constraints: &[Constrain]) -> Vec<String> {
        let mut commands = Vec::from_iter(self.take_rollback());
        let common = self.open.iter().zip(wanted).take_while(|(open, wanted)| **open == wanted.id).count();
        if common < self.open.len() {
            commands.push(format!("RELEASE cairn_{common}"));
            self.open.truncate(common);
        }
        let mut constrain_up_to = |end: usize, commands: &mut Vec<String>| {
            let new = constraints.iter().take(end).skip(self.constraints);
            commands.extend(new.filter(|new| new.is_for(cluster)).map(|new| new.command.clone()));
            self.constraints = self.constraints.max(end);
        };
        for savepoint in &wanted[common..] {
            constrain_up_to(savepoint.constraints, &mut commands);
            commands.push(format!("SAVEPOINT cairn_{}", self.open.len()));
            self.open.push(savepoint.id);
        }
        constrain_up_to(constraints.len(), &mut commands);
        commands
    }
}

impl Branches {
    /// Returns how many SET CONSTRAINTS commands are in effect, for a savepoint to record.
    pub(crate) fn count_constraints(&self) -> usize {
        self.constraints.len()
    }

    /// Records that the coordinator has rolled back to the savepoint at this position. `roll_back_participants` sends
    /// the rollback.
    pub(crate) fn roll_back_to(&mut self, position: usize, savepoint: &Savepoint) {
        self.take_back_due(position, savepoint.due);
        self.constraints.truncate(savepoint.constraints);
        // The failed statement's row changes are undone, so no constraint may act on them.
        self.forget();
        self.relocates = None;
        let was_used =
            |joined: &&mut Joined| joined.takes_part && joined.savepoints.open.get(position) == Some(&savepoint.id);
        for joined in self.joined.iter_mut().filter(was_used) {
            joined.savepoints.open.truncate(position + 1);
            joined.savepoints.constraints = savepoint.constraints;
            joined.savepoints.needs_rollback = true;
            // The rollback also restores the participant's settings, including the one that holds a snapshot.
            joined.invalidate_settings();
            joined.holds = true;
        }
    }
}

impl Session {
    /// Sends pending rollbacks, so that participants undo their writes and release their locks at once.
    pub(crate) async fn roll_back_participants(&mut self) -> Result<(), SqlError> {
        let mut done = Ok(());
        while let Some(at) = self.far.joined.iter().position(|joined| joined.savepoints.needs_rollback) {
            let mut joined = self.far.joined.remove(at);
            let commands = Vec::from_iter(joined.savepoints.take_rollback());
            done = done.and(self.send_or_lose(&mut joined, &commands, self.deadline()).await);
            self.far.put_back(joined);
        }
        done
    }

    /// Gives a participant the coordinator's savepoints and constraint modes.
    pub(super) async fn sync_savepoints(&self, joined: &mut Joined, deadline: Option<Instant>) -> Result<(), SqlError> {
        let wanted = self.state.active_ref().map_or(&[][..], |active| &active.savepoints);
        let commands = joined.savepoints.take_commands(&joined.tier, wanted, &self.far.constraints);
        self.send_or_lose(joined, &commands, deadline).await
    }

    /// Sends savepoint commands. After a failure the participant's savepoints are unknown, so it counts as lost and the
    /// transaction cannot commit.
    async fn send_or_lose(
        &self,
        joined: &mut Joined,
        commands: &[String],
        deadline: Option<Instant>,
    ) -> Result<(), SqlError> {
        if commands.is_empty() {
            return Ok(());
        }
        let sent = self.order(joined, &commands.join("; "), deadline).await;
        joined.branch.at_work |= sent.is_err();
        sent
    }

    /// Runs SET CONSTRAINTS on the participants that have the constraints, and records it for later participants.
    pub(crate) async fn constrain_branches(
        &mut self,
        names: Option<&[Vec<String>]>,
        deferred: bool,
    ) -> Result<(), SqlError> {
        if !self.core.has_far_tiers() || !self.in_block() {
            return Ok(());
        }
        let mode = if deferred { "DEFERRED" } else { "IMMEDIATE" };
        let new = match names {
            None => vec![Constrain { command: format!("SET CONSTRAINTS ALL {mode}"), clusters: None }],
            Some(names) => {
                let constraints = self.constraints_named(names, deferred)?;
                constraints.into_iter().filter_map(|constraint| self.constrain(constraint, mode)).collect()
            }
        };
        let deadline = self.deadline();
        let mut done = Ok(());
        for mut joined in std::mem::take(&mut self.far.joined) {
            if joined.takes_part && done.is_ok() {
                done = self.constrain_participant(&mut joined, &new, deadline).await;
            }
            self.far.put_back(joined);
        }
        self.far.constraints.extend(new);
        done
    }

    /// Sends SET CONSTRAINTS commands to one participant. They may raise a violation, so the savepoints that can undo
    /// the error are sent first.
    async fn constrain_participant(
        &self,
        joined: &mut Joined,
        new: &[Constrain],
        deadline: Option<Instant>,
    ) -> Result<(), SqlError> {
        self.sync_savepoints(joined, deadline).await?;
        joined.savepoints.constraints += new.len();
        for constrain in new {
            if constrain.is_for(&joined.tier) {
                self.order(joined, &constrain.command, deadline).await?;
            }
        }
        Ok(())
    }

    /// Returns the command for one constraint, if other replica sets enforce it.
    fn constrain(&self, constraint: Oid, mode: &str) -> Option<Constrain> {
        let catalog = self.catalog();
        let of = |table: &Arc<Table>| {
            let foreign = table.foreign_keys.iter().find(|key| key.oid == constraint && !key.apart);
            let unique = table.indexes.iter().find(|index| index.constraint == Some(constraint));
            let name = foreign.map(|key| &key.name).or(unique.map(|index| &index.name))?;
            Some((self.name_in(table.schema, name), Seat::of_definition(table)?.sets))
        };
        let (name, clusters) = catalog.tables().find_map(of)?;
        Some(Constrain { command: format!("SET CONSTRAINTS {name} {mode}"), clusters: Some(clusters) })
    }
}
