//! Filters that were pushed down into a scan.

use std::sync::{Arc, OnceLock};

use cairn_sql_binder::tree::Expr as Tree;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError};
use datafusion::logical_expr::Expr;

use crate::columns::Program;
use crate::eval::{INPUT, RowExpr};
use crate::function::Eval;

/// A condition whose inputs are columns of the leaf.
#[derive(Clone, Debug)]
pub(crate) struct Condition {
    /// The expression. Its [`INPUT`] columns are positions in the leaf.
    pub(crate) tree: Arc<Tree>,
    /// Compiled on first use. Only scans that filter row by row need it.
    compiled: Arc<OnceLock<RowExpr>>,
}

/// If `expr` is an [`Eval`] call on plain columns, returns the function and the column names.
fn open(expr: &Expr) -> Option<(&Eval, Vec<&str>)> {
    let Expr::ScalarFunction(call) = expr else { return None };
    let eval = call.func.inner().downcast_ref::<Eval>()?;
    let names = call.args.iter().map(|arg| match arg {
        Expr::Column(column) => Some(column.name.as_str()),
        _ => None,
    });
    Some((eval, names.collect::<Option<_>>()?))
}

/// Returns whether a scan can evaluate this filter.
pub(crate) fn is_supported(expr: &Expr) -> bool {
    open(expr).is_some()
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
        let (eval, names) =
            open(expr).ok_or_else(|| SqlError::internal("unsupported filter was pushed down to a scan"))?;
        let place = |name: &str| columns.iter().position(|column| column == name);
        let places: Option<Vec<usize>> = names.into_iter().map(place).collect();
        let places = places.ok_or_else(|| SqlError::internal("scan filter refers to another relation"))?;
        Ok(Self::over(move_inputs((*eval.tree).clone(), &|input| places[input])?))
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
