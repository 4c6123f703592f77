//! Collations that do not go together. All that there are order text by its bytes, so nothing is compared otherwise; but where
//! PostgreSQL cannot know which of two is meant, a program that is tried here first hears of it here.
//!
//! A collation is *explicit* where COLLATE names it, else *implicit*: that of a column. Explicit ones count for everything around them,
//! and must not differ. Implicit ones that differ are an error only where something is ordered or compared by them. What a query gives
//! out has an implicit one, which its columns' types carry ([`Said`](cairn_sql_types::ty::Said)).

use cairn_sql_catalog::collation::DEFAULT;
use cairn_sql_types::info::TypeInfo;
use cairn_sql_types::ty::Collated;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use super::{Binder, Place, at};
use crate::syntax::ast::Name;
use crate::syntax::token::Pos;
use crate::tree::{Body, Expr, Query, RelId};

pub(crate) const HINT: &str = "Use the COLLATE clause to set the collation explicitly.";

/// How the text of an expression is ordered, by numbers of `pg_collation`.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Order {
    /// There is no text, or only a column whose parts differ.
    None,
    /// As that of this column.
    Implicit(u32, Option<(RelId, usize)>),
    /// Two columns differ.
    Differ(u32, u32, Option<(RelId, usize)>),
    /// As COLLATE says.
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
    /// What a column made of such an expression has.
    fn from(order: Order) -> Self {
        match order {
            Order::None | Order::Differ(..) => Self::Unknown,
            Order::Implicit(DEFAULT, _) => Self::Derived,
            Order::Implicit(collation, _) | Order::Explicit(collation) => Self::Implicit(collation),
        }
    }
}

impl Order {
    /// The type of a value made of what has this order. It is noted there, so that nobody looks through a long expression again and again.
    pub(super) fn note(self, ty: Type) -> Type {
        match self {
            _ if !is_collatable(ty.id) => ty,
            Self::None => ty.collated(Collated::Implicit(DEFAULT)),
            Self::Implicit(collation, _) => ty.collated(Collated::Implicit(collation)),
            Self::Explicit(collation) => ty.collated(Collated::Explicit(collation)),
            // Who complains wants to know which columns differ.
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
        // A literal, which may become text.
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

/// The type of a column that is made of this expression.
pub(crate) fn column_type(expr: &Expr) -> Type {
    let ty = expr.ty();
    if is_collatable(ty.id) { ty.collated(order_of(expr).into()) } else { ty }
}

/// The order of a query's n-th column, as who combines the query with another one sees it.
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
    /// The collation of this name. 42704 where there is none; 0A000 for the name of a locale, because only byte order exists.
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
            // A view's text must mean the same along every search path.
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

    /// Notes a COLLATE clause, for errors that point at it.
    pub(crate) fn read_collation(&mut self, collation: u32, pos: Pos) {
        self.collations.push((collation, pos));
    }

    /// The order of what stands together. 42P21 for COLLATE clauses that differ.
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

    /// `pg_collation_for(value)`: a name, or NULL where none is known. 42804 for a value without collation.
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

    /// How these operands are ordered. 42P22 where that is not known, which `what` needs.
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
        // What is kept as text is not run yet.
        let kept = self.rewrites.is_some() || matches!(self.place, Place::Check | Place::Default | Place::Generated);
        match all {
            Order::None | Order::Differ(..) if collatable && !kept => Err(undetermined(what)),
            all => Ok(all),
        }
    }

    /// 42P21 for something to sort or group by, which begins at `pos`; 42P22 if it is a column whose parts differ.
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

    /// 42P21
    pub(super) fn differ(&self, one: u32, two: u32, pos: Pos) -> SqlError {
        let (one, two) = (self.collation_name(one), self.collation_name(two));
        let message = format!("collation mismatch between implicit collations \"{one}\" and \"{two}\"");
        at(SqlState::of(b"42P21"), message, pos)
            .hint("You can choose the collation by applying the COLLATE clause to one or both expressions.")
    }
}

/// 42P22
pub(crate) fn undetermined(what: &str) -> SqlError {
    SqlError::new(SqlState::of(b"42P22"), format!("could not determine which collation to use for {what}")).hint(HINT)
}

/// 0A000 for another order than the only one that there is.
pub(crate) fn not_by_bytes(what: &str) -> SqlError {
    SqlError::unsupported(what).detail("All text is ordered by its bytes, as by collation \"C\".")
}

/// `en_US.utf8`, `de-x-icu`, `C.UTF-8`: a language, then more.
fn is_locale(name: &str) -> bool {
    let language = name.find(['_', '-', '.', '@']).map_or("", |end| &name[..end]);
    language == "C" || matches!(language.len(), 2 | 3) && language.bytes().all(|byte| byte.is_ascii_lowercase())
}

/// What an operator needs a collation for.
pub(crate) fn purpose(symbol: &str) -> Option<&'static str> {
    match symbol {
        "=" | "<>" | "<" | "<=" | ">" | ">=" | "^@" => Some("string comparison"),
        "~" | "!~" | "~*" | "!~*" => Some("regular expression"),
        "~~*" | "!~~*" => Some("ILIKE"),
        _ => None,
    }
}

/// The same for a function or an aggregate.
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
