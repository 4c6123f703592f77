//! Binding of a compiled PL/pgSQL body's expressions and statements.
//!
//! A *simple* expression has no subquery, aggregate or call that needs a statement. It becomes a tree in which
//! `Expr::Param(n)` is variable `n`. Any other expression runs as `SELECT expression`, and only its cast is a tree.

mod convert;
mod declarations;
pub(crate) mod pure;

use std::collections::HashSet;
use std::sync::Arc;

use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::collation::overrides_default;
use cairn_sql_parser::ast::{self, ExprKind, Name, Part};
use cairn_sql_parser::grammar::parse_expression;
use cairn_sql_parser::lexer::token::TokenKind;
use cairn_sql_parser::lexer::tokenize;
use cairn_sql_parser::plpgsql::Indirection;
use cairn_sql_parser::position::strip;
use cairn_sql_parser::{Parameter, parse};
use cairn_sql_types::functions::procedure;
use cairn_sql_types::kernel::{Body, EvalContext, Volatility};
use cairn_sql_types::large::is_offloaded;
use cairn_sql_types::user::Attribute;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use self::convert::{Value, check_returned_row, convert, field_of, shape_of, shape_of_type, untyped};
use self::pure::PureNesting;
use super::Binder;
use super::dml::indirection::replace_part;
use super::expr::bind_expr;
use super::expr::coerce::{LocatedExpr, resolve_unknown};
use super::expr::field_names::named_row;
use super::expr::user_types::add_domain_check;
use super::routine::result::local_row_type;
use crate::Variables;
use crate::plpgsql::{
    Assignment, BodyKind, Dependencies, Field, Program, Purpose, ScopeId, Shape, Shapes, Source, VariableId,
};
use crate::settings::{BindSettings, Flags};
use crate::tree::{Expr, OutputColumn};
use crate::variables::missing_field;

/// Binds the parts of a body against one catalog snapshot.
pub struct BodyBinder<'a> {
    catalog: &'a Catalog,
    settings: &'a BindSettings,
    context: &'a EvalContext<'a>,
    program: &'a Program,
    nesting: PureNesting,
}

/// A variable, or one field of a row variable.
#[derive(Clone, Copy, Debug)]
pub struct Input {
    /// The variable.
    pub variable: VariableId,
    /// The position of the field.
    pub field: Option<usize>,
}

/// A statement whose variable references have been replaced with parameters.
#[derive(Debug, Default)]
pub struct BoundSql {
    /// The text to prepare.
    pub text: String,
    /// The value of each parameter.
    pub inputs: Vec<Input>,
    /// The type of each parameter.
    pub types: Vec<TypeId>,
    /// The statement must be bound again unless these hold.
    pub dependencies: Dependencies,
    columns: Vec<OutputColumn>,
}

/// A bound assignment.
#[derive(Debug)]
pub struct BoundAssignment {
    /// The query that evaluates an expression that is not simple. `value` reads its result from [`Program::answer`].
    pub query: Option<BoundSql>,
    /// The new value, converted to the target's type.
    pub value: Expr,
    /// The variable or field to replace.
    pub target: Input,
    /// The new shape of a dynamic variable.
    pub shape: Option<Arc<Shape>>,
    /// The assignment must be bound again unless these hold.
    pub dependencies: Dependencies,
    /// Whether it contains a literal whose value depends on settings.
    depends_on_session: bool,
}

/// The variables that a text may refer to, in the form that [`Binder::with_variables`] takes.
struct Names {
    variables: Variables,
    /// The meaning of each entry of `variables`.
    inputs: Vec<Input>,
    dependencies: Dependencies,
}

impl<'a> BodyBinder<'a> {
    /// Creates a binder for this body. `context` reads literals and folds constants.
    pub fn new(
        catalog: &'a Catalog,
        settings: &'a BindSettings,
        context: &'a EvalContext<'a>,
        program: &'a Program,
    ) -> Self {
        Self { catalog, settings, context, program, nesting: PureNesting::default() }
    }

    fn binder<'b>(&'b self, params: Vec<Parameter>) -> Binder<'b> {
        let mut binder = Binder::new(self.catalog, self.settings, self.context, params).closed();
        binder.pure_nesting = self.nesting.clone();
        binder.access.visited_types = self.nesting.visited_types();
        binder
    }

    fn shape_of_type(&self, ty: Type) -> Arc<Shape> {
        shape_of_type(&self.binder(Vec::new()), ty)
    }

    /// Lists the variables of a scope whose names occur in a text.
    fn names(&self, text: &str, scope: ScopeId, shapes: &Shapes<'_>) -> Names {
        let word = |kind: TokenKind| match kind {
            TokenKind::Word(name) | TokenKind::Quoted(name) => {
                Some(name[..name.floor_char_boundary(cairn_sql_parser::grammar::NAME_BYTES_MAX)].to_owned())
            }
            TokenKind::Param(number) => Some(format!("${number}")),
            _ => None,
        };
        let words: HashSet<String> =
            tokenize(text).unwrap_or_default().into_iter().filter_map(|token| word(token.kind)).collect();
        let (mut paths, mut seen) = (Vec::new(), HashSet::new());
        for entry in self.program.visible(scope).filter(|entry| words.contains(&entry.name)) {
            let label = entry.label.as_ref().filter(|label| words.contains(*label));
            let qualified = label.map(|label| vec![label.clone(), entry.name.clone()]);
            let all = [vec![entry.name.clone()]].into_iter().chain(qualified);
            paths.extend(all.filter(|path| seen.insert(path.clone())).map(|path| (path, entry.variable)));
        }
        let (mut known, mut inputs, mut dependencies) = (Vec::new(), Vec::new(), Vec::new());
        for (path, variable) in paths.into_iter().rev() {
            let shape = depend(shapes, variable, &mut dependencies);
            known.push((path.clone(), shape.ty));
            inputs.push(Input { variable, field: None });
            for (at, (name, ty)) in shape.fields.iter().enumerate().filter(|_| shape.ty.id.is_record()) {
                known.push(([path.as_slice(), &[name.to_string()]].concat(), *ty));
                inputs.push(Input { variable, field: Some(at) });
            }
        }
        Names { variables: Variables::new(known).on_conflict(self.program.variable_conflict), inputs, dependencies }
    }

    /// Replaces the variable references in a statement with parameters.
    pub fn statement(&self, text: &str, scope: ScopeId, shapes: &Shapes<'_>) -> Result<BoundSql, SqlError> {
        let names = self.names(text, scope, shapes);
        match names.inputs.is_empty() {
            true => Ok(BoundSql { text: text.to_owned(), ..BoundSql::default() }),
            false => self.with_parameters(text, names),
        }
    }

    fn with_parameters(&self, text: &str, names: Names) -> Result<BoundSql, SqlError> {
        let Names { variables, inputs, dependencies } = names;
        let mut columns = Vec::new();
        for statement in parse(text).map_err(strip)?.iter().filter(|statement| takes_variables(&statement.tree)) {
            let bound = self.binder(Vec::new()).with_variables(&variables).bind(statement);
            let bound = bound.map_err(|error| match is_offloaded(&error) {
                true => SqlError::unsupported("reading files in a PL/pgSQL expression, or a statement with variables,"),
                false => strip(error),
            })?;
            columns = bound.columns.unwrap_or_default();
        }
        let collation = |ty: Type| {
            self.catalog
                .collation_text(ty.said.collation.oid().filter(|oid| overrides_default(self.catalog, *oid))?, &[])
        };
        let ((text, used), types) = (variables.as_collated_parameters(text, &collation), variables.types());
        let (inputs, types) = used.into_iter().map(|at| (inputs[at], types[at])).unzip();
        Ok(BoundSql { text, inputs, types, dependencies, columns })
    }

    /// Binds a text as one expression. Also returns whether it is simple. Returns `None` if that fails.
    fn expression(&self, text: &str, names: &Names, shapes: &Shapes<'_>) -> Option<(Value, Flags, bool)> {
        let mut binder = self.binder(Vec::new());
        // A row type gives the field names of a record variable to field selection.
        let variables = names.variables.map_types(|at, ty| match (names.inputs[at], ty.id) {
            (Input { variable, field: None }, TypeId::RECORD) if !shapes.get(variable).is_unknown_record() => {
                let field = |(name, ty): &Field| Attribute { name: name.clone(), ty: *ty, domain: ty.said.domain };
                local_row_type(&mut binder, shapes.get(variable).fields.iter().map(field).collect())
            }
            _ => ty,
        });
        let mut binder = binder.with_variables(&variables);
        binder.source = text.into();
        binder.level();
        let expr = bind_expr(&mut binder, &parse_expression(text).ok()?).ok()?.expr;
        let expr = self.with_pure_subqueries(expr, names.inputs.len()).ok()?;
        let Flags { volatile, stable, session, .. } = binder.flags;
        let is_simple = binder.flags == Flags { read_only: true, volatile, stable, session, ..Flags::default() }
            && binder.notices.is_empty()
            && !expr.any(needs_statement);
        let shape = match &expr {
            Expr::Param(at, _) if names.inputs.get(*at)?.field.is_none() => {
                shapes.get(names.inputs[*at].variable).clone()
            }
            expr => shape_of(&binder, expr),
        };
        let expr = if is_simple { over_variables(expr, &names.inputs, shapes).ok()? } else { expr };
        Some((Value { expr, shape }, binder.flags, is_simple))
    }

    /// Binds the source of an assignment into `bound`, and returns its value.
    fn text_source(
        &self,
        (text, scope): (&str, ScopeId),
        shapes: &Shapes<'_>,
        bound: &mut BoundAssignment,
    ) -> Result<Value, SqlError> {
        let names = self.names(text, scope, shapes);
        bound.dependencies.extend(names.dependencies.iter().cloned());
        let shape = match self.expression(text, &names, shapes) {
            Some((value, flags, true)) => {
                bound.depends_on_session = flags.session;
                return Ok(value);
            }
            _ if self.nesting.is_active() => return Err(SqlError::internal("expression is not simple")),
            other => other.map(|(value, ..)| value.shape),
        };
        let query = self.with_parameters(&format!("SELECT {text}"), names)?;
        let [column] = query.columns.as_slice() else {
            let what = if self.is_user_variable(bound.target.variable) { "assignment source" } else { "query" };
            let message = format!("{what} returned {} columns", query.columns.len());
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        };
        let shape = shape.filter(|shape| shape.ty.id == column.ty.id);
        let shape = shape.unwrap_or_else(|| self.shape_of_type(column.ty));
        let expr = Expr::Param(self.program.answer, column.ty);
        bound.query = Some(query);
        Ok(Value { expr, shape })
    }

    fn is_user_variable(&self, variable: VariableId) -> bool {
        !self.program.variables[variable].name.is_empty()
    }

    /// Binds an entry of [`Program::assignments`] for the current shapes of the variables.
    pub fn assignment(&self, number: usize, shapes: &Shapes<'_>) -> Result<BoundAssignment, SqlError> {
        self.bind_assignment(&self.program.assignments[number], shapes).map_err(strip)
    }

    fn bind_assignment(&self, assignment: &Assignment, shapes: &Shapes<'_>) -> Result<BoundAssignment, SqlError> {
        let Assignment { source, target, parts, purpose } = assignment;
        let variable = &self.program.variables[*target];
        if *purpose != Purpose::Initialize {
            variable.check_assignable()?;
        }
        let mut bound = BoundAssignment {
            query: None,
            value: null(),
            target: Input { variable: *target, field: None },
            shape: None,
            dependencies: Vec::new(),
            depends_on_session: false,
        };
        let (mut to, mut parts) = (shapes.declared[*target].clone(), parts.as_slice());
        if !parts.is_empty() {
            to = depend(shapes, *target, &mut bound.dependencies);
        }
        // A domain over a row type is checked as a whole, so its fields are not replaced in place.
        if let [Indirection::Field(name), rest @ ..] = parts
            && to.ty.id.is_record()
            && to.ty.said.domain.is_none()
        {
            let at = to.fields.iter().position(|(field, _)| **field == **name);
            let at = at.ok_or_else(|| missing_field(&variable.name, name, !to.is_unknown_record()))?;
            (bound.target.field, parts, to) = (Some(at), rest, self.shape_of_type(to.fields[at].1));
        }
        let value = match source {
            Source::Text(text, scope) => self.text_source((text, *scope), shapes, &mut bound)?,
            source => self.variable_source(source, to.ty.id.is_record(), shapes, &mut bound.dependencies),
        };
        let mut binder = self.binder(Vec::new());
        if *purpose == Purpose::Return && to.ty.id.is_record() {
            check_returned_row(&value, &to, self.program.signature.set)?;
        }
        bound.value = if !parts.is_empty() {
            self.replace(&variable.name, parts, value.expr, shapes, &mut bound)?
        } else if *purpose == Purpose::Output {
            let value = resolve_unknown(&mut binder, LocatedExpr { expr: value.expr, pos: 0 })?;
            Expr::ViaText(Box::new(value), TypeId::TEXT.into())
        } else if to.is_dynamic() {
            let Value { expr, shape } = convert::to_dynamic(&mut binder, value, &to)?;
            let is_result = *purpose == Purpose::Return && self.program.signature.kind != BodyKind::Trigger;
            let loses_shape = (is_result || bound.target.field.is_some()) && shape.ty.id.is_record();
            let expr = if loses_shape { with_names_of(expr, &shape)? } else { expr };
            bound.shape = Some(shape).filter(|_| bound.target.field.is_none());
            expr
        } else {
            convert(&mut binder, value, &to)?
        };
        Ok(bound)
    }

    /// Returns the value of a source other than an expression.
    fn variable_source(&self, source: &Source, to_row: bool, shapes: &Shapes<'_>, uses: &mut Dependencies) -> Value {
        let of_expr = |expr: Expr| Value { shape: self.shape_of_type(expr.ty()), expr };
        let mut whole = |variable: VariableId| {
            let shape = depend(shapes, variable, uses);
            Value { expr: Expr::Param(variable, shape.ty), shape }
        };
        let column = |row: Value, at: usize| match row.shape.fields.get(at).filter(|_| row.shape.ty.id.is_record()) {
            Some((_, ty)) => of_expr(field_of(row.expr, at, *ty)),
            None if at == 0 && !row.shape.ty.id.is_record() => row,
            None => of_expr(null()),
        };
        match source {
            Source::Null | Source::Text(..) => of_expr(null()),
            Source::Variable(variable) => whole(*variable),
            Source::Row(row) if to_row => whole(*row),
            Source::Row(row) => column(whole(*row), 0),
            Source::Column(row, at) => column(whole(*row), *at),
            Source::Outputs => {
                let fields: Vec<Expr> =
                    self.program.signature.outputs.iter().map(|output| whole(*output).expr).collect();
                let shape = Shape::of_types(fields.iter().map(Expr::ty));
                Value { expr: Expr::Row(fields, TypeId::RECORD.into()), shape }
            }
        }
    }

    /// Returns the target of `bound` with a part replaced.
    fn replace(
        &self,
        name: &str,
        parts: &[Indirection<VariableId>],
        value: Expr,
        shapes: &Shapes<'_>,
        bound: &mut BoundAssignment,
    ) -> Result<Expr, SqlError> {
        let name_of = |text: &str| Name { text: text.into(), pos: 0 };
        let mut subscript = |variable: &VariableId| {
            depend(shapes, *variable, &mut bound.dependencies);
            ast::Expr { kind: ExprKind::Param(*variable as u32 + 1), pos: 0 }
        };
        let part = |part: &Indirection<VariableId>| match part {
            Indirection::Field(field) => Part::Field(name_of(field)),
            Indirection::Index(index) => Part::Subscript(ast::Subscript::Index(subscript(index))),
            Indirection::Slice(low, high) => {
                let low = low.as_ref().map(&mut subscript);
                Part::Subscript(ast::Subscript::Slice(low, high.as_ref().map(&mut subscript)))
            }
        };
        let parts: Vec<Part> = parts.iter().map(part).collect();
        let types = (0..shapes.declared.len()).map(|variable| Parameter::Declared(shapes.get(variable).ty));
        let (mut binder, whole) = (self.binder(types.collect()), read(bound.target, shapes));
        let domain = whole.ty().said.domain;
        let mut with =
            |expr| replace_part(&mut binder, whole.clone(), &name_of(name), &parts, LocatedExpr { expr, pos: 0 });
        let replaced = match with(value.clone()) {
            // PL/pgSQL converts through text if there is no assignment cast.
            Err(error) if error.state() == SqlState::DATATYPE_MISMATCH => with(untyped(value))?,
            replaced => replaced?,
        };
        domain.map(|domain| binder.check_domain_calls(domain)).transpose()?;
        Ok(match domain {
            Some(domain) => add_domain_check(&mut binder, replaced, domain),
            None => replaced,
        })
    }
}

fn null() -> Expr {
    Expr::Const(Datum::Null, TypeId::UNKNOWN.into())
}

/// Returns a variable's current shape, and records it as a dependency if it can change.
fn depend(shapes: &Shapes<'_>, variable: VariableId, dependencies: &mut Dependencies) -> Arc<Shape> {
    let shape = shapes.get(variable).clone();
    if shapes.declared[variable].is_dynamic() && dependencies.iter().all(|(known, _)| *known != variable) {
        dependencies.push((variable, shape.clone()));
    }
    shape
}

/// Returns the expression that reads a variable or a field.
fn read(input: Input, shapes: &Shapes<'_>) -> Expr {
    let shape = shapes.get(input.variable);
    let whole = Expr::Param(input.variable, shape.ty);
    match input.field {
        Some(at) => field_of(whole, at, shape.fields[at].1),
        None => whole,
    }
}

/// Renumbers an expression's parameters from the entries of [`Names`] to variables.
fn over_variables(expr: Expr, inputs: &[Input], shapes: &Shapes<'_>) -> Result<Expr, SqlError> {
    match expr {
        Expr::Param(at, _) => {
            let input = inputs.get(at).ok_or_else(|| SqlError::internal("parameter is not a variable"))?;
            let (value, shape) = (read(*input, shapes), shapes.get(input.variable));
            if input.field.is_none() && shape.ty.id == TypeId::RECORD { with_names_of(value, shape) } else { Ok(value) }
        }
        expr => expr.map_children(&mut |child| over_variables(child, inputs, shapes)),
    }
}

/// Gives a row that leaves its variable the field names that the variable's shape has.
fn with_names_of(row: Expr, shape: &Shape) -> Result<Expr, SqlError> {
    match shape.fields.is_empty() || matches!(&row, Expr::Row(_, ty) if ty.id == TypeId::RECORD) {
        true => Ok(row),
        false => named_row(row, shape.fields.iter().map(|(name, _)| name.clone())),
    }
}

/// Returns whether a statement can refer to variables. In other DDL, a name always means a column or an object.
fn takes_variables(statement: &ast::Statement) -> bool {
    !matches!(statement, ast::Statement::Ddl(ddl) if !matches!(**ddl, ast::ddl::Ddl::CreateTableAs { .. }))
}

/// Returns whether this node can be evaluated only as part of a statement.
fn needs_statement(expr: &Expr) -> bool {
    match expr {
        Expr::Aggregate(..) | Expr::Window(..) | Expr::GroupingId(_) | Expr::SetCall { .. } | Expr::Column(..) => true,
        Expr::Call { function, .. } if procedure::is_call(function.name) => true,
        Expr::Call { function, .. } if matches!(function.body, Body::Host) => {
            function.volatility == Volatility::Volatile
        }
        expr => expr.is_subquery(),
    }
}
