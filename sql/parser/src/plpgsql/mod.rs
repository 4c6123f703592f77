//! The PL/pgSQL syntax tree and grammar, for DO blocks and function bodies.
//!
//! ```text
//! DO $$ BEGIN CREATE TYPE mood AS ENUM ('ok'); EXCEPTION WHEN duplicate_object THEN NULL; END $$
//! ```
//! The tree stores embedded SQL statements and expressions as text. Each is bound on its first execution, because an
//! earlier statement may create the objects that it names.

mod conditions;
mod cursors;
mod grammar;
mod reader;

pub use self::conditions::condition;
pub use self::cursors::{Cursor, CursorArgument, CursorQuery, Direction, Fetch};
pub use self::grammar::parse_block;
pub use self::reader::split_list;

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
    /// The line of BEGIN, counted from 1.
    pub line: u32,
    /// `#variable_conflict`, which only the outermost block can have.
    pub variable_conflict: Option<VariableConflict>,
}

/// The meaning of a name that matches both a variable and a column.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VariableConflict {
    /// The name is ambiguous.
    #[default]
    Error,
    /// The name refers to the variable.
    UseVariable,
    /// The name refers to the column.
    UseColumn,
}

impl VariableConflict {
    /// Parses the value of `#variable_conflict` or of the setting `plpgsql.variable_conflict`.
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "error" => Some(Self::Error),
            "use_variable" => Some(Self::UseVariable),
            "use_column" => Some(Self::UseColumn),
            _ => None,
        }
    }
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
    /// The line of the declaration, counted from 1.
    pub line: u32,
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
    /// ALIAS FOR another variable.
    Alias(Target),
    /// A bound cursor.
    Cursor(Box<Cursor>),
}

/// One level of indirection in an assignment target.
#[derive(Clone, Debug)]
pub enum Indirection<T> {
    /// `.field`
    Field(String),
    /// `[index]`
    Index(T),
    /// `[low:high]`
    Slice(Option<T>, Option<T>),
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
    /// Superseded by [`Step::AssignElement`]. The parser does not produce it.
    AssignPart,
    /// IF: each condition with its statements, then the ELSE statements.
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
    /// The line on which the next statement starts, counted from 1.
    Line(u32),
    /// `target[subscript]... := expression`
    AssignElement(Target, Vec<Indirection<String>>, String),
    /// CASE
    Case {
        /// The value of a simple CASE.
        value: Option<String>,
        /// Each condition, or list of values, with its statements.
        arms: Vec<(String, Vec<Step>)>,
        /// ELSE
        otherwise: Option<Vec<Step>>,
    },
    /// RETURN NEXT, with an optional expression.
    ReturnNext(Option<String>),
    /// RETURN QUERY
    ReturnQuery(String),
    /// RETURN QUERY EXECUTE
    ReturnExecute(Dynamic),
    /// OPEN, with the cursor variable.
    Open(Target, CursorQuery),
    /// FETCH or MOVE
    Fetch(Box<Fetch>),
    /// CLOSE
    Close(Target),
    /// COMMIT or ROLLBACK
    EndTransaction {
        /// Whether the statement is COMMIT.
        commit: bool,
        /// AND CHAIN
        chain: bool,
    },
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
    /// FOREACH with several targets or with SLICE.
    Slices {
        /// The loop variables.
        targets: Vec<Target>,
        /// The number of dimensions of each slice, or 0 for single elements.
        slice: usize,
        /// The array expression.
        array: String,
    },
    /// FOR record IN bound_cursor \[(arguments)\]
    Cursor {
        /// The record variable, which the loop declares.
        variable: String,
        /// The cursor variable.
        cursor: Target,
        /// The cursor's arguments.
        args: Vec<CursorArgument>,
    },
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
