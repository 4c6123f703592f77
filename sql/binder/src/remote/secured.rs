//! Deparses whole statements under row-level security, so that one shard can run them although it has no policies.
//!
//! ```text
//!   SELECT sum(n) FROM t WHERE f(a)    SELECT sum(r0.n) FROM t r0 WHERE policy AND CASE WHEN policy THEN f(r0.a) END
//! ```
//!
//! SQL text has no security barriers, so a join qualifies only if its conditions are leakproof. An UPDATE qualifies only
//! if its policy checks cannot fail. The coordinator runs all other statements.

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_sql_catalog::remote_ddl::RemoteSchema;
use cairn_sql_catalog::schema::Table;
use cairn_sql_types::TypeId;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::kernel::Volatility;

use super::RemoteDeparser;
use super::barriers::{TableBarrier, with_relation};
use super::deparse::{PARAMETERS, as_assigned, with_user};
use crate::security::restrict;
use crate::tree::{
    AggregateCall, Body, Distinct, Expr, FromItem, JoinKind, Query, RelId, Select, Statement, Target, Update,
};

/// The relation whose columns stand for the results of aggregates.
const AGGREGATES: RelId = RelId(PARAMETERS.0 - 1);

impl RemoteDeparser<'_> {
    /// Prints a statement with the conditions of its policies, and with its own parameters.
    #[doc(hidden)]
    pub fn secured_statement(&self, statement: &Statement) -> Option<String> {
        let mut printer = Printer { deparser: self, tables: BTreeMap::new(), keys: &[], aggregates: Vec::new() };
        let text = match statement {
            Statement::Query(query) => printer.query(query)?,
            Statement::Update(update) if update.from.is_empty() && checks_cannot_fail(update) => {
                let table = printer.table(update.rel, &update.table);
                let set = list(&update.assignments, |(at, value)| {
                    let column = Some(&update.table.columns[*at]).filter(|column| !column.generated)?;
                    Some(format!("{} = {}", quote_ident(&column.name), printer.expr(as_assigned(value))?))
                })?;
                format!("UPDATE {table} SET {set}{}", printer.write_clauses(update.filter.as_ref(), &update.returning)?)
            }
            Statement::Delete(delete) if delete.using.is_empty() => {
                let table = printer.table(delete.rel, &delete.table);
                format!("DELETE FROM {table}{}", printer.write_clauses(delete.filter.as_ref(), &delete.returning)?)
            }
            _ => return None,
        };
        (!self.may_be_overridden(&text)).then_some(text)
    }
}

/// Returns whether WHERE has tested each policy check already, on columns that keep their values.
fn checks_cannot_fail(update: &Update) -> bool {
    let tested = update.filter.as_ref().map(Expr::conjuncts).unwrap_or_default();
    let may_change = |part: &Expr| match part {
        Expr::Column(_, at, _) => {
            update.assignments.iter().any(|(own, _)| own == at)
                || update.table.columns.get(*at).is_none_or(|column| column.generated)
        }
        part => matches!(part, Expr::Call { function, .. } if function.volatility == Volatility::Volatile),
    };
    let holds = |part: &Expr| !part.any(may_change) && tested.iter().any(|own| own.is_same(part));
    update.checks.iter().all(|check| match &check.expr {
        Expr::Call { args, .. } if check.policy_event().is_some() => args[0].conjuncts().into_iter().all(holds),
        _ => !check.view,
    })
}

fn list<T>(items: &[T], print: impl FnMut(&T) -> Option<String>) -> Option<String> {
    Some(items.iter().map(print).collect::<Option<Vec<_>>>()?.join(", "))
}

/// Each method returns `None` for a construct that a shard cannot evaluate with the same meaning.
struct Printer<'a> {
    deparser: &'a RemoteDeparser<'a>,
    tables: BTreeMap<RelId, Arc<Table>>,
    keys: &'a [Expr],
    aggregates: Vec<String>,
}

impl<'a> Printer<'a> {
    fn query(&mut self, query: &'a Query) -> Option<String> {
        let Body::Select(select) = &query.body else { return None };
        let is_plain = select.windows.is_empty() && select.having.is_none() && select.distinct == Distinct::No;
        if !is_plain || query.with_ties || !query.locking.is_empty() {
            return None;
        }
        let mut rest = self.rows(select)?;
        if let Some(grouping) = &select.grouping {
            if !grouping.is_plain() || grouping.keys.iter().any(|key| key.columns().is_empty()) {
                return None;
            }
            self.keys = &grouping.keys;
            self.aggregates = grouping.aggregates.iter().map(|call| self.aggregate(call)).collect::<Option<_>>()?;
            let keys = if self.keys.is_empty() { "()".to_owned() } else { list(self.keys, |key| self.expr(key))? };
            if !self.keys.is_empty() || self.aggregates.is_empty() {
                rest += &format!(" GROUP BY {keys}");
            }
        }
        for (at, key) in query.order_by.iter().enumerate() {
            let value = &select.targets[key.target].expr;
            rest += if at == 0 { " ORDER BY " } else { ", " };
            // A constant would be read as a position in the select list.
            rest += &self.expr(value).filter(|_| !matches!(value, Expr::Const(..)))?;
            rest += if key.descending { " DESC" } else { "" };
            rest += if key.nulls_first { " NULLS FIRST" } else { " NULLS LAST" };
        }
        let targets = list(&select.targets[..query.columns.len()], |target| self.expr(&target.expr))?;
        let (limit, offset) =
            (self.clause("LIMIT", query.limit.as_ref())?, self.clause("OFFSET", query.offset.as_ref())?);
        Some(format!("SELECT {targets} FROM {rest}{limit}{offset}"))
    }

    /// Prints the FROM list and WHERE.
    fn rows(&mut self, select: &Select) -> Option<String> {
        let mut filter = select.filter.clone();
        let from = match &select.from[..] {
            [FromItem::Table { rel, table, .. }] => self.table(*rel, table),
            [item] if let Some(TableBarrier { outer, scan, visible }) = TableBarrier::of(item) => {
                filter = Some(restrict(filter, with_relation(visible?.clone(), scan.rel, outer), outer));
                self.table(outer, &scan.table)
            }
            items @ [_, ..] if filter.iter().all(|own| own.is_leakproof(None)) => {
                list(items, |item| self.joined(item))?
            }
            _ => return None,
        };
        Some(from + &self.clause("WHERE", filter.as_ref())?)
    }

    fn joined(&mut self, item: &FromItem) -> Option<String> {
        match item {
            FromItem::Table { rel, table, .. } => Some(self.table(*rel, table)),
            FromItem::Join { kind, left, right, on } if on.iter().all(|own| own.is_leakproof(None)) => {
                let kind = match kind {
                    JoinKind::Inner | JoinKind::Cross => "INNER",
                    JoinKind::Left => "LEFT",
                    JoinKind::Right => "RIGHT",
                    JoinKind::Full => "FULL",
                };
                let (left, right) = (self.joined(left)?, self.joined(right)?);
                let on = on.as_ref().map_or(Some("true".to_owned()), |on| self.expr(on))?;
                Some(format!("({left} {kind} JOIN {right} ON {on})"))
            }
            other => {
                let TableBarrier { outer, scan, visible } = TableBarrier::of(other)?;
                let table = self.table(outer, &scan.table);
                let visible = with_relation(visible?.clone(), scan.rel, outer);
                let visible = self.expr(&visible).filter(|_| other.outer_columns().is_empty())?;
                Some(format!("(SELECT * FROM {table} WHERE {visible}) AS r{}", outer.0))
            }
        }
    }

    fn table(&mut self, rel: RelId, table: &Arc<Table>) -> String {
        self.tables.insert(rel, table.clone());
        // FROM ONLY binds a partitioned table without its partition key.
        let only = if table.is_partitioned() { "" } else { "ONLY " };
        format!("{only}{} AS r{}", RemoteSchema { catalog: self.deparser.catalog, cluster: "" }.name(table), rel.0)
    }

    fn aggregate(&self, call: &AggregateCall) -> Option<String> {
        let name = call.aggregate.name;
        let is_common = matches!(name, "count" | "sum" | "avg" | "min" | "max" | "bool_and" | "bool_or");
        if !is_common
            || !call.order_by.is_empty()
            || call.args.len() > 1
            || call.args.iter().any(|own| own.any(Expr::applies_locale))
        {
            return None;
        }
        let argument = call.args.first().map_or(Some("*".to_owned()), |own| self.expr(own))?;
        let text = format!("{name}({}{argument})", if call.distinct { "DISTINCT " } else { "" });
        Some(match &call.filter {
            Some(filter) => format!("({text} FILTER (WHERE {}))", self.expr(filter)?),
            None => text,
        })
    }

    fn write_clauses(&self, filter: Option<&Expr>, returning: &[Target]) -> Option<String> {
        let word = if returning.is_empty() { "" } else { " RETURNING " };
        Some(self.clause("WHERE", filter)? + word + &list(returning, |target| self.expr(&target.expr))?)
    }

    fn clause(&self, word: &str, value: Option<&Expr>) -> Option<String> {
        value.map_or(Some(String::new()), |value| Some(format!(" {word} {}", self.expr(value)?)))
    }

    fn expr(&self, expr: &Expr) -> Option<String> {
        let known = self.deparser.catalog.types_needed(self.tables.values());
        let is_unfit = |part: &Expr| {
            let ty = part.ty().id.element().unwrap_or(part.ty().id);
            matches!(part, Expr::Once { .. } | Expr::SetCall { .. })
                || matches!(ty, TypeId::RECORD | TypeId::UNKNOWN)
                || ty.is_user_defined() && known.iter().all(|own| own.id != ty)
        };
        let expr = with_user(expr.clone(), &self.deparser.settings.user).ok()?;
        if expr.needs_coordinator() || expr.any(is_unfit) {
            return None;
        }
        let name = |rel: RelId, at: usize| match rel {
            PARAMETERS => Some(format!("${}", at + 1)),
            AGGREGATES => self.aggregates.get(at).cloned(),
            _ => Some(format!("r{}.{}", rel.0, quote_ident(&self.tables.get(&rel)?.columns.get(at)?.name))),
        };
        self.deparser.named(&self.with_columns(expr), &name).ok()
    }

    /// Replaces the nodes that the deparser cannot print.
    fn with_columns(&self, expr: Expr) -> Expr {
        match expr {
            Expr::Param(at, ty) => Expr::Column(PARAMETERS, at, ty),
            Expr::Aggregate(at, ty) => Expr::Column(AGGREGATES, at, ty),
            Expr::Group(at, _) => self.with_columns(self.keys[at].clone()),
            other => other.map_children(&mut |part| Ok(self.with_columns(part))).expect("the callback never fails"),
        }
    }
}
