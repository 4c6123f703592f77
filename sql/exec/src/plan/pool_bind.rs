//! Parsing and binding on the worker pool, for long statements and for statements that read files.
//!
//! The plan cache stores none of these statements.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::{BindSettings, Binder};
use cairn_sql_files::{NoFiles, ServerFiles};
use cairn_sql_parser::files::Files;
use cairn_sql_parser::{Parameter, ParsedStatement, parse};
use cairn_sql_short::PlanOptions;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::large::is_offloaded;
use cairn_sql_types::{SqlError, TypeId};

use crate::auth::parameters;
use crate::auth::table_owner::{self, InputScope};
use crate::backend::Backend;
use crate::execute::offload;
use crate::layers::BoxFuture;
use crate::plan::prepare;
use crate::plan::prepared::{Prepared, must_run_on_core};
use crate::transaction::in_doubt;

/// Binds a statement of a simple query, on the worker pool if it reads files.
pub async fn bind_simple_async(backend: &mut Backend, statement: &ParsedStatement) -> Result<Rc<Prepared>, SqlError> {
    match prepare::bind_simple(backend, statement) {
        Err(error) if is_offloaded(&error) => bind_on_pool(backend, statement, Vec::new(), true).await,
        bound => bound,
    }
}

/// Prepares a single statement, on the worker pool if it reads files.
pub async fn prepare_async(backend: &mut Backend, text: &str, types: &[TypeId]) -> Result<Rc<Prepared>, SqlError> {
    match prepare::prepare_one(backend, text, types) {
        Err(error) if is_offloaded(&error) => prepare_on_pool(backend, text, types).await,
        prepared => prepared,
    }
}

/// Parses and binds a single statement on the worker pool.
pub async fn prepare_on_pool(backend: &Backend, text: &str, types: &[TypeId]) -> Result<Rc<Prepared>, SqlError> {
    prepare_on_pool_future(backend, text, types).await
}

#[inline(never)]
fn prepare_on_pool_future<'a>(
    backend: &'a Backend,
    text: &'a str,
    types: &'a [TypeId],
) -> BoxFuture<'a, Result<Rc<Prepared>, SqlError>> {
    Box::pin(async move {
        let statements = parse_on_pool(backend, text).await?;
        let statement = statements.first().ok_or_else(|| SqlError::internal("text contains no statement"))?;
        bind_on_pool(backend, statement, prepare::parameters(types), false).await
    })
}

/// Parses a text on the worker pool.
pub async fn parse_on_pool(backend: &Backend, text: &str) -> Result<Vec<ParsedStatement>, SqlError> {
    // Yield first, because reading the message and copying a very long text each take time.
    tokio::task::yield_now().await;
    let text: Arc<str> = text.into();
    offload::run_on_pool(backend, backend.statement_deadline(), move |_| parse(&text)).await?
}

/// Binds and plans on the worker pool. `closed` means that the statement has no parameters.
pub async fn bind_on_pool(
    backend: &Backend,
    statement: &ParsedStatement,
    params: Vec<Parameter>,
    closed: bool,
) -> Result<Rc<Prepared>, SqlError> {
    in_doubt::wait_for_in_doubt_ddl(backend, backend.statement_deadline()).await?;
    let catalog = backend.catalog();
    let files: Arc<dyn Files> = match parameters::check_file_access(backend) {
        Ok(()) => Arc::new(ServerFiles),
        Err(error) => Arc::new(NoFiles(error)),
    };
    // The version is that of the session outside the role switch.
    let version = prepare::binding_version(backend, &catalog);
    let _owner = InputScope::for_binding(backend, &catalog, statement)?;
    let settings = BindSettings { files: Some(files), ..backend.bind_settings() };
    let (parsed, caller) = (statement.clone(), table_owner::caller(backend));
    let work = move |context: &EvalContext<'_>| {
        let binder = Binder::new(&catalog, &settings, context, params).on_behalf_of(caller);
        let mut binder = if closed { binder.closed() } else { binder };
        let bound = binder.bind(&parsed)?;
        let options = PlanOptions { force: must_run_on_core(&bound), ..PlanOptions::default() };
        let plan = cairn_sql_short::plan(&bound.statement, &catalog, options);
        Ok::<_, SqlError>((bound, plan))
    };
    let deadline: Option<Instant> = backend.statement_deadline();
    let (bound, plan) = offload::run_on_pool(backend, deadline, work)
        .await?
        .map_err(|error| prepare::bind_error(&backend.state, error))?;
    Ok(Rc::new(Prepared::planned(statement.text().into(), bound, plan, version).bound_under(&backend.settings)))
}
