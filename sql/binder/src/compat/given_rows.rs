//! Writes over known rows, for `Remote::write_selected_rows`.

use cairn_sql_types::{Datum, SqlError};

use crate::bind::equality;
use crate::key_query::{KeyQuery, key_of};
use crate::stages::SYNTHETIC_ID_BASE;
use crate::tree::{Expr, FromItem, InsertSource, Query, RelId, Statement, Subquery};

/// The relation of the rows in [`over_rows`].
const GIVEN: RelId = RelId(SYNTHETIC_ID_BASE - 2);

/// Makes a write take these rows, which have the columns of its source or of its [`KeyQuery`].
pub fn over_rows(write: &mut Statement, rows: Vec<Vec<Datum>>) -> Result<(), SqlError> {
    let mut none = Vec::new();
    let (found, key, from, filter, assignments, returning) = match write {
        Statement::Insert(insert) => {
            let types = Vec::from_iter(insert.columns.iter().map(|at| insert.table.columns[*at].ty));
            let row = |row: Vec<Datum>| {
                Vec::from_iter(row.into_iter().zip(&types).map(|(value, ty)| Expr::Const(value, *ty)))
            };
            insert.source = InsertSource::Values(rows.into_iter().map(row).collect());
            return Ok(());
        }
        Statement::Update(it) => (
            it.key_query(),
            key_of(&it.table, it.rel),
            &mut it.from,
            &mut it.filter,
            &mut it.assignments,
            &mut it.returning,
        ),
        Statement::Delete(it) => {
            (it.key_query(), key_of(&it.table, it.rel), &mut it.using, &mut it.filter, &mut none, &mut it.returning)
        }
        _ => return Err(SqlError::internal("statement is not an INSERT, UPDATE or DELETE")),
    };
    let given = |at: usize| Expr::Column(GIVEN, at, found.query.columns[at].ty);
    let equal = key.into_iter().enumerate().map(|(at, key)| equality(key, given(at)));
    *filter = Some(Expr::And(equal.collect::<Result<_, _>>()?));
    assignments.iter_mut().zip(found.key_columns..).for_each(|((_, value), at)| *value = given(at));
    for target in returning.iter_mut() {
        target.expr = with_given_columns(target.expr.clone(), &found)?;
    }
    let subquery = Box::new(Subquery { query: Query::of_rows(found.query.columns, rows), outer: Vec::new() });
    *from = vec![FromItem::Subquery { rel: GIVEN, subquery, lateral: false, alias: "given".into() }];
    Ok(())
}

fn with_given_columns(expr: Expr, found: &KeyQuery) -> Result<Expr, SqlError> {
    match expr {
        Expr::Column(rel, column, ty)
            if let Some(at) = found.others.iter().position(|own| *own == (rel, column, ty)) =>
        {
            Ok(Expr::Column(GIVEN, found.key_columns + found.assigned.len() + at, ty))
        }
        other => other.map_children(&mut |child| with_given_columns(child, found)),
    }
}
