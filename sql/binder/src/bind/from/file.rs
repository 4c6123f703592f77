//! `read_csv(...)` and `read_parquet(...)` in FROM. The files determine the columns, so they are inspected during
//! binding.

use std::sync::Arc;

use cairn_sql_catalog::role::READ_SERVER_FILES;
use cairn_sql_types::large::offloaded;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};

use super::{make_scope_item, with_siblings};
use crate::bind::access::check_file_access;
use crate::bind::expr::bind_value;
use crate::bind::scope::{ScopeColumn, ScopeItem};
use crate::bind::types::resolve_type;
use crate::bind::{Binder, Clause, error_at};
use crate::tree::{Expr, FromItem};
use cairn_sql_parser::ast::{self, Argument, Call, ExprKind, FunctionRef, TableRef};
use cairn_sql_parser::files::{FileCall, FileFormat, FileOption};
use cairn_sql_parser::lexer::token::Pos;

/// Returns the file format if the call is to a function that reads files.
pub(crate) fn file_function_format(call: &Call) -> Option<FileFormat> {
    match call.name.parts.as_slice() {
        [name] => FileFormat::of_function(&name.text),
        _ => None,
    }
}

/// Binds a function in FROM that reads files. Returns `None` for any other function.
pub(super) fn bind_file_item(
    binder: &mut Binder<'_>,
    functions: &[FunctionRef],
    ordinality: bool,
    table: &TableRef,
    visible: &[ScopeItem],
) -> Result<Option<(FromItem, ScopeItem)>, SqlError> {
    let format = |function: &FunctionRef| match &function.call.kind {
        ExprKind::Call(call) => file_function_format(call),
        _ => None,
    };
    let Some(format) = functions.iter().find_map(format) else { return Ok(None) };
    let [FunctionRef { call: syntax, columns }] = functions else {
        return Err(SqlError::unsupported(format!("{} in ROWS FROM with other functions", format.function())));
    };
    let ExprKind::Call(call) = &syntax.kind else { return Ok(None) };
    let pos = syntax.pos;
    check_file_access(binder, READ_SERVER_FILES, "COPY from a file")?;
    if ordinality {
        return Err(SqlError::unsupported(format!("{} WITH ORDINALITY", format.function())).at(pos + 1));
    }
    if binder.view_edits.is_some() || !binder.views.is_empty() {
        let error = SqlError::unsupported(format!("{} in a view", format.function())).at(pos + 1);
        return Err(error.hint("Use CREATE TABLE ... AS to store the file's current rows."));
    }
    let mut request = with_siblings(binder, visible, true, |binder| {
        binder.in_clause(Clause::FromFunction, |binder| bind_file_call(binder, format, call, pos))
    })?;
    if let Some(definitions) = columns {
        let column = |definition: &ast::ColumnDefinition| {
            Ok((Arc::from(&*definition.name.text), resolve_type(binder, &definition.ty)?))
        };
        request.columns = Some(definitions.iter().map(column).collect::<Result<_, SqlError>>()?);
    }
    // The plan must not be shared or reused, because the file's columns may change.
    binder.flags.session = true;
    let files = binder.settings.files.as_ref().ok_or_else(offloaded)?;
    let file = files.look(&request, binder.context).map_err(|error| error.at(pos + 1))?;
    binder.notices.extend(file.notices().iter().cloned());
    let rel = binder.new_rel();
    let column = |(index, (name, ty)): (usize, &(Arc<str>, cairn_sql_types::Type))| ScopeColumn {
        name: name.clone(),
        expr: Expr::Column(rel, index, *ty),
        source: None,
    };
    let columns = file.columns().iter().enumerate().map(column).collect();
    let scope = make_scope_item(binder, rel, &Arc::from(format.function()), None, columns, table.alias.as_ref())?;
    Ok(Some((FromItem::File { rel, file }, scope)))
}

fn bind_file_call(binder: &mut Binder<'_>, format: FileFormat, call: &Call, pos: Pos) -> Result<FileCall, SqlError> {
    let function = format.function();
    let mut request = FileCall { format, names: Vec::new(), options: Vec::new(), columns: None };
    for (number, arg) in call.args.iter().enumerate() {
        match &arg.name {
            None if number == 0 => {
                request.names = file_names(&bind_file_argument(binder, function, arg)?).unwrap_or_default()
            }
            None => {
                let message = format!("{function} accepts only one positional argument");
                let hint = format!("Write {function}('file', option => value).");
                return Err(error_at(SqlState::SYNTAX_ERROR, message, arg.value.pos).hint(hint));
            }
            Some(name) => {
                let name: Arc<str> = Arc::from(&*name.text);
                if request.options.iter().any(|other| other.name == name) {
                    let message = format!("option \"{name}\" specified more than once");
                    return Err(error_at(SqlState::SYNTAX_ERROR, message, arg.value.pos));
                }
                request.options.push(FileOption { name, value: bind_file_argument(binder, function, arg)? });
            }
        }
    }
    if request.names.is_empty() {
        let message = format!("{function} requires a file name or an array of file names");
        return Err(error_at(SqlState::INVALID_PARAMETER_VALUE, message, pos));
    }
    Ok(request)
}

/// Binds an argument, which must be a constant.
fn bind_file_argument(binder: &mut Binder<'_>, function: &str, arg: &Argument) -> Result<Datum, SqlError> {
    let value = bind_value(binder, &arg.value)?;
    match value {
        Expr::Const(value, _) => Ok(value),
        _ => {
            let message = format!("arguments of {function} must be constants");
            let detail = "The columns are read from the file before the statement runs.";
            Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, arg.value.pos)
                .detail(detail)
                .hint("Write the arguments as literals."))
        }
    }
}

/// Returns the file names in a `text` or `text[]` value.
fn file_names(value: &Datum) -> Option<Vec<Arc<str>>> {
    let text = |value: &Datum| match value {
        Datum::Text(text) if !text.is_empty() => Some(text.clone()),
        _ => None,
    };
    match value {
        Datum::Array(array) if array.element == TypeId::TEXT => array.elements.iter().map(text).collect(),
        value => text(value).map(|name| vec![name]),
    }
}
