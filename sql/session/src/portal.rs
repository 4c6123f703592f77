//! Prepared statements and portals of the extended protocol.

use std::cell::OnceCell;
use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_binder::tree::{OutputColumn, Statement as BoundStatement};
use cairn_sql_binder::utility::Utility;
use cairn_sql_distributed::participant::setup;
use cairn_sql_exec::auth::table_owner::{self, InputScope};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Format, Formats};
use cairn_sql_exec::execute::sinks::row_bytes;
use cairn_sql_exec::execute::suspended::PendingRows;
use cairn_sql_exec::plan::prepare;
use cairn_sql_exec::plan::prepared::{Columns, Prepared};
use cairn_sql_exec::quota;
use cairn_sql_exec::transaction::handover::{Mobility, move_request};
use cairn_sql_exec::transaction::state::TransactionState;
use cairn_sql_types::encoding::Encoding;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::memory_quota::{MemoryCharge, MemoryQuota};
use cairn_sql_types::user::UserKind;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId, io, large};

use crate::local::objects::{self, StatementImage};
use crate::local::{is_copy, statements};
use crate::session::Session;
use crate::state::{NamedObjects, SessionStateExt};
use crate::{dispatch, replan};

/// The estimated memory of a named statement, portal or cursor, apart from its text and values.
pub(crate) const OBJECT_BYTES: usize = 1 << 10;

/// A prepared statement of a session.
#[derive(Debug)]
pub(crate) struct NamedStatement {
    pub(crate) prepared: std::cell::RefCell<Rc<Prepared>>,
    /// The result columns at prepare time. They must not change.
    pub(crate) columns: Columns,
    pub(crate) params: Arc<[Type]>,
    /// The time at which it was prepared.
    pub(crate) prepared_at: i64,
    /// The text of the PREPARE statement that created it, if any.
    pub(crate) from_sql: Option<Rc<str>>,
    /// The form in which it moves to other cores.
    pub(crate) image: OnceCell<Arc<StatementImage>>,
    /// Identifies it and its copy on another instance.
    pub(crate) id: OnceCell<u64>,
    /// The first result formats that its portals were described with, and the message for them.
    pub(crate) description: OnceCell<(Formats, Box<[u8]>)>,
    pub(crate) _memory: MemoryCharge,
}

/// A statement with its parameters, ready to run or running.
#[derive(Debug)]
pub(crate) struct Portal {
    pub(crate) statement: Rc<NamedStatement>,
    /// The parameter values. The first Execute takes them.
    pub(crate) params: Vec<Datum>,
    pub(crate) formats: Formats,
    pub(crate) progress: PortalState,
    /// Whether the portal is WITH HOLD.
    pub(crate) hold: bool,
    /// The microseconds that its Execute messages have taken.
    pub(crate) micros: u64,
    pub(crate) _memory: MemoryCharge,
}

impl Portal {
    /// Returns whether the portal outlives its transaction.
    pub(crate) fn is_holdable(&self) -> bool {
        self.hold
    }
}

/// The execution state of a portal.
#[derive(Debug)]
pub(crate) enum PortalState {
    /// Not yet executed.
    New,
    /// Suspended, with rows remaining.
    Rows(PendingRows),
    /// Run to completion.
    Done,
}

impl Session {
    /// Handles a Parse message.
    pub fn parse(&mut self, name: &str, text: &str, types: &[TypeId]) -> Result<(), SqlError> {
        let backend = &mut self.backend;
        let prepared = prepare_for_parse(backend, name, text, types)?;
        store_statement(backend, name, prepared)
    }

    /// Handles a Parse message without waiting. If DDL may be changing the statement's tables, returns the error that
    /// tells the caller to use `parse_long`.
    pub fn try_parse(&mut self, name: &str, text: &str, types: &[TypeId]) -> Result<(), SqlError> {
        let backend = &mut self.backend;
        if setup::is_reserved(name) && backend.is_participant() {
            return setup::try_interpret(backend, name, text)?.map_or(Ok(()), |text| self.try_parse("", &text, types));
        }
        let prepared = prepare_for_parse(backend, name, text, types)?;
        admit_parse(backend, name, &prepared)?;
        if replan::would_wait_for_ddl(backend, &prepared) {
            Err(large::offloaded())
        } else {
            store_statement(backend, name, prepared)
        }
    }

    /// Handles a Bind message. `values` yields `count` values.
    pub fn bind<'a>(
        &mut self,
        portal: &str,
        statement: &str,
        count: usize,
        values: impl Iterator<Item = Option<&'a [u8]>> + Clone,
        formats: &Formats,
        result_formats: Formats,
    ) -> Result<(), SqlError> {
        let backend = &mut self.backend;
        backend.record_statement_time();
        let statement =
            check_bind(backend.session_state.get(), &backend.state, portal, statement, count, &result_formats)?;
        admit_bind(backend, portal, &statement)?;
        let mut params = std::mem::take(&mut backend.session_state.get_mut().spare_params);
        let current = plan_for_owner(backend, &statement);
        let owner = current.map(|prepared| InputScope::for_parameters(backend, &prepared)).transpose()?;
        let types = &statement.params;
        let encoding = backend.encoding();
        let format = |index| formats.of(index);
        if read_plain_params(types, values.clone(), format, &mut params).is_none() {
            params = backend.with_eval_context(|context| match encoding.is_plain() {
                true => read_params(context, types, values, format, backend.is_participant()),
                false => read_encoded_params(context, types, values, format, encoding),
            })?;
        }
        drop(owner);
        store_portal(backend, portal, statement, params, result_formats)
    }

    /// Handles Describe for a statement. Returns its parameter types and result columns.
    pub fn describe_statement(&mut self, name: &str) -> Result<(Arc<[Type]>, Columns), SqlError> {
        let backend = &mut self.backend;
        let objects = backend.session_state.get();
        let statement = with_current_columns(objects, find_statement(objects, name)?);
        dispatch::check_not_failed(&backend.state, &statement.prepared.borrow())?;
        Ok((statement.params.clone(), statement.columns.clone()))
    }

    /// Handles Describe for a portal or an SQL cursor. Returns its columns and their formats.
    pub fn describe_portal(&mut self, name: &str) -> Result<(Columns, Formats), SqlError> {
        let backend = &mut self.backend;
        if let Some(cursor) = backend.session_state.get().cursors.get(name) {
            return Ok((Some(cursor.columns.clone()), Formats::default()));
        }
        let portal = backend.session_state.get().portals.get(name).ok_or_else(|| no_portal(name))?;
        dispatch::check_not_failed(&backend.state, &portal.statement.prepared.borrow())?;
        Ok((portal.statement.columns.clone(), portal.formats.clone()))
    }

    /// Handles Close for a statement. Portals created from it remain open.
    pub fn close_statement(&mut self, name: &str) {
        let backend = &mut self.backend;
        backend.session_state.get_mut().statements.remove(name);
    }

    /// Handles Close for a portal.
    pub fn close_portal(&mut self, name: &str) {
        let backend = &mut self.backend;
        backend.session_state.get_mut().portals.remove(name);
        backend.session_state.get_mut().cursors.remove(name);
    }
}

/// Handles Describe for the unnamed portal, directly after its Bind. `encode` appends the response, which must depend
/// only on its arguments, because the statement keeps it for its next portals.
#[doc(hidden)]
#[inline]
pub fn describe_new_portal(
    session: &Session,
    out: &mut Vec<u8>,
    encode: impl FnOnce(&mut Vec<u8>, Option<&[OutputColumn]>, &Formats),
) {
    let portal = session.backend.session_state.get().portals.get("").expect("a Bind has just created the portal");
    let NamedStatement { columns, description, .. } = &*portal.statement;
    match description.get() {
        Some((formats, message)) if *formats == portal.formats => out.extend_from_slice(message),
        _ => {
            let start = out.len();
            encode(out, columns.as_deref(), &portal.formats);
            description.get_or_init(|| (portal.formats.clone(), out[start..].into()));
        }
    }
}

/// Returns the current plan of a statement whose parameters must be read as the owner of its target.
#[inline]
pub(crate) fn plan_for_owner(backend: &mut Backend, statement: &NamedStatement) -> Option<Rc<Prepared>> {
    table_owner::applies(backend).then(|| replan::revalidate_statement(backend, statement))
}

fn prepare_for_parse(
    backend: &mut Backend,
    name: &str,
    text: &str,
    types: &[TypeId],
) -> Result<Rc<Prepared>, SqlError> {
    backend.begin_message()?;
    check_new_statement(backend.session_state.get(), name)?;
    backend.record_statement_time();
    prepare::prepare_one(backend, &prepare::normalize_escapes(backend, text)?, types)
}

pub(crate) fn store_statement(backend: &mut Backend, name: &str, prepared: Rc<Prepared>) -> Result<(), SqlError> {
    let statement = new_named_statement(backend, name, prepared)?;
    backend.session_state.get_mut().statements.insert(name, Rc::new(statement));
    Ok(())
}

pub(crate) fn check_new_statement(named: &NamedObjects, name: &str) -> Result<(), SqlError> {
    if !name.is_empty() && named.statements.has(name) {
        let message = format!("prepared statement \"{name}\" already exists");
        return Err(SqlError::new(SqlState::DUPLICATE_PREPARED_STATEMENT, message));
    }
    Ok(())
}

/// Charges the memory of a statement or portal. The unnamed ones cannot accumulate, so they are free.
#[inline]
fn charge_named(
    quota: impl FnOnce() -> MemoryQuota,
    name: &str,
    bytes: impl FnOnce() -> usize,
) -> Result<MemoryCharge, SqlError> {
    let mut charge = MemoryCharge::default();
    if !name.is_empty() {
        charge.add(&quota(), OBJECT_BYTES + bytes())?;
    }
    Ok(charge)
}

/// Charges the memory of a prepared statement. Its copies on other cores are free, because they can outlive it.
#[inline]
pub(crate) fn charge_statement(backend: &Backend, name: &str, prepared: &Prepared) -> Result<MemoryCharge, SqlError> {
    match backend.mobility == Mobility::OnCoordinator || backend.repeats_failures() {
        true => Ok(MemoryCharge::default()),
        false => charge_named(|| backend.memory_quota(), name, || prepared.memory_bytes()),
    }
}

/// Fails with a move request if the session is on a coordinator or reader core that may not answer this Parse.
#[inline]
pub(crate) fn admit_parse(backend: &mut Backend, name: &str, prepared: &Prepared) -> Result<(), SqlError> {
    let is_admitted = match backend.mobility {
        Mobility::OnCoordinator => copy_may_store(backend, name) && statements::may_parse(backend, prepared),
        _ if !backend.repeats_failures() => true,
        _ => copy_may_store(backend, name) && cairn_sql_exec::worker::admit::admits_parse(backend, prepared),
    };
    if is_admitted { Ok(()) } else { Err(move_request()) }
}

/// Like [`admit_parse`], for a Bind.
#[inline]
pub(crate) fn admit_bind(backend: &Backend, portal: &str, statement: &NamedStatement) -> Result<(), SqlError> {
    let is_admitted = !is_copy(backend) || copy_may_bind(backend, portal, statement);
    if is_admitted { Ok(()) } else { Err(move_request()) }
}

/// Returns whether a session's copy may create an object. The catalog shard enforces the limits.
pub(crate) fn copy_may_store(backend: &Backend, name: &str) -> bool {
    name.is_empty() || objects::has_room(backend.session_state.get()) && !quota::has_memory_limit(backend)
}

/// Returns whether a session's copy may create a portal. The checks of a domain can call any function.
fn copy_may_bind(backend: &Backend, portal: &str, statement: &NamedStatement) -> bool {
    let has_no_checks = |ty: &Type| {
        let element = ty.id.element().unwrap_or(ty.id);
        ty.said.domain.is_none() && element.user_kind().is_none_or(|kind| kind == UserKind::Enum)
    };
    copy_may_store(backend, portal) && statement.params.iter().all(has_no_checks)
}

pub(crate) fn new_named_statement(
    backend: &Backend,
    name: &str,
    prepared: Rc<Prepared>,
) -> Result<NamedStatement, SqlError> {
    dispatch::check_not_failed(&backend.state, &prepared)?;
    let columns = result_columns(backend.session_state.get(), &prepared);
    let prepared_at = backend.settings.decoded().eval.statement_start;
    Ok(NamedStatement {
        _memory: charge_statement(backend, name, &prepared)?,
        image: OnceCell::new(),
        id: OnceCell::new(),
        description: OnceCell::new(),
        params: prepared.params().into(),
        columns,
        prepared: prepared.into(),
        prepared_at,
        from_sql: None,
    })
}

/// Returns a statement's result columns. For EXECUTE and FETCH, these are the columns of the prepared statement or
/// cursor.
fn result_columns(named: &NamedObjects, prepared: &Prepared) -> Columns {
    let Some(BoundStatement::Utility(utility)) = prepared.statement() else {
        return prepared.columns().map(Arc::from);
    };
    match &**utility {
        Utility::Execute { name, .. } => named.statements.get(name)?.columns.clone(),
        Utility::Fetch { name, is_move: false, .. } => Some(named.cursors.get(name)?.columns.clone()),
        _ => prepared.columns().map(Arc::from),
    }
}

/// Describes an EXECUTE or a FETCH again, because its prepared statement or cursor may have been replaced since Parse.
#[inline]
fn with_current_columns(objects: &NamedObjects, statement: Rc<NamedStatement>) -> Rc<NamedStatement> {
    let names_object =
        matches!(statement.prepared.borrow().utility(), Some(Utility::Execute { .. } | Utility::Fetch { .. }));
    if !names_object {
        return statement;
    }
    let prepared = statement.prepared.borrow().clone();
    Rc::new(NamedStatement {
        columns: result_columns(objects, &prepared),
        prepared: prepared.into(),
        params: statement.params.clone(),
        prepared_at: statement.prepared_at,
        from_sql: None,
        image: OnceCell::new(),
        id: OnceCell::new(),
        description: OnceCell::new(),
        _memory: MemoryCharge::default(),
    })
}

pub(crate) fn find_statement(objects: &NamedObjects, name: &str) -> Result<Rc<NamedStatement>, SqlError> {
    objects.statements.get(name).cloned().ok_or_else(|| {
        let message = match name {
            "" => "unnamed prepared statement does not exist".to_owned(),
            name => format!("prepared statement \"{name}\" does not exist"),
        };
        SqlError::new(SqlState::INVALID_SQL_STATEMENT_NAME, message)
    })
}

/// Validates the parameter count, portal name and result formats of a Bind message, and returns its statement.
pub(crate) fn check_bind(
    objects: &NamedObjects,
    transaction: &TransactionState,
    portal: &str,
    statement_name: &str,
    count: usize,
    result_formats: &Formats,
) -> Result<Rc<NamedStatement>, SqlError> {
    let statement = with_current_columns(objects, find_statement(objects, statement_name)?);
    dispatch::check_not_failed(transaction, &statement.prepared.borrow())?;
    let wanted = statement.params.len();
    if count != wanted {
        let message = format!(
            "bind message supplies {count} parameters, but prepared statement \"{statement_name}\" requires {wanted}"
        );
        return Err(SqlError::new(SqlState::PROTOCOL_VIOLATION, message));
    }
    if !portal.is_empty() && (objects.portals.has(portal) || objects.cursors.contains_key(portal)) {
        let message = format!("cursor \"{portal}\" already exists");
        return Err(SqlError::new(SqlState::DUPLICATE_CURSOR, message));
    }
    let returned = statement.columns.as_ref().map_or(0, |columns| columns.len());
    if let Some(given) = result_formats.count()
        && given != returned
    {
        let message = format!("bind message has {given} result formats but query has {returned} columns");
        return Err(SqlError::new(SqlState::PROTOCOL_VIOLATION, message));
    }
    Ok(statement)
}

#[inline]
pub(crate) fn store_portal(
    backend: &mut Backend,
    name: &str,
    statement: Rc<NamedStatement>,
    params: Vec<Datum>,
    formats: Formats,
) -> Result<(), SqlError> {
    let memory = charge_named(|| backend.memory_quota(), name, || row_bytes(&params))?;
    let portal =
        Portal { statement, params, formats, progress: PortalState::New, hold: false, micros: 0, _memory: memory };
    backend.session_state.get_mut().portals.insert(name, portal);
    Ok(())
}

/// Decodes parameters without an evaluation context if all are integers, as most keys are.
#[inline]
fn read_plain_params<'a>(
    types: &[Type],
    values: impl Iterator<Item = Option<&'a [u8]>>,
    format: impl Fn(usize) -> Format,
    params: &mut Vec<Datum>,
) -> Option<()> {
    for (index, (ty, value)) in types.iter().zip(values).enumerate() {
        let bytes = value.filter(|_| ty.said.domain.is_none())?;
        params.push(match (format(index), ty.id) {
            (Format::Text, id) => io::int::plain(id, bytes)?,
            (Format::Binary, TypeId::INT4) => Datum::Int4(i32::from_be_bytes(bytes.try_into().ok()?)),
            (Format::Binary, TypeId::INT8) => Datum::Int8(i64::from_be_bytes(bytes.try_into().ok()?)),
            (Format::Binary, _) => return None,
        });
    }
    Some(())
}

/// Decodes parameter values of these types.
pub(crate) fn read_params<'a>(
    context: &EvalContext<'_>,
    types: &[Type],
    values: impl Iterator<Item = Option<&'a [u8]>>,
    format: impl Fn(usize) -> Format,
    is_participant: bool,
) -> Result<Vec<Datum>, SqlError> {
    let mut params = Vec::with_capacity(types.len());
    for (index, (ty, value)) in types.iter().zip(values).enumerate() {
        let datum = match (value, format(index)) {
            (None, _) => Datum::Null,
            (Some(bytes), Format::Text) => cairn_sql_types::io::input(context, *ty, text_of(bytes)?)?,
            (Some(bytes), Format::Binary) if is_participant => io::receive_from_peer(context, ty.id, bytes)?,
            (Some(bytes), Format::Binary) => cairn_sql_types::io::receive(context, ty.id, bytes)?,
        };
        params.push(check_param_domain(context, *ty, datum)?);
    }
    Ok(params)
}

/// Checks a parameter value against its declared domain, if any.
pub(crate) fn check_param_domain(context: &EvalContext<'_>, ty: Type, value: Datum) -> Result<Datum, SqlError> {
    match ty.said.domain {
        Some(domain) => context.host.check_domain(domain, value, context),
        None => Ok(value),
    }
}

/// Decodes parameters sent in another client encoding. Text types need conversion in binary format too.
fn read_encoded_params<'a>(
    context: &EvalContext<'_>,
    types: &[Type],
    values: impl Iterator<Item = Option<&'a [u8]>>,
    format: impl Fn(usize) -> Format,
    encoding: Encoding,
) -> Result<Vec<Datum>, SqlError> {
    let is_text = |ty| matches!(ty, TypeId::TEXT | TypeId::VARCHAR | TypeId::BPCHAR | TypeId::NAME | TypeId::JSON);
    let recode = |(index, (ty, value)): (usize, (&Type, Option<&'a [u8]>))| match value {
        Some(bytes) if format(index) == Format::Text || is_text(ty.id) => {
            encoding.decode(bytes).map(|text| Some(text.into_owned().into_bytes()))
        }
        value => Ok(value.map(<[u8]>::to_vec)),
    };
    let values = types.iter().zip(values).enumerate().map(recode).collect::<Result<Vec<_>, SqlError>>()?;
    read_params(context, types, values.iter().map(Option::as_deref), format, false)
}

pub(crate) fn no_portal(name: &str) -> SqlError {
    let message = match name {
        "" => "portal \"\" does not exist".to_owned(),
        name => format!("portal \"{name}\" does not exist"),
    };
    SqlError::new(SqlState::INVALID_CURSOR_NAME, message)
}

/// Validates a text parameter as UTF-8 without zero bytes.
fn text_of(bytes: &[u8]) -> Result<&str, SqlError> {
    cairn_sql_types::io::utf8(bytes)
}
