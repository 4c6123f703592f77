//! Semi-join reduction through RETURNING. A column that an UPDATE or DELETE in WITH returns unchanged has only values of
//! the rows that were fetched for that write. They restrict the tables that are joined with it, before anything is written.

use std::collections::BTreeMap;

use cairn_sql_types::TypeId;

use super::{ColumnId, Sources, TableReference, as_column, is_preserved, sides};
use crate::tree::{Body, Cte, Expr, FromItem, RelId, Statement};

/// Adds such equalities to the references of an [`all_reads`](super::interleaved::all_reads) statement. An equality
/// between a scalar and an array column stands for one with any element.
pub fn add_equalities(all_reads: &mut Statement, references: &mut [TableReference]) {
    let is_writing = |part: &Cte| part.query.with.iter().any(|item| item.write.is_some());
    if !matches!(all_reads, Statement::Query(all) if all.with.iter().any(is_writing)) {
        return;
    }
    let mut scans = BTreeMap::new();
    all_reads.visit(&mut Sources(&mut |item| {
        if let FromItem::Cte { rel, cte, .. } = item {
            scans.insert(*rel, *cte);
        }
    }));
    let Statement::Query(all) = &*all_reads else { return };
    let write_of = |rel: RelId| {
        let (id, mut items) = (scans.get(&rel)?, all.with.iter().flat_map(|part| &part.query.with));
        items.find(|item| item.id == *id)?.write.as_deref()
    };
    for reference in references {
        let mut equal = reference.equal.clone();
        for part in &all.with {
            let Body::Select(select) = &part.query.body else { continue };
            if select.from.iter().any(|item| is_preserved(item, reference.rel)) {
                select.filter.iter().for_each(|filter| collect_memberships(filter, reference.rel, &mut equal));
            }
        }
        let sources =
            equal.into_iter().filter_map(|(own, (rel, at))| Some((own, unchanged_column(write_of(rel)?, at)?)));
        reference.equal.extend(sources);
    }
}

/// Returns the target's column whose old value a write returns at this position.
fn unchanged_column(write: &Statement, position: usize) -> Option<ColumnId> {
    let (table, target, returning, assignments) = match write {
        Statement::Update(update) => (&update.table, update.rel, &update.returning, &update.assignments[..]),
        Statement::Delete(delete) => (&delete.table, delete.rel, &delete.returning, &[][..]),
        _ => return None,
    };
    let Expr::Column(rel, column, _) = returning.iter().filter(|own| !own.hidden).nth(position)?.expr else {
        return None;
    };
    // A partition may have triggers of its own.
    let may_change = table.is_partitioned()
        || table.triggers.iter().any(|trigger| trigger.before && trigger.row)
        || table.columns.get(column)?.generated
        || assignments.iter().any(|(assigned, _)| *assigned == column);
    (rel == target && !table.clusters.is_empty() && !may_change).then_some((rel, column))
}

fn collect_memberships(condition: &Expr, rel: RelId, found: &mut Vec<(usize, ColumnId)>) {
    match condition {
        Expr::And(all) => all.iter().for_each(|part| collect_memberships(part, rel, found)),
        _ => found.extend(membership(condition, rel)),
    }
}

/// Recognizes `column IN (SELECT other ...)` and `column IN (SELECT unnest(other) ...)` for a column of `rel`.
fn membership(condition: &Expr, rel: RelId) -> Option<(usize, ColumnId)> {
    let Expr::QuantifiedSubquery { subquery, test, all: false } = condition else { return None };
    let ([left, right], Body::Select(select)) = (sides(test)?, &subquery.query.body) else { return None };
    let right = match right {
        Expr::Relabel(inner, ty) if ty.id == TypeId::TEXT => &**inner,
        other => other,
    };
    let ((of, column), ty) = as_column(left)?;
    let selected = &select.targets.iter().find(|target| !target.hidden)?.expr;
    let (source, source_type) = match selected {
        Expr::SetCall { function, args, .. } if function.name == "unnest" && ty.element().is_none() => {
            let (array, array_type) = as_column(args.first()?)?;
            (array, array_type.element()?)
        }
        _ => as_column(selected)?,
    };
    let is_text = |ty: TypeId| matches!(ty, TypeId::TEXT | TypeId::VARCHAR);
    let is_comparable = ty == source_type || is_text(ty) && is_text(source_type);
    (of == rel && is_comparable && matches!(right, Expr::SubColumn(0, _))).then_some((column, source))
}
