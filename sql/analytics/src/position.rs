//! Row positions: a DataFusion function that returns a greater number for each row that passes it.
//!
//! Sorting by its result restores the order that the rows had there. The numbers need not be consecutive, so filters
//! may move below the call, and the optimizer removes a call that nothing reads. It is volatile, which keeps its input
//! on one thread.

use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use datafusion::arrow::array::Int64Array;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDFImpl, Signature};

use crate::function::{any_arguments, call};

/// The function, with the state of one call.
#[derive(Debug)]
pub(crate) struct Position {
    next: AtomicI64,
    signature: Signature,
}

impl Position {
    pub(crate) fn new() -> Self {
        Self { next: AtomicI64::new(0), signature: any_arguments(true) }
    }

    /// Builds a call with its own counter.
    pub(crate) fn call() -> Expr {
        call(Self::new(), Vec::new())
    }
}

impl PartialEq for Position {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for Position {}

impl Hash for Position {
    fn hash<H: Hasher>(&self, state: &mut H) {
        std::ptr::hash(self, state);
    }
}

impl ScalarUDFImpl for Position {
    fn name(&self) -> &str {
        "position"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Int64)
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        Ok(types.to_vec())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let rows = args.number_rows as i64;
        let first = self.next.fetch_add(rows, Ordering::Relaxed);
        Ok(ColumnarValue::Array(Arc::new(Int64Array::from_iter_values(first..first + rows))))
    }
}
