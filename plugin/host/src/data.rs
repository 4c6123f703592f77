//! A handler's statements and key accesses. A key access is a generated statement, so indexes, constraints, triggers,
//! privileges and routing apply to it.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use cairn_plugin::messages::{Reply, Request, Scan};
use cairn_plugin::{TableValues, Value};
use cairn_sql_binder::tree::Statement;
use cairn_sql_binder::utility::Utility;
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::Client;
use cairn_sql_exec::execute::typed_rows::RowCollector;
use cairn_sql_exec::pipeline::{self, batch};
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::plan::revalidate::is_plan_current;
use cairn_sql_plpgsql::spi;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{Datum, SqlError, Type, TypeId};

use crate::error::{Result, error};
use crate::subtransactions::Control;
use crate::values::{check_count, to_datum, to_datums, to_values};

/// The limits of one result, which is copied without yielding the core.
const ROWS_MAX: usize = 10_000;
const RESULT_BYTES_MAX: usize = 16 << 20;
const SQL_BYTES_MAX: usize = 64 << 10;
const CACHED_STATEMENTS_MAX: usize = 32;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    Get,
    Put,
    Delete,
    /// Its last value is the limit.
    Scan,
}

/// The recent key statements of a session.
#[derive(Default)]
pub(crate) struct KeyStatements {
    statements: RefCell<Vec<(Operation, String, Rc<Prepared>)>>,
    reads: RefCell<Reads>,
}

/// The state of [`KeyStatements::try_get`].
#[derive(Default)]
struct Reads {
    /// The statements that the current series of reads has validated and locked.
    checked: Vec<Rc<Prepared>>,
    params: Vec<Datum>,
    collector: RowCollector,
}

/// Serves a request in the backend's transaction block.
pub(crate) async fn serve(
    backend: &mut Backend,
    cache: &KeyStatements,
    request: Request,
    may_write: bool,
) -> Result<Reply> {
    if let Some(control) = Control::of(&request) {
        return Box::pin(control.execute(backend)).await.map(|()| Reply::from(0_i64));
    }
    let returns_rows = matches!(request, Request::Query(_) | Request::Get(_) | Request::Scan(_));
    let (prepared, params) = match request {
        Request::Query(statement) | Request::Execute(statement) => {
            if statement.sql.len() > SQL_BYTES_MAX {
                return Err(error(b"54000", format!("a plugin's statement may have {} KiB", SQL_BYTES_MAX >> 10)));
            }
            let text = cairn_sql_types::io::utf8(statement.sql.as_bytes())?;
            (Box::pin(spi::prepare(backend, text)).await?, statement.params)
        }
        Request::Get(key) => (cache.prepare(backend, Operation::Get, &key).await?, key.values),
        Request::Put(row) => (cache.prepare(backend, Operation::Put, &row).await?, row.values),
        Request::Delete(key) => (cache.prepare(backend, Operation::Delete, &key).await?, key.values),
        Request::Scan(Scan { table, after, limit }) => {
            let bounds = TableValues { table, values: after.into_iter().chain([limit.into()]).collect() };
            (cache.prepare(backend, Operation::Scan, &bounds).await?, bounds.values)
        }
        _ => return Err(SqlError::unsupported("committing in a plugin's function, procedure or trigger")),
    };
    check_allowed(&prepared, may_write)?;
    let params = to_datums(backend, prepared.params(), params)?;
    let declared_types = prepared.columns().unwrap_or(&[]).iter().map(|column| column.ty.id);
    let output =
        Box::pin(spi::execute(backend, &prepared, &params, if returns_rows { ROWS_MAX + 1 } else { 0 })).await?;
    if !returns_rows {
        return Ok((output.count as i64).into());
    }
    let rows = output.rows.iter().map(Vec::as_slice);
    let converted = match &output.types {
        Some(types) => to_rows(backend, types.iter().copied(), rows),
        None => to_rows(backend, declared_types, rows),
    };
    converted.map(Reply::Rows)
}

fn to_rows<'a>(
    backend: &Backend,
    types: impl Iterator<Item = TypeId> + Clone,
    rows: impl ExactSizeIterator<Item = &'a [Datum]>,
) -> Result<Vec<Vec<Value>>> {
    let (mut converted, mut bytes) = (Vec::with_capacity(rows.len()), 0);
    let size = |value: &Value| match value {
        Value::Text(text) => size_of::<Value>() + text.len(),
        Value::Bytes(bytes) => size_of::<Value>() + bytes.len(),
        _ => size_of::<Value>(),
    };
    for row in rows {
        let row = to_values(backend, types.clone(), row)?;
        bytes += row.iter().map(size).sum::<usize>();
        if converted.len() == ROWS_MAX || bytes > RESULT_BYTES_MAX {
            let message = format!("a result for a plugin may have {ROWS_MAX} rows and {} MiB", RESULT_BYTES_MAX >> 20);
            return Err(error(b"54000", message).hint("Read it in parts, with LIMIT or a scan."));
        }
        converted.push(row);
    }
    Ok(converted)
}

/// Only migrations, which an administrator can read, define objects.
fn check_allowed(prepared: &Prepared, may_write: bool) -> Result<()> {
    let writes = match prepared.statement() {
        Some(Statement::Utility(utility)) if matches!(**utility, Utility::Call(_) | Utility::Notify { .. }) => true,
        Some(Statement::Utility(_) | Statement::Ddl(_)) => {
            let error =
                SqlError::unsupported("a statement other than a query, a write, CALL or NOTIFY in a plugin's handler");
            return Err(error.hint("Put it into a migration, or into a procedure that a migration creates."));
        }
        _ => prepared.tables().iter().any(|used| used.write || used.locked),
    };
    if writes && !may_write {
        Err(SqlError::unsupported_message("writing is not allowed in a non-volatile function"))
    } else {
        Ok(())
    }
}

/// Resolves a table's name by the backend's search path.
pub(crate) fn find_table(backend: &Backend, name: &str) -> Result<Arc<Table>> {
    let found = match to_datum(backend, Type::plain(TypeId::REGCLASS), name.into())? {
        Datum::Oid(oid) => backend.catalog().table(Oid(oid)).cloned(),
        _ => None,
    };
    found.ok_or_else(|| error(b"42809", format!("\"{name}\" is not a table")))
}

pub(crate) fn qualified_name(catalog: &Catalog, table: &Table) -> String {
    let schema = catalog.schema_by_oid(table.schema).map_or("", |schema| &schema.name);
    format!("{}.{}", quote_ident(schema), quote_ident(&table.name))
}

impl KeyStatements {
    /// Reads a row with a statement that has run before, unless that needs the general path or a wait.
    /// `continues_series` means that the core has run only the handler since the last such read.
    pub(crate) fn try_get(
        &self,
        backend: &mut Backend,
        key: &TableValues,
        continues_series: bool,
    ) -> Result<Option<Reply>> {
        let Reads { checked, params, collector } = &mut *self.reads.borrow_mut();
        if !continues_series {
            checked.clear();
        }
        let repeated = self.find(Operation::Get, key, |prepared| checked.iter().any(|own| Rc::ptr_eq(own, prepared)));
        let is_repeated = repeated.is_some();
        let found = repeated.or_else(|| self.find(Operation::Get, key, |prepared| is_plan_current(backend, prepared)));
        let Some(prepared) = found else { return Ok(None) };
        params.clear();
        for (ty, value) in prepared.params().iter().zip(&key.values) {
            params.push(to_datum(backend, *ty, value.clone())?);
        }
        collector.rewind(0);
        let is_read = match is_repeated {
            true => batch::read_again(backend, &prepared, params, &mut collector.rows),
            false => pipeline::try_read(backend, &prepared, params, collector)?,
        };
        if !is_read {
            return Ok(None);
        } else if !is_repeated && batch::plain_single_row_plan(&prepared).is_some() {
            checked.push(prepared.clone());
        }
        let types = prepared.columns().unwrap_or(&[]).iter().map(|column| column.ty.id);
        to_rows(backend, types, collector.rows.iter()).map(|rows| Some(Reply::Rows(rows)))
    }

    fn find(
        &self,
        operation: Operation,
        access: &TableValues,
        is_current: impl Fn(&Rc<Prepared>) -> bool,
    ) -> Option<Rc<Prepared>> {
        let (statements, wanted) = (self.statements.borrow(), (operation, &access.table, access.values.len()));
        let found = statements.iter().rfind(|(known, table, prepared)| {
            (*known, table, prepared.params().len()) == wanted && is_current(prepared)
        });
        found.map(|(.., prepared)| prepared.clone())
    }

    async fn prepare(&self, backend: &mut Backend, operation: Operation, access: &TableValues) -> Result<Rc<Prepared>> {
        if let Some(prepared) = self.find(operation, access, |prepared| is_plan_current(backend, prepared)) {
            return Ok(prepared);
        }
        let table = find_table(backend, &access.table)?;
        let text = key_statement(&table, &qualified_name(&backend.catalog(), &table), operation, access.values.len())?;
        let prepared = Box::pin(spi::prepare(backend, &text)).await?;
        let mut cached = self.statements.borrow_mut();
        if cached.len() == CACHED_STATEMENTS_MAX {
            cached.remove(0);
        }
        cached.push((operation, access.table.clone(), prepared.clone()));
        Ok(prepared)
    }
}

fn key_statement(table: &Table, name: &str, operation: Operation, values: usize) -> Result<String> {
    let columns: Vec<String> = table.primary_key().iter().map(|at| quote_ident(&table.columns[*at].name)).collect();
    if columns.is_empty() {
        return Err(error(b"55000", format!("table {name} has no primary key")).hint("Access it with SQL."));
    }
    let params = |count: usize| (1..=count).map(|number| format!("${number}")).collect::<Vec<_>>().join(", ");
    let equals: Vec<String> = columns.iter().zip(1..).map(|(column, number)| format!("{column} = ${number}")).collect();
    let (key, by_key) = (columns.join(", "), equals.join(" AND "));
    Ok(match operation {
        Operation::Get => format!("SELECT * FROM {name} WHERE {by_key}"),
        Operation::Delete => format!("DELETE FROM {name} WHERE {by_key}"),
        Operation::Scan if values == 1 => format!("SELECT * FROM {name} ORDER BY {key} LIMIT $1"),
        Operation::Scan => {
            check_count(columns.len(), values - 1)?;
            format!("SELECT * FROM {name} WHERE ({key}) > ({}) ORDER BY {key} LIMIT ${values}", params(columns.len()))
        }
        Operation::Put => {
            let given: Vec<String> =
                table.live_columns().take(values.max(1)).map(|(_, own)| quote_ident(&own.name)).collect();
            let changed = given.iter().filter(|column| !columns.contains(column));
            let set = changed.map(|column| format!("{column} = excluded.{column}")).collect::<Vec<_>>().join(", ");
            let action = if set.is_empty() { "NOTHING".to_owned() } else { format!("UPDATE SET {set}") };
            format!(
                "INSERT INTO {name} ({}) VALUES ({}) ON CONFLICT ({key}) DO {action}",
                given.join(", "),
                params(given.len())
            )
        }
    })
}
