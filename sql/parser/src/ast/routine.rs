//! The syntax tree of CREATE and ALTER for functions, procedures and aggregates.

use super::{Name, ObjectName, TypeName};

/// A CREATE FUNCTION, CREATE PROCEDURE or CREATE AGGREGATE statement.
#[derive(Clone, Debug, Default)]
pub struct CreateRoutine {
    /// `function`, `procedure` or `aggregate`.
    pub kind: &'static str,
    pub or_replace: bool,
    pub name: ObjectName,
    pub parameters: Vec<RoutineParameter>,
    /// The RETURNS type. Without it, the output parameters determine the result.
    pub returns: Option<RoutineType>,
    /// RETURNS SETOF or RETURNS TABLE.
    pub set: bool,
    pub language: Option<Box<str>>,
    pub body: Option<Box<str>>,
    /// For a SQL-standard body, whether it is `BEGIN ATOMIC`. `body` has `SELECT` in place of each `RETURN`.
    pub atomic: Option<bool>,
    pub options: RoutineOptions,
    /// The attributes of an aggregate, such as `SFUNC = f`.
    pub attributes: Vec<(Name, AggregateAttribute)>,
}

/// The value of an aggregate's attribute.
#[derive(Clone, Debug)]
pub enum AggregateAttribute {
    /// The name of a type or function, or a keyword.
    Name(TypeName),
    /// A string or a number.
    Text(Box<str>),
    /// No value is given.
    Flag,
}

/// The type of a parameter or result.
#[derive(Clone, Debug)]
pub enum RoutineType {
    Named(TypeName),
    /// `table.column%TYPE`
    OfColumn(ObjectName),
}

/// A function parameter or a column of RETURNS TABLE.
#[derive(Clone, Debug)]
pub struct RoutineParameter {
    pub name: Option<Name>,
    pub ty: RoutineType,
    pub mode: Mode,
    pub variadic: bool,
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
    pub config: Vec<ConfigChange>,
}

/// A SET or RESET clause.
#[derive(Clone, Debug)]
pub enum ConfigChange {
    /// `SET name TO values`
    Set(String, Vec<String>),
    /// `SET name FROM CURRENT`
    FromCurrent(String),
    /// `RESET name` or `SET name TO DEFAULT`. `None` is `RESET ALL`.
    Reset(Option<String>),
}

/// The action of ALTER FUNCTION.
#[derive(Clone, Debug)]
pub enum AlterRoutine {
    Rename(Name),
    Owner(Name),
    Schema(Name),
    Options(RoutineOptions),
}
