//! Aggregates. Unlike in SQL, `sum` and `avg` have the type of their operand and are zero without input.

use super::numbers::{compute, convert};
use crate::{Result, Type, Value, invalid};

enum Function {
    Count,
    Min,
    Max,
    /// Both accumulate in this type.
    Sum(Type),
    Average(Type),
}

pub(crate) struct Aggregate {
    function: Function,
    pub(super) ty: Type,
}

#[derive(Clone, Default)]
pub(crate) struct Accumulator {
    value: Value,
    count: i64,
}

impl Aggregate {
    pub(super) fn new(name: &str, ty: Type) -> Result<Self> {
        let wide = if ty == Type::Float { Type::Double } else { ty.clone() };
        let function = match name {
            "count" => return Ok(Self { function: Function::Count, ty: Type::BigInt }),
            "min" => Function::Min,
            "max" => Function::Max,
            _ if !ty.is_number() => invalid!("Invalid call to function {name}: {ty} is not a numeric type"),
            "sum" => Function::Sum(wide),
            _ => Function::Average(if ty.integer_bytes().is_some() { Type::VarInt } else { wide }),
        };
        Ok(Self { function, ty })
    }

    pub(crate) fn add(&self, state: &mut Accumulator, input: Value) -> Result<()> {
        if input.is_present() {
            let current = std::mem::take(&mut state.value);
            state.count += 1;
            state.value = match &self.function {
                Function::Count => current,
                _ if current.is_null() => input,
                Function::Min => current.min(input),
                Function::Max => current.max(input),
                Function::Sum(ty) | Function::Average(ty) => compute(&current, '+', &input, ty)?,
            };
        }
        Ok(())
    }

    pub(crate) fn finish(&self, state: Accumulator) -> Result<Value> {
        match &self.function {
            Function::Count => Ok(Value::Int(state.count)),
            Function::Min | Function::Max => Ok(state.value),
            _ if state.count == 0 => convert(&Value::Int(0), &self.ty),
            Function::Sum(_) => convert(&state.value, &self.ty),
            Function::Average(ty) => convert(&compute(&state.value, '/', &Value::Int(state.count), ty)?, &self.ty),
        }
    }
}
