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
//! | [`ddl`], [`stored_text`], [`utility`] | DDL; the stored form of definitions; other commands |
//! | [`authorize`], [`access`] | privileges that commands and queries need |
//! | [`rewrite`] | when calls with side effects are evaluated |

pub(crate) mod access;
mod authorize;
mod call;
mod case;
mod changed;
mod coerce;
mod collation;
mod conflict;
mod copy;
mod cte;
mod current_row;
mod ddl;
mod declared;
mod defaults;
mod delete;
mod direct;
mod effects;
mod expr;
mod extensions;
mod file;
mod fold;
mod from;
mod function;
mod group;
mod hand_down;
mod hypothetical;
mod immutable;
pub(crate) mod inline;
mod inner_calls;
mod input;
mod insert;
mod join;
mod json_row;
mod late_calls;
mod late_numbers;
mod matching;
mod merge;
mod missing_rows;
mod name_character;
mod named;
mod names;
mod once;
mod operator;
mod order;
mod params;
mod part_assignment;
mod parts;
mod query;
mod remembered;
mod row;
mod scope;
mod search;
mod select;
mod setop;
mod strict;
mod subquery;
mod system_columns;
mod target;
mod through_view;
mod types;
mod update;
mod user_types;
mod utility;
mod values;
mod window;

use std::collections::BTreeSet;
use std::sync::Arc;

use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::{Oid, ViewRead};
use cairn_sql_types::kernel::{EvalContext, Volatility};
use cairn_sql_types::{SqlError, SqlState};

use crate::ParsedStatement;
use crate::notice::Notice;
use crate::procedure::Variables;
use crate::settings::{BindSettings, Bound, Flags, Parameter, TableUse};
use crate::stack::StackGuard;
use crate::syntax::ast;
use crate::syntax::token::Pos;
use crate::tree::{CteId, OutputColumn, RelId, Statement, Utility};

pub use ddl::domain::rules_of;
pub(crate) use params::Params;
pub(crate) use system_columns::equality;
pub(crate) use target::output_name;

/// Binds statements against one catalog snapshot.
pub struct Binder<'a> {
    pub(crate) catalog: &'a Catalog,
    pub(crate) settings: &'a BindSettings,
    /// Used to read literals and fold constants.
    pub(crate) context: &'a EvalContext<'a>,
    pub(crate) params: Params,
    pub(crate) levels: Vec<scope::Level>,
    pub(crate) tables: Vec<TableUse>,
    pub(crate) flags: Flags,
    pub(crate) notices: Vec<Notice>,
    pub(crate) stack: StackGuard,
    /// The text being bound.
    pub(crate) source: Arc<str>,
    pub(crate) place: Place,
    /// Whether constants are folded. Off while binding a definition that is stored as text.
    pub(crate) folding: bool,
    /// The row proposed by INSERT ... ON CONFLICT DO UPDATE. In RETURNING, its first column is `xmax`.
    pub(crate) conflicting: Option<RelId>,
    /// Whether `ctid` has been referenced, so that conditions may contain comparisons with it.
    pub(crate) addressed: bool,
    /// The nullable relations without a key that need a presence column for a whole-row reference.
    pub(crate) marked: BTreeSet<RelId>,
    /// The collation and position of each COLLATE clause.
    collations: Vec<(u32, Pos)>,
    /// The number of enclosing ROW constructors.
    pub(crate) row_depth: usize,
    next_rel: u32,
    next_cte: u32,
    /// The views being expanded, to detect recursion.
    views: Vec<Oid>,
    /// In a SQL function's body, the query level that holds its parameters. Outer levels are not visible.
    parameters: Option<usize>,
    /// The roles whose privileges apply to the text being bound.
    access: access::Access,
    /// While a view is being defined, the replacements that turn its text into the stored form: start, end and new
    /// text.
    pub(crate) rewrites: Option<Vec<(Pos, Pos, String)>>,
    /// While a view is being defined, the relations that it depends on.
    pub(crate) reads: Vec<ViewRead>,
    /// While a view is being expanded, the relations that its names referred to when it was defined.
    pub(crate) meaning: Option<Arc<[ViewRead]>>,
    /// The PL/pgSQL variables in scope.
    variables: Option<&'a Variables>,
}

/// The clause that contains an expression, like PostgreSQL's `ParseExprKind`. It determines whether aggregates, window
/// functions and set-returning functions are allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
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
    Default,
    Execute,
    CopyWhere,
    TriggerCondition,
}

/// Returns an error positioned at a byte offset in the text.
pub(crate) fn at(state: SqlState, message: impl Into<String>, pos: Pos) -> SqlError {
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
        let params = params.into_iter().map(|param| user_types::without_domain(catalog, param)).collect();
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
            source: Arc::from(""),
            place: Place::Targets,
            folding: true,
            conflicting: None,
            addressed: false,
            marked: BTreeSet::new(),
            collations: Vec::new(),
            row_depth: 0,
            next_rel: 0,
            next_cte: 0,
            views: Vec::new(),
            parameters: None,
            access: access::Access::default(),
            rewrites: None,
            reads: Vec::new(),
            meaning: None,
            variables: None,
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
        lifted: &crate::Lifted,
    ) -> Self {
        Self::new(catalog, settings, context, lifted.parameters())
    }

    /// Binds one statement.
    ///
    /// An error's position counts characters from the start of the whole query text, as in PostgreSQL.
    pub fn bind(&mut self, statement: &ParsedStatement) -> Result<Bound, SqlError> {
        self.stack = StackGuard::new();
        self.source = statement.source.clone();
        self.notices.extend(statement.notices.iter().cloned());
        let mut tree = self
            .statement(&statement.tree)
            .map_err(|error| crate::position::in_characters(error, &statement.source))?;
        if self.flags.on_core || self.flags.acts {
            self.flags.staged = self.place_inner_calls(&mut tree);
        }
        if self.flags.locking {
            self.flags.staged |= tree.lift_locking_queries();
        }
        let params = self.params.finish().map_err(|error| crate::position::in_characters(error, &statement.source))?;
        let columns = columns_of(&tree);
        self.flags.activity_reader = self.activity_reader();
        Ok(Bound {
            statement: tree,
            params,
            columns,
            tables: std::mem::take(&mut self.tables),
            flags: self.flags,
            notices: std::mem::take(&mut self.notices),
        })
    }

    pub(crate) fn statement(&mut self, statement: &ast::Statement) -> Result<Statement, SqlError> {
        self.authorize(statement)?;
        Ok(match statement {
            ast::Statement::Query(query) => {
                if let Some(ddl) = self.select_into(query)? {
                    return Ok(Statement::Ddl(Box::new(ddl)));
                }
                Statement::Query(Box::new(self.query(query)?))
            }
            ast::Statement::Insert(insert) => Statement::Insert(Box::new(self.insert(insert)?)),
            ast::Statement::Update(update) => Statement::Update(Box::new(self.update(update)?)),
            ast::Statement::Delete(delete) => Statement::Delete(Box::new(self.delete(delete)?)),
            ast::Statement::Merge(merge) => Statement::Merge(Box::new(self.merge_statement(merge)?)),
            ast::Statement::Ddl(ddl) => {
                self.flags.read_only = false;
                Statement::Ddl(Box::new(self.ddl(ddl)?))
            }
            ast::Statement::Utility(utility) => Statement::Utility(Box::new(self.utility(utility)?)),
        })
    }

    pub(crate) fn new_rel(&mut self) -> RelId {
        self.next_rel += 1;
        RelId(self.next_rel - 1)
    }

    pub(crate) fn new_cte(&mut self) -> CteId {
        self.next_cte += 1;
        CteId(self.next_cte - 1)
    }

    /// Records that the statement reads or writes a table.
    pub(crate) fn touch(&mut self, table: Oid, write: bool) {
        match self.tables.iter_mut().find(|known| known.table == table) {
            Some(known) => known.write |= write,
            None => self.tables.push(TableUse { table, write, locked: false }),
        }
    }

    pub(crate) fn note_volatility(&mut self, volatility: Volatility) {
        match volatility {
            Volatility::Immutable => {}
            Volatility::Stable => self.flags.stable = true,
            Volatility::Volatile => self.flags.volatile = true,
        }
    }

    pub(crate) fn notice(&mut self, message: impl Into<String>) {
        self.notices.push(Notice::new(SqlState::SUCCESSFUL_COMPLETION, message));
    }

    /// Queues a WARNING for the client.
    pub(crate) fn warning(&mut self, message: impl Into<String>) {
        self.notices.push(Notice::new(SqlState::WARNING, message));
    }

    /// Runs `bind` without constant folding, for a definition that is stored as text.
    pub(crate) fn as_written<T>(&mut self, bind: impl FnOnce(&mut Self) -> T) -> T {
        let outer = std::mem::replace(&mut self.folding, false);
        let result = bind(self);
        self.folding = outer;
        result
    }

    /// Runs `bind` for expressions in the given clause.
    pub(crate) fn in_place<T>(&mut self, place: Place, bind: impl FnOnce(&mut Self) -> T) -> T {
        let outer = std::mem::replace(&mut self.place, place);
        let result = bind(self);
        self.place = outer;
        result
    }
}

/// Returns a statement's result columns, or `None` if it returns no rows.
fn columns_of(statement: &Statement) -> Option<Vec<OutputColumn>> {
    let returned = |columns: &Vec<OutputColumn>| (!columns.is_empty()).then(|| columns.clone());
    match statement {
        Statement::Query(query) => Some(query.columns.clone()),
        Statement::Insert(insert) => returned(&insert.returning_columns),
        Statement::Update(update) => returned(&update.returning_columns),
        Statement::Delete(delete) => returned(&delete.returning_columns),
        Statement::Utility(utility) => utility_columns(utility),
        Statement::Merge(_) | Statement::Ddl(_) => None,
    }
}

/// Returns the result columns of SHOW and EXPLAIN. The session determines those of FETCH and EXECUTE.
fn utility_columns(utility: &Utility) -> Option<Vec<OutputColumn>> {
    use cairn_sql_types::TypeId;
    let text = |name: &str, ty| OutputColumn { name: name.into(), ty: cairn_sql_types::Type::plain(ty), source: None };
    Some(match utility {
        Utility::Show(Some(name)) => vec![text(utility::shown_as(name), TypeId::TEXT)],
        Utility::Show(None) => ["name", "setting", "description"].iter().map(|name| text(name, TypeId::TEXT)).collect(),
        Utility::Explain { format: crate::utility::ExplainFormat::Json, .. } => vec![text("QUERY PLAN", TypeId::JSON)],
        Utility::Explain { .. } => vec![text("QUERY PLAN", TypeId::TEXT)],
        _ => return None,
    })
}

/// Returns the Levenshtein distance in characters.
pub(crate) fn edit_distance(left: &str, right: &str) -> usize {
    let right: Vec<char> = right.chars().collect();
    let mut row: Vec<usize> = (0..=right.len()).collect();
    for (i, a) in left.chars().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, b) in right.iter().enumerate() {
            let replace = diagonal + usize::from(a != *b);
            diagonal = row[j + 1];
            row[j + 1] = replace.min(diagonal + 1).min(row[j] + 1);
        }
    }
    row[right.len()]
}

/// Returns a type's name for messages.
pub(crate) fn type_name(id: cairn_sql_types::TypeId) -> String {
    id.sql_name()
}
