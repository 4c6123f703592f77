//! Single-shard fast path. A session on a reader core sends a statement directly to the shard that stores its rows.
//!
//! ```text
//!   client ---> offloaded session ---- statement, Sync ----> a shard of this server, on any core
//!          <---                   <--- rows, tag ----------
//! ```
//!
//! A fast-path statement is a transaction of its own on one shard: a query, or a write of one row that no constraint
//! ties to other rows. The primary core is not involved, and the fast-path gate makes that safe.

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_binder::elsewhere::Mention;
use cairn_sql_binder::tree::{Insert, InsertSource, Statement};
use cairn_sql_catalog::schema::Column;
use cairn_sql_short::{RowView, eval_constant};
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::Look;

use super::answer::Answer;
use super::branch::{Branch, Pace, Portion};
use super::moves_rows;
use super::remote_settings::set_command;
use super::seat::Place;
use super::spread::{columns, set_of};
use crate::client::Client;
use crate::core::Core;
use crate::failure::Failure;
use crate::guest::{Outlook, not_here};
use crate::prepared::Prepared;
use crate::run::{Completed, Wish};
use crate::session::Session;

/// The `lock_timeout` of a fast-path statement. After it the statement is retried on the primary core, which detects
/// deadlocks and may itself be waiting for the permit.
const PATIENCE: &str = "10ms";

/// The kinds of statement that can take the fast path.
#[derive(Debug)]
pub(crate) enum Errand {
    /// A query of these tables, and possibly of global table replicas.
    Query(Vec<Mention>),
    /// UPDATE or DELETE.
    Change(Mention),
    /// INSERT of one row.
    Insert,
}

/// The outcome of a statement on the single-shard fast path.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Fared {
    /// The result is final, even if it is an error. The statement must not be run again.
    Answered,
    /// The statement had no effect, because of a temporary conflict such as a lock or a closed gate.
    Hindered,
    /// The statement had no effect, and must run on the primary core.
    #[default]
    Refused,
}

/// The fast-path state of a reader core.
pub(crate) struct Post {
    outlook: Arc<Outlook>,
    /// The reader core's current snapshot guard.
    pub(crate) look: Cell<Option<Look>>,
    /// A fast-path statement has started since this flag was last read.
    began: Cell<bool>,
}

impl Post {
    pub(crate) fn new(outlook: Arc<Outlook>) -> Self {
        Self { outlook, look: Cell::new(None), began: Cell::new(false) }
    }
}

/// An offloaded session's connection to one shard.
pub(super) struct Runner {
    shard: Arc<str>,
    branch: Branch,
    /// The catalog version for which the remote session has received its `search_path`.
    catalog_version: u64,
}

impl Core {
    /// Returns whether an offloaded session on this reader core has started a fast-path statement since the last call.
    /// Such a statement does not need the core's snapshot. The caller must await it, and can then read its [`Fared`]
    /// from the session.
    pub fn began_errand(&self) -> bool {
        self.post.as_ref().is_some_and(|post| post.began.take())
    }
}

impl Session {
    /// Returns the outcome of the last fast-path statement.
    pub fn fared(&self) -> Fared {
        self.far.fared
    }

    /// Returns the shard to which an autocommit statement can be sent on the fast path, and whether the statement
    /// writes.
    pub(super) fn errand_to(&mut self, prepared: &Prepared, params: &[Datum]) -> Option<(Arc<str>, bool)> {
        match (prepared.errand.get_or_init(|| self.as_errand(prepared)).as_ref()?, prepared.statement()?) {
            (Errand::Query(mentions), _) => {
                let mut shards = mentions.iter().map(|mention| self.only_shard(mention, params));
                let first = shards.next()??;
                shards.all(|other| other.as_ref() == Some(&first)).then_some((first, false))
            }
            (Errand::Change(mention), _) => {
                self.keys_named(mention, mention.table.primary_key(), params).filter(|keys| keys.len() == 1)?;
                Some((self.only_shard(mention, params)?, true))
            }
            (Errand::Insert, Statement::Insert(insert)) => Some((self.shard_of_new_row(insert, params)?, true)),
            (Errand::Insert, _) => None,
        }
    }

    fn as_errand(&mut self, prepared: &Prepared) -> Option<Errand> {
        let (Place::Far(seat), flags) = (self.place(prepared), prepared.bound.as_ref()?.flags) else { return None };
        let needs_home = flags.volatile || flags.acts || flags.on_core || flags.procedures || flags.sequences;
        let is_plain = !(needs_home || flags.system || flags.sizes || flags.locking || flags.staged);
        if !is_plain || !prepared.notices().is_empty() || !seat.sets.iter().all(|set| self.core.services.has_shard(set))
        {
            return None;
        }
        let mut statement = prepared.statement()?.clone();
        let is_tied = statement.target().is_some_and(|table| self.has_references_there(table));
        if is_tied || moves_rows(&statement).is_some() || self.concerns_others(prepared) {
            return None;
        }
        if !self.is_whole(prepared, &mut statement) {
            return None;
        }
        let mut mentions = statement.mentions();
        match &statement {
            Statement::Query(_) => {
                mentions.retain(|mention| mention.table.copies.is_empty());
                Some(Errand::Query(mentions))
            }
            Statement::Update(update)
                if update.assignments.iter().any(|(column, _)| update.table.primary_key().contains(column)) =>
            {
                None
            }
            Statement::Update(_) | Statement::Delete(_) if mentions.len() == 1 => mentions.pop().map(Errand::Change),
            // The coordinator and the shard both evaluate the key, so it must be immutable. Only the primary core
            // evaluates defaults.
            Statement::Insert(insert) if mentions.is_empty() && !flags.stable && insert.defaults.is_empty() => {
                (!insert.table.columns.iter().any(Column::draws)).then_some(Errand::Insert)
            }
            _ => None,
        }
    }

    /// Returns the only shard that can have the rows. Errors are ignored, because the primary core runs into them again
    /// and reports them.
    fn only_shard(&self, mention: &Mention, params: &[Datum]) -> Option<Arc<str>> {
        let [shard] = self.route_of(mention, params).ok()?.sets.try_into().ok()?;
        Some(shard)
    }

    fn shard_of_new_row(&self, insert: &Insert, params: &[Datum]) -> Option<Arc<str>> {
        let (table, InsertSource::Values(rows)) = (&insert.table, &insert.source) else { return None };
        let [row] = rows.as_slice() else { return None };
        if table.spread.is_none() {
            return table.clusters.first().cloned();
        }
        let value = |column: &usize| {
            let (value, ty) =
                (&row[insert.columns.iter().position(|given| given == column)?], table.columns[*column].ty);
            self.with_fold(|context| eval_constant(value, ty, params, context)).ok().filter(|value| !value.is_null())
        };
        let key: Vec<Datum> = columns(table).iter().map(value).collect::<Option<_>>()?;
        table.clusters.get(set_of(table, &key).ok()?).cloned()
    }

    /// Runs an offloaded session's statement on remote tables.
    pub(crate) async fn run_errand(
        &mut self,
        prepared: Rc<Prepared>,
        params: &[Datum],
        wish: Wish<'_>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        let (core, prepared) = (self.core.clone(), self.current(prepared).await?);
        let (Some(post), Some((shard, changes))) = (&core.post, self.errand_to(&prepared, params)) else {
            return Err(not_here().into());
        };
        let values = self.params_of(&prepared, params)?;
        post.began.set(true);
        self.far.fared = Fared::Hindered;
        // Take the permit before checking the snapshot guard: DDL may have closed and reopened the gate since the guard
        // was taken.
        let pass = post.outlook.clearance.pass(changes);
        let pass = pass.filter(|_| post.look.get().is_some_and(|look| post.outlook.tide.still(look)));
        let pass = pass.ok_or_else(not_here)?;
        self.far.fared = Fared::Refused;
        let mut runner = self.runner(&shard).await?;
        self.start_at(Pace::Whole, &mut runner.branch, (prepared.text_as_bound(), &values))?;
        let heard = self.hear_out(runner, changes).await;
        let was_locked = heard.as_ref().is_err_and(|error| error.state() == SqlState::LOCK_NOT_AVAILABLE);
        // If the gate closed meanwhile, a query may have missed a multi-shard transaction and seen a later one.
        if was_locked || !(changes || pass.still_holds()) {
            self.far.fared = Fared::Hindered;
            return Err(not_here().into());
        }
        drop(pass);
        let is_all =
            |all: &Portion| all.tag.is_some() && wish.rows_max.is_none_or(|most| all.rows.len() as u64 <= most);
        if !changes && heard.as_ref().is_ok_and(|portion| !is_all(portion)) {
            return Err(not_here().into());
        }
        self.far.fared = Fared::Answered;
        let Portion { rows, tag } = heard?;
        let mut answer = Answer::begin(&prepared, wish, client);
        let rows = self.values(&rows, answer.columns.iter().map(|column| column.ty.id))?;
        self.with_eval(|context| {
            rows.iter().try_for_each(|row| client.row(context, answer.columns, wish.formats, &RowView::values(row)))
        })?;
        tag.inspect(|tag| answer.count(tag));
        Ok(answer.end())
    }

    /// Takes or opens the connection to a shard. An offloaded session cannot change its settings, but a change of
    /// schemas, roles or privileges can change how its `search_path` resolves.
    async fn runner(&mut self, shard: &Arc<str>) -> Result<Runner, SqlError> {
        self.far.runners.retain_mut(|runner| runner.shard != *shard || runner.branch.is_open());
        // Read before any wait, during which the catalog may change.
        let catalog_version = self.catalog_version();
        let known = self.far.runners.iter().position(|runner| runner.shard == *shard);
        let known = match known.map(|at| self.far.runners.swap_remove(at)) {
            Some(runner) if runner.catalog_version == catalog_version => return Ok(runner),
            known => known,
        };
        let mut settings = self.remote_settings(&[])?;
        settings.retain(|(name, _)| name != "lock_timeout");
        settings.push(("lock_timeout".to_owned(), PATIENCE.to_owned()));
        let aside = || self.core.aside(shard);
        let mut branch = match known {
            Some(runner) => runner.branch,
            None => self.core.open_branch(shard, &self.presence.user, self.database.oid, aside).await?,
        };
        branch.command(&set_command(&settings)).await?;
        Ok(Runner { shard: shard.clone(), branch, catalog_version })
    }

    /// Waits for the response, even after a cancel request: only the shard knows whether the cancellation arrived in
    /// time.
    async fn hear_out(&mut self, mut runner: Runner, changes: bool) -> Result<Portion, SqlError> {
        let (heard, is_stopped) = {
            let (stop, mut answer) = (runner.branch.stopper(), pin!(runner.branch.next()));
            tokio::select! {
                biased;
                heard = &mut answer => (heard, false),
                () = self.cancel.raised() => {
                    stop();
                    (answer.await, true)
                }
            }
        };
        let heard = heard.map_err(|error| if changes { runner.branch.after_commit(error) } else { error });
        // If the result exceeds one batch, the remaining rows and the connection are discarded.
        if !runner.branch.at_work && !is_stopped {
            self.far.runners.push(runner);
        }
        heard
    }
}
