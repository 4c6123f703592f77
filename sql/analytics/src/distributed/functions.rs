//! Serialization of Cairn's scalar and aggregate functions inside DataFusion's operators.

use std::sync::{Arc, Mutex, PoisonError};

use cairn_sql_types::{SqlError, TypeId, aggregates};
use datafusion::common::Result;
use datafusion::execution::TaskContext;
use datafusion::logical_expr::{AggregateUDF, ScalarUDF};
use datafusion_proto::physical_plan::{PhysicalExtensionCodec, PhysicalProtoConverterExtension};
use rustc_hash::FxHashMap;
use serde::{Deserialize, Serialize};

use super::expression::{Expression, check_type};
use super::{Plan, from_bytes, invalid_plan, not_distributable, to_bytes};
use crate::aggregate::{Call, Kernel, Stage, call_of};
use crate::context::Run;
use crate::error::wrap;
use crate::function::{Eval, SortableKey};

#[derive(Serialize, Deserialize)]
enum Scalar {
    Eval(Expression, Vec<TypeId>),
    SortableKey(TypeId),
}

/// A [`Call`] without its run.
#[derive(Serialize, Deserialize)]
struct Aggregate {
    kernel: AggregateKernel,
    args: Vec<TypeId>,
    distinct: bool,
    filtered: bool,
    order: Vec<(TypeId, bool, bool)>,
    ty: TypeId,
    stage: Stage,
}

#[derive(Serialize, Deserialize)]
enum AggregateKernel {
    Library(u32),
    First,
    Collect(TypeId),
    Count,
}

/// Encodes the functions of one run, or decodes functions for it.
#[derive(Debug)]
pub(super) struct FunctionCodec {
    pub(super) run: Arc<Run>,
    /// DataFusion combines a partial and a final aggregate only if they have the same function object.
    aggregates: Mutex<FxHashMap<Vec<u8>, Arc<AggregateUDF>>>,
}

impl FunctionCodec {
    pub(super) fn new(run: Arc<Run>) -> Self {
        Self { run, aggregates: Mutex::default() }
    }

    fn encode_scalar(&self, function: &ScalarUDF) -> Result<Vec<u8>, SqlError> {
        if let Some(eval) = function.inner().downcast_ref::<Eval>() {
            return to_bytes(&Scalar::Eval(Expression::encode(&eval.tree, &self.run)?, eval.inputs.clone()));
        }
        let key = function.inner().downcast_ref::<SortableKey>().ok_or_else(|| not_distributable(function.name()))?;
        check_type(key.ty)?;
        to_bytes(&Scalar::SortableKey(key.ty))
    }

    fn decode_scalar(&self, bytes: &[u8]) -> Result<ScalarUDF, SqlError> {
        Ok(match from_bytes(bytes)? {
            Scalar::Eval(tree, inputs) => Eval::new(Arc::new(tree.decode(&Ok)?), inputs, &self.run)?.into(),
            Scalar::SortableKey(ty) => SortableKey::new(ty).into(),
        })
    }

    fn decode_aggregate(&self, bytes: &[u8]) -> Result<Arc<AggregateUDF>, SqlError> {
        let Aggregate { kernel, args, distinct, filtered, order, ty, stage } = from_bytes(bytes)?;
        let kernel = match kernel {
            AggregateKernel::Library(oid) => Kernel::Library(aggregates::by_oid(oid).ok_or_else(invalid_plan)?),
            AggregateKernel::First => Kernel::First,
            AggregateKernel::Collect(ty) => Kernel::Collect(ty),
            AggregateKernel::Count => Kernel::Count,
        };
        let call = Call { kernel, args, distinct, filtered, order, ty, stage, run: self.run.clone() };
        let mut known = self.aggregates.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(known.entry(bytes.to_vec()).or_insert_with(|| call.function()).clone())
    }
}

fn encode_aggregate(function: &AggregateUDF) -> Result<Vec<u8>, SqlError> {
    let call = call_of(function).ok_or_else(|| not_distributable(function.name()))?;
    let Call { kernel, args, distinct, filtered, order, ty, stage, .. } = call.clone();
    args.iter().copied().chain([ty]).try_for_each(check_type)?;
    let kernel = match kernel {
        Kernel::Library(own) if aggregates::by_oid(own.oid).is_some_and(|known| std::ptr::eq(known, own)) => {
            AggregateKernel::Library(own.oid)
        }
        Kernel::Library(own) => return Err(not_distributable(own.name)),
        Kernel::First => AggregateKernel::First,
        Kernel::Collect(ty) => AggregateKernel::Collect(ty),
        Kernel::Count => AggregateKernel::Count,
    };
    to_bytes(&Aggregate { kernel, args, distinct, filtered, order, ty, stage })
}

impl PhysicalExtensionCodec for FunctionCodec {
    fn try_encode(&self, node: Plan, _: &mut Vec<u8>, _: &dyn PhysicalProtoConverterExtension) -> Result<()> {
        Err(wrap(not_distributable(node.name())))
    }

    fn try_decode(
        &self,
        _: &[u8],
        _: &[Plan],
        _: &TaskContext,
        _: &dyn PhysicalProtoConverterExtension,
    ) -> Result<Plan> {
        Err(wrap(invalid_plan()))
    }

    fn try_encode_udf(&self, function: &ScalarUDF, out: &mut Vec<u8>) -> Result<()> {
        self.encode_scalar(function).map(|bytes| out.extend(bytes)).map_err(wrap)
    }

    fn try_decode_udf(&self, _: &str, bytes: &[u8]) -> Result<Arc<ScalarUDF>> {
        self.decode_scalar(bytes).map(Arc::new).map_err(wrap)
    }

    fn try_encode_udaf(&self, function: &AggregateUDF, out: &mut Vec<u8>) -> Result<()> {
        encode_aggregate(function).map(|bytes| out.extend(bytes)).map_err(wrap)
    }

    fn try_decode_udaf(&self, _: &str, bytes: &[u8]) -> Result<Arc<AggregateUDF>> {
        self.decode_aggregate(bytes).map_err(wrap)
    }
}
