//! Statement parameters. A parameter's type is declared, or inferred from its first use as in PostgreSQL's
//! `parse_param.c`.

use cairn_sql_types::ty::Collated;
use cairn_sql_types::{SqlError, SqlState, Type, TypeId};

use super::expr::collation::is_collatable;
use super::{error_at, type_name};
use cairn_sql_parser::Parameter;
use cairn_sql_parser::lexer::token::Pos;

/// The highest parameter number. The protocol counts parameters in 16 bits.
const PARAMS_MAX: u32 = 65535;

/// The parameters and their types, as far as they are known.
pub(crate) struct Params {
    specs: Vec<Parameter>,
    types: Vec<Option<Type>>,
    /// Whether a reference to an undeclared parameter is an error.
    pub(crate) closed: bool,
}

impl Params {
    pub(crate) fn new(specs: Vec<Parameter>) -> Self {
        let known = |spec: &Parameter| match spec {
            Parameter::Declared(ty) | Parameter::Lifted(ty) if ty.id != TypeId::UNKNOWN => Some(*ty),
            _ => None,
        };
        let types = specs.iter().map(known).collect();
        Self { specs, types, closed: false }
    }

    /// Records a reference to `$number`. Returns its zero-based index and its type so far.
    pub(crate) fn reference(&mut self, number: u32, pos: Pos) -> Result<(usize, Type), SqlError> {
        let missing = self.closed && number as usize > self.types.len();
        if number == 0 || number > PARAMS_MAX || missing {
            return Err(error_at(SqlState::UNDEFINED_PARAMETER, format!("there is no parameter ${number}"), pos));
        }
        let index = number as usize - 1;
        if index >= self.types.len() {
            self.types.resize(index + 1, None);
            self.specs.resize(index + 1, Parameter::Infer);
        }
        Ok((index, self.types[index].unwrap_or(Type::plain(TypeId::UNKNOWN))))
    }

    /// Gives each parameter of a collatable type this implicit collation.
    pub(crate) fn set_collation(&mut self, collation: u32) {
        for ty in self.types.iter_mut().flatten().filter(|ty| is_collatable(ty.id)) {
            *ty = ty.collated(Collated::Implicit(collation));
        }
    }

    /// Returns the number of parameters so far.
    pub(crate) fn count(&self) -> usize {
        self.types.len()
    }

    /// Returns whether the parameter replaces a literal of the original text.
    pub(crate) fn is_lifted(&self, index: usize) -> bool {
        matches!(self.specs.get(index), Some(Parameter::Lifted(_)))
    }

    /// Sets the type of an untyped parameter. Raises 42P08 if it already has a different one.
    pub(crate) fn resolve(&mut self, index: usize, ty: TypeId, pos: Pos) -> Result<(), SqlError> {
        match self.types[index] {
            Some(known) if known.id != ty => {
                let message = format!("inconsistent types deduced for parameter ${}", index + 1);
                Err(error_at(SqlState::of(b"42P08"), message, pos).detail(format!(
                    "{} versus {}",
                    type_name(known.id),
                    type_name(ty)
                )))
            }
            _ => {
                self.types[index] = Some(Type::plain(ty));
                Ok(())
            }
        }
    }

    /// Returns all parameter types. Raises 42P18 if one could not be inferred.
    pub(crate) fn finish(&self) -> Result<Vec<Type>, SqlError> {
        let all = self.types.iter().zip(&self.specs).enumerate();
        all.map(|(index, (ty, spec))| match (ty, spec) {
            (Some(ty), _) => Ok(*ty),
            (None, Parameter::Lifted(_)) => Ok(Type::plain(TypeId::TEXT)),
            (None, _) => Err(indeterminate_parameter(index)),
        })
        .collect()
    }
}

pub(super) fn indeterminate_parameter(index: usize) -> SqlError {
    let message = format!("could not determine data type of parameter ${}", index + 1);
    SqlError::new(SqlState::INDETERMINATE_DATATYPE, message)
}
