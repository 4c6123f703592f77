//! Errands: statements that a session on [another core](crate::guest) sends straight to the shard that has their rows.
//!
//! ```text
//!   client ---> the session's double ---- statement, Sync ----> a shard of this server: on this core, or on another
//!          <---                      <--- rows, tag ----------
//! ```
//! An errand is a transaction of its own, and all of it is on one shard: a query, or the change of one row that no constraint ties to others.
//! Home hears nothing of it: see [`clearance`](super::clearance).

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

/// An errand waits no longer for a lock. Then it is for home, which finds circles of waits, and which may be waiting for it.
const PATIENCE: &str = "10ms";

/// What a statement is that can be one.
#[derive(Debug)]
pub(crate) enum Errand {
    /// A query of these tables, and perhaps of copies.
    Query(Vec<Mention>),
    /// UPDATE or DELETE.
    Change(Mention),
    /// INSERT of one row.
    Insert,
}

/// What has come of one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Fared {
    /// Its answer counts, also an error: it must not be done again.
    Answered,
    /// Nothing has happened, because something else does just now.
    Hindered,
    /// Nothing has happened, and it is for home.
    #[default]
    Refused,
}

/// What a host has for errands.
pub(crate) struct Post {
    outlook: Arc<Outlook>,
    /// Where it stands now.
    pub(crate) look: Cell<Option<Look>>,
    /// One has begun, and nobody has asked since.
    began: Cell<bool>,
}

impl Post {
    pub(crate) fn new(outlook: Arc<Outlook>) -> Self {
        Self { outlook, look: Cell::new(None), began: Cell::new(false) }
    }
}

/// A double's session on a shard.
pub(super) struct Runner {
    shard: Arc<str>,
    branch: Branch,
    /// The catalog version for which it has received its `search_path`.
    catalog_version: u64,
}

impl Core {
    /// Has a guest of this host begun an errand since the last question? That needs nothing of the moment at which the host stands, and must
    /// be awaited; then [`Session::fared`] says what has come of it.
    pub fn began_errand(&self) -> bool {
        self.post.as_ref().is_some_and(|post| post.began.take())
    }
}

impl Session {
    /// What has come of the last errand.
    pub fn fared(&self) -> Fared {
        self.far.fared
    }

    /// The shard that a statement goes to as an errand, if it is a transaction of its own; and whether it changes a row.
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
            // Its key is computed here and there, and must be the same; defaults are home's to compute.
            Statement::Insert(insert) if mentions.is_empty() && !flags.stable && insert.defaults.is_empty() => {
                (!insert.table.columns.iter().any(Column::draws)).then_some(Errand::Insert)
            }
            _ => None,
        }
    }

    /// Values that fail here fail at home, too, which says why.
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

    /// Runs a guest's statement about tables that are not at home.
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
        // In this order: tables may have changed, and the clearance been given again, since the host has looked.
        let pass = post.outlook.clearance.pass(changes);
        let pass = pass.filter(|_| post.look.get().is_some_and(|look| post.outlook.tide.still(look)));
        let pass = pass.ok_or_else(not_here)?;
        self.far.fared = Fared::Refused;
        let mut runner = self.runner(&shard).await?;
        self.start_at(Pace::Whole, &mut runner.branch, (prepared.text_as_bound(), &values))?;
        let heard = self.hear_out(runner, changes).await;
        let was_locked = heard.as_ref().is_err_and(|error| error.state() == SqlState::LOCK_NOT_AVAILABLE);
        // A query may have missed a transaction over several shards, and seen a later one.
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

    /// Takes the session on a shard. An offloaded session cannot change its settings, but a change of schemas, roles or
    /// privileges can change how its `search_path` resolves.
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

    /// Waits for the answer, also after a request to cancel: only the shard knows whether that came in time.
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
        // More rows than an errand brings are given up, and the session there with them.
        if !runner.branch.at_work && !is_stopped {
            self.far.runners.push(runner);
        }
        heard
    }
}
