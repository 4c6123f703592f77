//! Pure routines, which the expression evaluator calls directly.
//!
//! Apart from [pure queries](PureQuery), a routine is pure if its body runs no SQL, raises no notices, and has only simple
//! expressions that call non-volatile kernels and other pure routines. Its whole body is bound with the calling
//! statement. The call's first argument is a handle that carries the bound body, so the body is discarded with the plan
//! and needs no invalidation of its own.

use std::any::Any;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::{Arc, OnceLock, Weak};

use cairn_sql_catalog::routine::Routine;
use cairn_sql_parser::Parameter;
use cairn_sql_parser::plpgsql::parse_block;
use cairn_sql_parser::stack::StackGuard;
use cairn_sql_types::functions::pure_call;
use cairn_sql_types::kernel::{Body, EvalContext, Volatility};
use cairn_sql_types::{Datum, SqlError, Type, TypeId};

use super::{BodyBinder, BoundAssignment, Input};
use crate::bind::Binder;
use crate::bind::routine::pure_query::{PureQuery, body_settings, configured, is_for_definition};
use crate::bind::stored_calls::VisitedTypes;
use crate::plpgsql::{Command, Destination, Items, Iteration, Op, Program, Query, Shape, Shapes, Signature, compile};
use crate::tree::{self, Expr, OutputColumn};

/// The maximum number of bodies that are bound for one call, including those of the routines that it calls.
const BODIES_MAX: usize = 256;

/// A pure routine, shared by all executions of the plan that calls it.
#[derive(Default)]
pub struct PureRoutine {
    /// Unset only while the body is being bound, when recursive calls already need a handle.
    body: OnceLock<PureBody>,
    /// The evaluator's compiled form of the body.
    pub compiled: OnceLock<Box<dyn Any + Send + Sync>>,
    /// The routine's SET clauses.
    #[doc(hidden)]
    pub config: Vec<(String, String)>,
    /// The body's statements, by their numbers.
    #[doc(hidden)]
    pub selects: OnceLock<Vec<(usize, SelectInto)>>,
}

/// A SELECT INTO statement of a pure routine.
pub struct SelectInto {
    /// The query.
    pub query: PureQuery,
    /// The variables that are its parameters.
    pub inputs: Vec<Input>,
    /// The shape of its rows.
    pub shape: Arc<Shape>,
}

/// The bound body of a pure routine.
pub struct PureBody {
    /// The instructions.
    pub program: Program,
    /// The declared shape of each variable.
    pub shapes: Vec<Arc<Shape>>,
    /// Each entry of [`Program::assignments`].
    pub assignments: Vec<BoundAssignment>,
    /// STRICT
    pub strict: bool,
}

impl PureRoutine {
    /// Runs `work` with the routine that a call's handle refers to, and with its body.
    pub fn with<T>(handle: &Datum, work: impl FnOnce(&Self, &PureBody) -> Result<T, SqlError>) -> Result<T, SqlError> {
        let missing = || SqlError::internal("call of a pure routine has no body");
        let attached = pure_call::body_of(handle).ok_or_else(missing)?;
        let recursive = attached.downcast_ref::<Weak<Self>>().and_then(Weak::upgrade);
        if recursive.is_some() {
            StackGuard::new().check()?;
        }
        let routine = recursive.as_deref().or_else(|| attached.downcast_ref()).ok_or_else(missing)?;
        work(routine, routine.body.get().ok_or_else(missing)?)
    }
}

/// The pure routines whose bodies are being bound.
#[derive(Clone, Default)]
pub(crate) struct PureNesting(Option<Rc<Level>>);

struct Level {
    outer: PureNesting,
    oid: u32,
    /// The types and the collation of the arguments.
    inputs: (Vec<TypeId>, Option<u32>),
    routine: Weak<PureRoutine>,
    /// The number of bodies bound for the outermost call.
    bodies: Rc<Cell<usize>>,
    visited_types: Option<VisitedTypes>,
    is_for_definition: bool,
}

impl PureNesting {
    /// Returns the nesting for a routine's body, or `None` if the call has bound too many bodies.
    pub(crate) fn enter(
        binder: &Binder<'_>,
        called: &Routine,
        routine: Weak<PureRoutine>,
        is_for_definition: bool,
    ) -> Option<Self> {
        let bodies = binder.pure_nesting.levels().next().map(|level| level.bodies.clone()).unwrap_or_default();
        let has_room = bodies.replace(bodies.get() + 1) < BODIES_MAX;
        let (outer, inputs) = (binder.pure_nesting.clone(), (called.signature(), called.input_collation));
        let visited_types = binder.access.visited_types.clone();
        let level = Level { outer, oid: called.oid, inputs, routine, bodies, visited_types, is_for_definition };
        has_room.then(|| Self(Some(Rc::new(level))))
    }

    pub(crate) fn contains(&self, routine: &Routine) -> bool {
        self.levels().any(|level| level.oid == routine.oid)
    }

    pub(crate) fn is_for_definition(&self) -> bool {
        self.0.as_ref().is_some_and(|level| level.is_for_definition)
    }

    pub(crate) fn is_active(&self) -> bool {
        self.0.is_some()
    }

    pub(super) fn visited_types(&self) -> Option<VisitedTypes> {
        self.0.as_ref()?.visited_types.clone()
    }

    fn levels(&self) -> impl Iterator<Item = &Level> {
        std::iter::successors(self.0.as_deref(), |level| level.outer.0.as_deref())
    }
}

/// Builds a direct call with result type `ty`, or returns `None` if the routine is not pure. The routine's polymorphic
/// types must be resolved.
pub(crate) fn bind_pure_call(binder: &mut Binder<'_>, routine: &Routine, args: &[Expr], ty: Type) -> Option<Expr> {
    if routine.definer || binder.definer().is_some() {
        return None;
    }
    let inputs = (routine.signature(), routine.input_collation);
    let enclosing = binder.pure_nesting.levels().find(|level| level.oid == routine.oid && level.inputs == inputs);
    let attached: Arc<dyn Any + Send + Sync> = match enclosing {
        // A strong reference would form a cycle.
        Some(level) => Arc::new(level.routine.clone()),
        None => bind_routine(binder, routine)?,
    };
    let function = if routine.volatility == 'i' { &pure_call::IMMUTABLE } else { &pure_call::STABLE };
    binder.record_volatility(function.volatility);
    let handle = Expr::Const(pure_call::handle(routine.oid, attached), TypeId::RECORD.into());
    Some(Expr::Call { function, args: std::iter::once(handle).chain(args.iter().cloned()).collect(), ty })
}

fn bind_routine(binder: &Binder<'_>, routine: &Routine) -> Option<Arc<PureRoutine>> {
    let for_definition = is_for_definition(binder, routine);
    if !for_definition && !routine.config.is_empty() {
        return None;
    }
    let pure = Arc::new(PureRoutine { config: routine.config.clone(), ..PureRoutine::default() });
    let nesting = PureNesting::enter(binder, routine, Arc::downgrade(&pure), for_definition)?;
    let text = crate::bind::routine::body::text_to_bind(binder, routine).ok()?;
    let program = compile(&parse_block(&text).ok()?, Signature::of(routine)).ok()?;
    let is_pure = |op: &Op| match op {
        Op::Command(Command::Run(Query::Static(_), Destination::Row(_, false))) => for_definition,
        Op::Command(_) => false,
        // A VOLATILE routine that raises errors must be called even if its result is unused.
        Op::Raise(raise) => raise.level.is_none() && (routine.volatility != 'v' || raise.state == Some(*b"2F005")),
        _ => true,
    };
    if !program.instructions.iter().all(|instruction| is_pure(&instruction.op)) {
        return None;
    }
    let settings = if for_definition { Some(body_settings(binder, routine)?) } else { None };
    let eval = configured(binder.context.settings, &routine.config)?;
    let context = EvalContext { settings: &eval, host: binder.context.host };
    let body = BodyBinder {
        nesting,
        ..BodyBinder::new(binder.catalog, settings.as_ref().unwrap_or(binder.settings), &context, &program)
    };
    let shapes = body.declared_shapes().ok()?;
    let mut selects = Vec::new();
    let assignments = bind_assignments(&body, &shapes, &mut selects)?;
    pure.selects.set(selects).ok()?;
    pure.body.set(PureBody { program, shapes, assignments, strict: routine.strict }).ok()?;
    Some(pure)
}

/// Binds all assignments. Each temporary variable is assigned just before it is read, so one pass finds its shape.
/// A record variable's shape depends on the path taken, which makes the routine impure.
fn bind_assignments(
    body: &BodyBinder<'_>,
    declared: &[Arc<Shape>],
    selects: &mut Vec<(usize, SelectInto)>,
) -> Option<Vec<BoundAssignment>> {
    let is_record = |variable: usize| declared[variable].is_unknown_record() && body.is_user_variable(variable);
    let (mut shapes, mut assignments) = (Shapes::new(declared), Vec::new());
    for instruction in &body.program.instructions {
        let (variable, shape) = match &instruction.op {
            Op::Assign(number) => {
                let bound = body.assignment(*number, &shapes).ok()?;
                let reads_record = bound.dependencies.iter().any(|(variable, _)| is_record(*variable));
                if reads_record || bound.depends_on_session || bound.value.any(is_impure) {
                    return None;
                }
                let assigned = (bound.target.variable, bound.shape.clone());
                assignments.push(bound);
                assigned
            }
            Op::Command(Command::Run(Query::Static(number), Destination::Row(row, _))) => {
                let sql = &body.program.statements[*number];
                let bound = body.statement(&sql.text, sql.scope, &shapes).ok()?;
                if bound.dependencies.iter().any(|(variable, _)| is_record(*variable)) {
                    return None;
                }
                let params = bound.types.iter().map(|ty| Parameter::Declared(Type::plain(*ty))).collect();
                let mut query = PureQuery::bind(body.binder(params), &bound.text)?;
                query.query.limit.get_or_insert(Expr::Const(Datum::Int8(1), TypeId::INT8.into()));
                let shape = Shape::of_columns(&query.query.columns);
                selects.push((*number, SelectInto { query, inputs: bound.inputs, shape: shape.clone() }));
                (*row, Some(shape))
            }
            Op::StartLoop(Iteration { items: Items::Array(array, slice), item, .. }) => {
                (*item, Some(shapes.get(*array).item(*slice)?))
            }
            _ => continue,
        };
        if let Some(shape) = shape {
            if shape.is_unknown_record() && variable != body.program.result {
                return None;
            }
            shapes.set(variable, &shape);
        }
    }
    Some(assignments)
}

impl BodyBinder<'_> {
    /// For a definition, replaces an expression that has pure subqueries with a call. Its arguments are all `inputs`.
    pub(super) fn with_pure_subqueries(&self, expr: Expr, inputs: usize) -> Result<Expr, SqlError> {
        if !self.nesting.is_for_definition() || !expr.any(Expr::is_subquery) {
            return Ok(expr);
        }
        let is_scalar = !expr.any(|part| !part.is_subquery() && super::needs_statement(part));
        let (ty, args) = (expr.ty(), (0..inputs).map(|at| Expr::Param(at, TypeId::UNKNOWN.into())));
        let columns = vec![OutputColumn { name: "value".into(), ty, source: None }];
        let query =
            PureQuery::new(tree::Query::of(tree::Body::Values(vec![vec![expr]]), columns)).filter(|_| is_scalar);
        query.map(|query| query.into_call(None, args, ty)).ok_or_else(|| SqlError::internal("expression is not pure"))
    }
}

pub(crate) fn is_impure(expr: &Expr) -> bool {
    let Expr::Call { function, .. } = expr else { return false };
    function.volatility == Volatility::Volatile
        || matches!(function.body, Body::Host) && !pure_call::is_pure_call(function)
}
