//! The syntax tree of CREATE FUNCTION and ALTER FUNCTION.

use super::{Name, ObjectName, TypeName};

/// A CREATE FUNCTION statement.
#[derive(Clone, Debug, Default)]
pub struct CreateRoutine {
    pub or_replace: bool,
    pub name: ObjectName,
    pub parameters: Vec<RoutineParameter>,
    /// The RETURNS type. Without it, the output parameters determine the result.
    pub returns: Option<TypeName>,
    /// RETURNS SETOF or RETURNS TABLE.
    pub set: bool,
    pub language: Option<Box<str>>,
    pub body: Option<Box<str>>,
    pub options: RoutineOptions,
}

/// A function parameter or a column of RETURNS TABLE.
#[derive(Clone, Debug)]
pub struct RoutineParameter {
    pub name: Option<Name>,
    pub ty: TypeName,
    pub mode: Mode,
    /// The byte range of the default expression.
    pub default: Option<(u32, u32)>,
}

/// The mode of a function parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    In,
    Out,
    InOut,
    Table,
}

impl Mode {
    /// Returns the mode's letter in `pg_proc.proargmodes`.
    pub fn letter(self) -> char {
        match self {
            Mode::In => 'i',
            Mode::Out => 'o',
            Mode::InOut => 'b',
            Mode::Table => 't',
        }
    }
}

/// The attributes of a function. `None` means not specified.
#[derive(Clone, Debug, Default)]
pub struct RoutineOptions {
    pub volatility: Option<char>,
    pub strict: Option<bool>,
    pub leakproof: Option<bool>,
    pub definer: Option<bool>,
    pub parallel: Option<char>,
    pub cost: Option<Box<str>>,
    pub rows: Option<Box<str>>,
}

/// The action of ALTER FUNCTION.
#[derive(Clone, Debug)]
pub enum AlterRoutine {
    Rename(Name),
    Owner(Name),
    Schema(Name),
    Options(RoutineOptions),
}
