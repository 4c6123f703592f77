//! UPDATE.

use cairn_sql_catalog::schema::{Identity, Table};
use cairn_sql_types::{SqlError, SqlState};

use super::changed::Changed;
use super::coerce::Placed;
use super::insert::table_column;
use super::part_assignment::{Assigned, assigned_twice};
use super::query::QueryMode;
use super::{Binder, Place, at};
use crate::syntax::ast::{Assignment, Expr as Syntax, ExprKind, TargetColumn, Update as SyntaxUpdate};
use crate::tree::{Expr, Query, Subquery, Update};

impl Binder<'_> {
    pub(crate) fn update(&mut self, syntax: &SyntaxUpdate) -> Result<Update, SqlError> {
        self.flags.read_only = false;
        Ok(self.in_new_level(|this| this.update_here(syntax))?.0)
    }

    fn update_here(&mut self, syntax: &SyntaxUpdate) -> Result<Update, SqlError> {
        let with = self.with(syntax.with.as_ref())?;
        let Changed { table, rel, written, alias, mut others, filter } =
            self.changed("update", &syntax.table, syntax.alias.as_ref(), &syntax.from, syntax.filter.as_ref())?;
        let (returning, returning_columns) = self.returning(&syntax.returning)?;
        for assignment in &syntax.assignments {
            let targets = match assignment {
                Assignment::One { column, .. } => std::slice::from_ref(column),
                Assignment::Row { columns, .. } => columns,
            };
            targets.iter().try_for_each(|target| written.check_column(&target.name, "update"))?;
        }
        let assignments = self.assignments(&syntax.assignments, &written.names)?;
        let reads_row = |value: &Expr| value.columns().iter().any(|(of, ..)| *of == rel);
        if syntax.filter.is_some() || !returning.is_empty() || assignments.iter().any(|(_, value)| reads_row(value)) {
            self.check_reads(&syntax.table)?;
        }
        let mut checks = self.checks(&table, rel)?;
        checks.extend(written.view.into_iter().flat_map(|view| view.checks));
        self.mark_rows(&mut others);
        Ok(Update { table, rel, alias, with, from: others, filter, assignments, checks, returning, returning_columns })
    }

    /// Binds a SET list, coercing each value to its column.
    pub(crate) fn assignments(&mut self, syntax: &[Assignment], table: &Table) -> Result<Vec<(usize, Expr)>, SqlError> {
        let mut assigned = Assigned::default();
        for assignment in syntax {
            match assignment {
                Assignment::One { column, value } => self.assignment(table, column, value, &mut assigned)?,
                Assignment::Row { columns, value } => self.row_assignment(table, columns, value, &mut assigned)?,
            }
        }
        Ok(assigned.values)
    }

    fn assignment(
        &mut self,
        table: &Table,
        target: &TargetColumn,
        value: &Syntax,
        assigned: &mut Assigned,
    ) -> Result<(), SqlError> {
        let index = table_column(table, &target.name)?;
        if target.parts.is_empty() && matches!(value.kind, ExprKind::Default) {
            let value = self.default_or_null(table, index)?;
            return if assigned.whole(index, value) { Ok(()) } else { Err(assigned_twice(table, index)) };
        }
        let placed = self.part_value(target, value, Place::UpdateSet)?;
        self.assign_target(table, target, placed, assigned)
    }

    /// Assigns a bound value to a column or to a part of one.
    fn assign_target(
        &mut self,
        table: &Table,
        target: &TargetColumn,
        value: Placed,
        assigned: &mut Assigned,
    ) -> Result<(), SqlError> {
        let index = table_column(table, &target.name)?;
        check_identity(table, index)?;
        if !target.parts.is_empty() {
            return self.assign_part(table, target, value, |this, index| this.old_value(table, index), assigned);
        }
        let definition = &table.columns[index];
        let value = self.assign(value, definition.ty, &definition.name)?;
        if assigned.whole(index, value) { Ok(()) } else { Err(assigned_twice(table, index)) }
    }

    /// Binds `(a, b) = (x, y)`, `(a, b) = ROW(x, y)` or `(a, b) = (SELECT x, y)`.
    fn row_assignment(
        &mut self,
        table: &Table,
        columns: &[TargetColumn],
        value: &Syntax,
        assigned: &mut Assigned,
    ) -> Result<(), SqlError> {
        let mismatch = || at(SqlState::SYNTAX_ERROR, "number of columns does not match number of values", value.pos);
        match &value.kind {
            ExprKind::Row { items, .. } if items.iter().any(|item| matches!(item.kind, ExprKind::Star(_))) => {
                let row = self.in_place(Place::UpdateSet, |this| this.value(value))?;
                let Expr::Row(items, _) = row else { return Err(mismatch()) };
                if items.len() != columns.len() {
                    return Err(mismatch());
                }
                for (column, expr) in columns.iter().zip(items) {
                    check_identity(table, table_column(table, &column.name)?)?;
                    self.assign_target(table, column, Placed { expr, pos: value.pos }, assigned)?;
                }
                Ok(())
            }
            ExprKind::Row { items, .. } => {
                if items.len() != columns.len() {
                    return Err(mismatch());
                }
                columns.iter().zip(items).try_for_each(|(column, item)| self.assignment(table, column, item, assigned))
            }
            ExprKind::Scalar(query) => {
                for (position, column) in columns.iter().enumerate() {
                    check_identity(table, table_column(table, &column.name)?)?;
                    let subquery =
                        self.in_place(Place::UpdateSet, |this| this.subquery(query, QueryMode::default()))?;
                    if subquery.query.columns.len() != columns.len() {
                        return Err(mismatch());
                    }
                    let expr = self.column_of_query(subquery, position);
                    self.assign_target(table, column, Placed { expr, pos: value.pos }, assigned)?;
                }
                Ok(())
            }
            _ if columns.len() == 1 => self.assignment(table, &columns[0], value, assigned),
            _ => {
                let message = "source for a multiple-column UPDATE item must be a sub-SELECT or ROW() expression";
                Err(at(SqlState::FEATURE_NOT_SUPPORTED, message, value.pos))
            }
        }
    }

    /// Builds a scalar subquery that returns one column of `subquery`.
    fn column_of_query(&mut self, subquery: Subquery, position: usize) -> Expr {
        let rel = self.new_rel();
        let column = subquery.query.columns[position].clone();
        let ty = column.ty;
        let outer = subquery.outer.clone();
        let query = Query::project(subquery, rel, position, column);
        Expr::Scalar(Box::new(Subquery { query, outer }), ty)
    }
}

fn check_identity(table: &Table, index: usize) -> Result<(), SqlError> {
    let column = &table.columns[index];
    let why = match (column.generated, column.identity) {
        (true, _) => "a generated column",
        (false, Some(Identity::Always)) => "an identity column defined as GENERATED ALWAYS",
        _ => return Ok(()),
    };
    let message = format!("column \"{}\" can only be updated to DEFAULT", column.name);
    Err(SqlError::new(SqlState::of(b"428C9"), message).detail(format!("Column \"{}\" is {why}.", column.name)))
}
