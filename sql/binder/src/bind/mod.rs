//! Semantic analysis: turns a parsed statement into a typed tree, resolving names, types and coercions by PostgreSQL's
//! rules.
//!
//! [`Binder`] holds the state that all of analysis shares, like PostgreSQL's `ParseState`. The work is done by
//! functions that take the binder as their first argument, starting at [`bind_statement`]. Binding reads one catalog
//! snapshot and never changes it.
//!
//! | module | subject |
//! |---|---|
//! | [`scope`], [`namespace`], [`types`], [`params`] | resolving columns, relations, types and parameters |
//! | [`expr`] | expressions, calls and coercion |
//! | [`from`], [`query`] | FROM items; SELECT, set operations and CTEs |
//! | [`dml`], [`defaults`] | INSERT, UPDATE, DELETE and MERGE; stored defaults and checks |
//! | [`routine`] | calls of user-defined functions |
//! | [`plpgsql`] | expressions and statements of PL/pgSQL bodies |
//! | [`ddl`], [`stored_text`], [`references`], [`utility`] | DDL; the stored form of definitions; other commands |
//! | [`authorize`], [`access`] | privileges that commands and queries need |
//! | [`row_security`] | the conditions that policies add |
//! | [`rewrite`] | when calls with side effects are evaluated |

pub(crate) mod access;
mod authorize;
pub(crate) mod ddl;
mod defaults;
mod dml;
mod expr;
mod from;
mod masks;
mod namespace;
mod params;
pub(crate) mod plpgsql;
mod query;
mod references;
mod rewrite;
pub(crate) mod routine;
mod row_security;
mod scope;
mod stored_calls;
pub(crate) mod stored_text;
mod time_travel;
mod types;
mod utility;
pub(crate) mod virtual_columns;

use std::collections::BTreeSet;
use std::sync::Arc;

use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::{Oid, Table, ViewRead};
use cairn_sql_types::kernel::{EvalContext, Volatility};
use cairn_sql_types::{SqlError, SqlState, guard};

use self::access::activity_reader;
use self::authorize::authorize;
use self::ddl::bind_ddl;
use self::ddl::create_table::bind_select_into;
use self::dml::delete::bind_delete;
use self::dml::insert::bind_insert;
use self::dml::merge::bind_merge;
use self::dml::update::bind_update;
use self::params::Params;
use self::query::bind_query;
use self::row_security::reads::SelectPlace;
use self::utility::bind_utility;
use crate::Variables;
use crate::settings::{BindSettings, Bound, Flags, TableUse};
use crate::tree::{CteId, OutputColumn, RelId, Statement, Utility};
use cairn_sql_parser::Notice;
use cairn_sql_parser::Parameter;
use cairn_sql_parser::ParsedStatement;
use cairn_sql_parser::ast;
use cairn_sql_parser::lexer::token::Pos;
use cairn_sql_parser::stack::StackGuard;

pub use self::ddl::domain::rules_of;
pub use self::ddl::field_changes::{FieldChanges, StoredText};
pub use self::ddl::partition::partition_index_name;
pub(crate) use self::expr::all_of;
pub(crate) use self::expr::collation::{IMPLICIT_COLLATION, collate_clause};
pub(crate) use self::expr::field_names::NAMED_ROW;
pub(crate) use self::expr::system_columns::equality;
pub(crate) use self::query::target::output_name;
pub use self::routine::aggregate::collects_values;
pub(crate) use self::routine::body::parse_routine_comment;
pub use self::routine::body::{missing_result_error, routine_statement_text};
pub(crate) use self::routine::result::{row_fields, scalar_fields};
pub use self::stored_calls::adds_expressions;

/// Binds statements against one catalog snapshot, and holds the state of the statement being bound.
pub struct Binder<'a> {
    pub(crate) catalog: &'a Catalog,
    settings: &'a BindSettings,
    /// Used to read literals and fold constants.
    context: &'a EvalContext<'a>,
    params: Params,
    levels: Vec<scope::Level>,
    tables: Vec<TableUse>,
    flags: Flags,
    notices: Vec<Notice>,
    stack: StackGuard,
    /// The number of references to views so far, including those inside views.
    view_references: usize,
    /// The first view of a user that the statement has expanded.
    first_view: Option<Arc<str>>,
    /// The text being bound.
    source: Arc<str>,
    clause: Clause,
    /// Whether constants are folded. Off while binding a definition that is stored as text.
    folding: bool,
    /// The row proposed by INSERT ... ON CONFLICT DO UPDATE. In RETURNING, its first column is `xmax`.
    conflict_rel: Option<RelId>,
    /// Whether `ctid` has been referenced, so that conditions may contain comparisons with it.
    uses_ctid: bool,
    /// The user tables whose `ctid` the statement reads.
    ctid_tables: Vec<(RelId, Arc<Table>)>,
    /// The relations whose `xmin` the statement reads. A system catalog has no table.
    xmin_tables: Vec<(RelId, Option<Arc<Table>>)>,
    /// The nullable relations without a key that need a presence column for a whole-row reference.
    presence_rels: BTreeSet<RelId>,
    /// The relations that stand for an inheritance parent and its descendants.
    expanded_rels: BTreeSet<RelId>,
    /// The collation and position of each COLLATE clause.
    collations: Vec<(u32, Pos)>,
    /// The number of enclosing ROW constructors.
    row_depth: usize,
    next_rel: u32,
    next_cte: u32,
    /// The views being expanded, to detect recursion.
    views: Vec<Oid>,
    /// In a SQL function's body, the query level that holds its parameters. Outer levels are not visible.
    parameter_level: Option<usize>,
    /// The roles whose privileges apply to the text being bound.
    access: access::Access,
    /// While a view is being defined, the replacements that turn its text into the stored form: start, end and new
    /// text.
    view_edits: Option<Vec<(Pos, Pos, String)>>,
    /// While a view is being defined, the relations that it depends on.
    view_reads: Vec<ViewRead>,
    /// While `view_edits` is set, the meaning of each name in the text.
    references: references::References,
    /// The scalar subqueries of the select-list entries that are being bound.
    subquery_names: Vec<query::target::SubqueryName>,
    /// While a view is being expanded, the relations that its names referred to when it was defined.
    view_bindings: Option<Arc<[ViewRead]>>,
    /// The PL/pgSQL variables in scope.
    variables: Option<&'a Variables>,
    routines: routine::RoutineState,
    row_security: row_security::RowSecurityState,
    /// The pure routines whose bodies enclose the text being bound.
    pure_nesting: plpgsql::pure::PureNesting,
    past: time_travel::PastQueries<'a>,
}

/// The clause that contains an expression, like PostgreSQL's `ParseExprKind`. It determines whether aggregates, window
/// functions and set-returning functions are allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Clause {
    Targets,
    Where,
    Having,
    GroupBy,
    OrderBy,
    DistinctOn,
    JoinOn,
    FromFunction,
    Values,
    Limit,
    Offset,
    Filter,
    AggregateArgument,
    WindowPartition,
    WindowOrder,
    WindowFrame,
    UpdateSet,
    MergeWhen,
    Returning,
    Check,
    Generated,
    Transform,
    IndexExpression,
    IndexPredicate,
    PartitionBound,
    Default,
    Execute,
    Call,
    CopyWhere,
    TriggerCondition,
    Policy,
    AsOf,
}

/// Returns an error positioned at a byte offset in the text.
fn error_at(state: SqlState, message: impl Into<String>, pos: Pos) -> SqlError {
    SqlError::new(state, message).at(pos + 1)
}

impl<'a> Binder<'a> {
    /// Creates a binder for statements with these parameters. `context` reads literals and folds constants.
    pub fn new(
        catalog: &'a Catalog,
        settings: &'a BindSettings,
        context: &'a EvalContext<'a>,
        params: Vec<Parameter>,
    ) -> Self {
        let params = params.into_iter().map(|param| types::without_domain(catalog, param)).collect();
        Self {
            catalog,
            settings,
            context,
            params: Params::new(params),
            levels: Vec::new(),
            tables: Vec::new(),
            flags: Flags { read_only: true, ..Flags::default() },
            notices: Vec::new(),
            stack: StackGuard::new(),
            view_references: 0,
            first_view: None,
            source: Arc::from(""),
            clause: Clause::Targets,
            folding: true,
            conflict_rel: None,
            uses_ctid: false,
            ctid_tables: Vec::new(),
            xmin_tables: Vec::new(),
            presence_rels: BTreeSet::new(),
            expanded_rels: BTreeSet::new(),
            collations: Vec::new(),
            row_depth: 0,
            next_rel: 0,
            next_cte: 0,
            views: Vec::new(),
            parameter_level: None,
            access: access::Access::default(),
            view_edits: None,
            view_reads: Vec::new(),
            references: references::References::default(),
            subquery_names: Vec::new(),
            view_bindings: None,
            variables: None,
            routines: routine::RoutineState::default(),
            row_security: row_security::RowSecurityState::default(),
            pure_nesting: plpgsql::pure::PureNesting::default(),
            past: time_travel::PastQueries::default(),
        }
    }

    /// Puts PL/pgSQL variables in scope. Each reference to one is recorded in `variables`.
    #[must_use]
    pub fn with_variables(self, variables: &'a Variables) -> Self {
        Self { variables: Some(variables), ..self }
    }

    /// Rejects undeclared parameters with 42P02, as a simple query must.
    #[must_use]
    pub fn closed(mut self) -> Self {
        self.params.closed = true;
        self
    }

    /// Creates a binder for a statement whose literals were replaced with parameters.
    pub fn with_literals(
        catalog: &'a Catalog,
        settings: &'a BindSettings,
        context: &'a EvalContext<'a>,
        lifted: &cairn_sql_parser::Parameterized,
    ) -> Self {
        Self::new(catalog, settings, context, lifted.parameters())
    }

    /// Binds one statement.
    ///
    /// An error's position counts characters from the start of the whole query text, as in PostgreSQL.
    pub fn bind(&mut self, statement: &ParsedStatement) -> Result<Bound, SqlError> {
        self.stack = StackGuard::for_statement(statement.source.len());
        self.source = statement.source.clone();
        self.notices.extend(statement.notices.iter().cloned());
        let mut tree = guard::catch(|| routine::bind_top_statement(self, statement))
            .map_err(|error| cairn_sql_parser::position::in_characters(error, &statement.source))?;
        if !self.xmin_tables.is_empty() {
            expr::xmin::check_uses(self, &mut tree)?;
        }
        if !self.ctid_tables.is_empty() {
            expr::ctid::check_uses(self, &mut tree);
        }
        self.check_temporary_actions(&tree)?;
        from::view::check_restriction(self, &tree)?;
        self.flags.staged = self.flags.locking && tree.has_stages();
        let params = self
            .params
            .finish()
            .map_err(|error| cairn_sql_parser::position::in_characters(error, &statement.source))?;
        let columns = result_columns(&tree);
        self.flags.activity_reader = activity_reader(self);
        let bound = Bound {
            statement: tree,
            params,
            columns,
            tables: std::mem::take(&mut self.tables),
            flags: self.flags,
            notices: std::mem::take(&mut self.notices),
        };
        Ok(time_travel::defer_if_pending(self, statement, bound))
    }

    fn new_rel(&mut self) -> RelId {
        self.next_rel += 1;
        RelId(self.next_rel - 1)
    }

    fn new_cte(&mut self) -> CteId {
        self.next_cte += 1;
        CteId(self.next_cte - 1)
    }

    /// Records that the statement reads or writes a table.
    fn record_table_use(&mut self, table: Oid, write: bool) {
        match self.tables.iter_mut().find(|known| known.table == table) {
            Some(known) => known.write |= write,
            None => self.tables.push(TableUse { table, write, locked: false }),
        }
    }

    fn record_volatility(&mut self, volatility: Volatility) {
        match volatility {
            Volatility::Immutable => {}
            Volatility::Stable => self.flags.stable = true,
            Volatility::Volatile => self.flags.volatile = true,
        }
    }

    fn notice(&mut self, message: impl Into<String>) {
        self.notices.push(Notice::new(SqlState::SUCCESSFUL_COMPLETION, message));
    }

    /// Queues a WARNING for the client.
    fn warning(&mut self, message: impl Into<String>) {
        self.notices.push(Notice::new(SqlState::WARNING, message));
    }

    /// Runs `bind` without constant folding, for a definition that is stored as text.
    fn without_folding<T>(&mut self, bind: impl FnOnce(&mut Self) -> T) -> T {
        let outer = std::mem::replace(&mut self.folding, false);
        let result = bind(self);
        self.folding = outer;
        result
    }

    /// Runs `bind` for expressions in the given clause.
    fn in_clause<T>(&mut self, clause: Clause, bind: impl FnOnce(&mut Self) -> T) -> T {
        let outer = std::mem::replace(&mut self.clause, clause);
        let result = bind(self);
        self.clause = outer;
        result
    }
}

/// Authorizes and binds a statement, which may be nested in EXPLAIN or in a CTE.
fn bind_statement(binder: &mut Binder<'_>, statement: &ast::Statement) -> Result<Statement, SqlError> {
    binder.stack.check()?;
    authorize(binder, statement)?;
    let bound = match statement {
        ast::Statement::Query(query) => {
            if let Some(ddl) = bind_select_into(binder, query)? {
                return Ok(Statement::Ddl(Box::new(ddl)));
            }
            let is_plain =
                query.with.is_none() && matches!(&query.body, ast::Body::Select(select) if select.as_of.is_none());
            binder.row_security.next_select = if is_plain { SelectPlace::Top } else { SelectPlace::Nested };
            Statement::Query(Box::new(bind_query(binder, query)?))
        }
        ast::Statement::Insert(insert) => Statement::Insert(Box::new(bind_insert(binder, insert)?)),
        ast::Statement::Update(update) => Statement::Update(Box::new(bind_update(binder, update)?)),
        ast::Statement::Delete(delete) => Statement::Delete(Box::new(bind_delete(binder, delete)?)),
        ast::Statement::Merge(merge) => Statement::Merge(Box::new(bind_merge(binder, merge)?)),
        ast::Statement::Ddl(ddl) => {
            binder.flags.read_only = false;
            Statement::Ddl(Box::new(bind_ddl(binder, ddl)?))
        }
        ast::Statement::Utility(utility) => Statement::Utility(Box::new(bind_utility(binder, utility)?)),
    };
    references::record_target(binder, statement, &bound)?;
    Ok(bound)
}

/// Returns a statement's result columns, or `None` if it returns no rows.
fn result_columns(statement: &Statement) -> Option<Vec<OutputColumn>> {
    let returned = |columns: &Vec<OutputColumn>| (!columns.is_empty()).then(|| columns.clone());
    match statement {
        Statement::Query(query) => Some(query.columns.clone()),
        Statement::Insert(insert) => returned(&insert.returning_columns),
        Statement::Update(update) => returned(&update.returning_columns),
        Statement::Delete(delete) => returned(&delete.returning_columns),
        Statement::Utility(utility) => utility_columns(utility),
        Statement::Merge(merge) => returned(&merge.options()?.columns),
        Statement::Ddl(_) => None,
    }
}

/// Returns the result columns of a utility statement. The session determines those of FETCH and EXECUTE.
fn utility_columns(utility: &Utility) -> Option<Vec<OutputColumn>> {
    use cairn_sql_types::TypeId;
    let text = |name: &str, ty| OutputColumn { name: name.into(), ty: cairn_sql_types::Type::plain(ty), source: None };
    Some(match utility {
        Utility::Show(Some(name)) => vec![text(utility::setting_column_name(name), TypeId::TEXT)],
        Utility::Call(call) if !call.columns.is_empty() => call.columns.clone(),
        Utility::Trace(cairn_sql_parser::utility::TraceCommand::Stop) => {
            vec![text("path", TypeId::TEXT), text("bytes", TypeId::INT8), text("status", TypeId::TEXT)]
        }
        Utility::Backup(_) => vec![text("path", TypeId::TEXT), text("snapshot_time", TypeId::TIMESTAMPTZ)],
        Utility::CheckTable { .. } => vec![
            text("finding", TypeId::TEXT),
            text("replicaset", TypeId::TEXT),
            text("count", TypeId::INT8),
            text("detail", TypeId::TEXT),
        ],
        Utility::Show(None) => ["name", "setting", "description"].iter().map(|name| text(name, TypeId::TEXT)).collect(),
        Utility::Explain { format: crate::utility::ExplainFormat::Json, .. } => vec![text("QUERY PLAN", TypeId::JSON)],
        Utility::Explain { .. } => vec![text("QUERY PLAN", TypeId::TEXT)],
        _ => return None,
    })
}

/// Returns a type's name for messages.
fn type_name(id: cairn_sql_types::TypeId) -> String {
    id.sql_name()
}

/// Returns the name of a clause in error messages.
fn clause_name(clause: Clause) -> &'static str {
    match clause {
        Clause::Targets => "SELECT",
        Clause::Where => "WHERE",
        Clause::Having => "HAVING",
        Clause::GroupBy => "GROUP BY",
        Clause::OrderBy => "ORDER BY",
        Clause::DistinctOn => "DISTINCT ON",
        Clause::JoinOn => "JOIN conditions",
        Clause::FromFunction => "functions in FROM",
        Clause::Values => "VALUES",
        Clause::Limit => "LIMIT",
        Clause::Offset => "OFFSET",
        Clause::Filter => "FILTER",
        Clause::AggregateArgument => "aggregate arguments",
        Clause::WindowPartition => "window PARTITION BY",
        Clause::WindowOrder => "window ORDER BY",
        Clause::WindowFrame => "window frame offsets",
        Clause::UpdateSet => "UPDATE",
        Clause::MergeWhen => "MERGE WHEN conditions",
        Clause::Returning => "RETURNING",
        Clause::Check => "check constraints",
        Clause::Generated => "column generation expressions",
        Clause::Transform => "transform expressions",
        Clause::IndexExpression => "index expressions",
        Clause::TriggerCondition => "trigger WHEN conditions",
        Clause::IndexPredicate => "index predicates",
        Clause::Policy => "policy expressions",
        Clause::PartitionBound => "partition bound",
        Clause::Default => "DEFAULT expressions",
        Clause::Execute => "EXECUTE parameters",
        Clause::AsOf => "AS OF SYSTEM TIME or BEFORE",
        Clause::Call => "CALL arguments",
        Clause::CopyWhere => "COPY FROM WHERE conditions",
    }
}
