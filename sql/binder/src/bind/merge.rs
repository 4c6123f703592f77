//! MERGE.

use std::sync::Arc;

use cairn_sql_catalog::rights::Privileges;
use cairn_sql_catalog::schema::{Relation, Table};
use cairn_sql_types::{SqlError, SqlState};

use super::from::check_duplicates;
use super::late_calls::{over, shows_its_time};
use super::scope::ScopeItem;
use super::{Binder, Place};
use crate::merge::{Merge, MergeAction, MergeClause, Values};
use crate::syntax::ast::{
    Alias, Insert as SyntaxInsert, Merge as SyntaxMerge, MergeAction as SyntaxAction, MergeClause as SyntaxClause,
};
use crate::tree::{Expr, InsertSource};

impl Binder<'_> {
    pub(crate) fn merge_statement(&mut self, syntax: &SyntaxMerge) -> Result<Merge, SqlError> {
        self.flags.read_only = false;
        Ok(self.in_new_level(|this| this.merge_here(syntax))?.0)
    }

    fn merge_here(&mut self, syntax: &SyntaxMerge) -> Result<Merge, SqlError> {
        if syntax.with.as_ref().is_some_and(|with| with.recursive) {
            let message = "WITH RECURSIVE is not supported for MERGE statement";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
        let with = self.with(syntax.with.as_ref())?;
        check_reachable(&syntax.clauses)?;
        let refused = match self.relation(&syntax.table)? {
            Relation::View(view) => Some((&view.name, "views")),
            Relation::Table(table) if table.materialized().is_some() => Some((&table.name, "materialized views")),
            _ => None,
        };
        if let Some((name, kind)) = refused {
            let message = format!("cannot execute MERGE on relation \"{name}\"");
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                .detail(format!("This operation is not supported for {kind}.")));
        }
        let table = self.written_table(&syntax.table, "merge into")?;
        let wanted = syntax.clauses.iter().map(|clause| match clause.action {
            SyntaxAction::Insert(_) => Privileges::INSERT,
            SyntaxAction::Update(_) => Privileges::UPDATE,
            SyntaxAction::Delete => Privileges::DELETE,
            SyntaxAction::Nothing => Privileges::NONE,
        });
        let wanted = wanted.fold(Privileges::SELECT, Privileges::and);
        self.check_access(&Relation::Table(table.clone()), wanted)?;
        let rel = self.new_rel();
        let alias = syntax.alias.as_ref().map(|name| Alias { name: name.clone(), columns: Vec::new() });
        let target = self.table_scope(&table, rel, alias.as_ref())?;
        let mut from = self.from(std::slice::from_ref(&syntax.source))?;
        let mut source = from.pop().ok_or_else(|| SqlError::internal("MERGE has a source"))?;
        if check_duplicates(std::slice::from_ref(&target), &self.level().items).is_err() {
            let name = target.name.as_deref().unwrap_or_default();
            let message = format!("name \"{name}\" specified more than once");
            return Err(SqlError::new(SqlState::DUPLICATE_ALIAS, message)
                .detail("The name is used both as MERGE target table and data source."));
        }
        let sources = std::mem::take(&mut self.level().items);
        self.see(&target, &sources, true);
        let on = self.in_place(Place::JoinOn, |this| this.condition(&syntax.on, "JOIN/ON"))?;
        let mut clauses = Vec::with_capacity(syntax.clauses.len());
        for clause in &syntax.clauses {
            self.see(&target, &sources, clause.matched);
            clauses.push(self.merge_clause(clause, &table)?);
        }
        let checks = self.checks(&table, rel)?;
        let alias = target.name.clone().unwrap_or_else(|| table.name.clone());
        self.mark_rows(std::slice::from_mut(&mut source));
        Ok(Merge { table, rel, alias, with, source, on, clauses, checks })
    }

    /// Sets the scope of a WHEN clause: the source's columns, and the target's if the clause is for matched rows.
    fn see(&mut self, target: &ScopeItem, sources: &[ScopeItem], matched: bool) {
        let level = self.level();
        let (seen, hidden) = if matched { (Some(target), None) } else { (None, Some(target)) };
        level.items = seen.into_iter().chain(sources).cloned().collect();
        level.hidden = hidden.into_iter().cloned().collect();
    }

    fn merge_clause(&mut self, syntax: &SyntaxClause, table: &Arc<Table>) -> Result<MergeClause, SqlError> {
        let condition = match &syntax.condition {
            Some(condition) => Some(self.in_place(Place::MergeWhen, |this| this.condition(condition, "WHEN"))?),
            None => None,
        };
        let action = match &syntax.action {
            SyntaxAction::Nothing => MergeAction::Nothing,
            SyntaxAction::Delete => MergeAction::Delete,
            SyntaxAction::Update(assignments) => {
                let values = self.assignments(assignments, table)?;
                MergeAction::Update(self.merge_values(values)?)
            }
            SyntaxAction::Insert(insert) => self.merge_insert(insert, table)?,
        };
        Ok(MergeClause { matched: syntax.matched, condition, action })
    }

    /// Splits the values of an action into inputs that the query computes, and order-sensitive calls that the core
    /// evaluates when it writes the row.
    fn merge_values(&mut self, values: Vec<(usize, Expr)>) -> Result<Values, SqlError> {
        let rel = self.new_rel();
        let (mut inputs, mut columns) = (Vec::with_capacity(values.len()), Vec::with_capacity(values.len()));
        for (column, value) in values {
            let late = shows_its_time(&value) && !value.any(Expr::is_subquery);
            let value = match late {
                true => over(value, rel, 0, &mut inputs)?,
                false => {
                    let ty = value.ty();
                    inputs.push(value);
                    Expr::Column(rel, inputs.len() - 1, ty)
                }
            };
            columns.push((column, value));
        }
        Ok(Values { inputs, rel, columns })
    }

    fn merge_insert(&mut self, syntax: &SyntaxInsert, table: &Arc<Table>) -> Result<MergeAction, SqlError> {
        let listed = self.insert_columns(table, &syntax.columns)?;
        let (columns, source) = match &syntax.source {
            None => (Vec::new(), InsertSource::Values(Vec::new())),
            Some(query) => self.insert_source(syntax, query, table, listed, Vec::new(), &mut Vec::new())?,
        };
        let InsertSource::Values(mut rows) = source else {
            return Err(SqlError::internal("MERGE inserts one row of values"));
        };
        let defaults = self.defaults_but(table, table, &columns)?;
        let values = columns.into_iter().zip(rows.pop().unwrap_or_default()).collect();
        let values = self.merge_values(values)?;
        Ok(MergeAction::Insert { values, defaults })
    }
}

/// Raises 42601 for a WHEN clause that follows an unconditional clause of the same kind.
fn check_reachable(clauses: &[SyntaxClause]) -> Result<(), SqlError> {
    let unconditional = |at: usize, matched: bool| {
        clauses[..at].iter().any(|earlier| earlier.matched == matched && earlier.condition.is_none())
    };
    match clauses.iter().enumerate().any(|(at, clause)| unconditional(at, clause.matched)) {
        true => {
            let message = "unreachable WHEN clause specified after unconditional WHEN clause";
            Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
        }
        false => Ok(()),
    }
}
