//! Collation derivation. PostgreSQL's counterpart is `parse_collate.c`.
//!
//! Every supported collation orders text by its bytes, so derivation never changes a result. It exists to raise the
//! same errors as PostgreSQL for conflicting or indeterminate collations.
//!
//! A collation is *explicit* if COLLATE names it and *implicit* if it comes from a column. An explicit collation
//! propagates to the enclosing expressions, and two explicit collations must not differ. Conflicting implicit
//! collations are an error only where an operation needs a collation. A query's output columns have implicit
//! collations, which their types carry ([`Said`](cairn_sql_types::ty::Said)).

use cairn_sql_catalog::collation::DEFAULT;
use cairn_sql_types::info::TypeInfo;
use cairn_sql_types::ty::Collated;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use super::{Binder, Place, at};
use crate::syntax::ast::Name;
use crate::syntax::token::Pos;
use crate::tree::{Body, Expr, Query, RelId};

pub(crate) const HINT: &str = "Use the COLLATE clause to set the collation explicitly.";

/// The derived collation of an expression. Collations are `pg_collation` OIDs.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Order {
    /// The type is not collatable, or the expression is a column with an indeterminate collation.
    None,
    /// An implicit collation, with the column that supplied it.
    Implicit(u32, Option<(RelId, usize)>),
    /// Two conflicting implicit collations, with the column that supplied the second.
    Differ(u32, u32, Option<(RelId, usize)>),
    /// A collation named by COLLATE.
    Explicit(u32),
}

impl Order {
    pub(super) fn with(self, other: Self) -> Self {
        match (self, other) {
            (Self::None | Self::Implicit(DEFAULT, _), other) if other != Self::None => other,
            (one, Self::None | Self::Implicit(DEFAULT, _)) => one,
            (Self::Explicit(_), _) => self,
            (_, Self::Explicit(_)) => other,
            (Self::Implicit(one, _), Self::Implicit(two, column)) if one != two => Self::Differ(one, two, column),
            (Self::Implicit(..), differ @ Self::Differ(..)) => differ,
            (one, _) => one,
        }
    }
}

impl From<Order> for Collated {
    /// Returns the collation of an output column that is computed by such an expression.
    fn from(order: Order) -> Self {
        match order {
            Order::None | Order::Differ(..) => Self::Unknown,
            Order::Implicit(DEFAULT, _) => Self::Derived,
            Order::Implicit(collation, _) | Order::Explicit(collation) => Self::Implicit(collation),
        }
    }
}

impl Order {
    /// Records this collation in a result type, so that enclosing expressions need not traverse the operands again.
    pub(super) fn note(self, ty: Type) -> Type {
        match self {
            _ if !is_collatable(ty.id) => ty,
            Self::None => ty.collated(Collated::Implicit(DEFAULT)),
            Self::Implicit(collation, _) => ty.collated(Collated::Implicit(collation)),
            Self::Explicit(collation) => ty.collated(Collated::Explicit(collation)),
            // Not recorded: the error message needs the conflicting columns, which only a traversal finds.
            Self::Differ(..) => ty,
        }
    }
}

pub(super) fn is_collatable(ty: TypeId) -> bool {
    TypeInfo::of(ty).is_some_and(|info| info.collation != 0)
}

pub(super) fn order_of(expr: &Expr) -> Order {
    let ty = expr.ty();
    if ty.id == TypeId::UNKNOWN {
        // An untyped literal may become `text`.
        return Order::Implicit(DEFAULT, None);
    }
    if !is_collatable(ty.id) {
        return Order::None;
    }
    let column = match expr {
        Expr::Column(rel, column, _) => Some((*rel, *column)),
        _ => None,
    };
    match ty.said.collation {
        Collated::Derived => {}
        Collated::Implicit(collation) => return Order::Implicit(collation, column),
        Collated::Explicit(collation) => return Order::Explicit(collation),
        Collated::Unknown if column.is_some() || matches!(expr, Expr::SubColumn(..)) => return Order::None,
        Collated::Unknown => return Order::Differ(DEFAULT, DEFAULT, None),
    }
    let mut all = Order::None;
    match expr {
        Expr::Case { branches, otherwise, .. } => {
            let results = branches.iter().map(|(_, result)| result).chain([&**otherwise]);
            all = results.fold(all, |all, result| all.with(order_of(result)));
        }
        Expr::Once { body, .. } => return order_of(body),
        _ => expr.for_each_child(&mut |child| all = all.with(order_of(child))),
    }
    if all == Order::None { Order::Implicit(DEFAULT, None) } else { all }
}

/// Returns the type, with its collation, of an output column that this expression computes.
pub(crate) fn column_type(expr: &Expr) -> Type {
    let ty = expr.ty();
    if is_collatable(ty.id) { ty.collated(order_of(expr).into()) } else { ty }
}

/// Returns the collation of a query's output column as an input of a set operation.
pub(super) fn order_of_column(query: &Query, index: usize) -> Order {
    match &query.body {
        Body::Select(select) => {
            let target = select.targets.iter().filter(|target| !target.hidden).nth(index);
            target.map_or(Order::None, |target| order_of(&target.expr))
        }
        Body::Values(rows) => rows.iter().fold(Order::None, |all, row| all.with(order_of(&row[index]))),
        Body::SetOperation { .. } => order_of(&Expr::SubColumn(index, query.columns[index].ty)),
    }
}

impl Binder<'_> {
    /// Resolves a collation name. Raises 42704 if it does not exist, or 0A000 if it looks like a locale, because only
    /// byte order is supported.
    pub(crate) fn collation_named(&mut self, name: &[Name]) -> Result<u32, SqlError> {
        let Some(last) = name.last() else { return Err(SqlError::internal("a collation has a name")) };
        let found = match name {
            [_] => self.search_path().into_iter().find_map(|schema| self.catalog.collation_named(schema, &last.text)),
            [.., schema, _] => {
                let found = self.schema_named(&schema.text).ok_or_else(|| {
                    let message = format!("schema \"{}\" does not exist", schema.text);
                    SqlError::new(SqlState::INVALID_SCHEMA_NAME, message)
                })?;
                self.catalog.collation_named(found, &last.text)
            }
            [] => None,
        };
        if let Some(found) = found {
            let (oid, schema) = (found.oid, found.schema);
            // Qualify the name, so that a view's stored text does not depend on the search path.
            if let ([_], Some(schema)) = (name, self.catalog.schema_by_oid(cairn_sql_catalog::Oid(schema)))
                && schema.oid != cairn_sql_catalog::Oid::PG_CATALOG
                && let Some(rewrites) = &mut self.rewrites
            {
                rewrites.push((
                    last.pos,
                    last.pos,
                    format!("{}.", cairn_sql_types::functions::quote_ident(&schema.name)),
                ));
            }
            return Ok(oid);
        }
        if is_locale(&last.text) {
            return Err(not_by_bytes(&format!("collation \"{}\"", last.text)));
        }
        let shown: Vec<&str> = name.iter().map(|part| &*part.text).collect();
        let message = format!("collation \"{}\" for encoding \"UTF8\" does not exist", shown.join("."));
        Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message))
    }

    /// Records the position of a COLLATE clause, for error messages.
    pub(crate) fn read_collation(&mut self, collation: u32, pos: Pos) {
        self.collations.push((collation, pos));
    }

    /// Merges the collations of sibling expressions. Raises 42P21 if explicit collations conflict.
    pub(crate) fn joined_order(&self, orders: impl IntoIterator<Item = Order>) -> Result<Order, SqlError> {
        let mut all = Order::None;
        for order in orders {
            if let (Order::Explicit(one), Order::Explicit(two)) = (all, order)
                && one != two
            {
                let (one, name) = (self.collation_name(one), self.collation_name(two));
                let message = format!("collation mismatch between explicit collations \"{one}\" and \"{name}\"");
                let told = self.collations.iter().rev().find(|(collation, _)| *collation == two);
                let error = SqlError::new(SqlState::of(b"42P21"), message);
                return Err(told.map_or(error.clone(), |(_, pos)| error.at(pos + 1)));
            }
            all = all.with(order);
        }
        Ok(all)
    }

    /// Evaluates `pg_collation_for(value)`, which is NULL for an indeterminate collation. Raises 42804 if the type is
    /// not collatable.
    pub(crate) fn collation_for(&self, value: &Expr) -> Result<Expr, SqlError> {
        let ty = value.ty().id;
        if !is_collatable(ty) && ty != TypeId::UNKNOWN {
            let message = format!("collations are not supported by type {}", super::type_name(ty));
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        let known = match order_of(value) {
            Order::Implicit(collation, _) | Order::Explicit(collation) => Some(collation),
            Order::None | Order::Differ(..) => None,
        };
        let name = known.and_then(|collation| self.catalog.collation_text(collation, &self.search_path()));
        Ok(Expr::Const(name.map_or(Datum::Null, Datum::text), Type::plain(TypeId::TEXT)))
    }

    fn collation_name(&self, collation: u32) -> String {
        self.catalog.collation(collation).map_or_else(String::new, |found| found.name.clone())
    }

    /// Merges the collations of the operands of `what`. Raises 42P22 if the result is indeterminate.
    pub(crate) fn check_collation_known<'e>(
        &self,
        what: &str,
        operands: impl IntoIterator<Item = &'e Expr>,
    ) -> Result<Order, SqlError> {
        let mut collatable = false;
        let orders: Vec<Order> = operands
            .into_iter()
            .map(|operand| {
                collatable |= is_collatable(operand.ty().id);
                order_of(operand)
            })
            .collect();
        let all = self.joined_order(orders)?;
        // PostgreSQL raises this error at execution, so a stored definition is accepted.
        let kept = self.rewrites.is_some() || matches!(self.place, Place::Check | Place::Default | Place::Generated);
        match all {
            Order::None | Order::Differ(..) if collatable && !kept => Err(undetermined(what)),
            all => Ok(all),
        }
    }

    /// Checks the collation of a sort or grouping key at `pos`. Raises 42P21 for a conflict, and 42P22 for a column
    /// with an indeterminate collation.
    pub(crate) fn check_one_collation(&self, expr: &Expr, what: &str, pos: Pos) -> Result<(), SqlError> {
        match order_of(expr) {
            Order::Differ(one, two, column) => {
                let uses = self.levels.last().map(|level| level.uses.as_slice()).unwrap_or_default();
                let used = uses.iter().rev().find(|(rel, place, _)| Some((*rel, *place)) == column);
                Err(self.differ(one, two, used.map_or(pos, |(.., pos)| *pos)))
            }
            Order::None if is_collatable(expr.ty().id) => Err(undetermined(what)),
            _ => Ok(()),
        }
    }

    /// Returns the 42P21 error for conflicting implicit collations.
    pub(super) fn differ(&self, one: u32, two: u32, pos: Pos) -> SqlError {
        let (one, two) = (self.collation_name(one), self.collation_name(two));
        let message = format!("collation mismatch between implicit collations \"{one}\" and \"{two}\"");
        at(SqlState::of(b"42P21"), message, pos)
            .hint("You can choose the collation by applying the COLLATE clause to one or both expressions.")
    }
}

/// Returns the 42P22 error for an operation that needs a collation.
pub(crate) fn undetermined(what: &str) -> SqlError {
    SqlError::new(SqlState::of(b"42P22"), format!("could not determine which collation to use for {what}")).hint(HINT)
}

/// Returns the 0A000 error for a collation that does not use byte order.
pub(crate) fn not_by_bytes(what: &str) -> SqlError {
    SqlError::unsupported(what).detail("All text is ordered by its bytes, as by collation \"C\".")
}

/// Returns whether a name looks like a locale, such as `en_US.utf8`, `de-x-icu` or `C.UTF-8`.
fn is_locale(name: &str) -> bool {
    let language = name.find(['_', '-', '.', '@']).map_or("", |end| &name[..end]);
    language == "C" || matches!(language.len(), 2 | 3) && language.bytes().all(|byte| byte.is_ascii_lowercase())
}

/// Returns what an operator needs a collation for, in the words of the 42P22 error.
pub(crate) fn purpose(symbol: &str) -> Option<&'static str> {
    match symbol {
        "=" | "<>" | "<" | "<=" | ">" | ">=" | "^@" => Some("string comparison"),
        "~" | "!~" | "~*" | "!~*" => Some("regular expression"),
        "~~*" | "!~~*" => Some("ILIKE"),
        _ => None,
    }
}

/// Returns what a function or aggregate needs a collation for, in the words of the 42P22 error.
pub(crate) fn purpose_of_call(name: &str) -> Option<&'static str> {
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
