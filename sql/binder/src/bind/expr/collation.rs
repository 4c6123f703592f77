//! Collation derivation. PostgreSQL's counterpart is `parse_collate.c`.
//!
//! Derivation finds the collation that [`super::locale`] applies, and raises the same errors as PostgreSQL for
//! conflicting or indeterminate collations.
//!
//! A collation is *explicit* if COLLATE names it and *implicit* if it comes from a column. An explicit collation
//! propagates to the enclosing expressions, and two explicit collations must not differ. Conflicting implicit
//! collations are an error only where an operation needs a collation. A query's output columns have implicit
//! collations, which their types carry ([`Said`](cairn_sql_types::ty::Said)).

use cairn_sql_catalog::acl::Privileges;
use cairn_sql_catalog::collation::{DEFAULT, parse_stored_name};
use cairn_sql_types::info::TypeInfo;
use cairn_sql_types::ty::Collated;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use crate::bind::access::check_schema;
use crate::bind::namespace::find_schema;
use crate::bind::{Binder, Clause, error_at, type_name};
use crate::tree::{Body, Expr, Query, RelId};
use cairn_sql_parser::ast::Name;
use cairn_sql_parser::lexer::token::Pos;

pub(crate) const COLLATE_HINT: &str = "Use the COLLATE clause to set the collation explicitly.";

/// The pseudo-function that makes its argument's collation implicit. PL/pgSQL uses it for variables in SQL statements.
pub(crate) const IMPLICIT_COLLATION: &str = "cairn_implicit_collation";

/// The derived collation of an expression. Collations are `pg_collation` OIDs.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum CollationState {
    /// The type is not collatable, or the expression is a column with an indeterminate collation.
    None,
    /// An implicit collation, with the column that supplied it.
    Implicit(u32, Option<(RelId, usize)>),
    /// Two conflicting implicit collations, with the column that supplied the second.
    Conflict(u32, u32, Option<(RelId, usize)>),
    /// A collation named by COLLATE.
    Explicit(u32),
}

impl CollationState {
    /// Returns the collation, unless it is indeterminate.
    pub(crate) fn oid(self) -> Option<u32> {
        match self {
            Self::Implicit(collation, _) | Self::Explicit(collation) => Some(collation),
            Self::None | Self::Conflict(..) => None,
        }
    }

    pub(crate) fn with(self, other: Self) -> Self {
        match (self, other) {
            (Self::None | Self::Implicit(DEFAULT, _), other) if other != Self::None => other,
            (one, Self::None | Self::Implicit(DEFAULT, _)) => one,
            (Self::Explicit(_), _) => self,
            (_, Self::Explicit(_)) => other,
            (Self::Implicit(one, _), Self::Implicit(two, column)) if one != two => Self::Conflict(one, two, column),
            (Self::Implicit(..), differ @ Self::Conflict(..)) => differ,
            (one, _) => one,
        }
    }
}

impl From<CollationState> for Collated {
    /// Returns the collation of an output column that is computed by such an expression.
    fn from(order: CollationState) -> Self {
        match order {
            CollationState::None | CollationState::Conflict(..) => Self::Unknown,
            CollationState::Implicit(DEFAULT, _) => Self::Derived,
            CollationState::Implicit(collation, _) | CollationState::Explicit(collation) => Self::Implicit(collation),
        }
    }
}

impl CollationState {
    /// Records this collation in a result type, so that enclosing expressions need not traverse the operands again.
    pub(crate) fn note(self, ty: Type) -> Type {
        match self {
            _ if !is_collatable(ty.id) => ty,
            Self::None => ty.collated(Collated::Implicit(DEFAULT)),
            Self::Implicit(collation, _) => ty.collated(Collated::Implicit(collation)),
            Self::Explicit(collation) => ty.collated(Collated::Explicit(collation)),
            // Not recorded: the error message needs the conflicting columns, which only a traversal finds.
            Self::Conflict(..) => ty,
        }
    }
}

pub(crate) fn is_collatable(ty: TypeId) -> bool {
    TypeInfo::of(ty).is_some_and(|info| info.collation != 0)
}

/// Derives the collation of an expression.
pub(crate) fn expr_collation(expr: &Expr) -> CollationState {
    let ty = expr.ty();
    if ty.id == TypeId::UNKNOWN {
        // An untyped literal may become `text`.
        return CollationState::Implicit(DEFAULT, None);
    }
    if !is_collatable(ty.id) {
        return CollationState::None;
    }
    let column = match expr {
        Expr::Column(rel, column, _) => Some((*rel, *column)),
        _ => None,
    };
    match ty.said.collation {
        Collated::Derived => {}
        Collated::Implicit(collation) => return CollationState::Implicit(collation, column),
        Collated::Explicit(collation) => return CollationState::Explicit(collation),
        Collated::Unknown if column.is_some() || matches!(expr, Expr::SubColumn(..)) => return CollationState::None,
        Collated::Unknown => return CollationState::Conflict(DEFAULT, DEFAULT, None),
    }
    let mut all = CollationState::None;
    match expr {
        Expr::Case { branches, otherwise, .. } => {
            let results = branches.iter().map(|(_, result)| result).chain([&**otherwise]);
            all = results.fold(all, |all, result| all.with(expr_collation(result)));
        }
        Expr::Once { body, .. } => return expr_collation(body),
        _ => expr.for_each_child(&mut |child| all = all.with(expr_collation(child))),
    }
    if all == CollationState::None { CollationState::Implicit(DEFAULT, None) } else { all }
}

/// Derives the collation of an operation on these operands.
pub(crate) fn common_collation(operands: &[Expr]) -> CollationState {
    operands.iter().map(expr_collation).fold(CollationState::None, CollationState::with)
}

/// Sets the collation of an expression of a collatable type.
pub(crate) fn with_collation(mut value: Expr, collation: Collated) -> Expr {
    let ty = value.ty().collated(collation);
    let Some(annotations) = value.annotations_mut() else { return Expr::Relabel(Box::new(value), ty) };
    annotations.collation = collation;
    value
}

/// Returns the collation that a COLLATE clause gave this node, as opposed to one that its operands did.
pub(crate) fn collate_clause(expr: &Expr) -> Option<u32> {
    let Collated::Explicit(collation) = expr.ty().said.collation else { return None };
    let mut is_inherited = false;
    expr.for_each_child(&mut |child| is_inherited |= expr_collation(child) == CollationState::Explicit(collation));
    // The operands of GREATEST and LEAST are below their sort keys.
    if let Expr::Call { args, .. } = expr
        && expr.applies_locale()
        && let Expr::Extreme { args: keys, .. } = &args[0]
    {
        let mut values = keys.iter().filter_map(|key| key.as_written_call()?.1.first());
        is_inherited = values.any(|value| expr_collation(value) == CollationState::Explicit(collation));
    }
    (!is_inherited).then_some(collation)
}

/// Returns the type, with its collation, of an output column that this expression computes.
pub(crate) fn column_type(expr: &Expr) -> Type {
    let ty = expr.ty();
    if is_collatable(ty.id) { ty.collated(expr_collation(expr).into()) } else { ty }
}

/// Returns the collation of a query's output column as an input of a set operation.
pub(crate) fn column_collation(query: &Query, index: usize) -> CollationState {
    match &query.body {
        Body::Select(select) => {
            let target = select.targets.iter().filter(|target| !target.hidden).nth(index);
            target.map_or(CollationState::None, |target| expr_collation(&target.expr))
        }
        Body::Values(rows) => rows.iter().fold(CollationState::None, |all, row| all.with(expr_collation(&row[index]))),
        Body::SetOperation { .. } => expr_collation(&Expr::SubColumn(index, query.columns[index].ty)),
    }
}

/// Resolves a collation name. Raises 42704 if it does not exist.
pub(crate) fn resolve_collation(binder: &mut Binder<'_>, name: &[Name]) -> Result<u32, SqlError> {
    let Some(last) = name.last() else { return Err(SqlError::internal("collation name is empty")) };
    let found = match name {
        [_] if let Some(oid) = parse_stored_name(&last.text) => binder.catalog.collation(oid),
        [_] => binder.search_path().into_iter().find_map(|schema| binder.catalog.collation_named(schema, &last.text)),
        [.., schema, _] => {
            let found = find_schema(binder, &schema.text).ok_or_else(|| {
                let message = format!("schema \"{}\" does not exist", schema.text);
                SqlError::new(SqlState::INVALID_SCHEMA_NAME, message)
            })?;
            if !binder.is_stored_text() {
                check_schema(binder, found, Privileges::USAGE)?;
            }
            binder.catalog.collation_named(found, &last.text)
        }
        [] => None,
    };
    if let Some(found) = found {
        let oid = found.oid;
        if binder.view_edits.is_some() && found.schema != cairn_sql_catalog::Oid::PG_CATALOG.0 {
            let end = crate::bind::stored_text::token_end(&binder.source, last.pos);
            binder.edit(name[0].pos, end, cairn_sql_catalog::collation::stored_name(oid));
        }
        return Ok(oid);
    }
    let shown: Vec<&str> = name.iter().map(|part| &*part.text).collect();
    let message = format!("collation \"{}\" for encoding \"UTF8\" does not exist", shown.join("."));
    Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message))
}

/// Records the position of a COLLATE clause, for error messages.
pub(super) fn record_collate_clause(binder: &mut Binder<'_>, collation: u32, pos: Pos) {
    binder.collations.push((collation, pos));
}

/// Merges the collations of sibling expressions. Raises 42P21 if explicit collations conflict.
pub(crate) fn merge_collations(
    binder: &Binder<'_>,
    orders: impl IntoIterator<Item = CollationState>,
) -> Result<CollationState, SqlError> {
    let mut all = CollationState::None;
    for order in orders {
        if let (CollationState::Explicit(one), CollationState::Explicit(two)) = (all, order)
            && one != two
        {
            let (one, name) = (collation_name(binder, one), collation_name(binder, two));
            let message = format!("collation mismatch between explicit collations \"{one}\" and \"{name}\"");
            let clause = binder.collations.iter().rev().find(|(collation, _)| *collation == two);
            let error = SqlError::new(SqlState::of(b"42P21"), message);
            return Err(clause.map_or(error.clone(), |(_, pos)| error.at(pos + 1)));
        }
        all = all.with(order);
    }
    Ok(all)
}

/// Evaluates `pg_collation_for(value)`, which is NULL for an indeterminate collation. Raises 42804 if the type is
/// not collatable.
pub(super) fn bind_pg_collation_for(binder: &Binder<'_>, value: &Expr) -> Result<Expr, SqlError> {
    let ty = value.ty().id;
    if !is_collatable(ty) && ty != TypeId::UNKNOWN {
        let message = format!("collations are not supported by type {}", type_name(ty));
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    }
    let name = expr_collation(value)
        .oid()
        .and_then(|collation| binder.catalog.collation_text(collation, &binder.search_path()));
    Ok(Expr::Const(name.map_or(Datum::Null, Datum::text), Type::plain(TypeId::TEXT)))
}

pub(crate) fn collation_name(binder: &Binder<'_>, collation: u32) -> String {
    binder.catalog.collation(collation).map_or_else(String::new, |found| found.name.clone())
}

/// Merges the collations of the operands of `what`. Raises 42P22 if the result is indeterminate.
pub(super) fn check_collation_known<'e>(
    binder: &Binder<'_>,
    what: &str,
    operands: impl IntoIterator<Item = &'e Expr>,
) -> Result<CollationState, SqlError> {
    let mut collatable = false;
    let orders: Vec<CollationState> = operands
        .into_iter()
        .map(|operand| {
            collatable |= is_collatable(operand.ty().id);
            expr_collation(operand)
        })
        .collect();
    let all = merge_collations(binder, orders)?;
    // PostgreSQL raises this error at execution, so a stored definition is accepted.
    let is_stored =
        binder.view_edits.is_some() || matches!(binder.clause, Clause::Check | Clause::Default | Clause::Generated);
    match all {
        CollationState::None | CollationState::Conflict(..) if collatable && !is_stored => {
            Err(indeterminate_collation(what))
        }
        all => Ok(all),
    }
}

/// Checks the collation of a sort or grouping key at `pos`. Raises 42P21 for a conflict, and 42P22 for a column
/// with an indeterminate collation.
pub(crate) fn check_one_collation(binder: &Binder<'_>, expr: &Expr, what: &str, pos: Pos) -> Result<(), SqlError> {
    match expr_collation(expr) {
        CollationState::Conflict(one, two, column) => {
            let uses = binder.levels.last().map(|level| level.uses.as_slice()).unwrap_or_default();
            let used = uses.iter().rev().find(|(rel, place, _)| Some((*rel, *place)) == column);
            Err(implicit_collation_mismatch(binder, one, two, used.map_or(pos, |(.., pos)| *pos)))
        }
        CollationState::None if is_collatable(expr.ty().id) => Err(indeterminate_collation(what)),
        _ => Ok(()),
    }
}

/// Returns the 42P21 error for conflicting implicit collations.
pub(crate) fn implicit_collation_mismatch(binder: &Binder<'_>, one: u32, two: u32, pos: Pos) -> SqlError {
    let (one, two) = (collation_name(binder, one), collation_name(binder, two));
    let message = format!("collation mismatch between implicit collations \"{one}\" and \"{two}\"");
    error_at(SqlState::of(b"42P21"), message, pos)
        .hint("You can choose the collation by applying the COLLATE clause to one or both expressions.")
}

/// Returns the 42P22 error for an operation that needs a collation.
pub(crate) fn indeterminate_collation(what: &str) -> SqlError {
    SqlError::new(SqlState::of(b"42P22"), format!("could not determine which collation to use for {what}"))
        .hint(COLLATE_HINT)
}

/// Returns what an operator needs a collation for, in the words of the 42P22 error.
pub(super) fn operator_collation_use(symbol: &str) -> Option<&'static str> {
    match symbol {
        "=" | "<>" | "<" | "<=" | ">" | ">=" | "^@" => Some("string comparison"),
        "~" | "!~" | "~*" | "!~*" => Some("regular expression"),
        "~~*" | "!~~*" => Some("ILIKE"),
        _ => None,
    }
}

/// Returns what a function or aggregate needs a collation for, in the words of the 42P22 error.
pub(super) fn function_collation_use(name: &str) -> Option<&'static str> {
    Some(match name {
        "upper" => "upper() function",
        "lower" => "lower() function",
        "initcap" => "initcap() function",
        "replace" | "position" | "strpos" | "split_part" | "starts_with" | "string_to_array" | "string_to_table"
        | "array_position" | "array_positions" | "array_remove" | "array_replace" | "min" | "max" => {
            "string comparison"
        }
        "substring"
        | "regexp_replace"
        | "regexp_match"
        | "regexp_matches"
        | "regexp_split_to_array"
        | "regexp_count"
        | "regexp_like"
        | "regexp_substr"
        | "regexp_instr"
        | "regexp_split_to_table" => "regular expression",
        _ => return None,
    })
}
