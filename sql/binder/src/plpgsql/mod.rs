//! Compiled PL/pgSQL: a body as flat instructions over numbered variables.
//!
//! ```text
//!   Block --compile--> Program --BodyBinder--> declared shapes, BoundAssignment, BoundSql
//! ```
//! A [`Program`] does not depend on the catalog, and stores its expressions and statements as text. [`BodyBinder`]
//! binds each on its first execution, or all at once for a [`PureRoutine`].
//!
//! Only [`Op::Assign`] evaluates an expression. Conditions, loop bounds and the operands of other statements are first
//! assigned to temporary variables. The interpreter therefore suspends only between instructions, and every cast is
//! part of an assignment.

mod compile;
mod compile_loops;
mod compile_sql;
mod shape;

use std::borrow::Cow;

use cairn_sql_catalog::routine::Routine;
use cairn_sql_parser::plpgsql::{Direction, Indirection, VariableConflict, parse_block};
use cairn_sql_parser::position::strip;
use cairn_sql_types::{Datum, SqlError, TypeId};

pub use cairn_sql_parser::plpgsql::condition;

pub use self::compile::compile;
pub(crate) use self::compile::name_parts;
pub use self::shape::{Dependencies, Field, Shape, Shapes};
#[doc(hidden)]
pub use crate::bind::plpgsql::pure::SelectInto;
pub use crate::bind::plpgsql::pure::{PureBody, PureRoutine};
pub use crate::bind::plpgsql::{BodyBinder, BoundAssignment, BoundSql, Input};
#[doc(hidden)]
pub use crate::bind::routine::pure_query::{PureQuery, configured};

/// A position in [`Program::variables`].
pub type VariableId = usize;

/// The innermost visible entry of [`Program::names`].
pub type ScopeId = Option<usize>;

/// The interface of a body.
#[derive(Clone, Debug)]
pub struct Signature {
    /// The kind of body.
    pub kind: BodyKind,
    /// The name that CONTEXT lines show. If it is empty, errors get no such line.
    pub shown_name: String,
    /// The label that qualifies the parameters.
    pub label: String,
    /// The name, which may be empty, and the type of each parameter. They are the first variables.
    pub parameters: Vec<(String, TypeId)>,
    /// The positions of the input parameters.
    pub inputs: Vec<VariableId>,
    /// The positions of the output parameters.
    pub outputs: Vec<VariableId>,
    /// The result type, or the type of one row of a set.
    pub result: TypeId,
    /// Whether the result is a set.
    pub set: bool,
    /// See [`Routine::input_collation`].
    pub input_collation: Option<u32>,
}

/// The kind of a body, which determines what RETURN accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyKind {
    /// A function or DO block.
    Function,
    /// A procedure.
    Procedure,
    /// A trigger function.
    Trigger,
}

impl Signature {
    /// Returns the signature of a DO block.
    pub fn inline(shown_name: &str) -> Self {
        Self {
            kind: BodyKind::Function,
            shown_name: shown_name.to_owned(),
            label: shown_name.to_owned(),
            parameters: Vec::new(),
            inputs: Vec::new(),
            outputs: Vec::new(),
            result: TypeId::VOID,
            set: false,
            input_collation: None,
        }
    }

    /// Returns the signature of a routine.
    pub fn of(routine: &Routine) -> Self {
        let types: Vec<String> = routine.signature().into_iter().map(TypeId::sql_name).collect();
        let shown_name = format!("{}({})", cairn_sql_types::functions::quote_ident(&routine.name), types.join(","));
        let named = Self { label: routine.name.clone(), ..Self::inline(&shown_name) };
        if routine.result == TypeId::TRIGGER.0 {
            return Self { kind: BodyKind::Trigger, result: TypeId::RECORD, ..named.with_trigger_variables() };
        }
        if routine.result == TypeId::EVENT_TRIGGER.0 {
            let parameters = ["tg_event", "tg_tag"].map(|name| (name.to_owned(), TypeId::TEXT)).into();
            return Self { parameters, inputs: vec![0, 1], ..named };
        }
        let positions = 0..routine.parameters.len();
        Self {
            kind: if routine.is_procedure() { BodyKind::Procedure } else { BodyKind::Function },
            parameters: routine.parameters.iter().map(|own| (own.name.clone(), TypeId(own.ty))).collect(),
            inputs: positions.clone().filter(|at| routine.parameters[*at].is_input()).collect(),
            outputs: positions.filter(|at| routine.parameters[*at].is_output()).collect(),
            result: TypeId(routine.result),
            set: routine.set,
            input_collation: routine.input_collation,
            ..named
        }
    }

    /// Replaces the parameters with NEW, OLD, `TG_OP` and the other `TG_` variables, in this order.
    #[must_use]
    pub fn with_trigger_variables(self) -> Self {
        let variables = [
            ("new", TypeId::RECORD),
            ("old", TypeId::RECORD),
            ("tg_op", TypeId::TEXT),
            ("tg_when", TypeId::TEXT),
            ("tg_level", TypeId::TEXT),
            ("tg_name", TypeId::NAME),
            ("tg_relid", TypeId::OID),
            ("tg_relname", TypeId::NAME),
            ("tg_table_name", TypeId::NAME),
            ("tg_table_schema", TypeId::NAME),
            ("tg_nargs", TypeId::INT4),
            ("tg_argv", TypeId::TEXT.array().unwrap_or(TypeId::TEXT)),
        ];
        let parameters = variables.map(|(name, ty)| (name.to_owned(), ty)).into();
        Self { parameters, inputs: (0..variables.len()).collect(), ..self }
    }
}

/// A compiled body.
#[derive(Debug)]
pub struct Program {
    /// Its interface.
    pub signature: Signature,
    /// `#variable_conflict`
    pub variable_conflict: VariableConflict,
    /// The parameters, then the declared and temporary variables.
    pub variables: Vec<Variable>,
    /// The names of variables. Each entry links to the one declared before it, which forms the scopes.
    pub names: Vec<ScopeEntry>,
    /// The instructions. Execution starts at the first.
    pub instructions: Vec<Instruction>,
    /// The operands of [`Op::Assign`].
    pub assignments: Vec<Assignment>,
    /// The operands of [`Query::Static`].
    pub statements: Vec<Sql>,
    /// The operands of [`Op::Try`].
    pub handlers: Vec<Handlers>,
    /// FOUND
    pub found: VariableId,
    /// The `ROW_COUNT` of GET DIAGNOSTICS.
    pub row_count: VariableId,
    /// The operand of RETURN and RETURN NEXT.
    pub result: VariableId,
    /// The value of the last expression that was evaluated as a query.
    pub answer: VariableId,
}

/// A variable.
#[derive(Clone, Debug)]
pub struct Variable {
    /// Its name in messages.
    pub name: String,
    /// Its declared type.
    pub ty: TypeSpec,
    /// CONSTANT
    pub constant: bool,
    /// NOT NULL
    pub not_null: bool,
}

/// The type of a variable, before name resolution.
#[derive(Clone, Debug)]
pub enum TypeSpec {
    /// A known type. A variable of type `record` or `"any"` takes the type of each value that is assigned to it.
    Known(TypeId),
    /// A type name as written.
    Named(String),
    /// `variable%TYPE`, or `variable.field%TYPE` with the text of that name.
    Variable(VariableId, Option<String>),
    /// `table.column%TYPE`
    Column(String),
    /// `table%ROWTYPE`
    Row(String),
}

/// A name for a variable.
#[derive(Debug)]
pub struct ScopeEntry {
    /// The next entry to search.
    pub outer: ScopeId,
    /// The name.
    pub name: String,
    /// The label of the block or loop that declares it.
    pub label: Option<String>,
    /// The variable.
    pub variable: VariableId,
}

/// An operation and its place in the source.
#[derive(Debug)]
pub struct Instruction {
    /// The operation.
    pub op: Op,
    /// The line, or 0 if there is none.
    pub line: u32,
    /// The end of the CONTEXT line, such as `at assignment`.
    pub activity: &'static str,
}

/// An operation. Jump targets are positions in [`Program::instructions`].
#[derive(Clone, Debug)]
pub enum Op {
    /// Executes this entry of [`Program::assignments`].
    Assign(usize),
    /// Stores a constant.
    Set(VariableId, Datum),
    /// Jumps.
    Jump(usize),
    /// Jumps if the variable is false or NULL.
    JumpUnless(VariableId, usize),
    /// Jumps unless this field of a [`Destination::Arguments`] row is an output argument.
    JumpUnlessOutput(VariableId, usize, usize),
    /// Checks a loop's operands and resets its count of iterations.
    StartLoop(Iteration),
    /// Stores the loop's next item, or jumps if there is none.
    Next(Iteration, usize),
    /// Sets FOUND to whether this count of iterations is positive.
    EndLoop(VariableId),
    /// Activates this entry of [`Program::handlers`].
    Try(usize),
    /// Deactivates the innermost handlers.
    EndTry,
    /// Stores an item of GET STACKED DIAGNOSTICS, from the error that these handlers caught.
    ErrorItem(Option<usize>, String, VariableId),
    /// Raises an error or a notice.
    Raise(Box<Raise>),
    /// Raises the error that these handlers caught.
    RaiseAgain(Option<usize>),
    /// Adds [`Program::result`] to the result set.
    ReturnNext,
    /// Ends the call.
    Return,
    /// An operation that needs the session.
    Command(Command),
}

/// The state of a FOR or FOREACH loop.
#[derive(Clone, Copy, Debug)]
pub struct Iteration {
    /// The source of the items.
    pub items: Items,
    /// The number of iterations so far.
    pub count: VariableId,
    /// The current item.
    pub item: VariableId,
}

/// The source of a loop's items.
#[derive(Clone, Copy, Debug)]
pub enum Items {
    /// A range of integers.
    Range {
        /// The first value, the last value and the increment.
        bounds: [VariableId; 3],
        /// REVERSE
        reverse: bool,
    },
    /// The elements of an array, or its slices with this number of dimensions. A query's rows are an array of records.
    Array(VariableId, usize),
}

/// An assignment to a variable or a part of one.
#[derive(Debug)]
pub struct Assignment {
    /// The value.
    pub source: Source,
    /// The variable.
    pub target: VariableId,
    /// The part of the variable. Subscripts are in temporary variables.
    pub parts: Vec<Indirection<VariableId>>,
    /// The statement that the assignment belongs to.
    pub purpose: Purpose,
}

/// The value of an assignment.
#[derive(Debug)]
pub enum Source {
    /// NULL
    Null,
    /// An expression.
    Text(String, ScopeId),
    /// Another variable.
    Variable(VariableId),
    /// A field of a row by position, or NULL if the row is too short.
    Column(VariableId, usize),
    /// A row for the only target of INTO or FOR: all of it for a row variable, and otherwise its first field.
    Row(VariableId),
    /// A row of the output parameters.
    Outputs,
}

/// The reason for an assignment, which determines its checks and its cast.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// An ordinary assignment.
    Assign,
    /// A declaration's initial value, which a constant accepts too.
    Initialize,
    /// An operand of RAISE, converted by its type's output function.
    Output,
    /// The operand of RETURN or RETURN NEXT.
    Return,
}

/// An embedded SQL statement.
#[derive(Debug)]
pub struct Sql {
    /// Its text.
    pub text: String,
    /// The variables that it sees.
    pub scope: ScopeId,
    /// The cursor variable of WHERE CURRENT OF, and the byte range of its name.
    pub current_of: Option<(VariableId, std::ops::Range<usize>)>,
}

/// The EXCEPTION clause of a block.
#[derive(Debug)]
pub struct Handlers {
    /// The SQLSTATEs of each handler, which are empty for OTHERS, and its first instruction.
    pub arms: Vec<(Vec<[u8; 5]>, usize)>,
    /// SQLSTATE
    pub state: VariableId,
    /// SQLERRM
    pub message: VariableId,
}

/// RAISE, or a failed ASSERT. All operands are text.
#[derive(Clone, Debug, Default)]
pub struct Raise {
    /// The level, such as `NOTICE`. `None` means EXCEPTION.
    pub level: Option<&'static str>,
    /// The SQLSTATE, unless it is an option.
    pub state: Option<[u8; 5]>,
    /// The message if there is neither a format nor a MESSAGE option.
    pub default_message: Option<String>,
    /// The format, split at its placeholders. Empty if there is none.
    pub format: Vec<String>,
    /// The values of the placeholders.
    pub args: Vec<VariableId>,
    /// The USING options, by lower-case name.
    pub options: Vec<(String, VariableId)>,
}

/// An operation that needs the session.
#[derive(Clone, Debug)]
pub enum Command {
    /// Runs SQL.
    Run(Query, Destination),
    /// FETCH or MOVE
    Fetch {
        /// The cursor's name.
        cursor: VariableId,
        /// The direction.
        direction: Direction,
        /// The number of rows or the position. `None` means ALL.
        count: Option<VariableId>,
        /// Receives the row. `None` for MOVE.
        row: Option<VariableId>,
        /// Receives whether there was a row.
        found: VariableId,
    },
    /// CLOSE
    Close(VariableId),
    /// COMMIT or ROLLBACK
    EndTransaction {
        /// Whether the statement is COMMIT.
        commit: bool,
        /// AND CHAIN
        chain: bool,
    },
    /// Stores `PG_CONTEXT`.
    CallStack(VariableId),
    /// Stores `plpgsql.check_asserts`.
    CheckAsserts(VariableId),
}

/// The SQL of a command.
#[derive(Clone, Debug)]
pub enum Query {
    /// An entry of [`Program::statements`].
    Static(usize),
    /// EXECUTE, with its text and its USING values.
    Dynamic(VariableId, Vec<VariableId>),
}

/// The receiver of a command's rows.
#[derive(Clone, Debug)]
pub enum Destination {
    /// There is none, so the statement must not return rows.
    Nothing,
    /// The rows are only counted.
    Discard,
    /// INTO: this variable receives the first row. The flag is STRICT.
    Row(VariableId, bool),
    /// FOR: this variable receives all rows as an array.
    Rows(VariableId),
    /// RETURN QUERY
    Result,
    /// OPEN
    Cursor {
        /// The cursor variable.
        variable: VariableId,
        /// SCROLL or NO SCROLL, if specified.
        scroll: Option<bool>,
        /// Whether the cursor survives COMMIT and ROLLBACK, as that of a FOR loop must.
        hold: bool,
    },
    /// CALL: this variable receives a row with one field per argument, of type `void` for an input argument. The
    /// list tells which arguments are variables.
    Arguments(VariableId, Vec<bool>),
}

/// Returns the text to parse for a routine's body. `plain_escapes` means that `standard_conforming_strings` is off.
#[doc(hidden)]
pub fn body_text(routine: &Routine, plain_escapes: bool) -> Result<Cow<'_, str>, SqlError> {
    match plain_escapes && routine.standard_body.is_none() && !routine.is_built_in() {
        true => cairn_sql_parser::with_escapes(&routine.body).map_err(strip),
        false => Ok(Cow::Borrowed(&routine.body)),
    }
}

/// Validates a routine's body without resolving the names in its SQL, as CREATE FUNCTION does.
pub fn check_body(routine: &Routine) -> Result<(), SqlError> {
    compile(&parse_block(&routine.body).map_err(strip)?, Signature::of(routine))?.check_syntax()
}

impl Program {
    /// Returns the entries of a scope, innermost first.
    pub fn visible(&self, scope: ScopeId) -> impl Iterator<Item = &ScopeEntry> {
        let entry = |scope: ScopeId| scope.map(|at| &self.names[at]);
        std::iter::successors(entry(scope), move |inner| entry(inner.outer))
    }

    /// Returns the CONTEXT line of an instruction, or `None` for a block that implements a SQL command.
    pub fn context_line(&self, instruction: usize) -> Option<String> {
        let Instruction { line, activity, .. } = self.instructions.get(instruction)?;
        let name = &self.signature.shown_name;
        let line = if *line > 0 { format!(" line {line}") } else { String::new() };
        (!name.is_empty()).then(|| format!("PL/pgSQL function {name}{line} {activity}").trim_end().to_owned())
    }
}
