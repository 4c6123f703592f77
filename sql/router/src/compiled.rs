//! Compiled routes. The expressions that determine a statement's shard are extracted once, so that routing an
//! execution only encodes and hashes its key.

use std::sync::Arc;

use cairn_sql_binder::remote::TableReference;
use cairn_sql_binder::tree::{Expr, Insert, InsertSource, Statement};
use cairn_sql_catalog::schema::Table;
use cairn_sql_short::eval_constant;
use cairn_sql_types::Datum;
use cairn_sql_types::kernel::{EvalContext, Volatility};

use crate::route::route_table;
use crate::sharding::{distribution_columns, encode_as_key, set_for_key, set_for_values};

/// The route of a statement that may need only one shard.
#[derive(Debug, Default)]
pub struct CompiledRoute {
    keys: Vec<KeySource>,
    /// The global tables that the statement reads.
    global_tables: Vec<Arc<Table>>,
}

/// The shard that one execution of a statement needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target<'a> {
    /// Any shard with replicas of the statement's global tables.
    Any,
    /// The shard with this name.
    Shard(&'a Arc<str>),
}

/// The source of the distribution key of a table reference or a new row.
#[derive(Debug)]
enum KeySource {
    /// The table is stored on one shard.
    Unsharded(Arc<str>),
    /// Each key column is a parameter or a constant of the column's own type.
    Plain(Arc<Table>, Vec<Expr>),
    /// The values of a new row need evaluation or coercion.
    Assigned(Arc<Table>, Vec<Expr>),
    /// The conditions need evaluation, or allow several keys.
    Conditions(TableReference),
}

impl CompiledRoute {
    /// Compiles the route of a query, INSERT, UPDATE or DELETE. Returns `None` if no parameter values can confine the
    /// statement to one shard.
    pub fn compile(statement: &mut Statement) -> Option<Self> {
        let mut route = Self::default();
        for reference in statement.table_references() {
            match reference.table.copies.is_empty() {
                true => route.keys.push(KeySource::of_reference(reference)?),
                false => route.global_tables.push(reference.table),
            }
        }
        if let Statement::Insert(insert) = statement {
            route.keys.extend(KeySource::of_new_rows(insert)?);
        }
        Some(route)
    }

    /// Returns whether [`Self::target`] needs an evaluation context.
    pub fn needs_context(&self) -> bool {
        self.keys.iter().any(|key| matches!(key, KeySource::Assigned(..) | KeySource::Conditions(_)))
    }

    /// Returns the shard for these parameters, or `None` if there are several. An evaluation error also gives `None`,
    /// and is left to the execution.
    pub fn target(&self, params: &[Datum], context: Option<&EvalContext<'_>>) -> Option<Target<'_>> {
        let mut shards = self.keys.iter().map(|key| key.shard(params, context));
        let Some(first) = shards.next() else { return Some(Target::Any) };
        let first = first?;
        shards.all(|other| other == Some(first)).then_some(Target::Shard(first))
    }

    /// Returns whether a shard has replicas of the statement's global tables.
    pub fn has_replicas_on(&self, shard: &Arc<str>) -> bool {
        self.global_tables.iter().all(|table| table.copies.contains(shard))
    }
}

impl KeySource {
    fn of_reference(reference: TableReference) -> Option<Self> {
        let table = &reference.table;
        if table.clusters.len() < 2 {
            return table.clusters.first().cloned().map(Self::Unsharded);
        }
        let columns = distribution_columns(table);
        let plain = |column: &usize| reference.fixed_value(*column).filter(|value| is_plain(value, table, *column));
        if let Some(values) = columns.iter().map(|column| plain(column).cloned()).collect() {
            return Some(Self::Plain(table.clone(), values));
        }
        let is_restricted = columns.iter().all(|column| reference.allowed_values(*column).is_some());
        (is_restricted && !reference.conditions.iter().any(is_volatile)).then_some(Self::Conditions(reference))
    }

    fn of_new_rows(insert: &Insert) -> Option<Vec<Self>> {
        let (table, columns) = (&insert.table, distribution_columns(&insert.table));
        if table.clusters.len() < 2 {
            return Some(vec![Self::Unsharded(table.clusters.first()?.clone())]);
        }
        let InsertSource::Values(rows) = &insert.source else { return None };
        let of_row = |row: &Vec<Expr>| {
            let value = |column: &usize| {
                let value = &row[insert.columns.iter().position(|given| given == column)?];
                // The shard evaluates the key again, and must get the same value.
                (!is_volatile(value) && !table.columns[*column].generated).then(|| value.clone())
            };
            let values: Vec<Expr> = columns.iter().map(value).collect::<Option<_>>()?;
            let is_plain = values.iter().zip(columns).all(|(value, column)| is_plain(value, table, *column));
            Some(if is_plain { Self::Plain(table.clone(), values) } else { Self::Assigned(table.clone(), values) })
        };
        rows.iter().map(of_row).collect()
    }

    fn shard(&self, params: &[Datum], context: Option<&EvalContext<'_>>) -> Option<&Arc<str>> {
        match self {
            Self::Unsharded(shard) => Some(shard),
            Self::Plain(table, values) => {
                let values = || values.iter().map(|value| plain_value(value, params));
                if values().any(Datum::is_null) {
                    return None;
                }
                let key = encode_as_key(table, distribution_columns(table), values()).ok()?;
                table.clusters.get(set_for_key(table, &key).ok()?)
            }
            Self::Assigned(table, values) => {
                let evaluate = |(value, column): (&Expr, &usize)| {
                    eval_constant(value, table.columns[*column].ty, params, context?).ok().filter(|it| !it.is_null())
                };
                let key = values.iter().zip(distribution_columns(table)).map(evaluate).collect::<Option<Vec<_>>>()?;
                table.clusters.get(set_for_values(table, &key).ok()?)
            }
            Self::Conditions(reference) => {
                let [shard] = route_table(context?, reference, params).ok()?.sets.try_into().ok()?;
                reference.table.clusters.iter().find(|own| **own == shard)
            }
        }
    }
}

fn is_plain(value: &Expr, table: &Table, column: usize) -> bool {
    let wanted = table.columns[column].ty;
    matches!(value, Expr::Param(_, ty) | Expr::Const(_, ty) if ty.id == wanted.id && wanted.modifier < 0)
}

fn plain_value<'a>(value: &'a Expr, params: &'a [Datum]) -> &'a Datum {
    match value {
        Expr::Param(number, _) => &params[*number],
        Expr::Const(value, _) => value,
        _ => unreachable!("`is_plain` admits only parameters and constants"),
    }
}

fn is_volatile(value: &Expr) -> bool {
    value.any(|part| matches!(part, Expr::Call { function, .. } if function.volatility == Volatility::Volatile))
}
