//! Filters that were pushed down into a scan.

use std::sync::{Arc, OnceLock};

use cairn_sql_binder::tree::Expr as Tree;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError};
use datafusion::logical_expr::Expr;

use crate::columns::Program;
use crate::eval::{INPUT, RowExpr};
use crate::push_down::tree_of;

/// A condition whose inputs are columns of the leaf.
#[derive(Clone, Debug)]
pub(crate) struct Condition {
    /// The expression. Its [`INPUT`] columns are positions in the leaf.
    pub(crate) tree: Arc<Tree>,
    /// Compiled on first use. Only scans that filter row by row need it.
    compiled: Arc<OnceLock<RowExpr>>,
}

/// Returns whether a scan can evaluate this filter: an `eval` call whose arguments are columns or such calls. Calls
/// nest where a filter reads a computed column of a subquery.
pub(crate) fn is_supported(expr: &Expr) -> bool {
    let (Expr::ScalarFunction(call), Some(tree)) = (expr, tree_of(expr)) else { return false };
    let is_read_once = |at: usize| tree.columns().iter().filter(|(_, input, _)| *input == at).count() == 1;
    call.args
        .iter()
        .enumerate()
        .all(|(at, arg)| matches!(arg, Expr::Column(_)) || is_read_once(at) && is_supported(arg))
}

/// Converts a supported filter to one expression over the leaf's columns, which have these names.
fn over_leaf(expr: &Expr, columns: &[String]) -> Result<Tree, SqlError> {
    match (expr, tree_of(expr)) {
        (Expr::ScalarFunction(call), Some(tree)) => with_arguments(tree.clone(), &call.args, columns),
        _ => Err(SqlError::internal("unsupported filter was pushed down to a scan")),
    }
}

fn with_arguments(tree: Tree, args: &[Expr], columns: &[String]) -> Result<Tree, SqlError> {
    let Tree::Column(_, input, ty) = tree else {
        return tree.map_children(&mut |child| with_arguments(child, args, columns));
    };
    let Expr::Column(column) = &args[input] else {
        return Ok(Tree::Relabel(Box::new(over_leaf(&args[input], columns)?), ty));
    };
    let place = columns.iter().position(|name| *name == column.name);
    Ok(Tree::Column(INPUT, place.ok_or_else(|| SqlError::internal("scan filter refers to another relation"))?, ty))
}

impl Condition {
    /// Wraps an expression over a leaf's columns.
    pub(crate) fn over(tree: Tree) -> Self {
        Self { tree: Arc::new(tree), compiled: Arc::default() }
    }

    /// Returns whether the condition is true for a row of the leaf.
    pub(crate) fn holds(&self, context: &EvalContext<'_>, row: &[Datum]) -> Result<bool, SqlError> {
        let value = self.compiled.get_or_init(|| RowExpr::new(&self.tree)).eval(context, row)?;
        Ok(matches!(value, Datum::Bool(true)))
    }

    /// Converts a pushed-down filter, given the names of the leaf's columns.
    pub(crate) fn new(expr: &Expr, columns: &[String]) -> Result<Self, SqlError> {
        over_leaf(expr, columns).map(Self::over)
    }

    /// Returns the columns that the condition reads.
    pub(crate) fn columns(&self) -> Vec<usize> {
        self.tree.columns().into_iter().map(|(_, column, _)| column).collect()
    }

    /// Compiles the condition for vectorized evaluation, with its columns renumbered by `to`.
    pub(crate) fn program(&self, to: &dyn Fn(usize) -> usize) -> Result<Program, SqlError> {
        Ok(Program::new(&move_inputs((*self.tree).clone(), to)?))
    }
}

fn move_inputs(tree: Tree, to: &dyn Fn(usize) -> usize) -> Result<Tree, SqlError> {
    match tree {
        Tree::Column(_, input, ty) => Ok(Tree::Column(INPUT, to(input), ty)),
        other => other.map_children(&mut |child| move_inputs(child, to)),
    }
}
