//! Groups whose rows are on several servers: each computes its part of their aggregates, and the rest of the query is over these.
//!
//! ```text
//!           SELECT kind, avg(size) * 2 FROM item WHERE ... GROUP BY kind HAVING count(*) > 5
//! each      SELECT kind, sum(size), count(size), count(*) FROM item WHERE ... GROUP BY 1
//! the rest  SELECT kind, mean * 2 FROM (VALUES ...) WHERE count > 5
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

/// Parameters, as columns of a relation.
const PARAMS: RelId = RelId(SYNTHETIC_ID_BASE - 2);
/// The groups.
const GROUPS: RelId = RelId(SYNTHETIC_ID_BASE - 3);

/// What becomes of a value that several servers have for the same group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Combine {
    /// It is the same.
    Key,
    /// They are added up.
    Sum,
    /// The least counts.
    Least,
    /// The greatest counts.
    Greatest,
}

/// Such a query in two parts.
#[derive(Clone, Debug)]
pub struct PartialAggregation {
    /// What each server is asked.
    pub text: String,
    /// The columns of its answer.
    pub columns: Vec<(TypeId, Combine)>,
    /// The columns that are sums, with the counts for their means behind them.
    means: Vec<usize>,
}

impl Query {
    /// Takes a query apart that has this text and groups rows. `None`: not every aggregate can go on with parts of itself.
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
        let written = |expr: &Expr| binder.deparse(&with_params_named(expr.clone()), &name).ok();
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

    /// Does a query that was bound to [`PartialAggregation::text`] compute what this one needs?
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
    /// The rest of the query, over groups that are whole. `None`: it needs more than these.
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
    /// One set of groups, which no subquery uses.
    fn is_plain(&self) -> bool {
        self.rel.is_none() && self.sets.len() == 1 && self.sets[0].len() == self.keys.len()
    }
}

impl AggregateCall {
    /// The aggregates that each server computes in its place.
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

/// The expression with groups' columns in the place of keys and aggregates.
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

/// How tables and their columns are called, as text.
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

/// FROM and WHERE of a query's text.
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
