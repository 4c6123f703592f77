//! Prepared statements and portals of the extended protocol.

use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_binder::tree::{OutputColumn, Statement as BoundStatement};
use cairn_sql_binder::utility::Utility;
use cairn_sql_types::encoding::Encoding;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId, io, large};

use crate::client::{Format, Formats};
use crate::prepared::Prepared;
use crate::rest::Held;
use crate::session::Session;

/// The result columns of a statement, or `None` if it returns no rows.
pub type Columns = Option<Arc<[OutputColumn]>>;

/// A prepared statement of a session.
#[derive(Debug)]
pub(crate) struct Statement {
    pub(crate) prepared: std::cell::RefCell<Rc<Prepared>>,
    /// The result columns at prepare time. They must not change.
    pub(crate) columns: Columns,
    pub(crate) params: Arc<[Type]>,
    /// The time at which it was prepared.
    pub(crate) made: i64,
    /// The text of the PREPARE statement that created it, if any.
    pub(crate) from_sql: Option<Rc<str>>,
}

/// A statement with its parameters, ready to run or running.
#[derive(Debug)]
pub(crate) struct Portal {
    pub(crate) statement: Rc<Statement>,
    /// The parameter values. The first Execute takes them.
    pub(crate) params: Vec<Datum>,
    pub(crate) formats: Formats,
    pub(crate) progress: Progress,
    /// Whether the portal is WITH HOLD.
    pub(crate) hold: bool,
}

impl Portal {
    /// Returns whether the portal outlives its transaction.
    pub(crate) fn holds(&self) -> bool {
        self.hold
    }
}

/// The execution state of a portal.
#[derive(Debug)]
pub(crate) enum Progress {
    /// Not yet executed.
    New,
    /// Suspended, with rows remaining.
    Rows(Held),
    /// Run to completion.
    Done,
}

impl Session {
    /// Handles a Parse message.
    pub fn parse(&mut self, name: &str, text: &str, types: &[TypeId]) -> Result<(), SqlError> {
        let prepared = self.parsed(name, text, types)?;
        self.name_statement(name, prepared)
    }

    /// Handles a Parse message without waiting. If DDL may be changing the statement's tables, returns the error that
    /// tells the caller to use [`Self::parse_long`].
    pub fn parse_at_once(&mut self, name: &str, text: &str, types: &[TypeId]) -> Result<(), SqlError> {
        let prepared = self.parsed(name, text, types)?;
        if self.would_wait(&prepared) { Err(large::elsewhere()) } else { self.name_statement(name, prepared) }
    }

    fn parsed(&mut self, name: &str, text: &str, types: &[TypeId]) -> Result<Rc<Prepared>, SqlError> {
        self.check_new_statement(name)?;
        self.note_time();
        self.prepare_one(&self.meant(text)?, types)
    }

    pub(crate) fn name_statement(&mut self, name: &str, prepared: Rc<Prepared>) -> Result<(), SqlError> {
        let statement = self.statement_of(prepared)?;
        self.statements.insert(name, Rc::new(statement));
        Ok(())
    }

    pub(crate) fn check_new_statement(&self, name: &str) -> Result<(), SqlError> {
        if !name.is_empty() && self.statements.has(name) {
            let message = format!("prepared statement \"{name}\" already exists");
            return Err(SqlError::new(SqlState::DUPLICATE_PREPARED_STATEMENT, message));
        }
        Ok(())
    }

    pub(crate) fn statement_of(&self, prepared: Rc<Prepared>) -> Result<Statement, SqlError> {
        self.check_not_failed(&prepared)?;
        let columns = self.columns_of(&prepared);
        let made = self.settings.decoded().eval.statement_start;
        Ok(Statement { params: prepared.params().into(), columns, prepared: prepared.into(), made, from_sql: None })
    }

    /// Returns a statement's result columns. For EXECUTE and FETCH, these are the columns of the prepared statement or
    /// cursor.
    fn columns_of(&self, prepared: &Prepared) -> Columns {
        let Some(BoundStatement::Utility(utility)) = prepared.statement() else {
            return prepared.columns().map(Arc::from);
        };
        match &**utility {
            Utility::Execute { name, .. } => self.statements.get(name)?.columns.clone(),
            Utility::Fetch { name, is_move: false, .. } => Some(self.cursors.get(name)?.columns.clone()),
            _ => prepared.columns().map(Arc::from),
        }
    }

    pub(crate) fn statement(&self, name: &str) -> Result<Rc<Statement>, SqlError> {
        self.statements.get(name).cloned().ok_or_else(|| {
            let message = match name {
                "" => "unnamed prepared statement does not exist".to_owned(),
                name => format!("prepared statement \"{name}\" does not exist"),
            };
            SqlError::new(SqlState::INVALID_SQL_STATEMENT_NAME, message)
        })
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
        self.note_time();
        let statement = self.check_bind(portal, statement, count, &result_formats)?;
        let types = &statement.params;
        let encoding = self.encoding();
        let format = |index| formats.of(index);
        let params = match plain_params(types, values.clone(), format) {
            Some(params) => params,
            None => self.with_eval(|context| match encoding.is_plain() {
                true => read_params(context, types, values, format),
                false => read_recoded(context, types, values, format, encoding),
            })?,
        };
        self.keep_portal(portal, statement, params, result_formats);
        Ok(())
    }

    /// Validates the parameter count, portal name and result formats of a Bind message, and returns its statement.
    pub(crate) fn check_bind(
        &self,
        portal: &str,
        statement_name: &str,
        count: usize,
        result_formats: &Formats,
    ) -> Result<Rc<Statement>, SqlError> {
        let statement = self.statement(statement_name)?;
        self.check_not_failed(&statement.prepared.borrow())?;
        let wanted = statement.params.len();
        if count != wanted {
            let message = format!(
                "bind message supplies {count} parameters, but prepared statement \"{statement_name}\" requires {wanted}"
            );
            return Err(SqlError::new(SqlState::PROTOCOL_VIOLATION, message));
        }
        if !portal.is_empty() && (self.portals.has(portal) || self.cursors.contains_key(portal)) {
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

    pub(crate) fn keep_portal(&mut self, name: &str, statement: Rc<Statement>, params: Vec<Datum>, formats: Formats) {
        let portal = Portal { statement, params, formats, progress: Progress::New, hold: false };
        self.portals.insert(name, portal);
    }

    /// Handles Describe for a statement. Returns its parameter types and result columns.
    pub fn describe_statement(&mut self, name: &str) -> Result<(Arc<[Type]>, Columns), SqlError> {
        let statement = self.statement(name)?;
        self.check_not_failed(&statement.prepared.borrow())?;
        Ok((statement.params.clone(), statement.columns.clone()))
    }

    /// Handles Describe for a portal or an SQL cursor. Returns its columns and their formats.
    pub fn describe_portal(&mut self, name: &str) -> Result<(Columns, Formats), SqlError> {
        if let Some(cursor) = self.cursors.get(name) {
            return Ok((Some(cursor.columns.clone()), Formats::default()));
        }
        let portal = self.portals.get(name).ok_or_else(|| no_portal(name))?;
        self.check_not_failed(&portal.statement.prepared.borrow())?;
        Ok((portal.statement.columns.clone(), portal.formats.clone()))
    }

    /// Handles Close for a statement. Portals created from it remain open.
    pub fn close_statement(&mut self, name: &str) {
        self.statements.remove(name);
    }

    /// Handles Close for a portal.
    pub fn close_portal(&mut self, name: &str) {
        self.portals.remove(name);
        self.cursors.remove(name);
    }
}

/// Decodes parameters without an evaluation context if all are plain integers in text format, as most keys are.
fn plain_params<'a>(
    types: &[Type],
    values: impl Iterator<Item = Option<&'a [u8]>>,
    format: impl Fn(usize) -> Format,
) -> Option<Vec<Datum>> {
    let mut params = Vec::with_capacity(types.len());
    for (index, (ty, value)) in types.iter().zip(values).enumerate() {
        match (value, format(index)) {
            (Some(digits), Format::Text) if ty.said.domain.is_none() => params.push(io::int::plain(ty.id, digits)?),
            _ => return None,
        }
    }
    Some(params)
}

/// Decodes parameter values of these types.
pub(crate) fn read_params<'a>(
    context: &EvalContext<'_>,
    types: &[Type],
    values: impl Iterator<Item = Option<&'a [u8]>>,
    format: impl Fn(usize) -> Format,
) -> Result<Vec<Datum>, SqlError> {
    let mut params = Vec::with_capacity(types.len());
    for (index, (ty, value)) in types.iter().zip(values).enumerate() {
        let datum = match (value, format(index)) {
            (None, _) => Datum::Null,
            (Some(bytes), Format::Text) => cairn_sql_types::io::input(context, *ty, text_of(bytes)?)?,
            (Some(bytes), Format::Binary) => cairn_sql_types::io::receive(context, ty.id, bytes)?,
        };
        params.push(in_domain(context, *ty, datum)?);
    }
    Ok(params)
}

/// Checks a parameter value against its declared domain, if any.
pub(crate) fn in_domain(context: &EvalContext<'_>, ty: Type, value: Datum) -> Result<Datum, SqlError> {
    match ty.said.domain {
        Some(domain) => context.host.check_domain(domain, value, context),
        None => Ok(value),
    }
}

/// Decodes parameters sent in another client encoding. Text types need conversion in binary format too.
fn read_recoded<'a>(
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
    read_params(context, types, values.iter().map(Option::as_deref), format)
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
