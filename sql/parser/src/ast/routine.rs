//! CREATE FUNCTION and ALTER FUNCTION as written.

use super::{Name, ObjectName, TypeName};

#[derive(Clone, Debug, Default)]
pub struct CreateRoutine {
    pub or_replace: bool,
    pub name: ObjectName,
    pub parameters: Vec<RoutineParameter>,
    /// Without it the parameters say what is returned.
    pub returns: Option<TypeName>,
    /// SETOF, TABLE
    pub set: bool,
    pub language: Option<Box<str>>,
    pub body: Option<Box<str>>,
    pub options: RoutineOptions,
}

#[derive(Clone, Debug)]
pub struct RoutineParameter {
    pub name: Option<Name>,
    pub ty: TypeName,
    pub mode: Mode,
    /// Where the expression stands in the text.
    pub default: Option<(u32, u32)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    In,
    Out,
    InOut,
    Table,
}

impl Mode {
    /// `pg_proc.proargmodes`
    pub fn letter(self) -> char {
        match self {
            Mode::In => 'i',
            Mode::Out => 'o',
            Mode::InOut => 'b',
            Mode::Table => 't',
        }
    }
}

/// What is said of a function. `None`: nothing.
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

#[derive(Clone, Debug)]
pub enum AlterRoutine {
    Rename(Name),
    Owner(Name),
    Schema(Name),
    Options(RoutineOptions),
}
