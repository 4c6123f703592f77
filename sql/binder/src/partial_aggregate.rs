//! Partial aggregation over sharded tables. Each participant aggregates its own rows. The coordinator combines the
//! partial results and runs the rest of the query over them.
//!
//! ```text
//! query    SELECT kind, avg(size) * 2 FROM item WHERE ... GROUP BY kind HAVING count(*) > 5
//! partial  SELECT kind, sum(size), count(size), count(*) FROM item WHERE ... GROUP BY 1
//! final    SELECT kind, mean * 2 FROM (VALUES ...) WHERE count > 5
//! ```

use std::collections::BTreeMap;

use cairn_sql_catalog::Catalog;
use cairn_sql_parser::lexer::token::TokenKind;
use cairn_sql_parser::lexer::tokenize;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, Type, TypeId};

use crate::bind::Binder;
use crate::settings::BindSettings;
use crate::stages::SYNTHETIC_ID_BASE;
use crate::tree::{AggregateCall, Body, Expr, FromItem, Grouping, OutputColumn, Query, RelId, Select, Subquery};

/// A pseudo-relation whose columns deparse as `$1`, `$2`, ...
const PARAMS: RelId = RelId(SYNTHETIC_ID_BASE - 2);
/// The relation of combined groups in the final query.
const GROUPS: RelId = RelId(SYNTHETIC_ID_BASE - 3);

/// How the participants' values of one column are combined within a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Combine {
    /// A grouping key, which is equal on all of them.
    Key,
    /// The sum.
    Sum,
    /// The minimum.
    Least,
    /// The maximum.
    Greatest,
}

/// The partial query of a grouping query, and the information needed to finish it.
#[derive(Clone, Debug)]
pub struct PartialAggregation {
    /// The query that each participant runs.
    pub text: String,
    /// The type and combining rule of each of its columns.
    pub columns: Vec<(TypeId, Combine)>,
    /// The positions of the sums that belong to `avg`. Each is followed by its count.
    means: Vec<usize>,
}

impl Query {
    /// Builds the partial query for this query, whose source is `text`. Returns `None` if the query has no plain
    /// grouping or an aggregate cannot be split.
    pub fn partial_aggregation(
        &self,
        text: &str,
        (catalog, settings, eval): (&Catalog, &BindSettings, &EvalContext<'_>),
    ) -> Option<PartialAggregation> {
        let Body::Select(select) = &self.body else { return None };
        let grouping = select.grouping.as_ref().filter(|grouping| grouping.is_plain())?;
        let mut tables = BTreeMap::new();
        select.from.iter().for_each(|item| names(item, &mut tables));
        let binder = Binder::new(catalog, settings, eval, Vec::new());
        let name = |rel: RelId, column: usize| match rel {
            PARAMS => Some(format!("${}", column + 1)),
            rel => tables.get(&rel).map(|(alias, columns)| format!("{alias}.{}", columns[column])),
        };
        // The deparser refers to types and routines by their OIDs, which differ on participants.
        let written = |expr: &Expr| {
            let stored = binder.deparse(&with_params_named(expr.clone()), &name).ok()?;
            Some(catalog.with_all_names(&stored, &[]).into_owned())
        };
        let mut values = grouping.keys.iter().map(written).collect::<Option<Vec<String>>>()?;
        let mut columns: Vec<_> = grouping.keys.iter().map(|key| (key.ty().id, Combine::Key)).collect();
        let mut means = Vec::new();
        for call in &grouping.aggregates {
            let arguments = call.args.iter().map(written).collect::<Option<Vec<String>>>()?.join(", ");
            let filter = match &call.filter {
                Some(filter) => format!(" FILTER (WHERE {})", written(filter)?),
                None => String::new(),
            };
            if call.aggregate.name == "avg" {
                means.push(columns.len());
            }
            for (function, ty, combine) in call.parts()? {
                let arguments = if arguments.is_empty() { "*" } else { &arguments };
                values.push(format!("{function}({arguments}){filter}"));
                columns.push((ty, combine));
            }
        }
        let by: Vec<String> = (1..=grouping.keys.len()).map(|number| number.to_string()).collect();
        let by = if by.is_empty() { String::new() } else { format!(" GROUP BY {}", by.join(", ")) };
        let text = format!("SELECT {} {}{by}", values.join(", "), rows_text(text)?);
        Some(PartialAggregation { text, columns, means })
    }

    /// Returns whether `other`, the bound form of [`PartialAggregation::text`], computes the keys and partial
    /// aggregates that this query needs.
    pub fn has_parts_in(&self, other: &Query) -> bool {
        let (Body::Select(own), Body::Select(other)) = (&self.body, &other.body) else { return false };
        let (Some(grouping), Some(others)) = (&own.grouping, &other.grouping) else { return false };
        let mut targets = other.targets.iter().map(|target| &target.expr);
        let is_key = |key: &Expr| matches!(targets.next(), Some(Expr::Group(at, _)) if others.keys[*at].is_same(key));
        if !grouping.keys.iter().all(is_key) {
            return false;
        }
        let is_part = |call: &AggregateCall, target: Option<&Expr>| match target {
            Some(Expr::Aggregate(at, _)) => {
                let part = &others.aggregates[*at];
                let is_same = |(one, other): (&Expr, &Expr)| one.is_same(other);
                part.args.len() == call.args.len()
                    && part.args.iter().zip(&call.args).all(is_same)
                    && part.filter.iter().zip(&call.filter).all(is_same)
            }
            _ => false,
        };
        let mut parts =
            grouping.aggregates.iter().flat_map(|call| call.parts().into_iter().flatten().map(move |_| call));
        parts.all(|call| is_part(call, targets.next()))
    }
}

impl PartialAggregation {
    /// Builds the rest of `query` over the combined `groups`. Returns `None` if it references other columns too.
    pub fn final_query(&self, query: &Query, groups: Vec<Vec<Datum>>) -> Result<Option<Query>, SqlError> {
        let Body::Select(select) = &query.body else { return Ok(None) };
        let Some(grouping) = &select.grouping else { return Ok(None) };
        let types = grouping.keys.iter().map(Expr::ty).chain(grouping.aggregates.iter().map(|call| call.ty));
        let columns = types.map(|ty| OutputColumn { name: "part".into(), ty, source: None }).collect();
        let rows = groups.into_iter().map(|group| self.with_means(group)).collect::<Result<Vec<_>, SqlError>>()?;
        let subquery = Box::new(Subquery { query: Query::of_rows(columns, rows), outer: Vec::new() });
        let mut rest: Select = (**select).clone();
        rest.from = vec![FromItem::Subquery { rel: GROUPS, subquery, lateral: false, alias: "groups".into() }];
        (rest.filter, rest.grouping) = (rest.having.take(), None);
        let (keys, mut is_whole) = (grouping.keys.len(), true);
        rest.exprs_mut(&mut |expr| {
            let own = std::mem::replace(expr, Expr::Const(Datum::Null, Type::plain(TypeId::BOOL)));
            *expr = over_groups(own, keys);
            is_whole &= expr.columns().iter().all(|(rel, ..)| *rel == GROUPS);
        });
        let rest = Query { body: Body::Select(Box::new(rest)), ..query.clone() };
        Ok(is_whole.then_some(rest))
    }

    fn with_means(&self, group: Vec<Datum>) -> Result<Vec<Datum>, SqlError> {
        let mut values = Vec::with_capacity(group.len());
        let mut group = group.into_iter().enumerate();
        while let Some((at, value)) = group.next() {
            let count = if self.means.contains(&at) { group.next() } else { None };
            values.push(match (value, count) {
                (value, None) => value,
                (Datum::Int8(sum), Some((_, Datum::Int8(count)))) => Datum::Numeric(mean(sum.into(), count)?),
                (Datum::Numeric(sum), Some((_, Datum::Int8(count)))) => Datum::Numeric(mean(sum, count)?),
                (Datum::Float8(sum), Some((_, Datum::Int8(count)))) => Datum::Float8(sum / count as f64),
                _ => Datum::Null,
            });
        }
        Ok(values)
    }
}

fn mean(sum: cairn_sql_types::Numeric, count: i64) -> Result<cairn_sql_types::Numeric, SqlError> {
    sum.checked_div(count.into())
}

impl Grouping {
    /// Returns whether there is a single grouping set and no subquery references the aggregates.
    pub(crate) fn is_plain(&self) -> bool {
        self.rel.is_none() && self.sets.len() == 1 && self.sets[0].len() == self.keys.len()
    }
}

impl AggregateCall {
    /// Returns the partial aggregates that participants compute for this call, or `None` if it cannot be split.
    fn parts(&self) -> Option<Vec<(&'static str, TypeId, Combine)>> {
        if self.distinct || !self.order_by.is_empty() {
            return None;
        }
        let own = |combine| Some(vec![(self.aggregate.name, self.ty.id, combine)]);
        match self.aggregate.name {
            "count" => own(Combine::Sum),
            "sum" if matches!(self.ty.id, TypeId::INT8 | TypeId::NUMERIC | TypeId::FLOAT8) => own(Combine::Sum),
            "avg" => {
                let sum = match self.args.first()?.ty().id {
                    TypeId::INT2 | TypeId::INT4 => TypeId::INT8,
                    ty @ (TypeId::NUMERIC | TypeId::FLOAT8) => ty,
                    TypeId::INT8 => TypeId::NUMERIC,
                    _ => return None,
                };
                Some(vec![("sum", sum, Combine::Sum), ("count", TypeId::INT8, Combine::Sum)])
            }
            "min" | "bool_and" | "every" => own(Combine::Least),
            "max" | "bool_or" => own(Combine::Greatest),
            _ => None,
        }
    }
}

/// Replaces group keys and aggregates with columns of the combined groups.
fn over_groups(expr: Expr, keys: usize) -> Expr {
    match expr {
        Expr::Group(at, ty) => Expr::Column(GROUPS, at, ty),
        Expr::Aggregate(at, ty) => Expr::Column(GROUPS, keys + at, ty),
        Expr::GroupingId(_) => Expr::Const(Datum::Int4(0), Type::plain(TypeId::INT4)),
        expr => expr.map_children(&mut |child| Ok(over_groups(child, keys))).expect("the callback never fails"),
    }
}

fn with_params_named(expr: Expr) -> Expr {
    match expr {
        Expr::Param(at, ty) => Expr::Column(PARAMS, at, ty),
        expr => expr.map_children(&mut |child| Ok(with_params_named(child))).expect("the callback never fails"),
    }
}

/// Collects the quoted alias and column names of each table in a FROM item.
fn names(item: &FromItem, found: &mut BTreeMap<RelId, (String, Vec<String>)>) {
    match item {
        FromItem::Table { rel, table, alias } => {
            let columns = table.columns.iter().map(|column| quote_ident(&column.name)).collect();
            found.insert(*rel, (quote_ident(alias), columns));
        }
        FromItem::Join { left, right, .. } => {
            names(left, found);
            names(right, found);
        }
        _ => {}
    }
}

/// Returns the FROM and WHERE clauses of a query's text.
fn rows_text(text: &str) -> Option<&str> {
    const LATER_CLAUSES: [&str; 8] = ["group", "having", "window", "order", "limit", "offset", "fetch", "for"];
    let tokens = tokenize(text).ok()?;
    let (mut depth, mut from, mut end) = (0, None, text.trim_end().trim_end_matches(';').len());
    for (at, token) in tokens.iter().enumerate() {
        let is_label = at > 0 && tokens[at - 1].kind == TokenKind::Punct('.');
        match &token.kind {
            TokenKind::Punct('(') => depth += 1,
            TokenKind::Punct(')') => depth -= 1,
            TokenKind::Word(word) if depth == 0 && !is_label => {
                let is_distinct = at > 0 && tokens[at - 1].kind == TokenKind::Word("distinct".into());
                if from.is_none() && &**word == "from" && !is_distinct {
                    from = Some(token.start as usize);
                } else if from.is_some() && LATER_CLAUSES.contains(&&**word) {
                    end = token.start as usize;
                    break;
                }
            }
            _ => {}
        }
    }
    text.get(from?..end)
}
