//! INSERT.

use std::sync::Arc;

use cairn_sql_catalog::rights::Privileges;
use cairn_sql_catalog::schema::{Identity, Relation, Table};
use cairn_sql_types::{Datum, SqlError, SqlState};

use super::coerce::Placed;
use super::names::{not_a, permission_denied};
use super::part_assignment::Assigned;
use super::query::QueryMode;
use super::select::output_columns;
use super::setop::target_pos;
use super::{Binder, Place, at};
use crate::syntax::ast::{
    Body as SyntaxBody, ConflictTarget, Expr as Syntax, ExprKind, Insert as SyntaxInsert, Name, ObjectName,
    Query as QuerySyntax, Select as SyntaxSelect, Target as SyntaxTarget, TargetColumn,
};
use crate::tree::{Cte, Expr, Insert, InsertSource, OnConflict, OutputColumn, Target};

/// SQLSTATE 428C9.
const GENERATED_ALWAYS: SqlState = SqlState::of(b"428C9");

impl Binder<'_> {
    pub(crate) fn insert(&mut self, syntax: &SyntaxInsert) -> Result<Insert, SqlError> {
        self.flags.read_only = false;
        Ok(self.in_new_level(|this| this.insert_here(syntax))?.0)
    }

    fn insert_here(&mut self, syntax: &SyntaxInsert) -> Result<Insert, SqlError> {
        let with = self.with(syntax.with.as_ref())?;
        let written = self.written(&syntax.table, "insert into")?;
        let (table, rel) = (written.table.clone(), written.rel);
        syntax.columns.iter().try_for_each(|target| written.check_column(&target.name, "insert into"))?;
        let listed = match written.all_columns().filter(|_| syntax.columns.is_empty()) {
            Some(columns) => columns,
            None => self.insert_columns(&written.names, &syntax.columns)?,
        };
        let mut defaults = Vec::new();
        let (columns, source) = match &syntax.source {
            None => (Vec::new(), InsertSource::Values(vec![Vec::new()])),
            Some(query) => {
                let first = crate::syntax::walk::plain_values(query).and_then(|rows| rows.first());
                if let Some(first) = first.filter(|_| syntax.columns.is_empty()) {
                    written.check_width(first.len())?;
                }
                self.insert_source(syntax, query, &written.names, listed, with, &mut defaults)?
            }
        };
        // A view may expose one column twice.
        let repeated = columns.iter().enumerate().find(|(at, column)| columns[..*at].contains(column));
        if let Some((_, column)) = repeated.filter(|_| syntax.columns.is_empty()) {
            let message = format!("multiple assignments to same column \"{}\"", table.columns[*column].name);
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
        let given: Vec<usize> = columns.iter().copied().chain(defaults.iter().map(|(column, _)| *column)).collect();
        defaults.extend(self.defaults_but(&table, &written.names, &given)?);
        let mut checks = self.checks(&table, rel)?;
        let alias =
            syntax.alias.as_ref().map(|name| crate::syntax::ast::Alias { name: name.clone(), columns: Vec::new() });
        let scope = written.scope(self, alias.as_ref())?;
        let on_conflict = match &syntax.on_conflict {
            Some(conflict) => Some(self.on_conflict(conflict, &written.names, &scope)?),
            None => None,
        };
        checks.extend(written.view.into_iter().flat_map(|view| view.checks));
        self.level().items = vec![scope];
        let outer = std::mem::replace(&mut self.conflicting, on_conflict.as_ref().and_then(OnConflict::proposed));
        let returned = self.returning(&syntax.returning);
        self.conflicting = outer;
        let (returning, returning_columns) = returned?;
        if on_conflict.as_ref().is_some_and(|conflict| conflict.proposed().is_some()) {
            let target = self.relation(&syntax.table)?.clone();
            self.check_target(&target, Privileges::UPDATE)?;
        }
        let has_arbiter = syntax.on_conflict.iter().any(|conflict| !matches!(conflict.target, ConflictTarget::Any));
        if !returning.is_empty() || has_arbiter {
            self.check_reads(&syntax.table)?;
        }
        Ok(Insert { table, rel, source, columns, defaults, checks, on_conflict, returning, returning_columns })
    }

    /// Binds the defaults of the columns that are not in `columns`. `names` is the table as a view exposes it, with the
    /// view's own defaults.
    pub(super) fn defaults_but(
        &mut self,
        table: &Table,
        names: &Table,
        columns: &[usize],
    ) -> Result<Vec<(usize, Expr)>, SqlError> {
        let mut defaults = Vec::new();
        for (index, column) in table.columns.iter().enumerate() {
            if !column.dropped
                && !columns.contains(&index)
                && let Some(default) =
                    self.column_default(if names.columns[index].dropped { table } else { names }, index)?
            {
                defaults.push((index, default));
            }
        }
        Ok(defaults)
    }

    /// Resolves the table that a statement writes to, and records the write. Any other kind of relation is an error.
    pub(crate) fn written_table(&mut self, name: &ObjectName, verb: &str) -> Result<Arc<Table>, SqlError> {
        let table = match self.relation(name)? {
            Relation::Table(table) if table.materialized().is_some() => {
                let message = format!("cannot change materialized view \"{}\"", table.name);
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
            Relation::Table(table) => table.clone(),
            Relation::System(relation) => return Err(permission_denied(relation.name)),
            Relation::View(view) => {
                let message = format!("cannot {verb} view \"{}\"", view.name);
                return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                    .detail("Views are not automatically updatable."));
            }
            Relation::Sequence(sequence) => {
                let message = format!("cannot change sequence \"{}\"", sequence.name);
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
            Relation::Index(..) | Relation::PrimaryKey(_) => return Err(not_a("table", name)),
        };
        self.touch(table.oid, true);
        Ok(table)
    }

    /// Returns the positions of the listed columns, or of all columns if the list is empty.
    pub(super) fn insert_columns(&self, table: &Table, targets: &[TargetColumn]) -> Result<Vec<usize>, SqlError> {
        if targets.is_empty() {
            return Ok((0..table.columns.len()).filter(|index| !table.columns[*index].dropped).collect());
        }
        let mut columns: Vec<usize> = Vec::with_capacity(targets.len());
        for TargetColumn { name, parts } in targets {
            let index = table_column(table, name)?;
            let mut earlier = columns.iter().zip(targets).filter(|(own, _)| **own == index);
            if earlier.any(|(_, other)| parts.is_empty() || other.parts.is_empty()) {
                let message = format!("column \"{}\" specified more than once", name.text);
                return Err(at(SqlState::DUPLICATE_COLUMN, message, name.pos));
            }
            columns.push(index);
        }
        Ok(columns)
    }

    pub(super) fn insert_source(
        &mut self,
        syntax: &SyntaxInsert,
        query: &QuerySyntax,
        table: &Table,
        mut columns: Vec<usize>,
        with: Vec<Cte>,
        late: &mut Vec<(usize, Expr)>,
    ) -> Result<(Vec<usize>, InsertSource), SqlError> {
        let in_parts = syntax.columns.iter().any(|target| !target.parts.is_empty());
        let selected = match crate::syntax::walk::plain_values(query).map(Vec::as_slice) {
            Some([row]) if !in_parts && row.iter().any(crate::syntax::walk::calls_set) => {
                check_width(syntax, query, &columns, row.len())?;
                Some(as_select(query, row, &mut columns))
            }
            _ => None,
        };
        let query = selected.as_ref().unwrap_or(query);
        if let Some(rows) = crate::syntax::walk::plain_values(query).filter(|_| with.is_empty()) {
            let width = rows.first().map_or(0, Vec::len);
            check_width(syntax, query, &columns, width)?;
            if in_parts {
                let (columns, rows) = self.insert_rows_in_parts(syntax, rows, table)?;
                return Ok((columns, InsertSource::Values(rows)));
            }
            columns.truncate(width);
            let rows = self.insert_rows(syntax, rows, table, &columns)?;
            return Ok((columns, InsertSource::Values(rows)));
        }
        let subquery = self.subquery(query, QueryMode { keep_unknown: true })?;
        let mut bound = subquery.query;
        check_width(syntax, query, &columns, bound.columns.len())?;
        columns.truncate(bound.columns.len());
        if let Some(column) = columns.iter().find(|column| table.columns[**column].generated) {
            return Err(generated_column(&table.columns[*column].name));
        }
        if let Some(column) = columns.iter().find(|column| table.columns[**column].identity == Some(Identity::Always))
            && syntax.overriding != Some(true)
        {
            if syntax.overriding.is_none() {
                return Err(generated_always(&table.columns[*column].name));
            }
            return Err(SqlError::unsupported("OVERRIDING USER VALUE with a query"));
        }
        if in_parts {
            let (columns, mut bound) = self.insert_parts_of_query(table, &syntax.columns, bound)?;
            bound.with.splice(0..0, with);
            return Ok((columns, InsertSource::Query(Box::new(bound))));
        }
        let mut targets: Vec<_> =
            columns.iter().enumerate().map(|(at, column)| (*column, target_pos(query, at))).collect();
        for (at, expr) in super::late_numbers::take(&mut bound) {
            let (column, pos) = targets.remove(at);
            let definition = &table.columns[column];
            late.push((column, self.assign(Placed { expr, pos }, definition.ty, &definition.name)?));
        }
        columns = targets.iter().map(|(column, _)| *column).collect();
        bound = self.coerce_columns(bound, &mut |this, index, expr| {
            let (column, pos) = targets[index];
            let column = &table.columns[column];
            this.assign(Placed { expr, pos }, column.ty, &column.name)
        })?;
        bound.with.splice(0..0, with);
        Ok((columns, InsertSource::Query(Box::new(bound))))
    }

    /// Binds the rows of VALUES, coercing each value to its column.
    fn insert_rows(
        &mut self,
        syntax: &SyntaxInsert,
        rows: &[Vec<Syntax>],
        table: &Table,
        columns: &[usize],
    ) -> Result<Vec<Vec<Expr>>, SqlError> {
        let mut bound = Vec::with_capacity(rows.len());
        for row in rows {
            if row.len() != columns.len() {
                let pos = row.first().map_or(0, |value| value.pos);
                return Err(at(SqlState::SYNTAX_ERROR, "VALUES lists must all be the same length", pos));
            }
            let mut values = Vec::with_capacity(row.len());
            for (value, column) in row.iter().zip(columns) {
                values.push(self.insert_value(syntax, value, table, *column)?);
            }
            bound.push(values);
        }
        Ok(bound)
    }

    /// Binds the rows of VALUES when the column list has subscripts or fields. Also returns the distinct columns
    /// assigned.
    fn insert_rows_in_parts(
        &mut self,
        syntax: &SyntaxInsert,
        rows: &[Vec<Syntax>],
        table: &Table,
    ) -> Result<(Vec<usize>, Vec<Vec<Expr>>), SqlError> {
        let (mut columns, mut bound) = (Vec::new(), Vec::with_capacity(rows.len()));
        for row in rows {
            if row.len() != syntax.columns.len() {
                let pos = row.first().map_or(0, |value| value.pos);
                return Err(at(SqlState::SYNTAX_ERROR, "VALUES lists must all be the same length", pos));
            }
            let mut assigned = Assigned::default();
            for (value, target) in row.iter().zip(&syntax.columns) {
                if target.parts.is_empty() {
                    let column = table_column(table, &target.name)?;
                    assigned.whole(column, self.insert_value(syntax, value, table, column)?);
                } else {
                    let value = self.part_value(target, value, Place::Values)?;
                    self.insert_part(table, target, value, &mut assigned)?;
                }
            }
            let (own, values): (Vec<usize>, Vec<Expr>) = assigned.values.into_iter().unzip();
            columns = own;
            bound.push(values);
        }
        Ok((columns, bound))
    }

    fn insert_value(
        &mut self,
        syntax: &SyntaxInsert,
        value: &Syntax,
        table: &Table,
        column: usize,
    ) -> Result<Expr, SqlError> {
        let definition = &table.columns[column];
        let identity = definition.identity;
        let ignored = identity.is_some() && syntax.overriding == Some(false);
        if matches!(value.kind, ExprKind::Default) || ignored {
            return self.default_or_null(table, column);
        }
        if definition.generated {
            return Err(generated_column(&definition.name));
        }
        if identity == Some(Identity::Always) && syntax.overriding != Some(true) {
            return Err(generated_always(&definition.name));
        }
        let placed = self.in_place(Place::Values, |this| this.expr(value))?;
        self.assign(placed, definition.ty, &definition.name)
    }

    /// Binds the keyword DEFAULT for a column.
    pub(crate) fn default_or_null(&mut self, table: &Table, column: usize) -> Result<Expr, SqlError> {
        let null = Expr::Const(Datum::Null, table.columns[column].ty);
        Ok(self.column_default(table, column)?.unwrap_or(null))
    }

    pub(crate) fn returning(&mut self, syntax: &[SyntaxTarget]) -> Result<(Vec<Target>, Vec<OutputColumn>), SqlError> {
        let targets = self.in_place(Place::Returning, |this| this.targets(syntax, QueryMode::default()))?;
        let columns = output_columns(&targets);
        Ok((targets.into_iter().map(|target| Target { expr: target.expr, hidden: false }).collect(), columns))
    }
}

/// Rewrites `VALUES (1, generate_series(1, 3), DEFAULT)` as `SELECT 1, generate_series(1, 3)` and removes the defaulted
/// columns. As in PostgreSQL, a single row may contain set-returning calls.
fn as_select(query: &QuerySyntax, row: &[Syntax], columns: &mut Vec<usize>) -> QuerySyntax {
    columns.truncate(row.len());
    let mut given = row.iter().map(|value| !matches!(value.kind, ExprKind::Default));
    columns.retain(|_| given.next().unwrap_or(true));
    let values = row.iter().filter(|value| !matches!(value.kind, ExprKind::Default));
    let target = |value: &Syntax| SyntaxTarget { expr: value.clone(), alias: None, label: Default::default() };
    let select = SyntaxSelect { targets: values.map(target).collect(), ..SyntaxSelect::empty() };
    QuerySyntax { body: SyntaxBody::Select(Box::new(select)), ..query.clone() }
}

/// Returns the position of a column, or raises 42703 `column "x" of relation "t" does not exist`.
pub(crate) fn table_column(table: &Table, name: &Name) -> Result<usize, SqlError> {
    let found = table.columns.iter().position(|column| !column.dropped && *column.name == *name.text);
    found.ok_or_else(|| {
        if super::expr::is_system_column(&name.text) {
            return at(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("cannot assign to system column \"{}\"", name.text),
                name.pos,
            );
        }
        let message = format!("column \"{}\" of relation \"{}\" does not exist", name.text, table.name);
        at(SqlState::UNDEFINED_COLUMN, message, name.pos)
    })
}

pub(super) fn generated_column(column: &str) -> SqlError {
    SqlError::new(GENERATED_ALWAYS, format!("cannot insert a non-DEFAULT value into column \"{column}\""))
        .detail(format!("Column \"{column}\" is a generated column."))
}

fn generated_always(column: &str) -> SqlError {
    SqlError::new(GENERATED_ALWAYS, format!("cannot insert a non-DEFAULT value into column \"{column}\""))
        .detail(format!("Column \"{column}\" is an identity column defined as GENERATED ALWAYS."))
        .hint("Use OVERRIDING SYSTEM VALUE to override.")
}

fn check_width(syntax: &SyntaxInsert, query: &QuerySyntax, columns: &[usize], width: usize) -> Result<(), SqlError> {
    if width > columns.len() {
        let pos = target_pos(query, columns.len());
        return Err(at(SqlState::SYNTAX_ERROR, "INSERT has more expressions than target columns", pos));
    }
    if !syntax.columns.is_empty() && width < columns.len() {
        let pos = syntax.columns[width].name.pos;
        return Err(at(SqlState::SYNTAX_ERROR, "INSERT has more target columns than expressions", pos));
    }
    Ok(())
}
