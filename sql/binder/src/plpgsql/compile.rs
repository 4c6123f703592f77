//! Compilation of blocks, declarations, conditions, RETURN and RAISE. It resolves assignment targets and labels, and
//! makes the checks that PostgreSQL makes when a routine is created.

use std::collections::HashMap;

use cairn_sql_parser::lexer::token::TokenKind;
use cairn_sql_parser::lexer::tokenize;
use cairn_sql_parser::plpgsql::{self as syntax, Block, Cursor, Indirection, Step, Target, VariableType, split_list};
use cairn_sql_parser::stack::StackGuard;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};

use super::{
    Assignment, BodyKind, Command, Handlers, Instruction, Op, Program, Purpose, Raise, ScopeEntry, ScopeId, Signature,
    Source, TypeSpec, Variable, VariableId,
};

pub(super) type Compiled<T = ()> = Result<T, SqlError>;

/// A variable and the fields to select from it.
pub(super) type Place = (VariableId, Vec<Indirection<VariableId>>);

/// A construct that encloses the statement being compiled.
#[derive(Default)]
pub(super) struct Enclosing {
    pub(super) label: Option<String>,
    /// The target of CONTINUE, for a loop.
    pub(super) next: Option<usize>,
    /// The jumps of EXIT, whose target is not known yet.
    pub(super) exits: Vec<usize>,
    /// The operations to execute when control leaves the construct.
    pub(super) cleanup: Vec<Op>,
}

/// A cursor that was declared with a query.
#[derive(Clone)]
pub(super) struct BoundCursor<'b> {
    pub(super) syntax: &'b Cursor,
    pub(super) parameters: Vec<VariableId>,
    pub(super) scope: ScopeId,
}

pub(super) struct Compiler<'b> {
    pub(super) program: Program,
    pub(super) scope: ScopeId,
    pub(super) enclosing: Vec<Enclosing>,
    pub(super) cursors: HashMap<VariableId, BoundCursor<'b>>,
    /// The temporary variables that statements share, by type and number.
    temporaries: HashMap<(TypeId, usize), VariableId>,
    /// The innermost EXCEPTION clause whose handler is being compiled.
    handling: Option<usize>,
    pub(super) line: u32,
    pub(super) activity: &'static str,
    /// Whether a COMMIT, ROLLBACK or CALL has been compiled.
    pub(super) may_end_transaction: bool,
    stack: StackGuard,
}

/// Compiles a body.
pub fn compile(block: &Block, signature: Signature) -> Result<Program, SqlError> {
    let count = signature.parameters.len();
    let program = Program {
        signature: signature.clone(),
        variable_conflict: block.variable_conflict.unwrap_or_default(),
        variables: Vec::new(),
        names: Vec::new(),
        instructions: Vec::new(),
        assignments: Vec::new(),
        statements: Vec::new(),
        handlers: Vec::new(),
        found: count,
        row_count: count + 1,
        result: count + 2,
        answer: count + 3,
    };
    let mut compiler = Compiler {
        program,
        scope: None,
        enclosing: Vec::new(),
        cursors: HashMap::new(),
        temporaries: HashMap::new(),
        handling: None,
        line: 0,
        activity: "during function entry",
        may_end_transaction: false,
        stack: StackGuard::new(),
    };
    compiler.parameters(&signature);
    compiler.block(block)?;
    (compiler.line, compiler.activity) = (0, "");
    if signature.set || signature.result == TypeId::VOID || !signature.outputs.is_empty() {
        compiler.return_statement(None)?;
    } else {
        let what = if signature.kind == BodyKind::Trigger { "trigger procedure" } else { "function" };
        compiler.fail(b"2F005", &format!("control reached end of {what} without RETURN"), Vec::new());
    }
    Ok(compiler.program)
}

pub(super) fn syntax_error(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}

pub(super) fn mismatch(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::DATATYPE_MISMATCH, message)
}

/// Returns the parts of a text that is only a possibly qualified name.
pub(crate) fn name_parts(text: &str) -> Option<Target> {
    let tokens = tokenize(text).ok()?;
    let part = |pair: &[cairn_sql_parser::lexer::token::Token]| match (&pair[0].kind, &pair.get(1)?.kind) {
        (TokenKind::Word(name) | TokenKind::Quoted(name), TokenKind::Punct('.') | TokenKind::End) => {
            Some(name.to_string())
        }
        (TokenKind::Param(number), TokenKind::Punct('.') | TokenKind::End) => Some(format!("${number}")),
        _ => None,
    };
    tokens.chunks(2).map(part).collect()
}

impl<'b> Compiler<'b> {
    /// Adds an instruction and returns its position.
    pub(super) fn emit(&mut self, op: Op) -> usize {
        self.program.instructions.push(Instruction { op, line: self.line, activity: self.activity });
        self.program.instructions.len() - 1
    }

    /// Points a jump at the next instruction to be emitted.
    pub(super) fn land(&mut self, jump: usize) {
        let next = self.program.instructions.len();
        if let Op::Jump(to) | Op::JumpUnless(_, to) | Op::JumpUnlessOutput(_, _, to) | Op::Next(_, to) =
            &mut self.program.instructions[jump].op
        {
            *to = next;
        }
    }

    fn add_variable(&mut self, name: &str, ty: TypeSpec) -> VariableId {
        self.program.variables.push(Variable { name: name.to_owned(), ty, constant: false, not_null: false });
        self.program.variables.len() - 1
    }

    /// Adds a variable without a name.
    pub(super) fn hidden(&mut self, ty: TypeId) -> VariableId {
        self.add_variable("", TypeSpec::Known(ty))
    }

    /// Returns a variable for an operand. It is valid until the next statement starts.
    pub(super) fn temporary(&mut self, ty: TypeId, number: usize) -> VariableId {
        let known = self.temporaries.get(&(ty, number)).copied();
        let variable = known.unwrap_or_else(|| self.hidden(ty));
        self.temporaries.insert((ty, number), variable);
        variable
    }

    fn add_name(&mut self, name: &str, label: Option<&String>, variable: VariableId) {
        let entry = ScopeEntry { outer: self.scope, name: name.to_owned(), label: label.cloned(), variable };
        self.program.names.push(entry);
        self.scope = Some(self.program.names.len() - 1);
    }

    /// Adds a variable and puts it in scope.
    pub(super) fn declare(&mut self, name: &str, label: Option<&String>, ty: TypeSpec) -> VariableId {
        let variable = self.add_variable(name, ty);
        self.add_name(name, label, variable);
        variable
    }

    /// Resolves `[label.]variable[.field...]`, or fails with 42601.
    pub(super) fn place(&self, target: &Target) -> Compiled<Place> {
        let found = self.program.visible(self.scope).find_map(|entry| match target.as_slice() {
            [label, name, rest @ ..] if entry.label.as_ref() == Some(label) && entry.name == *name => {
                Some((entry.variable, rest))
            }
            [name, rest @ ..] if entry.name == *name => Some((entry.variable, rest)),
            _ => None,
        });
        let (variable, fields) =
            found.ok_or_else(|| syntax_error(format!("\"{}\" is not a known variable", target.join("."))))?;
        Ok((variable, fields.iter().cloned().map(Indirection::Field).collect()))
    }

    pub(super) fn push_assignment(&mut self, (target, parts): Place, source: Source, purpose: Purpose) {
        self.program.assignments.push(Assignment { source, target, parts, purpose });
        self.emit(Op::Assign(self.program.assignments.len() - 1));
    }

    /// Assigns to a variable that the user named.
    pub(super) fn assign(&mut self, place: Place, source: Source) -> Compiled {
        self.program.variables[place.0].check_assignable()?;
        self.push_assignment(place, source, Purpose::Assign);
        Ok(())
    }

    pub(super) fn expression(&self, text: &str) -> Source {
        Source::Text(text.to_owned(), self.scope)
    }

    /// Evaluates an expression into a variable, and returns the variable.
    pub(super) fn evaluate(&mut self, text: &str, variable: VariableId) -> VariableId {
        self.push_assignment((variable, Vec::new()), self.expression(text), Purpose::Assign);
        variable
    }

    /// Evaluates an expression into a temporary variable.
    pub(super) fn operand(&mut self, text: &str, ty: TypeId, number: usize) -> VariableId {
        let variable = self.temporary(ty, number);
        self.evaluate(text, variable)
    }

    /// Evaluates a condition, and returns the jump that is taken unless it holds.
    pub(super) fn jump_unless(&mut self, condition: &str) -> usize {
        let holds = self.operand(condition, TypeId::BOOL, 0);
        self.emit(Op::JumpUnless(holds, 0))
    }

    /// Raises an error with a fixed message.
    fn fail(&mut self, state: &[u8; 5], message: &str, options: Vec<(String, VariableId)>) {
        let default_message = Some(message.to_owned());
        self.emit(Op::Raise(Box::new(Raise { state: Some(*state), default_message, options, ..Raise::default() })));
    }

    /// Declares the parameters and the variables that [`Program`] names.
    fn parameters(&mut self, signature: &Signature) {
        let label = Some(&signature.label);
        for (at, (name, ty)) in signature.parameters.iter().enumerate() {
            let number = format!("${}", at + 1);
            let variable = self.add_variable(if name.is_empty() { &number } else { name }, TypeSpec::Known(*ty));
            if signature.kind != BodyKind::Trigger {
                self.add_name(&number, label, variable);
            }
            if !name.is_empty() {
                self.add_name(name, label, variable);
            }
        }
        let found = self.declare("found", label, TypeSpec::Known(TypeId::BOOL));
        let row_count = self.hidden(TypeId::INT8);
        self.hidden(signature.result);
        self.hidden(TypeId::ANY);
        self.declare("$0", label, TypeSpec::Known(signature.result));
        self.emit(Op::Set(found, Datum::Bool(false)));
        self.emit(Op::Set(row_count, Datum::Int8(0)));
    }

    fn block(&mut self, block: &'b Block) -> Compiled {
        let outer = self.scope;
        for (at, declaration) in block.variables.iter().enumerate() {
            if block.variables[..at].iter().any(|earlier| earlier.name == declaration.name) {
                return Err(syntax_error(format!("duplicate declaration at or near \"{}\"", declaration.name)));
            }
            self.declaration(declaration, block.label.as_ref())?;
        }
        self.enclosing.push(Enclosing { label: block.label.clone(), ..Enclosing::default() });
        match block.handlers.is_empty() {
            true => self.steps(&block.steps)?,
            false => self.steps_with_handlers(block)?,
        }
        self.enclosing.pop().unwrap_or_default().exits.into_iter().for_each(|exit| self.land(exit));
        self.scope = outer;
        Ok(())
    }

    fn steps_with_handlers(&mut self, block: &'b Block) -> Compiled {
        let number = self.program.handlers.len();
        let (state, message) = (self.hidden(TypeId::TEXT), self.hidden(TypeId::TEXT));
        self.program.handlers.push(Handlers { arms: Vec::new(), state, message });
        (self.line, self.activity) = (block.line, "during statement block entry");
        self.emit(Op::Try(number));
        self.enclosing.push(Enclosing { cleanup: vec![Op::EndTry], ..Enclosing::default() });
        self.steps(&block.steps)?;
        self.enclosing.pop();
        (self.line, self.activity) = (block.line, "during statement block exit");
        self.emit(Op::EndTry);
        self.add_name("sqlstate", None, state);
        self.add_name("sqlerrm", None, message);
        let (outer, mut ends) = (self.handling.replace(number), Vec::new());
        for handler in &block.handlers {
            ends.push(self.emit(Op::Jump(0)));
            self.program.handlers[number].arms.push((handler.states.clone(), self.program.instructions.len()));
            self.steps(&handler.steps)?;
        }
        self.handling = outer;
        ends.into_iter().for_each(|end| self.land(end));
        Ok(())
    }

    fn declaration(&mut self, declaration: &'b syntax::Declaration, label: Option<&String>) -> Compiled {
        let syntax::Declaration { name, constant, not_null, value, line, .. } = declaration;
        (self.line, self.activity) = (*line, "during statement block local variable initialization");
        match &declaration.ty {
            VariableType::Alias(target) => {
                let found = self.place(target).ok().filter(|(_, fields)| fields.is_empty());
                let message = || format!("variable \"{}\" does not exist", target.join("."));
                let (variable, _) = found.ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, message()))?;
                self.add_name(name, label, variable);
            }
            VariableType::Cursor(syntax) => {
                let (outer, mut parameters) = (self.scope, Vec::new());
                for (parameter, ty) in &syntax.parameters {
                    parameters.push(self.declare(parameter, Some(name), self.type_spec(ty)));
                }
                let scope = std::mem::replace(&mut self.scope, outer);
                let variable = self.declare(name, label, TypeSpec::Known(TypeId::REFCURSOR));
                self.cursors.insert(variable, BoundCursor { syntax, parameters, scope });
                self.emit(Op::Set(variable, Datum::text(name.as_str())));
            }
            ty => {
                let source = value.as_deref().map_or(Source::Null, |text| self.expression(text));
                let variable = self.declare(name, label, self.type_spec(ty));
                let declared = &mut self.program.variables[variable];
                (declared.constant, declared.not_null) = (*constant, *not_null);
                self.push_assignment((variable, Vec::new()), source, Purpose::Initialize);
            }
        }
        Ok(())
    }

    fn type_spec(&self, ty: &VariableType) -> TypeSpec {
        match ty {
            VariableType::Named(text) => TypeSpec::Named(text.clone()),
            VariableType::RowOf(table) => TypeSpec::Row(table.clone()),
            VariableType::Record => TypeSpec::Known(TypeId::RECORD),
            VariableType::Alias(_) | VariableType::Cursor(_) => TypeSpec::Known(TypeId::REFCURSOR),
            VariableType::Like(text) => {
                let place = name_parts(text).and_then(|parts| self.place(&parts).ok());
                match place.as_ref().map(|(variable, fields)| (*variable, fields.as_slice())) {
                    Some((variable, [])) => TypeSpec::Variable(variable, None),
                    Some((variable, [Indirection::Field(_)])) => TypeSpec::Variable(variable, Some(text.clone())),
                    _ => TypeSpec::Column(text.clone()),
                }
            }
        }
    }

    pub(super) fn steps(&mut self, steps: &'b [Step]) -> Compiled {
        self.stack.check()?;
        steps.iter().try_for_each(|step| self.step(step))
    }

    fn step(&mut self, step: &'b Step) -> Compiled {
        self.activity = activity_of(step);
        match step {
            Step::Line(line) => self.line = *line,
            Step::Block(block) => self.block(block)?,
            Step::Assign(target, value) => self.assign(self.place(target)?, self.expression(value))?,
            Step::AssignElement(target, parts, value) => self.assign_element(target, parts, value)?,
            Step::AssignPart => return Err(SqlError::internal("assignment has no target")),
            Step::If(arms, otherwise) => self.branches(arms, None, Some(otherwise))?,
            Step::Case { value, arms, otherwise } => {
                let outer = self.scope;
                let name = format!("__Case__Variable_{}__", self.program.variables.len());
                if let Some(value) = value {
                    let variable = self.declare(&name, None, TypeSpec::Known(TypeId::ANY));
                    self.evaluate(value, variable);
                }
                self.branches(arms, value.as_ref().map(|_| name.as_str()), otherwise.as_deref())?;
                self.scope = outer;
            }
            Step::Loop { label, over, steps } => self.loop_statement(label.as_ref(), over, steps)?,
            Step::Leave { label, when, again } => self.leave(label.as_ref(), when.as_deref(), *again)?,
            Step::Return(value) => self.return_statement(value.as_deref())?,
            Step::ReturnNext(value) => self.return_next(value.as_deref())?,
            Step::Raise(raise) => self.raise(raise)?,
            Step::Assert(condition, message) => self.assertion(condition, message.as_deref()),
            Step::Diagnose(items) => {
                items.iter().try_for_each(|(target, item)| self.diagnostics_item(target, item))?;
            }
            Step::Sql(text, into) => self.sql_statement(text, into.as_ref())?,
            Step::Perform(text) => self.perform(text),
            Step::Execute(dynamic, into) => self.execute(dynamic, into.as_ref())?,
            Step::ReturnQuery(text) => self.return_query(|compiler| Ok(compiler.static_query(text, compiler.scope)))?,
            Step::ReturnExecute(dynamic) => self.return_query(|compiler| compiler.dynamic_query(dynamic))?,
            Step::Open(cursor, query) => self.open(cursor, query)?,
            Step::Fetch(fetch) => self.fetch(fetch)?,
            Step::Close(cursor) => {
                self.emit(Op::Command(Command::Close(self.cursor_variable(cursor)?)));
            }
            Step::EndTransaction { commit, chain } => {
                self.may_end_transaction = true;
                self.emit(Op::Command(Command::EndTransaction { commit: *commit, chain: *chain }));
            }
        }
        Ok(())
    }

    fn assign_element(&mut self, target: &Target, parts: &[Indirection<String>], value: &str) -> Compiled {
        let (variable, mut place) = self.place(target)?;
        for (at, part) in parts.iter().enumerate() {
            let mut bound = |text: &String, number| self.operand(text, TypeId::ANY, 2 * at + number);
            place.push(match part {
                Indirection::Field(name) => Indirection::Field(name.clone()),
                Indirection::Index(index) => Indirection::Index(bound(index, 0)),
                Indirection::Slice(low, high) => {
                    Indirection::Slice(low.as_ref().map(|low| bound(low, 0)), high.as_ref().map(|high| bound(high, 1)))
                }
            });
        }
        self.assign((variable, place), self.expression(value))
    }

    /// Compiles IF or CASE. `tested` names the variable that holds the value of a simple CASE.
    fn branches(
        &mut self,
        arms: &'b [(String, Vec<Step>)],
        tested: Option<&str>,
        otherwise: Option<&'b [Step]>,
    ) -> Compiled {
        let (location, mut ends) = ((self.line, self.activity), Vec::new());
        for (condition, steps) in arms {
            let skip = match tested {
                Some(name) => self.jump_unless(&format!("\"{name}\" IN ({condition})")),
                None => self.jump_unless(condition),
            };
            self.steps(steps)?;
            (self.line, self.activity) = location;
            ends.push(self.emit(Op::Jump(0)));
            self.land(skip);
        }
        match otherwise {
            Some(steps) => self.steps(steps)?,
            None => {
                let hint = self.temporary(TypeId::TEXT, 0);
                self.emit(Op::Set(hint, Datum::text("CASE statement is missing ELSE part.")));
                self.fail(b"20000", "case not found", vec![("hint".to_owned(), hint)]);
            }
        }
        ends.into_iter().for_each(|end| self.land(end));
        Ok(())
    }

    /// Emits the cleanup of the enclosing constructs from this position inwards.
    pub(super) fn unwind(&mut self, outermost: usize) {
        let ops: Vec<Op> = self.enclosing[outermost..].iter().rev().flat_map(|inner| inner.cleanup.clone()).collect();
        for op in ops {
            self.emit(op);
        }
    }

    /// Returns whether an enclosing block has an EXCEPTION clause.
    fn has_handlers(&self) -> bool {
        self.enclosing.iter().any(|outer| matches!(outer.cleanup[..], [Op::EndTry]))
    }

    /// Assigns the operand of RETURN or RETURN NEXT, or else the output parameters, to the result.
    fn assign_result(&mut self, value: Option<&str>) -> Compiled {
        let Signature { kind, outputs, .. } = &self.program.signature;
        let source = match (value, outputs.as_slice()) {
            (Some(value), _) => self.expression(value),
            (None, []) => return Err(syntax_error("missing expression at or near \";\"")),
            (None, [only]) if *kind != BodyKind::Procedure => Source::Variable(*only),
            (None, _) => Source::Outputs,
        };
        self.push_assignment((self.program.result, Vec::new()), source, Purpose::Return);
        Ok(())
    }

    fn return_statement(&mut self, value: Option<&str>) -> Compiled {
        let Signature { kind, outputs, result, set, .. } = &self.program.signature;
        let refused = "RETURN cannot have a parameter in";
        match value {
            Some(_) if *set => {
                let error = mismatch(format!("{refused} function returning set"));
                return Err(error.hint("Use RETURN NEXT or RETURN QUERY."));
            }
            Some(_) if *kind == BodyKind::Procedure => return Err(syntax_error(format!("{refused} a procedure"))),
            Some(_) if *result == TypeId::VOID => return Err(mismatch(format!("{refused} function returning void"))),
            Some(_) if !outputs.is_empty() => return Err(mismatch(format!("{refused} function with OUT parameters"))),
            None if *set || *result == TypeId::VOID => {}
            // The conversion to the result type is outside all blocks, so their handlers do not catch its errors.
            Some(value) if self.has_handlers() && !value.eq_ignore_ascii_case("null") => {
                let operand = self.operand(value, TypeId::ANY, 0);
                self.unwind(0);
                (self.line, self.activity) = (0, "while casting return value to function's return type");
                self.push_assignment((self.program.result, Vec::new()), Source::Variable(operand), Purpose::Return);
                self.emit(Op::Return);
                return Ok(());
            }
            value => self.assign_result(value)?,
        }
        self.unwind(0);
        self.emit(Op::Return);
        Ok(())
    }

    fn return_next(&mut self, value: Option<&str>) -> Compiled {
        if !self.program.signature.set {
            return Err(mismatch("cannot use RETURN NEXT in a non-SETOF function"));
        }
        if value.is_some() && !self.program.signature.outputs.is_empty() {
            return Err(mismatch("RETURN NEXT cannot have a parameter in function with OUT parameters"));
        }
        self.assign_result(value)?;
        self.emit(Op::ReturnNext);
        Ok(())
    }

    /// Evaluates an operand of RAISE as text.
    fn output(&mut self, text: &str, number: usize) -> VariableId {
        let variable = self.temporary(TypeId::TEXT, number);
        self.push_assignment((variable, Vec::new()), self.expression(text), Purpose::Output);
        variable
    }

    fn raise(&mut self, syntax: &syntax::Raise) -> Compiled {
        if syntax.format.is_none() && syntax.state.is_none() && syntax.options.is_empty() {
            self.emit(Op::RaiseAgain(self.handling));
            return Ok(());
        }
        let mut raise = Raise { level: syntax.level, state: syntax.state, ..Raise::default() };
        match &syntax.format {
            // The text is a condition name.
            Some(name) if syntax.state.is_some() => raise.default_message = Some(name.clone()),
            Some(format) => raise.format = split_format(format),
            None => {}
        }
        let args = syntax.args.as_deref().map(split_list).transpose()?.unwrap_or_default();
        if args.len() != raise.format.len().saturating_sub(1) {
            let amount = if args.len() < raise.format.len() { "few" } else { "many" };
            return Err(syntax_error(format!("too {amount} parameters specified for RAISE")));
        }
        raise.args = args.iter().enumerate().map(|(at, arg)| self.output(arg, at)).collect();
        for (at, (name, value)) in syntax.options.iter().enumerate() {
            raise.options.push((name.clone(), self.output(value, args.len() + at)));
        }
        self.emit(Op::Raise(Box::new(raise)));
        Ok(())
    }

    fn assertion(&mut self, condition: &str, message: Option<&str>) {
        let enabled = self.temporary(TypeId::BOOL, 0);
        self.emit(Op::Command(Command::CheckAsserts(enabled)));
        let disabled = self.emit(Op::JumpUnless(enabled, 0));
        let failed = self.jump_unless(condition);
        let passed = self.emit(Op::Jump(0));
        self.land(failed);
        let message = message.map(|text| self.output(&format!("COALESCE(({text})::text, 'assertion failed')"), 0));
        self.fail(b"P0004", "assertion failed", message.map(|text| ("message".to_owned(), text)).into_iter().collect());
        self.land(disabled);
        self.land(passed);
    }

    fn diagnostics_item(&mut self, target: &Target, item: &str) -> Compiled {
        if item == "row_count" {
            return self.assign(self.place(target)?, Source::Variable(self.program.row_count));
        }
        let text = self.temporary(TypeId::TEXT, 0);
        match item {
            "pg_context" => self.emit(Op::Command(Command::CallStack(text))),
            _ => {
                self.activity = "at GET STACKED DIAGNOSTICS";
                self.emit(Op::ErrorItem(self.handling, item.to_owned(), text))
            }
        };
        self.assign(self.place(target)?, Source::Variable(text))
    }
}

impl Variable {
    /// Fails with 22005 for a constant.
    pub(crate) fn check_assignable(&self) -> Result<(), SqlError> {
        match self.constant {
            true => {
                Err(SqlError::new(SqlState::of(b"22005"), format!("variable \"{}\" is declared CONSTANT", self.name)))
            }
            false => Ok(()),
        }
    }
}

/// Splits a RAISE format at each `%`, and replaces `%%` with `%`.
fn split_format(format: &str) -> Vec<String> {
    let (mut pieces, mut piece) = (Vec::new(), String::new());
    let mut rest = format.chars().peekable();
    while let Some(c) = rest.next() {
        match c {
            '%' if rest.next_if_eq(&'%').is_none() => pieces.push(std::mem::take(&mut piece)),
            c => piece.push(c),
        }
    }
    pieces.push(piece);
    pieces
}

/// Returns the end of a statement's CONTEXT line.
fn activity_of(step: &Step) -> &'static str {
    use syntax::Over;
    match step {
        Step::Line(_) | Step::Block(_) => "at statement block",
        Step::Assign(..) | Step::AssignElement(..) | Step::AssignPart => "at assignment",
        Step::If(..) => "at IF",
        Step::Case { .. } => "at CASE",
        Step::Loop { over: Over::Nothing, .. } => "at LOOP",
        Step::Loop { over: Over::While(_), .. } => "at WHILE",
        Step::Loop { over: Over::Numbers { .. }, .. } => "at FOR with integer loop variable",
        Step::Loop { over: Over::Rows(..), .. } => "at FOR over SELECT rows",
        Step::Loop { over: Over::Dynamic(..), .. } => "at FOR over EXECUTE statement",
        Step::Loop { over: Over::Cursor { .. }, .. } => "at FOR over cursor",
        Step::Loop { over: Over::Elements(..) | Over::Slices { .. }, .. } => "at FOREACH over array",
        Step::Leave { again: false, .. } => "at EXIT",
        Step::Leave { again: true, .. } => "at CONTINUE",
        Step::Return(_) => "at RETURN",
        Step::ReturnNext(_) => "at RETURN NEXT",
        Step::ReturnQuery(_) | Step::ReturnExecute(_) => "at RETURN QUERY",
        Step::Raise(_) => "at RAISE",
        Step::Assert(..) => "at ASSERT",
        Step::Diagnose(_) => "at GET DIAGNOSTICS",
        Step::Sql(..) => "at SQL statement",
        Step::Perform(_) => "at PERFORM",
        Step::Execute(..) => "at EXECUTE",
        Step::Open(..) => "at OPEN",
        Step::Fetch(fetch) if fetch.targets.is_empty() => "at MOVE",
        Step::Fetch(_) => "at FETCH",
        Step::Close(_) => "at CLOSE",
        Step::EndTransaction { commit: true, .. } => "at COMMIT",
        Step::EndTransaction { commit: false, .. } => "at ROLLBACK",
    }
}
