//! Common table expressions (WITH): plain, recursive and data-modifying.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use cairn_sql_catalog::collation::DEFAULT;
use cairn_sql_types::{SqlError, SqlState, Type};

use super::search_cycle::expand_search_cycle;
use super::setop::{target_pos, unify_operands};
use super::{QueryMode, bind_subquery};
use crate::bind::expr::collation::collation_name;
use crate::bind::expr::row::columns_with_row_fields;
use crate::bind::scope::{CteState, ScopeCte};
use crate::bind::{Binder, bind_statement, error_at, type_name};
use crate::tree::{Body, Cte, CteId, OutputColumn, Query, SetKind, Subquery};
use cairn_sql_parser::ast::tables::{first_read, first_read_by, first_read_in, tables_of_cte};
use cairn_sql_parser::ast::{self, TableRef, TableRefKind, With};
use cairn_sql_parser::lexer::token::Pos;

/// Binds the CTEs and adds them to the current query level.
pub(crate) fn bind_with(binder: &mut Binder<'_>, with: Option<&With>) -> Result<Vec<Cte>, SqlError> {
    let Some(with) = with else { return Ok(Vec::new()) };
    let mut bound: Vec<Cte> = Vec::with_capacity(with.items.len());
    let mut names = std::collections::HashSet::new();
    binder.level().later_ctes = with.items.iter().rev().map(|item| item.name.text.clone()).collect();
    for item in binding_order(with)? {
        if !names.insert(&item.name.text) {
            let message = format!("WITH query name \"{}\" specified more than once", item.name.text);
            return Err(error_at(SqlState::DUPLICATE_ALIAS, message, item.name.pos));
        }
        let recursive = with.recursive && first_read(&item.query, &item.name.text).is_some();
        let cte = match &item.write {
            Some(write) => bind_modifying_cte(binder, item, write)?,
            None if recursive => bind_recursive_cte(binder, item)?,
            None => bind_plain_cte(binder, item)?,
        };
        bound.push(cte);
        binder.level().later_ctes.pop();
    }
    Ok(bound)
}

/// Sorts the items so that each follows those that it reads. Only with RECURSIVE can an item read a later one.
fn binding_order(with: &With) -> Result<Vec<&ast::Cte>, SqlError> {
    let items = &with.items;
    if !with.recursive {
        return Ok(items.iter().collect());
    }
    let positions: HashMap<&str, usize> = items.iter().enumerate().map(|(at, own)| (&*own.name.text, at)).collect();
    let (mut readers, mut unbound) = (vec![Vec::new(); items.len()], vec![0_usize; items.len()]);
    for (at, item) in items.iter().enumerate() {
        let mut is_recursive = false;
        tables_of_cte(item, &mut |name| {
            match positions.get(name.last()).filter(|_| name.parts.len() == 1) {
                Some(read) if *read == at => is_recursive = true,
                Some(read) => {
                    readers[*read].push(at);
                    unbound[at] += 1;
                }
                None => {}
            }
            true
        });
        if is_recursive && item.write.is_some() {
            let message = format!("recursive query \"{}\" must not contain data-modifying statements", item.name.text);
            return Err(error_at(SqlState::INVALID_RECURSION, message, item.name.pos));
        }
    }
    let (mut ready, mut order) = (BTreeSet::from_iter((0..items.len()).filter(|at| unbound[*at] == 0)), Vec::new());
    while let Some(at) = ready.pop_first() {
        order.push(&items[at]);
        for reader in &readers[at] {
            unbound[*reader] -= 1;
            ready.extend((unbound[*reader] == 0).then_some(*reader));
        }
    }
    let Some(at) = unbound.iter().position(|count| *count > 0) else { return Ok(order) };
    let message = "mutual recursion between WITH items is not implemented";
    Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, items[at].name.pos))
}

/// Stores each CTE's reference count. Call this after binding everything that can refer to the CTEs.
pub(super) fn count_references(binder: &mut Binder<'_>, with: &mut [Cte]) {
    for cte in with {
        let entry = binder.level().ctes.iter().find(|entry| entry.id == cte.id);
        cte.references = entry.map_or(0, |entry| entry.references);
    }
}

fn bind_plain_cte(binder: &mut Binder<'_>, item: &ast::Cte) -> Result<Cte, SqlError> {
    if item.search.is_some() || item.cycle.is_some() {
        return Err(error_at(SqlState::SYNTAX_ERROR, "WITH query is not recursive", item.name.pos));
    }
    let Subquery { query, outer } = bind_subquery(binder, &item.query, QueryMode::default())?;
    let columns = named_columns(item, &columns_with_row_fields(binder, &query))?;
    let id = binder.new_cte();
    let name: Arc<str> = Arc::from(&*item.name.text);
    binder.level().ctes.push(ScopeCte {
        name: name.clone(),
        id,
        columns,
        state: CteState::Bound,
        self_references: 0,
        references: 0,
        outer: outer.clone(),
    });
    let materialized = item.materialized;
    Ok(Cte {
        id,
        name,
        materialized,
        query: Box::new(query),
        recursive: false,
        write: None,
        calls: false,
        references: usize::MAX,
        outer,
    })
}

/// Binds `name AS (INSERT ... RETURNING ...)`. The CTE's rows are those of RETURNING.
fn bind_modifying_cte(binder: &mut Binder<'_>, item: &ast::Cte, write: &ast::Statement) -> Result<Cte, SqlError> {
    if binder.levels.len() > 1 {
        let message = "WITH clause containing a data-modifying statement must be at the top level";
        return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, item.name.pos));
    }
    let write = bind_statement(binder, write)?;
    let returned = write.returned_columns().unwrap_or_default();
    let columns = named_columns(item, returned)?;
    let id = binder.new_cte();
    let name: Arc<str> = Arc::from(&*item.name.text);
    let query = Box::new(Query::without_rows(returned.to_vec()));
    let state = if returned.is_empty() { CteState::NoReturning } else { CteState::Bound };
    binder.level().ctes.push(ScopeCte {
        name: name.clone(),
        id,
        columns,
        state,
        self_references: 0,
        references: 0,
        outer: Vec::new(),
    });
    // A data-modifying CTE runs exactly once, whether or not its rows are read.
    binder.flags.locking = true;
    Ok(Cte {
        id,
        name,
        materialized: None,
        query,
        recursive: false,
        write: Some(Box::new(write)),
        calls: false,
        references: usize::MAX,
        outer: Vec::new(),
    })
}

/// Binds `non-recursive term UNION [ALL] recursive term`. The non-recursive term determines the column names and
/// types.
fn bind_recursive_cte(binder: &mut Binder<'_>, item: &ast::Cte) -> Result<Cte, SqlError> {
    let name = &item.name.text;
    let shape = || {
        let message =
            format!("recursive query \"{name}\" does not have the form non-recursive-term UNION [ALL] recursive-term");
        error_at(SqlState::INVALID_RECURSION, message, item.name.pos)
    };
    let ast::Body::SetOperation { kind: ast::SetKind::Union, all, left, right } = &item.query.body else {
        return Err(shape());
    };
    check_recursive(item, left)?;
    let Subquery { query: base, mut outer } = bind_subquery(binder, left, QueryMode::default())?;
    let mut columns = named_columns(item, &base.columns)?;
    if item.search.is_some() || item.cycle.is_some() {
        let names: Vec<&str> = columns.iter().map(|(name, _)| &**name).collect();
        return bind_recursive_cte(binder, &expand_search_cycle(item, &names)?);
    }
    let id = binder.new_cte();
    let text: Arc<str> = Arc::from(&**name);
    let step = loop {
        let entry = ScopeCte {
            name: text.clone(),
            id,
            columns: columns.clone(),
            state: CteState::Recursive,
            self_references: 0,
            references: 0,
            outer: outer.clone(),
        };
        binder.level().ctes.push(entry);
        let step = bind_subquery(binder, right, QueryMode { keep_unknown: true });
        close_cte(binder, id);
        let step = step?;
        let known = outer.len();
        outer.extend(step.outer.iter().filter(|column| !outer.contains(column)).copied().collect::<Vec<_>>());
        let mut is_widened = false;
        for ((_, ty), column) in columns.iter_mut().zip(&step.query.columns) {
            is_widened |= widen(ty, column.ty);
        }
        if known == outer.len() && !is_widened {
            break step.query;
        }
        // The recursive term changed the outer references or the types of its self-reference. Bind it again.
        binder.level().ctes.pop();
    };
    if let Body::Select(select) = &step.body
        && select.grouping.as_ref().is_some_and(|grouping| !grouping.aggregates.is_empty())
    {
        let message = "aggregate functions are not allowed in a recursive query's recursive term";
        return Err(error_at(SqlState::INVALID_RECURSION, message, target_pos(right, 0)));
    }
    let query = recursive_union(binder, item, *all, base, left, step, right)?;
    if !all {
        super::collated_groups::reject_columns(binder, &query, "recursive UNION")?;
    }
    let materialized = item.materialized;
    Ok(Cte {
        id,
        name: text,
        materialized,
        query: Box::new(query),
        recursive: true,
        write: None,
        calls: false,
        references: usize::MAX,
        outer,
    })
}

/// Removes a column's type modifier and domain unless the recursive term has them too, because an assignment trusts them
/// and skips its checks. Returns whether the type has changed.
fn widen(ty: &mut Type, recursive: Type) -> bool {
    let before = (ty.modifier, ty.said.domain);
    if (ty.id, ty.modifier) != (recursive.id, recursive.modifier) {
        ty.modifier = -1;
    }
    if ty.said.domain != recursive.said.domain {
        ty.said.domain = None;
    }
    before != (ty.modifier, ty.said.domain)
}

fn close_cte(binder: &mut Binder<'_>, id: CteId) {
    if let Some(entry) = binder.level().ctes.iter_mut().find(|cte| cte.id == id) {
        entry.state = CteState::Bound;
        entry.references = 0;
    }
}

fn check_recursive(item: &ast::Cte, left: &ast::Query) -> Result<(), SqlError> {
    let name = &item.name.text;
    let syntax = &item.query;
    let own_term = first_read(left, name).map(|pos| (pos, "its non-recursive term"));
    if let Some((pos, place)) = own_term.or_else(|| misplaced_in_recursive_term(&item.query, name)) {
        let message = format!("recursive reference to query \"{name}\" must not appear within {place}");
        return Err(error_at(SqlState::INVALID_RECURSION, message, pos));
    }
    let nested = || syntax.with.iter().flat_map(|with| &with.items).find_map(|own| first_read(&own.query, name));
    if let Some(pos) = nested() {
        let message = format!("recursive reference to query \"{name}\" must not appear within a subquery");
        return Err(error_at(SqlState::INVALID_RECURSION, message, pos));
    }
    let clause = match () {
        () if !syntax.order_by.is_empty() => "ORDER BY",
        () if syntax.with.is_some() => "WITH",
        () if syntax.offset.is_some() => "OFFSET",
        () if syntax.limit.is_some() => "LIMIT",
        () if !syntax.locking.is_empty() => "FOR UPDATE/SHARE",
        () => return Ok(()),
    };
    let message = format!("{clause} in a recursive query is not implemented");
    Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, item.query.pos))
}

fn recursive_union(
    binder: &mut Binder<'_>,
    item: &ast::Cte,
    all: bool,
    base: Query,
    left: &ast::Query,
    step: Query,
    right: &ast::Query,
) -> Result<Query, SqlError> {
    let before: Vec<Type> = base.columns.iter().map(|column| column.ty).collect();
    let names: Vec<Arc<str>> = base.columns.iter().map(|column| column.name.clone()).collect();
    let (base, step) = unify_operands(binder, SetKind::Union, all, base, left, step, right)?;
    for (index, (before, after)) in before.iter().zip(&base.columns).enumerate() {
        if before.id != after.ty.id {
            return Err(recursive_type_mismatch(item, index, before, &after.ty, target_pos(left, index)));
        }
        let [own, overall] = [before, &after.ty].map(|ty| ty.said.collation.oid().unwrap_or(DEFAULT));
        if own != overall && (binder.catalog.has_locale(own) || binder.catalog.has_locale(overall)) {
            let message = format!(
                "recursive query \"{}\" column {} has collation \"{}\" in non-recursive term but collation \"{}\" overall",
                item.name.text,
                index + 1,
                collation_name(binder, own),
                collation_name(binder, overall)
            );
            return Err(error_at(SqlState::of(b"42P21"), message, target_pos(left, index))
                .hint("Use the COLLATE clause to set the collation of the non-recursive term."));
        }
    }
    let columns = base.columns.iter().zip(names);
    let columns = columns.map(|(column, name)| OutputColumn { name, ty: column.ty, source: None }).collect();
    Ok(Query::of(
        Body::SetOperation { kind: SetKind::Union, all, left: Box::new(base), right: Box::new(step) },
        columns,
    ))
}

fn recursive_type_mismatch(item: &ast::Cte, index: usize, base: &Type, overall: &Type, pos: u32) -> SqlError {
    let message = format!(
        "recursive query \"{}\" column {} has type {} in non-recursive term but type {} overall",
        item.name.text,
        index + 1,
        type_name(base.id),
        type_name(overall.id)
    );
    error_at(SqlState::DATATYPE_MISMATCH, message, pos)
        .hint("Cast the output of the non-recursive term to the correct type.")
}

/// Finds a self-reference in a part of the recursive term where none is allowed. Returns its position and the name of
/// that part.
fn misplaced_in_recursive_term(query: &ast::Query, name: &str) -> Option<(Pos, &'static str)> {
    let in_subquery = |pos| (pos, "a subquery");
    match &query.body {
        ast::Body::SetOperation { kind: ast::SetKind::Union, left, right, .. } => {
            misplaced_in_recursive_term(left, name).or_else(|| misplaced_in_recursive_term(right, name))
        }
        ast::Body::SetOperation { kind, left, right, .. } => {
            let place = if *kind == ast::SetKind::Except { "EXCEPT" } else { "INTERSECT" };
            first_read(left, name).or_else(|| first_read(right, name)).map(|pos| (pos, place))
        }
        ast::Body::Values(rows) => rows.iter().flatten().find_map(|expr| first_read_by(expr, name)).map(in_subquery),
        ast::Body::Select(select) => {
            let exprs = select.filter.iter().chain(&select.having);
            let mut exprs = exprs.chain(select.targets.iter().map(|target| &target.expr));
            let found = exprs.find_map(|expr| first_read_by(expr, name)).map(in_subquery);
            found.or_else(|| select.from.iter().find_map(|table| misplaced_in_from_item(table, name)))
        }
    }
}

/// Finds a self-reference in a FROM item where none is allowed, such as the nullable side of an outer join.
fn misplaced_in_from_item(table: &TableRef, name: &str) -> Option<(Pos, &'static str)> {
    match &table.kind {
        TableRefKind::Query(query) => misplaced_in_recursive_term(query, name),
        TableRefKind::Join(join) => {
            let (left, right) = match join.kind {
                ast::JoinKind::Left => (false, true),
                ast::JoinKind::Right => (true, false),
                ast::JoinKind::Full => (true, true),
                ast::JoinKind::Inner | ast::JoinKind::Cross => (false, false),
            };
            let side = |nullable: bool, side: &TableRef| nullable.then(|| first_read_in(side, name)).flatten();
            let found = side(left, &join.left).or_else(|| side(right, &join.right));
            found
                .map(|pos| (pos, "an outer join"))
                .or_else(|| misplaced_in_from_item(&join.left, name))
                .or_else(|| misplaced_in_from_item(&join.right, name))
        }
        TableRefKind::Table(_) | TableRefKind::Function { .. } | TableRefKind::Sample(_) => None,
    }
}

/// Returns the query's columns with the CTE's column aliases applied.
fn named_columns(item: &ast::Cte, columns: &[OutputColumn]) -> Result<Vec<(Arc<str>, Type)>, SqlError> {
    if item.columns.len() > columns.len() {
        let message = format!(
            "WITH query \"{}\" has {} columns available but {} columns specified",
            item.name.text,
            columns.len(),
            item.columns.len()
        );
        return Err(error_at(SqlState::INVALID_COLUMN_REFERENCE, message, item.name.pos));
    }
    let named = columns.iter().enumerate().map(|(index, column)| match item.columns.get(index) {
        Some(name) => (Arc::from(&*name.text), column.ty),
        None => (column.name.clone(), column.ty),
    });
    Ok(named.collect())
}
