//! Statements made ready: bound to the catalog, planned for a back end, kept for the next time.

use std::cell::{OnceCell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_analytics::{Measured, PreparedQuery};
use cairn_sql_binder::tree::{ConflictAction, OutputColumn, Query, Statement};
use cairn_sql_binder::utility::{CopySource, DatabaseCommand, Discard, Utility};
use cairn_sql_binder::{Bound, Lifted, Notice, TableUse};
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::trigger::Event;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_short::{NotShort, ShortPlan};
use cairn_sql_types::Type;

use crate::far::Errand;
use crate::lately::Lately;
use crate::settings::Settings;

/// A statement that was bound, with the plans made for it so far. Shared by all sessions of the core that prepare the
/// same text.
#[derive(Debug)]
pub(crate) struct Prepared {
    /// The text it came from, to bind it again when the catalog has changed.
    pub(crate) text: Rc<str>,
    /// What it means; `None` for an empty statement.
    pub(crate) bound: Option<Bound>,
    /// Version of the catalog and session state that it was bound to: see [`crate::plan_cache`]. Private catalogs never
    /// reach the shared cache.
    pub(crate) catalog_version: u64,
    /// The formats under which its literals were read, if their values depend on them.
    literal_formats: Option<u64>,
    /// The literals that were lifted out of the text.
    pub(crate) lifted: Option<Rc<Lifted>>,
    /// Its literals must stay in the text: see [`Session::wants_literals`](crate::session::Session).
    pub(crate) as_written: bool,
    /// A part of a statement on its way: see [`part`](crate::stages::part).
    pub(crate) is_part: bool,
    /// The short plan, or why there is none.
    short: OnceCell<Result<Rc<ShortPlan>, NotShort>>,
    /// The same for a write whose rows analytics finds.
    away: OnceCell<Result<Rc<ShortPlan>, NotShort>>,
    /// The analytics plan of the whole statement, or of the query inside it.
    pub(crate) analytics: RefCell<Option<Arc<PreparedQuery>>>,
    /// Takes what its operators do, for EXPLAIN ANALYZE.
    pub(crate) measured: Option<Arc<Measured>>,
    /// The core has found it too expensive: go to analytics at once.
    pub(crate) escalated: Lately,
    /// It needed more than [`Session::read_at_once`](crate::session::Session) gives it.
    pub(crate) takes_longer: Lately,
    /// Can analytics find the rows of this write?
    pub(crate) is_found_away: OnceCell<bool>,
    /// Does this write call triggers?
    pub(crate) calls_triggers: OnceCell<bool>,
    /// See [`Self::followers`].
    followers: OnceCell<Vec<Oid>>,
    /// Does it compute something of constants?
    pub(crate) has_constants: OnceCell<bool>,
    /// Can a core that only reads answer it?
    pub(crate) suits_hosts: OnceCell<bool>,
    /// Can such a core send it to a shard?
    pub(crate) errand: OnceCell<Option<Errand>>,
    /// Does its text mean the same on other clusters that have its tables?
    pub(crate) stands_alone: OnceCell<bool>,
    /// The same for ON CONFLICT and RETURNING alone.
    pub(crate) has_plain_frame: OnceCell<bool>,
}

impl Prepared {
    pub(crate) fn new(text: Rc<str>, bound: Option<Bound>, catalog_version: u64) -> Self {
        Self {
            text,
            bound,
            catalog_version,
            literal_formats: None,
            lifted: None,
            as_written: false,
            is_part: false,
            short: OnceCell::new(),
            away: OnceCell::new(),
            analytics: RefCell::default(),
            measured: None,
            escalated: Lately::default(),
            takes_longer: Lately::default(),
            is_found_away: OnceCell::new(),
            calls_triggers: OnceCell::new(),
            followers: OnceCell::new(),
            has_constants: OnceCell::new(),
            suits_hosts: OnceCell::new(),
            errand: OnceCell::new(),
            stands_alone: OnceCell::new(),
            has_plain_frame: OnceCell::new(),
        }
    }

    /// A statement that was bound and planned elsewhere.
    pub(crate) fn planned(
        text: Rc<str>,
        bound: Bound,
        short: Result<ShortPlan, NotShort>,
        catalog_version: u64,
    ) -> Self {
        Self { short: OnceCell::from(short.map(Rc::new)), ..Self::new(text, Some(bound), catalog_version) }
    }

    /// Records the settings under which the statement's literals were read.
    pub(crate) fn bound_under(self, settings: &Settings) -> Self {
        Self { literal_formats: self.depends_on_session().then(|| settings.decoded().stamps.formats()), ..self }
    }

    /// Could binding its text again give its literals other values? See `Flags::session`.
    pub(crate) fn depends_on_session(&self) -> bool {
        self.bound.as_ref().is_some_and(|bound| bound.flags.session)
    }

    /// Were its literals read under another `TimeZone` or `DateStyle` than the session has now? Then its text must not
    /// be sent to a shard, which would read them under the current settings.
    pub(crate) fn has_stale_literals(&self, settings: &Settings) -> bool {
        self.literal_formats.is_some_and(|formats| formats != settings.decoded().stamps.formats())
    }

    /// Must it be the only statement of its transaction, like VACUUM and CREATE INDEX CONCURRENTLY? Returns the name of
    /// the command.
    pub(crate) fn non_transactional_command(&self) -> Option<&'static str> {
        match self.statement()? {
            Statement::Ddl(ddl) => ddl.runs_alone(),
            Statement::Utility(utility) => match &**utility {
                Utility::CommitPrepared(_) => Some("COMMIT PREPARED"),
                Utility::RollbackPrepared(_) => Some("ROLLBACK PREPARED"),
                Utility::Database(DatabaseCommand::Create { .. }) => Some("CREATE DATABASE"),
                Utility::Database(DatabaseCommand::Drop { .. }) => Some("DROP DATABASE"),
                Utility::Discard(Discard::All) => Some("DISCARD ALL"),
                Utility::Vacuum { vacuum: true, .. } => Some("VACUUM"),
                _ => None,
            },
            _ => None,
        }
    }

    /// What may take long to drop, for another thread.
    pub(crate) fn into_remains(self) -> (Option<Bound>, Option<ShortPlan>) {
        let short = self.short.into_inner().and_then(Result::ok);
        (self.bound, short.and_then(|plan| Rc::try_unwrap(plan).ok()))
    }

    /// The statement.
    pub(crate) fn statement(&self) -> Option<&Statement> {
        self.bound.as_ref().map(|bound| &bound.statement)
    }

    /// The text that has its parameters: with them in the place of literals that were lifted out.
    pub(crate) fn text_as_bound(&self) -> &str {
        self.lifted.as_ref().map_or(&self.text, |lifted| &lifted.text)
    }

    /// Its parameters.
    pub(crate) fn params(&self) -> &[Type] {
        self.bound.as_ref().map_or(&[], |bound| &bound.params)
    }

    /// The columns it returns; `None`: it returns no rows.
    pub(crate) fn columns(&self) -> Option<&[OutputColumn]> {
        self.bound.as_ref()?.columns.as_deref()
    }

    /// Tables it touches.
    pub(crate) fn tables(&self) -> &[TableUse] {
        self.bound.as_ref().map_or(&[], |bound| &bound.tables)
    }

    /// Tables that it does not name, and whose rows foreign keys may make it look at or change.
    pub(crate) fn followers(&self, catalog: impl FnOnce() -> Arc<Catalog>) -> &[Oid] {
        self.followers.get_or_init(|| {
            let Some(bound) = &self.bound else { return Vec::new() };
            let catalog = catalog();
            let written = bound.tables.iter().filter(|used| used.write).filter_map(|used| catalog.table(used.table));
            let changes = |table: &Table, column| bound.flags.staged || may_change(&bound.statement, table, column);
            written.flat_map(|table| catalog.followers(table, |column| changes(table, column))).collect()
        })
    }

    /// What binding it had to say.
    pub(crate) fn notices(&self) -> &[Notice] {
        self.bound.as_ref().map_or(&[], |bound| &bound.notices)
    }

    /// The short plan, made when it is first asked for.
    pub(crate) fn short(
        &self,
        plan: impl FnOnce(&Bound) -> Result<ShortPlan, NotShort>,
    ) -> Result<&Rc<ShortPlan>, NotShort> {
        let bound = self.bound.as_ref().ok_or(NotShort("empty statement"))?;
        self.short.get_or_init(|| plan(bound).map(Rc::new)).as_ref().map_err(|reason| *reason)
    }

    /// Does it lock rows by name, or write some inside a query?
    pub(crate) fn locks(&self) -> bool {
        self.bound.as_ref().is_some_and(|bound| bound.flags.locking)
    }

    /// May parts of it have to be carried out first?
    pub(crate) fn may_have_stages(&self) -> bool {
        self.bound.as_ref().is_some_and(|bound| bound.flags.locking || bound.flags.staged)
    }

    /// Does it call functions that only the core can carry out?
    pub(crate) fn calls_on_core(&self) -> bool {
        self.bound.as_ref().is_some_and(|bound| bound.flags.on_core)
    }

    /// Does it call functions that run statements of their own?
    pub(crate) fn calls_procedures(&self) -> bool {
        self.bound.as_ref().is_some_and(|bound| bound.flags.procedures)
    }

    /// Does it stop for calls? See [`crate::statement_calls`].
    pub(crate) fn stops_for_calls(&self) -> bool {
        self.bound.as_ref().is_some_and(|bound| bound.flags.procedures || bound.flags.large_objects)
    }

    /// Do parts of it have to be carried out first?
    pub(crate) fn is_staged(&self) -> bool {
        self.bound.as_ref().is_some_and(|bound| bound.flags.staged)
    }

    /// The plan of a write whose rows analytics finds, made when it is first asked for.
    pub(crate) fn away(
        &self,
        plan: impl FnOnce(&Bound) -> Result<ShortPlan, NotShort>,
    ) -> Result<&Rc<ShortPlan>, NotShort> {
        let bound = self.bound.as_ref().ok_or(NotShort("empty statement"))?;
        self.away.get_or_init(|| plan(bound).map(Rc::new)).as_ref().map_err(|reason| *reason)
    }

    /// The query of a SELECT.
    pub(crate) fn query(&self) -> Option<&Query> {
        match self.statement()? {
            Statement::Query(query) => Some(query),
            _ => None,
        }
    }
}

/// May values go away that are in this column of a table that a statement writes?
fn may_change(statement: &Statement, table: &Table, column: usize) -> bool {
    let (target, assignments) = match statement {
        Statement::Update(update) => (&update.table, &update.assignments),
        Statement::Insert(insert) => match insert.on_conflict.as_ref().map(|conflict| &conflict.action) {
            Some(ConflictAction::Update { assignments, .. }) => (&insert.table, assignments),
            Some(ConflictAction::Nothing) | None => return false,
        },
        Statement::Delete(_) | Statement::Merge(_) | Statement::Query(_) => return true,
        Statement::Ddl(_) => return false,
        Statement::Utility(utility) => {
            return match &**utility {
                Utility::Copy(copy) => matches!(copy.source, CopySource::Query(..)),
                Utility::Explain { statement, .. } => may_change(statement, table, column),
                _ => false,
            };
        }
    };
    let is_computed = table.columns[column].generated || table.calls_triggers(Event::Update);
    target.oid != table.oid || is_computed || assignments.iter().any(|(assigned, _)| *assigned == column)
}
