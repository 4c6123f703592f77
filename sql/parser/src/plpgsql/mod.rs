//! The PL/pgSQL syntax tree and grammar, for DO blocks and function bodies. It covers variables, records, SQL with
//! INTO, IF, CASE, loops, EXECUTE, RAISE and EXCEPTION, but not cursors.
//!
//! ```text
//! DO $$ BEGIN CREATE TYPE mood AS ENUM ('ok'); EXCEPTION WHEN duplicate_object THEN NULL; END $$
//! ```
//! The tree stores embedded SQL statements and expressions as text. The interpreter parses and binds each one when it
//! executes it, because an earlier statement may create the objects that it names. The binder's `Variables` then
//! replaces variable references with parameters.

mod conditions;
mod grammar;
mod reader;

pub use self::conditions::condition;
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
