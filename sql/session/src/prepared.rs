//! Prepared statements: a bound statement with its lazily built plans.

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

/// A bound statement and the plans built for it so far. All sessions of a core that prepare the same text share it.
#[derive(Debug)]
pub(crate) struct Prepared {
    /// The source text, for rebinding after a catalog change.
    pub(crate) text: Rc<str>,
    /// The bound statement, or `None` for an empty one.
    pub(crate) bound: Option<Bound>,
    /// The version of the catalog and session state that it was bound to. Statements bound to a private catalog never
    /// enter the shared cache.
    pub(crate) catalog_version: u64,
    /// The formats under which its literals were read, if their values depend on them.
    literal_formats: Option<u64>,
    /// The literals that were replaced by parameters.
    pub(crate) lifted: Option<Rc<Lifted>>,
    /// Whether its literals must stay in the text: see `wants_literals`.
    pub(crate) as_written: bool,
    /// Whether it is a fragment of a running statement, which cannot be rebound: see `part`.
    pub(crate) is_part: bool,
    /// The short plan, or why there is none.
    short: OnceCell<Result<Rc<ShortPlan>, NotShort>>,
    /// The short plan of a write whose rows the analytics executor finds.
    away: OnceCell<Result<Rc<ShortPlan>, NotShort>>,
    /// The analytics plan of the whole statement, or of the query inside it.
    pub(crate) analytics: RefCell<Option<Arc<PreparedQuery>>>,
    /// Collects operator statistics for EXPLAIN ANALYZE.
    pub(crate) measured: Option<Arc<Measured>>,
    /// Active if the statement was recently too expensive for the core, so it goes directly to the analytics executor.
    pub(crate) escalated: Lately,
    /// Active if the point-read fast path recently failed.
    pub(crate) takes_longer: Lately,
    /// Whether the analytics executor can find the rows of this write.
    pub(crate) is_found_away: OnceCell<bool>,
    /// Whether this write fires triggers.
    pub(crate) calls_triggers: OnceCell<bool>,
    /// See [`Self::followers`].
    followers: OnceCell<Vec<Oid>>,
    /// Whether it has constant expressions to fold.
    pub(crate) has_constants: OnceCell<bool>,
    /// Whether a reader core can run it.
    pub(crate) suits_hosts: OnceCell<bool>,
    /// Its plan for the single-shard fast path, if it qualifies.
    pub(crate) errand: OnceCell<Option<Errand>>,
    /// Whether its text has the same meaning on other replica sets that store its tables.
    pub(crate) stands_alone: OnceCell<bool>,
    /// Whether that holds for its ON CONFLICT and RETURNING clauses.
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

    /// Creates a statement that was bound and planned on the worker pool.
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

    /// Returns whether rebinding could give its literals other values. See `Flags::session`.
    pub(crate) fn depends_on_session(&self) -> bool {
        self.bound.as_ref().is_some_and(|bound| bound.flags.session)
    }

    /// Returns whether its literals were read under another `TimeZone` or `DateStyle` than the current one. If so, its
    /// text must not be sent to a shard, which would read them under the current settings.
    pub(crate) fn has_stale_literals(&self, settings: &Settings) -> bool {
        self.literal_formats.is_some_and(|formats| formats != settings.decoded().stamps.formats())
    }

    /// Returns the command name if the statement must be alone in its transaction, like VACUUM and CREATE INDEX
    /// CONCURRENTLY.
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

    /// Extracts the parts that are slow to drop, so that another thread can drop them.
    pub(crate) fn into_remains(self) -> (Option<Bound>, Option<ShortPlan>) {
        let short = self.short.into_inner().and_then(Result::ok);
        (self.bound, short.and_then(|plan| Rc::try_unwrap(plan).ok()))
    }

    /// Returns the bound statement.
    pub(crate) fn statement(&self) -> Option<&Statement> {
        self.bound.as_ref().map(|bound| &bound.statement)
    }

    /// Returns the text that was bound, with parameters in place of any parameterized literals.
    pub(crate) fn text_as_bound(&self) -> &str {
        self.lifted.as_ref().map_or(&self.text, |lifted| &lifted.text)
    }

    /// Returns the parameter types.
    pub(crate) fn params(&self) -> &[Type] {
        self.bound.as_ref().map_or(&[], |bound| &bound.params)
    }

    /// Returns the result columns, or `None` if it returns no rows.
    pub(crate) fn columns(&self) -> Option<&[OutputColumn]> {
        self.bound.as_ref()?.columns.as_deref()
    }

    /// Returns the tables that it uses.
    pub(crate) fn tables(&self) -> &[TableUse] {
        self.bound.as_ref().map_or(&[], |bound| &bound.tables)
    }

    /// Returns the additional tables that its foreign key checks and actions may read or write.
    pub(crate) fn followers(&self, catalog: impl FnOnce() -> Arc<Catalog>) -> &[Oid] {
        self.followers.get_or_init(|| {
            let Some(bound) = &self.bound else { return Vec::new() };
            let catalog = catalog();
            let written = bound.tables.iter().filter(|used| used.write).filter_map(|used| catalog.table(used.table));
            let changes = |table: &Table, column| bound.flags.staged || may_change(&bound.statement, table, column);
            written.flat_map(|table| catalog.followers(table, |column| changes(table, column))).collect()
        })
    }

    /// Returns the notices that the binder issued.
    pub(crate) fn notices(&self) -> &[Notice] {
        self.bound.as_ref().map_or(&[], |bound| &bound.notices)
    }

    /// Returns the short plan, building it on first use.
    pub(crate) fn short(
        &self,
        plan: impl FnOnce(&Bound) -> Result<ShortPlan, NotShort>,
    ) -> Result<&Rc<ShortPlan>, NotShort> {
        let bound = self.bound.as_ref().ok_or(NotShort("empty statement"))?;
        self.short.get_or_init(|| plan(bound).map(Rc::new)).as_ref().map_err(|reason| *reason)
    }

    /// Returns whether it has a locking clause or a write inside a query.
    pub(crate) fn locks(&self) -> bool {
        self.bound.as_ref().is_some_and(|bound| bound.flags.locking)
    }

    /// Returns whether it may need staged execution.
    pub(crate) fn may_have_stages(&self) -> bool {
        self.bound.as_ref().is_some_and(|bound| bound.flags.locking || bound.flags.staged)
    }

    /// Returns whether it calls functions that only the core can evaluate.
    pub(crate) fn calls_on_core(&self) -> bool {
        self.bound.as_ref().is_some_and(|bound| bound.flags.on_core)
    }

    /// Returns whether it calls functions that run nested statements.
    pub(crate) fn calls_procedures(&self) -> bool {
        self.bound.as_ref().is_some_and(|bound| bound.flags.procedures)
    }

    /// Returns whether it can be suspended for a PL/pgSQL or large-object call. See `StatementCalls`.
    pub(crate) fn stops_for_calls(&self) -> bool {
        self.bound.as_ref().is_some_and(|bound| bound.flags.procedures || bound.flags.large_objects)
    }

    /// Returns whether it needs staged execution.
    pub(crate) fn is_staged(&self) -> bool {
        self.bound.as_ref().is_some_and(|bound| bound.flags.staged)
    }

    /// Returns the plan of a write whose rows the analytics executor finds, building it on first use.
    pub(crate) fn away(
        &self,
        plan: impl FnOnce(&Bound) -> Result<ShortPlan, NotShort>,
    ) -> Result<&Rc<ShortPlan>, NotShort> {
        let bound = self.bound.as_ref().ok_or(NotShort("empty statement"))?;
        self.away.get_or_init(|| plan(bound).map(Rc::new)).as_ref().map_err(|reason| *reason)
    }

    /// Returns the query of a SELECT.
    pub(crate) fn query(&self) -> Option<&Query> {
        match self.statement()? {
            Statement::Query(query) => Some(query),
            _ => None,
        }
    }
}

/// Returns whether the statement may update or delete existing values in this column of a table that it writes.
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
