//! The PL/pgSQL syntax tree and grammar, for DO blocks and function bodies. It covers variables, records, SQL with
//! INTO, IF, CASE, loops, EXECUTE, RAISE and EXCEPTION, but not cursors.
//!
//! ```text
//! DO $$ BEGIN CREATE TYPE mood AS ENUM ('ok'); EXCEPTION WHEN duplicate_object THEN NULL; END $$
//! ```
//! The tree stores embedded SQL statements and expressions as text. The interpreter parses and binds each one when it
//! executes it, because an earlier statement may create the objects that it names. The binder's `Variables` then
//! replaces variable references with parameters.

mod grammar;
mod reader;

pub use grammar::parse_block;

/// `DECLARE ... BEGIN ... EXCEPTION WHEN ... END`
#[derive(Clone, Debug, Default)]
pub struct Block {
    /// The command tag, if it is not `DO`.
    pub tag: Option<&'static str>,
    /// `<<label>>`
    pub label: Option<String>,
    /// DECLARE
    pub variables: Vec<Declaration>,
    /// The statements of the body.
    pub steps: Vec<Step>,
    /// The exception handlers. The body's effects are rolled back before a handler runs.
    pub handlers: Vec<Handler>,
}

/// A variable declaration.
#[derive(Clone, Debug)]
pub struct Declaration {
    /// The variable's name.
    pub name: String,
    /// The variable's type.
    pub ty: VariableType,
    /// CONSTANT
    pub constant: bool,
    /// NOT NULL
    pub not_null: bool,
    /// The initializer expression.
    pub value: Option<String>,
}

/// The type of a variable.
#[derive(Clone, Debug)]
pub enum VariableType {
    /// A type name as written, such as `numeric(10, 2)`.
    Named(String),
    /// `name%TYPE`, where the name is a column or variable.
    Like(String),
    /// `table%ROWTYPE`
    RowOf(String),
    /// RECORD, which takes its columns from the row assigned to it.
    Record,
}

/// `WHEN duplicate_object OR duplicate_table THEN ...`
#[derive(Clone, Debug)]
pub struct Handler {
    /// The SQLSTATEs or classes, such as `23000`, that it catches. Empty for OTHERS.
    pub states: Vec<[u8; 5]>,
    /// The handler's statements.
    pub steps: Vec<Step>,
}

/// An assignment target: `variable` or `record.field`.
pub type Target = Vec<String>;

/// INTO \[STRICT\] targets
#[derive(Clone, Debug)]
pub struct Into {
    /// Variables, or one record.
    pub targets: Vec<Target>,
    /// There must be exactly one row.
    pub strict: bool,
}

/// The dynamic SQL of EXECUTE.
#[derive(Clone, Debug)]
pub struct Dynamic {
    /// The expression that yields the statement's text.
    pub text: String,
    /// The USING list, whose expressions supply `$1`, `$2`, ...
    pub using: Option<String>,
}

/// A PL/pgSQL statement.
#[derive(Clone, Debug)]
pub enum Step {
    /// An SQL statement. Without INTO, it must not return rows.
    Sql(String, Option<Into>),
    /// PERFORM, rewritten as a SELECT.
    Perform(String),
    /// EXECUTE
    Execute(Dynamic, Option<Into>),
    /// `target := expression`
    Assign(Target, String),
    /// `array[1] := value`. It is not supported, and fails when executed.
    AssignPart,
    /// IF or CASE: each condition with its statements, then the ELSE statements.
    If(Vec<(String, Vec<Step>)>, Vec<Step>),
    /// LOOP, WHILE, FOR or FOREACH.
    Loop {
        /// `<<label>>`
        label: Option<String>,
        /// The loop's header.
        over: Over,
        /// The loop's body.
        steps: Vec<Step>,
    },
    /// EXIT, CONTINUE
    Leave {
        /// The label of the loop or block. `None` means the innermost loop.
        label: Option<String>,
        /// WHEN
        when: Option<String>,
        /// Whether the statement is CONTINUE.
        again: bool,
    },
    /// RAISE
    Raise(Box<Raise>),
    /// ASSERT, with its condition and optional message.
    Assert(String, Option<String>),
    /// GET DIAGNOSTICS: each target with the lower-case name of its item.
    Diagnose(Vec<(Target, String)>),
    /// RETURN, with an optional expression.
    Return(Option<String>),
    /// A nested block.
    Block(Block),
}

/// The header of a loop.
#[derive(Clone, Debug)]
pub enum Over {
    /// An unconditional LOOP.
    Nothing,
    /// WHILE condition
    While(String),
    /// FOR variable IN \[REVERSE\] from .. to \[BY by\]
    Numbers {
        /// The loop variable, which the loop declares.
        variable: String,
        /// The first value.
        from: String,
        /// The last value.
        to: String,
        /// The increment.
        by: Option<String>,
        /// REVERSE
        reverse: bool,
    },
    /// FOR targets IN query
    Rows(Vec<Target>, String),
    /// FOR targets IN EXECUTE
    Dynamic(Vec<Target>, Dynamic),
    /// FOREACH target IN ARRAY expression
    Elements(Target, String),
}

/// RAISE
#[derive(Clone, Debug)]
pub struct Raise {
    /// The level, such as `NOTICE`. `None` means EXCEPTION.
    pub level: Option<&'static str>,
    /// The message, with a `%` for each argument. If it is `None`, the message is in `options` or the statement
    /// re-raises the current error.
    pub format: Option<String>,
    /// The comma-separated argument expressions.
    pub args: Option<String>,
    /// The SQLSTATE.
    pub state: Option<[u8; 5]>,
    /// The USING options: lower-case names and expressions.
    pub options: Vec<(String, String)>,
}

/// The condition names that EXCEPTION and RAISE accept, with their SQLSTATEs.
const CONDITIONS: &[(&str, &[u8; 5])] = &[
    ("assert_failure", b"P0004"),
    ("cannot_coerce", b"42846"),
    ("case_not_found", b"20000"),
    ("check_violation", b"23514"),
    ("data_exception", b"22000"),
    ("datatype_mismatch", b"42804"),
    ("deadlock_detected", b"40P01"),
    ("dependent_objects_still_exist", b"2BP01"),
    ("division_by_zero", b"22012"),
    ("duplicate_alias", b"42712"),
    ("duplicate_column", b"42701"),
    ("duplicate_database", b"42P04"),
    ("duplicate_function", b"42723"),
    ("duplicate_object", b"42710"),
    ("duplicate_schema", b"42P06"),
    ("duplicate_table", b"42P07"),
    ("exclusion_violation", b"23P01"),
    ("feature_not_supported", b"0A000"),
    ("foreign_key_violation", b"23503"),
    ("insufficient_privilege", b"42501"),
    ("integrity_constraint_violation", b"23000"),
    ("invalid_parameter_value", b"22023"),
    ("invalid_schema_name", b"3F000"),
    ("invalid_table_definition", b"42P16"),
    ("invalid_text_representation", b"22P02"),
    ("lock_not_available", b"55P03"),
    ("no_data_found", b"P0002"),
    ("not_null_violation", b"23502"),
    ("null_value_not_allowed", b"22004"),
    ("numeric_value_out_of_range", b"22003"),
    ("object_in_use", b"55006"),
    ("object_not_in_prerequisite_state", b"55000"),
    ("query_canceled", b"57014"),
    ("raise_exception", b"P0001"),
    ("serialization_failure", b"40001"),
    ("string_data_right_truncation", b"22001"),
    ("syntax_error", b"42601"),
    ("too_many_rows", b"P0003"),
    ("undefined_column", b"42703"),
    ("undefined_function", b"42883"),
    ("undefined_object", b"42704"),
    ("undefined_table", b"42P01"),
    ("unique_violation", b"23505"),
    ("wrong_object_type", b"42809"),
];

/// Returns the SQLSTATE for a condition name or a five-character code.
pub fn condition(name: &str) -> Option<[u8; 5]> {
    let named = CONDITIONS.iter().find(|(known, _)| *known == name).map(|(_, state)| **state);
    let is_state = name.len() == 5 && name.bytes().all(|byte| byte.is_ascii_digit() || byte.is_ascii_uppercase());
    named.or_else(|| name.as_bytes().try_into().ok().filter(|_| is_state))
}
