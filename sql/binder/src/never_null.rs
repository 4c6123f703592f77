//! Columns that cannot be NULL in a join's rows. Both executors use them to find anti-joins.

use crate::implies::rejects_null;
use crate::tree::{Expr, FromItem, JoinKind, RelId};

/// Returns an expression without the casts that only change its type's name.
pub fn without_relabels(expr: &Expr) -> &Expr {
    if let Expr::Relabel(arg, _) = expr { without_relabels(arg) } else { expr }
}

/// Returns whether an expression is a NOT NULL column of a table that no outer join extends with NULLs.
pub fn is_never_null(expr: &Expr, from: &[FromItem]) -> bool {
    fn is_in(item: &FromItem, of: RelId, column: usize) -> bool {
        match item {
            FromItem::Table { rel, table, .. } => {
                *rel == of && !table.is_append_relation() && table.columns.get(column).is_some_and(|own| own.not_null)
            }
            FromItem::Join { kind, left, right, .. } => {
                !matches!(kind, JoinKind::Right | JoinKind::Full) && is_in(left, of, column)
                    || !matches!(kind, JoinKind::Left | JoinKind::Full) && is_in(right, of, column)
            }
            _ => false,
        }
    }
    matches!(without_relabels(expr), Expr::Column(rel, column, _) if from.iter().any(|item| is_in(item, *rel, *column)))
}

/// Returns whether `condition` keeps only the rows for which a left join finds no match in `nullable`. That holds for
/// `column IS NULL`, if the column is NOT NULL or a conjunct of `on` needs its value.
pub fn rejects_matches<'a>(condition: &Expr, nullable: &FromItem, on: impl IntoIterator<Item = &'a Expr>) -> bool {
    let Some(column @ Expr::Column(rel, ..)) = null_tested_column(condition) else { return false };
    let mut is_own = false;
    nullable.walk(&mut |item| is_own |= item.relation() == Some(*rel));
    is_own
        && (is_never_null(column, std::slice::from_ref(nullable))
            || on.into_iter().any(|conjunct| rejects_null(conjunct, &|part| part.is_same(column))))
}

/// Matches `column IS NULL`. It excludes composite types, for which that also holds if all fields are NULL.
pub fn null_tested_column(condition: &Expr) -> Option<&Expr> {
    let Expr::IsNull { arg, negated: false } = condition else { return None };
    Some(without_relabels(arg)).filter(|column| matches!(column, Expr::Column(.., ty) if !ty.id.is_record()))
}
