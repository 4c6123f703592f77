//! PL/pgSQL, of DO and of functions: variables and records, SQL with INTO, IF, CASE, loops, EXECUTE, RAISE, EXCEPTION. No cursors.
//!
//! ```text
//! DO $$ BEGIN CREATE TYPE mood AS ENUM ('ok'); EXCEPTION WHEN duplicate_object THEN NULL; END $$
//! DO $$ DECLARE t record; BEGIN FOR t IN SELECT * FROM pg_tables WHERE schemaname = 'old' LOOP EXECUTE ... END LOOP; END $$
//! ```
//! A block keeps the texts of its statements: each is parsed and bound when its turn comes, because the one before may have made
//! what it names. Names of variables in it become parameters then ([`Variables`]).

mod grammar;
mod reader;

pub use grammar::parse_block;

/// `DECLARE ... BEGIN ... EXCEPTION WHEN ... END`
#[derive(Clone, Debug, Default)]
pub struct Block {
    /// What the client is told that was done, where it is not DO.
    pub tag: Option<&'static str>,
    /// `<<label>>`
    pub label: Option<String>,
    /// DECLARE
    pub variables: Vec<Declaration>,
    /// What it does.
    pub steps: Vec<Step>,
    /// What it does instead when that fails; its work so far is undone.
    pub handlers: Vec<Handler>,
}

/// A variable of a block.
#[derive(Clone, Debug)]
pub struct Declaration {
    /// Its name.
    pub name: String,
    /// What it can hold.
    pub ty: VariableType,
    /// CONSTANT
    pub constant: bool,
    /// NOT NULL
    pub not_null: bool,
    /// An expression for its first value.
    pub value: Option<String>,
}

/// The type of a variable.
#[derive(Clone, Debug)]
pub enum VariableType {
    /// As written: `numeric(10, 2)`
    Named(String),
    /// `table.column%TYPE`, `variable%TYPE`: that name.
    Like(String),
    /// `table%ROWTYPE`
    RowOf(String),
    /// RECORD: it gets its columns with its first row.
    Record,
}

/// `WHEN duplicate_object OR duplicate_table THEN ...`
#[derive(Clone, Debug)]
pub struct Handler {
    /// Which errors: SQLSTATEs, or classes of them (`23000`). Empty: OTHERS.
    pub states: Vec<[u8; 5]>,
    /// What to do.
    pub steps: Vec<Step>,
}

/// Where a value goes: `variable`, or `record.field`.
pub type Target = Vec<String>;

/// INTO \[STRICT\] targets
#[derive(Clone, Debug)]
pub struct Into {
    /// Variables, or one record.
    pub targets: Vec<Target>,
    /// There must be exactly one row.
    pub strict: bool,
}

/// A statement whose text is the value of an expression.
#[derive(Clone, Debug)]
pub struct Dynamic {
    /// The expression.
    pub text: String,
    /// USING: a list of expressions for `$1` and so on.
    pub using: Option<String>,
}

/// One statement of a block.
#[derive(Clone, Debug)]
pub enum Step {
    /// An SQL statement; without INTO it must return no rows.
    Sql(String, Option<Into>),
    /// PERFORM, as the SELECT that it is.
    Perform(String),
    /// EXECUTE
    Execute(Dynamic, Option<Into>),
    /// `target := expression`
    Assign(Target, String),
    /// `array[1] := value`, which is refused when its turn comes.
    AssignPart,
    /// IF, ELSIF, CASE: conditions with what they lead to; then ELSE.
    If(Vec<(String, Vec<Step>)>, Vec<Step>),
    /// LOOP and its kin.
    Loop {
        /// `<<label>>`
        label: Option<String>,
        /// What it runs over.
        over: Over,
        /// What it repeats.
        steps: Vec<Step>,
    },
    /// EXIT, CONTINUE
    Leave {
        /// Which loop or block; `None`: the innermost loop.
        label: Option<String>,
        /// WHEN
        when: Option<String>,
        /// CONTINUE
        again: bool,
    },
    /// RAISE
    Raise(Box<Raise>),
    /// ASSERT: a condition, and a message.
    Assert(String, Option<String>),
    /// GET DIAGNOSTICS: targets and what they get, in lower case.
    Diagnose(Vec<(Target, String)>),
    /// RETURN, with an expression
    Return(Option<String>),
    /// A block within the block.
    Block(Block),
}

/// What a loop runs over.
#[derive(Clone, Debug)]
pub enum Over {
    /// LOOP: until it is left.
    Nothing,
    /// WHILE condition
    While(String),
    /// FOR variable IN \[REVERSE\] from .. to \[BY by\]
    Numbers {
        /// The loop's own variable.
        variable: String,
        /// First number.
        from: String,
        /// Last number.
        to: String,
        /// How far from one to the next.
        by: Option<String>,
        /// Downwards.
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
    /// NOTICE, WARNING, ...; `None`: EXCEPTION.
    pub level: Option<&'static str>,
    /// The message, with a `%` for each argument; `None`: it stands in `options`, or the error that is being handled is meant.
    pub format: Option<String>,
    /// A list of expressions.
    pub args: Option<String>,
    /// The SQLSTATE.
    pub state: Option<[u8; 5]>,
    /// USING: names in lower case, and expressions.
    pub options: Vec<(String, String)>,
}

/// Names of conditions, as EXCEPTION knows them.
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

/// The SQLSTATE of a condition's name, or the state itself.
pub fn condition(name: &str) -> Option<[u8; 5]> {
    let named = CONDITIONS.iter().find(|(known, _)| *known == name).map(|(_, state)| **state);
    let is_state = name.len() == 5 && name.bytes().all(|byte| byte.is_ascii_digit() || byte.is_ascii_uppercase());
    named.or_else(|| name.as_bytes().try_into().ok().filter(|_| is_state))
}
