//! Plans under construction: a DataFusion plan and the mapping from bound references to its columns.

use std::sync::Arc;

use cairn_sql_binder::tree::{Expr as Tree, ROW_ID_COLUMN, RelId};
use cairn_sql_types::kernel::Volatility;
use cairn_sql_types::{Datum, SqlError, Type, TypeId, footprint};
use datafusion::common::{Column, ScalarValue};
use datafusion::logical_expr::{Expr, LogicalPlan};
use rustc_hash::FxHashMap;

use crate::context::Run;
use crate::error;
use crate::eval::INPUT;
use crate::function::Eval;
use crate::value::Writer;

/// A value that a bound expression can refer to.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Name {
    Column(RelId, usize),
    Group(usize),
    Aggregate(usize),
    GroupingId(Vec<usize>),
    Window(usize),
    /// The position of a row in an ordered FROM item; see [`super::input_order`].
    Position(RelId),
    /// The position of the outer row for which a LATERAL item was evaluated.
    OuterPosition(RelId),
}

/// A column of a plan.
#[derive(Clone, Debug)]
pub(super) struct Slot {
    pub(super) column: Column,
    pub(super) ty: Type,
    /// `false` only if the column is certainly not NULL.
    pub(super) nullable: bool,
}

impl Slot {
    pub(super) fn expr(&self) -> Expr {
        Expr::Column(self.column.clone())
    }
}

/// A logical plan and the names in its scope.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) plan: LogicalPlan,
    pub(super) scope: FxHashMap<Name, Slot>,
    /// Whether executing the plan again may give a different result.
    pub(super) volatile: bool,
    /// The plan before subqueries were joined to it, unless it has been filtered since. Domains are computed from it,
    /// so that each further subquery does not recompute the earlier ones.
    pub(super) base: Option<LogicalPlan>,
}

/// Returns the name that the expression refers to, if it is a plain reference.
pub(super) fn name_of(expr: &Tree) -> Option<Name> {
    Some(match expr {
        Tree::Column(rel, column, _) => Name::Column(*rel, *column),
        Tree::RowId(rel) => Name::Column(*rel, ROW_ID_COLUMN),
        Tree::Group(key, _) => Name::Group(*key),
        Tree::Aggregate(call, _) => Name::Aggregate(*call),
        Tree::GroupingId(keys) => Name::GroupingId(keys.clone()),
        Tree::Window(call, _) => Name::Window(*call),
        _ => return None,
    })
}

impl Plan {
    pub(super) fn slot(&self, name: &Name) -> Result<&Slot, SqlError> {
        self.scope.get(name).ok_or_else(|| match name {
            Name::Column(..) => SqlError::unsupported("a reference to a column of an outer query in this context"),
            other => SqlError::internal(format!("{other:?} is not in scope")),
        })
    }

    /// Translates an expression without subqueries to a DataFusion expression on this plan.
    pub(super) fn scalar(&self, expr: &Tree, run: &Arc<Run>) -> Result<Expr, SqlError> {
        match expr {
            // DataFusion would copy a large literal for each row, outside the memory limits.
            Tree::Const(value, _) if footprint::of(value) > 4 << 10 => self.call(expr, run),
            Tree::Const(value, ty) => literal(value, ty.id),
            Tree::Relabel(arg, _) => self.scalar(arg, run),
            other => match name_of(other) {
                Some(name) => Ok(self.slot(&name)?.expr()),
                None => self.call(other, run),
            },
        }
    }

    /// Translates a condition for a filter or a join. Even a bare column becomes a call, which a scan can evaluate.
    pub(super) fn condition(&self, expr: &Tree, run: &Arc<Run>) -> Result<Expr, SqlError> {
        self.call(expr, run)
    }

    fn call(&self, expr: &Tree, run: &Arc<Run>) -> Result<Expr, SqlError> {
        let mut inputs: Vec<(Name, Slot)> = Vec::new();
        let tree = self.open(expr.clone(), &mut inputs)?;
        let args = inputs.into_iter().map(|(_, slot)| (slot.expr(), slot.ty.id)).collect();
        Eval::call(tree, args, run)
    }

    fn open(&self, expr: Tree, inputs: &mut Vec<(Name, Slot)>) -> Result<Tree, SqlError> {
        if let Some(name) = name_of(&expr) {
            let place = match inputs.iter().position(|(known, _)| *known == name) {
                Some(place) => place,
                None => {
                    inputs.push((name.clone(), self.slot(&name)?.clone()));
                    inputs.len() - 1
                }
            };
            return Ok(Tree::Column(INPUT, place, expr.ty()));
        }
        expr.map_children(&mut |child| self.open(child, inputs))
    }

    /// Returns whether the expression may be NULL.
    pub(super) fn is_nullable(&self, expr: &Tree) -> bool {
        match expr {
            Tree::Const(value, _) => value.is_null(),
            Tree::Relabel(arg, _) => self.is_nullable(arg),
            other => name_of(other).and_then(|name| self.scope.get(&name)).is_none_or(|slot| slot.nullable),
        }
    }

    /// Returns the value of [`Plan::base`] for the join of this plan with a subquery.
    pub(super) fn tuples(&mut self) -> Option<LogicalPlan> {
        let base = self.base.take();
        base.or_else(|| (!self.volatile).then(|| self.plan.clone()))
    }

    /// Marks all columns as nullable, for the nullable side of an outer join.
    pub(super) fn make_nullable(&mut self) {
        self.scope.values_mut().for_each(|slot| slot.nullable = true);
    }
}

/// Returns whether the expression calls a volatile function or reads the operand of one.
pub(crate) fn is_volatile(expr: &Tree) -> bool {
    expr.any(|part| match part {
        Tree::Call { function, .. } | Tree::SetCall { function, .. } => function.volatility == Volatility::Volatile,
        Tree::Operand(_) => true,
        _ => false,
    })
}

/// Builds a DataFusion literal.
pub(super) fn literal(value: &Datum, ty: TypeId) -> Result<Expr, SqlError> {
    let mut writer = Writer::new(ty, 1);
    writer.push(value)?;
    let value = ScalarValue::try_from_array(&writer.finish(), 0).map_err(error::unwrap)?;
    Ok(Expr::Literal(value, None))
}
