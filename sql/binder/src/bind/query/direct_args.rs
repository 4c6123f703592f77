//! Direct arguments of ordered-set aggregates: the `a` in `rank(a) WITHIN GROUP (ORDER BY b)`. They have one value per
//! group, so they may use only grouping keys. A key that the grouping set omits is NULL in them.
//!
//! The executors evaluate them per input row, where every key has its value. If the grouping sets differ in the keys
//! that a direct argument uses, the binder therefore generates one call per combination and selects the result with
//! `GROUPING(...)`.

use cairn_sql_types::kernel::{Body, Function, Volatility};
use cairn_sql_types::{Datum, SqlError, Type, TypeId, resolve};

use super::group::GroupRewriter;
use crate::bind::Binder;
use crate::bind::expr::bind_expr;
use crate::tree::{AggregateCall, Expr};
use cairn_sql_parser::ast;

/// Marks a direct argument in the expansion of a hypothetical-set aggregate. Grouping removes the marker.
static DIRECT: Function = Function {
    oid: 0,
    name: "direct_argument",
    args: &[TypeId::ANYELEMENT],
    optional: 0,
    variadic: false,
    result: TypeId::ANYELEMENT,
    strict: false,
    volatility: Volatility::Immutable,
    body: Body::Scalar(|_, args| Ok(args[0].clone())),
};

const ONLY_KEYS: &str = "Direct arguments of an ordered-set aggregate must use only grouped columns.";

pub(crate) fn bind_direct_argument(binder: &mut Binder<'_>, syntax: &ast::Expr) -> Result<Expr, SqlError> {
    let value = bind_expr(binder, syntax)?.expr;
    if value.columns().is_empty() {
        return Ok(value);
    }
    let ty = value.ty();
    Ok(Expr::Call { function: &DIRECT, args: vec![value], ty })
}

/// For each aggregate, the expression that replaces its result if it was split into several calls.
pub(crate) type AggregateResults = Vec<Option<Expr>>;

impl GroupRewriter<'_, '_> {
    /// Resolves the direct arguments of all aggregates and removes their markers.
    pub(crate) fn direct_arguments(&mut self) -> Result<AggregateResults, SqlError> {
        let mut results = Vec::new();
        for index in 0..self.grouping.aggregates.len() {
            results.push(self.calls_by_set(index)?);
        }
        Ok(results)
    }

    fn calls_by_set(&mut self, index: usize) -> Result<Option<Expr>, SqlError> {
        let direct = direct_arguments_of(&self.grouping.aggregates[index]);
        if direct.is_empty() {
            return Ok(None);
        }
        let call = self.grouping.aggregates[index].clone();
        let mut used = Vec::new();
        for arg in &direct {
            self.keys_of(arg, &mut used)?;
        }
        used.sort_unstable();
        used.dedup();
        let mut cases: Vec<Vec<usize>> = Vec::new();
        for set in &self.grouping.sets {
            let missing: Vec<usize> = used.iter().copied().filter(|key| !set.contains(key)).collect();
            if !cases.contains(&missing) {
                cases.push(missing);
            }
        }
        let Some((first, others)) = cases.split_first() else { return Ok(None) };
        self.grouping.aggregates[index] = self.without(&call, first)?;
        if others.is_empty() {
            return Ok(None);
        }
        if self.grouping.rel.is_some() {
            return Err(SqlError::unsupported(
                "a direct argument that some grouping sets omit, in a query whose aggregates a subquery uses,",
            ));
        }
        let mut branches = Vec::with_capacity(others.len());
        for missing in others {
            let bits = used.iter().fold(0, |bits, key| bits << 1 | i32::from(missing.contains(key)));
            let bits = Expr::Const(Datum::Int4(bits), Type::plain(TypeId::INT4));
            let equal = resolve::operator("=", Some(TypeId::INT4), TypeId::INT4)?.operator.function;
            let args = vec![Expr::GroupingId(used.clone()), bits];
            let test = Expr::Call { function: equal, args, ty: Type::plain(TypeId::BOOL) };
            let call = self.without(&call, missing)?;
            self.grouping.aggregates.push(call);
            branches
                .push((test, Expr::Aggregate(self.grouping.aggregates.len() - 1, self.grouping.aggregates[index].ty)));
        }
        let ty = self.grouping.aggregates[index].ty;
        Ok(Some(Expr::Case { branches, otherwise: Box::new(Expr::Aggregate(index, ty)), ty }))
    }

    /// Collects the grouping keys that a direct argument uses. Raises 42803 for an ungrouped column.
    fn keys_of(&mut self, expr: &Expr, used: &mut Vec<usize>) -> Result<(), SqlError> {
        self.binder.stack.check()?;
        if !matches!(expr, Expr::Const(..) | Expr::Param(..))
            && let Some(key) = self.grouping.keys.iter().position(|key| crate::walk::alike(key, expr))
        {
            used.push(key);
            return Ok(());
        }
        if let Expr::Column(rel, column, ty) = expr
            && self.rels.contains(rel)
        {
            let key = self.dependent_key(*rel, *column, *ty)?;
            used.push(key.ok_or_else(|| self.ungrouped(*rel, *column, false).detail(ONLY_KEYS))?);
            return Ok(());
        }
        let mut children = Vec::new();
        expr.for_each_child(&mut |child| children.push(child));
        children.into_iter().try_for_each(|child| self.keys_of(child, used))
    }

    /// Returns the variant of a call for grouping sets that omit the `missing` keys.
    fn without(&self, call: &AggregateCall, missing: &[usize]) -> Result<AggregateCall, SqlError> {
        let mut call = call.clone();
        let count = call.aggregate.ordered_set.unwrap_or(0).min(call.args.len());
        for arg in &mut call.args[..count] {
            *arg = self.with_nulls(arg.clone(), missing)?;
        }
        call.filter = call.filter.map(|filter| self.unmarked(filter, missing)).transpose()?;
        Ok(call)
    }

    fn unmarked(&self, expr: Expr, missing: &[usize]) -> Result<Expr, SqlError> {
        match expr {
            Expr::Call { function, mut args, .. } if is_mark(function) && args.len() == 1 => {
                self.with_nulls(args.remove(0), missing)
            }
            expr => expr.map_children(&mut |child| self.unmarked(child, missing)),
        }
    }

    fn with_nulls(&self, expr: Expr, missing: &[usize]) -> Result<Expr, SqlError> {
        if missing.iter().any(|key| crate::walk::alike(&self.grouping.keys[*key], &expr)) {
            return Ok(Expr::Const(Datum::Null, expr.ty()));
        }
        expr.map_children(&mut |child| self.with_nulls(child, missing))
    }
}

fn is_mark(function: &Function) -> bool {
    std::ptr::eq(function, &raw const DIRECT)
}

/// Returns the direct arguments of a call.
fn direct_arguments_of(call: &AggregateCall) -> Vec<Expr> {
    let mut found = call.args[..call.aggregate.ordered_set.unwrap_or(0).min(call.args.len())].to_vec();
    if let Some(filter) = &call.filter {
        filter.walk(&mut |part| {
            if let Expr::Call { function, args, .. } = part
                && is_mark(function)
            {
                found.extend(args.iter().cloned());
            }
        });
    }
    found
}
