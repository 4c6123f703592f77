//! Analysis for interleaved execution, in which one plan runs all parts of a statement over fetched rows. The *parts*
//! are the statement's data-modifying CTEs and the statement itself.

use std::collections::BTreeSet;

use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_parser::lexer::token::TokenKind;
use cairn_sql_parser::lexer::tokenize;
use cairn_sql_types::Datum;
use cairn_sql_types::kernel::Volatility;

use super::{Sources, TableRows};
use crate::stages::{SYNTHETIC_ID_BASE, Visit};
use crate::tree::{Cte, CteId, Expr, FromItem, InsertSource, LockStrength, LockWait, Locking, Query, RelId, Statement};

fn with_clause(statement: &Statement) -> &[Cte] {
    match statement {
        Statement::Query(query) => &query.with,
        Statement::Insert(insert) => match &insert.source {
            InsertSource::Query(query) => &query.with,
            InsertSource::Values(_) => &[],
        },
        Statement::Update(update) => &update.with,
        Statement::Delete(delete) => &delete.with,
        Statement::Merge(merge) => &merge.with,
        Statement::Ddl(_) | Statement::Utility(_) => &[],
    }
}

/// Returns the parts of a statement, with the statement itself last.
pub fn parts(statement: &Statement) -> impl Iterator<Item = &Statement> {
    with_clause(statement).iter().filter_map(|item| item.write.as_deref()).chain([statement])
}

/// Returns whether the result could differ if each part found all its rows and wrote them before the next part began.
pub fn needs_interleaving(statement: &Statement, catalog: &Catalog) -> bool {
    parts(statement).enumerate().any(|(at, part)| {
        let Some(table) = part.target().filter(|table| !table.clusters.is_empty()) else { return false };
        parts(statement).take(at).any(|earlier| depends_on(part, earlier, catalog))
            || clauses_read_ctes(part, with_clause(statement))
            || filter_sees_writes(part, table, catalog)
    })
}

/// Returns whether two tables are the same, or one is a partition of the other.
pub fn share_rows(one: &Table, other: &Table, catalog: &Catalog) -> bool {
    let is_within = |part: &Table, whole: &Table| catalog.ancestors(part).any(|own| own.oid == whole.oid);
    one.oid == other.oid || is_within(one, other) || is_within(other, one)
}

/// Returns whether two writes share rows or statement triggers, or the later one may repair a shard-local foreign key
/// that the earlier one breaks.
fn depends_on(later: &Statement, earlier: &Statement, catalog: &Catalog) -> bool {
    let Some((table, first)) = later.target().zip(earlier.target()) else { return false };
    let refers =
        |child: &Table, parent: &Table| child.foreign_keys.iter().any(|key| !key.apart && key.target == parent.oid);
    match later {
        Statement::Insert(_) if table.oid == first.oid => table.triggers.iter().any(|trigger| !trigger.row),
        Statement::Insert(_) => !matches!(earlier, Statement::Delete(_)) && refers(first, table),
        _ => share_rows(table, first, catalog) || matches!(earlier, Statement::Delete(_)) && refers(table, first),
    }
}

/// Returns whether RETURNING, or a subquery that ON CONFLICT evaluates for each row, reads a CTE of the write or one of
/// `outer`.
fn clauses_read_ctes(write: &Statement, outer: &[Cte]) -> bool {
    let items = Vec::from_iter(with_clause(write).iter().chain(outer).map(|item| item.id));
    if items.is_empty() {
        return false;
    }
    let (mut write, mut is_read) = (write.clone(), false);
    write.replace_conflict_values(&mut |subquery| Expr::Const(Datum::Null, subquery.ty()));
    write.visit_conflict_and_returning(&mut Sources(&mut |item| {
        is_read |= matches!(&*item, FromItem::Cte { cte, .. } if items.contains(cte));
    }));
    is_read
}

/// Returns whether WHERE calls a VOLATILE routine that names the written table, directly or through other routines.
fn filter_sees_writes(write: &Statement, table: &Table, catalog: &Catalog) -> bool {
    let filter = match write {
        Statement::Update(update) => &update.filter,
        Statement::Delete(delete) => &delete.filter,
        _ => return false,
    };
    let is_reader = |part: &Expr| matches!(part.routine_call(), Some((routine, Volatility::Volatile)) if names_table(routine, table, catalog));
    filter.as_ref().is_some_and(|filter| filter.any(is_reader))
}

fn names_table(routine: Oid, table: &Table, catalog: &Catalog) -> bool {
    let (mut open, mut seen) = (vec![routine], BTreeSet::from([routine]));
    while let Some(oid) = open.pop() {
        let Some(Ok(tokens)) = catalog.routine(oid).map(|routine| tokenize(&routine.body)) else { continue };
        let words = tokens.iter().filter_map(|token| match &token.kind {
            TokenKind::Word(word) | TokenKind::Quoted(word) => Some(&**word),
            _ => None,
        });
        let words: BTreeSet<&str> = words.collect();
        if words.contains(&*table.name) {
            return true;
        }
        let called = catalog.routines().filter(|other| words.contains(other.name.as_str()));
        open.extend(called.map(|other| other.oid()).filter(|other| seen.insert(*other)));
    }
    false
}

/// Returns the relation whose existing rows a write changes.
pub fn scanned_target(write: &Statement) -> Option<RelId> {
    match write {
        Statement::Update(update) => Some(update.rel),
        Statement::Delete(delete) => Some(delete.rel),
        Statement::Merge(merge) => Some(merge.rel),
        _ => None,
    }
}

/// Builds a statement that has every table reference of all parts, and locks the scanned targets. It only describes
/// the rows to fetch, and cannot run.
pub fn all_reads(statement: &Statement) -> Statement {
    let (mut clauses, mut sources) = (Expressions(Vec::new()), Vec::new());
    for part in parts(statement) {
        part.clone().visit_conflict_and_returning(&mut clauses);
        sources.extend(match part {
            Statement::Query(query) => Some((**query).clone()),
            Statement::Insert(insert) => insert.source.to_query(),
            Statement::Update(update) => Some(update.key_query().query),
            Statement::Delete(delete) => Some(delete.key_query().query),
            Statement::Merge(merge) => Some(merge.row_query()),
            Statement::Ddl(_) | Statement::Utility(_) => None,
        });
    }
    // RETURNING reads new rows. It comes first, so that it inherits no condition on the old ones.
    let queries = [Query::of_values(vec![clauses.0])].into_iter().chain(sources);
    let mut all = Query::without_rows(Vec::new());
    all.with = queries.zip(SYNTHETIC_ID_BASE..).map(|(query, id)| Cte::of(CteId(id), query)).collect();
    let relations = parts(statement).filter_map(scanned_target).collect();
    all.locking.push(Locking { strength: LockStrength::NoKeyUpdate, relations, wait: LockWait::Wait });
    Statement::Query(Box::new(all))
}

/// Replaces table references with fetched rows in all parts.
pub fn substitute_in_parts(statement: &mut Statement, tables: &TableRows) {
    statement.substitute_rows(tables);
    let items = statement.with_items().into_iter().flatten();
    items.filter_map(|item| item.write.as_deref_mut()).for_each(|write| write.substitute_rows(tables));
}

/// Collects top-level expressions.
struct Expressions(Vec<Expr>);

impl Visit for Expressions {
    fn expr(&mut self, expr: &mut Expr) {
        self.0.push(expr.clone());
    }
}
