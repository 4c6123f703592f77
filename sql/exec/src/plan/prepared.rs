//! Prepared statements: a bound statement with its lazily built plans.

use std::any::Any;
use std::cell::{OnceCell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_analytics::{Measured, PreparedQuery};
use cairn_sql_binder::tree::{ConflictAction, OutputColumn, Query, Statement};
use cairn_sql_binder::utility::{CopySource, DatabaseCommand, Discard, Utility};
use cairn_sql_binder::{Bound, TableUse};
use cairn_sql_catalog::schema::{ForeignAction, ForeignKey, Table};
use cairn_sql_catalog::trigger::Event;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_parser::{Notice, Parameterized};
use cairn_sql_router::compiled::CompiledRoute;
use cairn_sql_router::route::FastPathStatement;
use cairn_sql_short::{NotShort, ShortPlan};
use cairn_sql_types::Type;
use cairn_txn::TableLockMode;

use crate::cumulative::CachedEntry;
use crate::pipeline::Needs;
use crate::plan::backoff::Backoff;
use crate::plan::portable::PortableStatement;
use crate::plan::source::LiteralContext;
use crate::settings::Settings;

/// The result columns of a statement, or `None` if it returns no rows.
pub type Columns = Option<Arc<[OutputColumn]>>;

/// A bound statement and the plans built for it so far. All sessions of a core that prepare the same text share it.
#[derive(Debug, Default)]
pub struct Prepared {
    /// The source text, for rebinding after a catalog change.
    pub text: Rc<str>,
    /// The bound statement, or `None` for an empty one.
    pub bound: Option<Bound>,
    /// The version of the catalog and session state that it was bound to. Statements bound to a private catalog never
    /// enter the shared cache.
    pub catalog_version: u64,
    /// The formats under which its literals were read, if their values depend on them.
    pub(super) literal_formats: Option<u64>,
    /// The values of those formats, and the time, for another instance.
    pub(super) literal_context: Option<Arc<LiteralContext>>,
    /// The literals that were replaced by parameters.
    pub(crate) parameterized: Option<Rc<Parameterized>>,
    /// Whether its literals must stay in the text: see `needs_literals`.
    pub(crate) needs_literals: bool,
    /// Whether it is a fragment of a running statement, which cannot be rebound: see `statement_fragment`.
    pub is_fragment: bool,
    /// The snapshot whose indexes it was bound to, if its tables have newer ones.
    pub(crate) indexes_as_of: Option<cairn_txn::Timestamp>,
    /// The short plan.
    pub(crate) short: RefCell<Option<CachedPlan>>,
    /// The short plan of a write whose rows the analytics executor finds.
    pub(super) split_write: OnceCell<Result<Rc<ShortPlan>, NotShort>>,
    /// The analytics plan of the whole statement, or of the query inside it.
    pub analytics: RefCell<Option<Arc<PreparedQuery>>>,
    /// The analytics plans of the queries whose rows the short plan asks for.
    pub(crate) external: RefCell<Vec<(Arc<Query>, Arc<PreparedQuery>)>>,
    /// Collects operator statistics for EXPLAIN ANALYZE.
    pub measured: Option<Arc<Measured>>,
    /// Active if the statement was recently too expensive for the core, so it goes directly to the analytics executor.
    pub escalation_backoff: Backoff,
    /// Active if the point-read fast path recently failed.
    pub(crate) point_read_backoff: Backoff,
    /// Whether the analytics executor can find the rows of this write.
    pub(crate) can_split_write: OnceCell<bool>,
    /// Whether this write fires triggers.
    pub(crate) calls_triggers: OnceCell<bool>,
    /// The kinds of routines that it calls.
    pub(crate) routine_calls: OnceCell<crate::execute::remote_routines::RoutineCalls>,
    /// See [`Self::foreign_key_tables`].
    foreign_key_tables: OnceCell<Vec<(Oid, TableLockMode)>>,
    /// See [`Self::shard_table`].
    shard_table: OnceCell<Option<Oid>>,
    /// Its entry in `pg_stat_statements`.
    pub(crate) statistics_entry: CachedEntry,
    /// See [`Self::needs`].
    needs: OnceCell<Needs>,
    /// Whether it has constant expressions to fold.
    pub has_constants: OnceCell<bool>,
    /// Whether a reader core can run it.
    pub(crate) worker_class: OnceCell<crate::worker::admit::Class>,
    /// Unused.
    pub fast_path: OnceCell<Option<FastPathStatement>>,
    /// Its route, if parameter values can confine it to one shard.
    pub local_route: OnceCell<Option<CompiledRoute>>,
    /// Unused.
    pub shard_plan: RefCell<Option<Rc<Prepared>>>,
    pub(super) portable: OnceCell<Arc<PortableStatement>>,
    /// Whether its text has the same meaning on other replica sets that store its tables.
    pub is_shippable: OnceCell<bool>,
    /// Whether that holds for its ON CONFLICT and RETURNING clauses.
    pub has_shippable_clauses: OnceCell<bool>,
    /// See [`Self::attachment`].
    attachments: RefCell<Vec<(std::any::TypeId, Rc<dyn Any>)>>,
}

/// The result of planning a statement for the short executor.
#[derive(Debug)]
pub(crate) struct CachedPlan {
    /// The plan, or why there is none.
    pub(crate) plan: Result<Rc<ShortPlan>, NotShort>,
    /// The plans for other parameter values, the most recently used first.
    pub(crate) others: Vec<Rc<ShortPlan>>,
    /// Whether the planner was told that the statement must run on the core.
    pub(crate) is_forced: bool,
    /// Whether it is planned again when its statistics are outdated. A statement too large to plan on the core is not.
    pub(crate) follows_statistics: bool,
}

impl Prepared {
    /// Creates a statement that has no plans yet.
    pub fn new(text: Rc<str>, bound: Option<Bound>, catalog_version: u64) -> Self {
        Self { text, bound, catalog_version, ..Self::default() }
    }

    /// Creates a statement that was bound and planned on the worker pool.
    pub(crate) fn planned(
        text: Rc<str>,
        bound: Bound,
        short: Result<ShortPlan, NotShort>,
        catalog_version: u64,
    ) -> Self {
        let short = CachedPlan {
            plan: short.map(Rc::new),
            others: Vec::new(),
            is_forced: must_run_on_core(&bound),
            follows_statistics: false,
        };
        Self { short: RefCell::new(Some(short)), ..Self::new(text, Some(bound), catalog_version) }
    }

    /// Records the settings under which the statement's literals were read.
    pub(crate) fn bound_under(self, settings: &Settings) -> Self {
        let literal_context = self.depends_on_session().then(|| Arc::new(LiteralContext::of(settings)));
        Self {
            literal_context,
            literal_formats: self.depends_on_session().then(|| settings.decoded().stamps.formats()),
            ..self
        }
    }

    /// Returns whether rebinding could give its literals other values. See `Flags::session`.
    pub fn depends_on_session(&self) -> bool {
        self.bound.as_ref().is_some_and(|bound| bound.flags.session)
    }

    /// Returns whether its literals were read under another `TimeZone` or `DateStyle` than the current one. If so, its
    /// text must not be sent to a shard, which would read them under the current settings.
    pub fn has_stale_literals(&self, settings: &Settings) -> bool {
        self.literal_formats.is_some_and(|formats| formats != settings.decoded().stamps.formats())
    }

    /// Returns the command name if the statement must be alone in its transaction, like VACUUM and CREATE INDEX
    /// CONCURRENTLY.
    #[inline]
    pub fn non_transactional_command(&self) -> Option<&'static str> {
        match self.statement()? {
            Statement::Ddl(ddl) => ddl.runs_alone(),
            Statement::Utility(utility) => match &**utility {
                Utility::CommitPrepared(_) => Some("COMMIT PREPARED"),
                Utility::RollbackPrepared(_) => Some("ROLLBACK PREPARED"),
                Utility::Database(DatabaseCommand::Create { .. }) => Some("CREATE DATABASE"),
                Utility::Database(DatabaseCommand::Drop { .. }) => Some("DROP DATABASE"),
                Utility::Discard(Discard::All) => Some("DISCARD ALL"),
                Utility::AlterSystem(_) | Utility::Trace(_) => Some("ALTER SYSTEM"),
                Utility::Plugin(command) => Some(command.tag()),
                Utility::Backup(_) => Some("BACKUP"),
                Utility::CheckTable { .. } => Some("CHECK TABLE"),
                Utility::Vacuum { vacuum: true, .. } => Some("VACUUM"),
                _ => None,
            },
            _ => None,
        }
    }

    /// Extracts the parts that are slow to drop, so that another thread can drop them.
    pub fn into_large_parts(self) -> (Option<Bound>, Option<ShortPlan>) {
        let short = self.short.into_inner().and_then(|cached| cached.plan.ok());
        (self.bound, short.and_then(|plan| Rc::try_unwrap(plan).ok()))
    }

    /// Returns the plan of type `T` that a higher crate has for this statement, and builds it on first use.
    #[doc(hidden)]
    pub fn attachment<T: Any>(&self, build: impl FnOnce() -> T) -> Rc<T> {
        let kind = std::any::TypeId::of::<T>();
        let known = self.attachments.borrow().iter().find(|(own, _)| *own == kind).map(|(_, known)| known.clone());
        known.and_then(|known| known.downcast().ok()).unwrap_or_else(|| {
            let new = Rc::new(build());
            self.attachments.borrow_mut().push((kind, new.clone()));
            new
        })
    }

    /// Returns the bound statement.
    #[inline]
    pub fn statement(&self) -> Option<&Statement> {
        self.bound.as_ref().map(|bound| &bound.statement)
    }

    /// Returns the bound statement, if it is a utility statement.
    #[doc(hidden)]
    #[inline]
    pub fn utility(&self) -> Option<&Utility> {
        if let Statement::Utility(utility) = self.statement()? { Some(utility) } else { None }
    }

    /// Estimates the memory of the bound statement and its plan.
    #[doc(hidden)]
    #[inline]
    pub fn memory_bytes(&self) -> usize {
        const BYTES_PER_TEXT_BYTE: usize = 16;
        self.text.len() * BYTES_PER_TEXT_BYTE
    }

    /// Returns what it needs to run.
    #[inline]
    pub(crate) fn needs(&self) -> Needs {
        *self.needs.get_or_init(|| Needs::of(self))
    }

    /// Returns its plan, if it has one that reads or writes one row by a key. No statistics can change such a plan.
    #[inline]
    pub(crate) fn single_row_plan(&self) -> Option<Rc<ShortPlan>> {
        self.short.borrow().as_ref()?.plan.as_ref().ok().filter(|plan| plan.has_single_row_form()).cloned()
    }

    /// Returns the text that was bound, with parameters in place of any parameterized literals.
    pub fn text_as_bound(&self) -> &str {
        self.parameterized.as_ref().map_or(&self.text, |lifted| &lifted.text)
    }

    /// Returns whether its parameters replace the literals of a simple query.
    pub fn is_parameterized(&self) -> bool {
        self.parameterized.is_some()
    }

    /// Returns the parameter types.
    #[inline]
    pub fn params(&self) -> &[Type] {
        self.bound.as_ref().map_or(&[], |bound| &bound.params)
    }

    /// Returns the result columns, or `None` if it returns no rows.
    #[inline]
    pub fn columns(&self) -> Option<&[OutputColumn]> {
        self.bound.as_ref()?.columns.as_deref()
    }

    /// Returns the tables that it uses.
    #[inline]
    pub fn tables(&self) -> &[TableUse] {
        self.bound.as_ref().map_or(&[], |bound| &bound.tables)
    }

    /// Returns the tables that it uses, with their lock modes.
    #[inline]
    pub(crate) fn table_locks(&self) -> impl Iterator<Item = (Oid, TableLockMode)> + Clone {
        self.tables().iter().map(|used| match (used.write, used.locked) {
            (true, _) => (used.table, TableLockMode::RowExclusive),
            (false, true) => (used.table, TableLockMode::RowShare),
            (false, false) => (used.table, TableLockMode::AccessShare),
        })
    }

    /// Returns one of its tables that this replica set stores for a coordinator.
    #[inline]
    pub(crate) fn shard_table(&self, catalog: impl FnOnce() -> Arc<Catalog>) -> Option<Oid> {
        *self.shard_table.get_or_init(|| {
            let catalog = catalog();
            let mut tables = self.tables().iter().map(|used| used.table);
            tables.find(|table| crate::transaction::shard_access::is_shard_table(&catalog, *table))
        })
    }

    /// Returns the additional tables that its foreign key checks and actions may read or write, with their lock modes.
    pub(crate) fn foreign_key_tables(&self, catalog: impl FnOnce() -> Arc<Catalog>) -> &[(Oid, TableLockMode)] {
        self.foreign_key_tables.get_or_init(|| {
            let Some(bound) = &self.bound else { return Vec::new() };
            let catalog = catalog();
            let written = bound.tables.iter().filter(|used| used.write).filter_map(|used| catalog.table(used.table));
            let changes = |table: &Table, column| bound.flags.staged || may_change(&bound.statement, table, column);
            let followers: Vec<Oid> =
                written.clone().flat_map(|table| catalog.followers(table, |column| changes(table, column))).collect();
            let reached: Vec<Oid> = written.map(|table| table.oid).chain(followers.iter().copied()).collect();
            followers.into_iter().map(|table| (table, referencing_lock_mode(&catalog, table, &reached))).collect()
        })
    }

    /// Returns whether [`Self::foreign_key_tables`] is known to be empty.
    #[inline]
    pub(crate) fn has_no_foreign_key_tables(&self) -> bool {
        self.foreign_key_tables.get().is_some_and(Vec::is_empty)
    }

    /// Makes a fragment of a write, which only reads, skip the locks of [`Self::foreign_key_tables`].
    pub(crate) fn without_foreign_key_tables(self) -> Self {
        Self { foreign_key_tables: OnceCell::from(Vec::new()), ..self }
    }

    /// Returns the table of a `COPY table TO`.
    #[inline]
    pub(crate) fn exported_table(&self) -> Option<Oid> {
        let Utility::Copy(copy) = self.utility()? else { return None };
        let CopySource::Table(table, _) = &copy.source else { return None };
        (!copy.from).then_some(table.oid)
    }

    /// Returns the notices that the binder issued.
    #[inline]
    pub fn notices(&self) -> &[Notice] {
        self.bound.as_ref().map_or(&[], |bound| &bound.notices)
    }

    /// Returns whether it has a locking clause or a write inside a query.
    #[inline]
    pub fn locks(&self) -> bool {
        self.bound.as_ref().is_some_and(|bound| bound.flags.locking)
    }

    /// Returns whether it may need staged execution.
    #[inline]
    pub fn may_have_stages(&self) -> bool {
        self.bound.as_ref().is_some_and(|bound| bound.flags.locking || bound.flags.staged)
    }

    /// Returns whether it calls functions that only the core can evaluate.
    #[inline]
    pub fn calls_on_core(&self) -> bool {
        self.bound.as_ref().is_some_and(|bound| bound.flags.on_core)
    }

    /// Returns whether it calls functions that need the core or have side effects. The short executor makes such calls
    /// for the same rows as PostgreSQL, whereas the analytics executor skips unread columns.
    #[inline]
    pub fn has_side_effects(&self) -> bool {
        self.bound.as_ref().is_some_and(|bound| bound.flags.on_core || bound.flags.acts)
    }

    /// Returns whether it calls functions that run nested statements.
    #[inline]
    pub fn calls_procedures(&self) -> bool {
        self.bound.as_ref().is_some_and(|bound| bound.flags.procedures)
    }

    /// Returns whether it can be suspended for a PL/pgSQL or large-object call. See `NestedCallLog`.
    #[inline]
    pub(crate) fn has_nested_calls(&self) -> bool {
        self.bound.as_ref().is_some_and(|bound| bound.flags.procedures || bound.flags.large_objects)
    }

    /// Returns whether it needs staged execution.
    #[inline]
    pub fn is_staged(&self) -> bool {
        self.bound.as_ref().is_some_and(|bound| bound.flags.staged)
    }

    /// Returns the query of a SELECT.
    #[inline]
    pub fn query(&self) -> Option<&Query> {
        match self.statement()? {
            Statement::Query(query) => Some(query),
            _ => None,
        }
    }
}

/// Returns whether only the short executor can run a statement as a whole.
pub(crate) fn must_run_on_core(bound: &Bound) -> bool {
    bound.flags.on_core || bound.flags.acts || bound.flags.locking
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

/// Returns the lock mode of a table that references some of the `reached` tables: whether an action may write to it.
fn referencing_lock_mode(catalog: &Catalog, table: Oid, reached: &[Oid]) -> TableLockMode {
    let acts = |action| !matches!(action, ForeignAction::NoAction | ForeignAction::Restrict);
    let is_reached =
        |target: Oid| reached.contains(&target) || catalog.table(target).is_some_and(|it| it.is_in_partition_tree());
    let writes = |key: &ForeignKey| (acts(key.on_delete) || acts(key.on_update)) && is_reached(key.target);
    match catalog.table(table).is_some_and(|table| table.foreign_keys.iter().any(writes)) {
        true => TableLockMode::RowExclusive,
        false => TableLockMode::RowShare,
    }
}
