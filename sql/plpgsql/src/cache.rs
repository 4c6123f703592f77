//! The session's compiled bodies, and the calls that are in progress.
//!
//! A compiled body is valid for one value of `Backend::catalog_version`, which covers `search_path` and the current
//! role. If the version changes during a call, the call keeps its variables' types but binds its expressions and
//! statements again.

use std::cell::{Cell, Ref, RefCell, RefMut};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::plpgsql::{BodyBinder, Program, Shape, Signature, compile};
use cairn_sql_catalog::routine::Routine;
use cairn_sql_eval::routine::Assignment;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::layers::{RoutineSlot, Slot};
use cairn_sql_exec::transaction::in_doubt;
use cairn_sql_parser::plpgsql::{Block, VariableConflict, parse_block};
use cairn_sql_types::SqlError;
use rustc_hash::FxHashMap;

use crate::call::CallState;
use crate::statements::CachedStatement;
use crate::trigger_call::CompiledTrigger;

/// The number of functions or triggers above which their cache is emptied. This discards the dropped ones.
pub(crate) const ENTRIES_MAX: usize = 4096;

/// The compiled bodies of one routine. A polymorphic routine has one for each combination of types.
type Instances = Vec<(Arc<Routine>, Rc<Body>)>;

/// The PL/pgSQL state of a session.
#[derive(Default)]
pub(crate) struct Routines {
    functions: RefCell<FxHashMap<u32, Instances>>,
    /// By the OIDs of the table and the trigger.
    pub(crate) triggers: RefCell<FxHashMap<(u32, u32), Rc<CompiledTrigger>>>,
    /// The calls that wait for a SQL statement, outermost first.
    pub(crate) callers: RefCell<Vec<Caller>>,
    /// The statement timestamp at the last reading of the clock.
    pub(crate) message: Cell<i64>,
    /// The start of the time slice.
    pub(crate) yielded: Cell<Option<Instant>>,
    /// The number of instructions until the clock is read again.
    pub(crate) until_check: Cell<u32>,
    /// The number of cursor names that have been generated.
    pub(crate) unnamed_cursors: Cell<u64>,
    /// The addresses of the values that running calls have charged to the role.
    pub(crate) charged_values: RefCell<rustc_hash::FxHashSet<usize>>,
}

/// A call that waits for a SQL statement.
pub(crate) struct Caller {
    pub(crate) body: Rc<Body>,
    pub(crate) instruction: usize,
    /// The text of EXECUTE.
    pub(crate) dynamic_text: Option<Arc<str>>,
}

/// A compiled body.
pub(crate) struct Body {
    pub(crate) program: Program,
    /// The declared shape of each variable.
    pub(crate) shapes: Vec<Arc<Shape>>,
    /// Whether the routine is STABLE or IMMUTABLE.
    pub(crate) read_only: bool,
    /// The catalog version of `shapes`.
    version: u64,
    bound: RefCell<BoundParts>,
}

/// The parts of a body that have been bound, by their positions in the [`Program`].
pub(crate) struct BoundParts {
    version: u64,
    pub(crate) assignments: Vec<Option<Arc<Assignment>>>,
    /// The query of each assignment that has one.
    pub(crate) queries: Vec<Option<Rc<CachedStatement>>>,
    pub(crate) statements: Vec<Option<Rc<CachedStatement>>>,
}

/// Creates the empty cache of a new backend.
pub fn new_cache() -> Slot<RoutineSlot> {
    Slot::new((Rc::<Routines>::default(), CallState::default()))
}

/// Returns the PL/pgSQL state of a backend.
pub(crate) fn routines(cache: &Slot<RoutineSlot>) -> &Rc<Routines> {
    &cache.downcast::<(Rc<Routines>, CallState)>().0
}

/// Typed access to the slot of a backend.
pub(crate) trait RoutineCacheExt {
    fn calls(&mut self) -> &mut CallState;
}

impl RoutineCacheExt for Slot<RoutineSlot> {
    fn calls(&mut self) -> &mut CallState {
        &mut self.downcast_mut::<(Rc<Routines>, CallState)>().1
    }
}

/// Returns a routine's compiled body.
pub(crate) async fn body_of(
    backend: &Backend,
    routine: &Arc<Routine>,
    deadline: Option<Instant>,
) -> Result<Rc<Body>, SqlError> {
    let functions = &routines(&backend.routine_cache).functions;
    let is_usable = |(known, body): &&(Arc<Routine>, Rc<Body>)| known == routine && body.is_current(backend);
    let known =
        functions.borrow().get(&routine.oid).and_then(|all| all.iter().find(is_usable)).map(|(_, body)| body.clone());
    if let Some(body) = known {
        return Ok(body);
    }
    let body = Body::of_routine(backend, routine, deadline).await?;
    let mut functions = functions.borrow_mut();
    if functions.len() >= ENTRIES_MAX {
        functions.clear();
    }
    let instances = functions.entry(routine.oid).or_default();
    instances.retain(|(_, other)| other.version == body.version);
    instances.push((routine.clone(), body.clone()));
    Ok(body)
}

/// Runs `bind` with a binder for the catalog that the session sees.
pub(crate) fn with_binder<T>(
    backend: &Backend,
    program: &Program,
    bind: impl FnOnce(&BodyBinder<'_>) -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    let (catalog, settings) = (backend.catalog(), backend.bind_settings());
    backend.with_fold_context(|context| bind(&BodyBinder::new(&catalog, &settings, context, program)))
}

impl Body {
    pub(crate) async fn of_routine(
        backend: &Backend,
        routine: &Routine,
        deadline: Option<Instant>,
    ) -> Result<Rc<Self>, SqlError> {
        let text = cairn_sql_binder::plpgsql::body_text(routine, backend.settings.decoded().plain_escapes)?;
        let block = parse_block(&text).map_err(cairn_sql_parser::position::strip)?;
        Self::new(backend, &block, Signature::of(routine), routine.volatility != 'v', deadline).await
    }

    /// Compiles a block and resolves the types of its variables.
    pub(crate) async fn new(
        backend: &Backend,
        block: &Block,
        signature: Signature,
        read_only: bool,
        deadline: Option<Instant>,
    ) -> Result<Rc<Self>, SqlError> {
        let mut program = compile(block, signature)?;
        if let (None, Ok(setting)) = (block.variable_conflict, backend.settings.get("plpgsql.variable_conflict")) {
            program.variable_conflict = VariableConflict::named(&setting.to_ascii_lowercase()).unwrap_or_default();
        }
        Box::pin(in_doubt::wait_for_in_doubt_ddl(backend, deadline)).await?;
        let shapes = with_binder(backend, &program, |binder| binder.declared_shapes())?;
        let version = backend.catalog_version();
        let bound = RefCell::new(BoundParts::new(&program, version));
        Ok(Rc::new(Self { program, shapes, read_only, version, bound }))
    }

    /// Returns whether a new call can use this body.
    pub(crate) fn is_current(&self, backend: &Backend) -> bool {
        self.version == backend.catalog_version()
    }

    /// Returns the parts that were bound for the catalog that the session sees.
    #[inline]
    pub(crate) fn bound(&self, backend: &Backend) -> RefMut<'_, BoundParts> {
        let (version, mut bound) = (backend.catalog_version(), self.bound.borrow_mut());
        if bound.version != version {
            *bound = BoundParts::new(&self.program, version);
        }
        bound
    }

    /// Like [`Self::bound`], if nothing has run or waited since that was called.
    #[inline]
    pub(crate) fn just_checked(&self, backend: &Backend) -> Ref<'_, BoundParts> {
        let bound = self.bound.borrow();
        debug_assert_eq!(bound.version, backend.catalog_version(), "the catalog has changed since the check");
        bound
    }
}

impl BoundParts {
    #[cold]
    fn new(program: &Program, version: u64) -> Self {
        let (assignments, statements) = (program.assignments.len(), program.statements.len());
        Self {
            version,
            assignments: vec![None; assignments],
            queries: vec![None; assignments],
            statements: vec![None; statements],
        }
    }
}
