//! Scalar expressions as DataFusion functions. A whole expression tree becomes one function of the columns that it
//! reads.
//!
//! DataFusion sees only `eval(c1, c7)`. It can move the call past joins and into scans, but cannot rewrite the
//! expression or reorder its evaluation. Only constructs with the same meaning in both systems are passed natively:
//! bare values, AND between WHERE conditions, and join equalities on canonical columns.

use std::hash::{Hash, Hasher};
use std::sync::{Arc, Mutex, OnceLock};

use cairn_sql_binder::tree::Expr as Tree;
use cairn_sql_types::{SqlError, TypeId};
use datafusion::arrow::array::{Array, ArrayRef, new_null_array};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TypeSignature, Volatility,
};

use crate::columns::{Batch, Program};
use crate::context::Run;
use crate::error::wrap;
use crate::lower::is_volatile;
use crate::position::Position;
use crate::sortable;
use crate::value::{self, arrow_type};
use cairn_sql_types::compare::RecordTypeCheck;

/// A DataFusion function that evaluates one expression tree.
#[derive(Debug)]
pub(crate) struct Eval {
    /// The tree with its parameters. Its [`crate::eval::INPUT`] columns are the function's arguments.
    written: Arc<Tree>,
    /// The tree with the parameters replaced by their values.
    pub(crate) tree: Arc<Tree>,
    /// Compiled on the first call. A condition that is pushed into a scan is never called.
    program: OnceLock<Program>,
    pub(crate) inputs: Vec<TypeId>,
    run: Arc<Run>,
    signature: Signature,
}

impl Eval {
    /// Builds a call of `tree` with these arguments, each given with its type.
    pub(crate) fn call(tree: Tree, args: Vec<(Expr, TypeId)>, run: &Arc<Run>) -> Result<Expr, SqlError> {
        let (args, inputs) = args.into_iter().unzip();
        Ok(call(Self::new(Arc::new(tree), inputs, run)?, args))
    }

    pub(crate) fn new(written: Arc<Tree>, inputs: Vec<TypeId>, run: &Arc<Run>) -> Result<Self, SqlError> {
        let tree = match written.any(|part| matches!(part, Tree::Param(..))) {
            true => Arc::new(run.bound(Tree::clone(&written))?),
            false => written.clone(),
        };
        let signature = any_arguments(is_volatile(&written));
        Ok(Self { written, tree, program: OnceLock::new(), inputs, run: run.clone(), signature })
    }
}

/// Rebinds one of Cairn's functions to another run. Returns `None` for any other function.
pub(crate) fn for_run(function: &ScalarUDF, run: &Arc<Run>) -> Result<Option<Arc<ScalarUDF>>, SqlError> {
    let function = match function.inner().downcast_ref::<Eval>() {
        Some(eval) => Some(Eval::new(eval.written.clone(), eval.inputs.clone(), run)?.into()),
        None if function.inner().downcast_ref::<Position>().is_some() => Some(Position::new().into()),
        None => function.inner().downcast_ref::<SortableKey>().map(|key| SortableKey::new(key.ty).into()),
    };
    Ok(function.map(Arc::new))
}

/// Builds a call of one of Cairn's functions.
pub(crate) fn call(function: impl ScalarUDFImpl + 'static, args: Vec<Expr>) -> Expr {
    let function = Arc::new(ScalarUDF::new_from_impl(function));
    Expr::ScalarFunction(datafusion::logical_expr::expr::ScalarFunction::new_udf(function, args))
}

/// Returns a signature that accepts any arguments without coercion.
pub(crate) fn any_arguments(volatile: bool) -> Signature {
    let volatility = if volatile { Volatility::Volatile } else { Volatility::Immutable };
    Signature::new(TypeSignature::UserDefined, volatility)
}

impl ScalarUDFImpl for Eval {
    fn name(&self) -> &str {
        "eval"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(arrow_type(self.tree.ty().id))
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        Ok(types.to_vec())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        self.run.between_batches().map_err(wrap)?;
        let typed = |(array, ty): (ArrayRef, &TypeId)| match array.data_type() {
            // The optimizer evaluates conditions on untyped NULLs to decide whether they reject an outer join's
            // null-extended rows.
            DataType::Null => new_null_array(&arrow_type(*ty), array.len()),
            _ => array,
        };
        let columns: Vec<_> = arrays(&args)?.into_iter().zip(&self.inputs).map(typed).collect();
        if self.run.assumptions.is_planning() {
            let rows = value::rows(&columns, &self.inputs, args.number_rows).map_err(wrap)?;
            rows.iter().for_each(|row| self.run.note_value(&self.written, row));
        }
        let batch = Batch { columns: &columns, types: &self.inputs, rows: args.number_rows, run: &self.run };
        self.program.get_or_init(|| Program::new(&self.tree)).values(&batch).map(ColumnarValue::Array).map_err(wrap)
    }
}

fn arrays(args: &ScalarFunctionArgs) -> Result<Vec<ArrayRef>> {
    args.args.iter().map(|arg| arg.to_array(args.number_rows)).collect()
}

impl PartialEq for Eval {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.written, &other.written) && Arc::ptr_eq(&self.run, &other.run)
    }
}

impl Eq for Eval {}

impl Hash for Eval {
    fn hash<H: Hasher>(&self, state: &mut H) {
        Arc::as_ptr(&self.written).hash(state);
    }
}

/// A DataFusion function that computes the sort key of a value; see [`sortable`].
#[derive(Debug)]
pub(crate) struct SortableKey {
    pub(crate) ty: TypeId,
    signature: Signature,
    /// Checks that the records of all batches have comparable field types.
    rows: Mutex<RecordTypeCheck>,
}

impl PartialEq for SortableKey {
    fn eq(&self, other: &Self) -> bool {
        self.ty == other.ty
    }
}

impl Eq for SortableKey {}

impl Hash for SortableKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.ty.hash(state);
    }
}

impl SortableKey {
    /// Builds the call for a value of type `ty`.
    pub(crate) fn call(value: Expr, ty: TypeId) -> Expr {
        call(Self::new(ty), vec![value])
    }

    pub(crate) fn new(ty: TypeId) -> Self {
        Self { ty, signature: any_arguments(false), rows: Mutex::default() }
    }
}

impl ScalarUDFImpl for SortableKey {
    fn name(&self) -> &str {
        "sortable"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(sortable::key_type(self.ty))
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        Ok(types.to_vec())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        sortable::keys(&arrays(&args)?[0], self.ty, &self.rows).map(ColumnarValue::Array).map_err(wrap)
    }
}
