//! `read_csv(...)` and `read_parquet(...)` in FROM. The files determine the columns, so they are inspected during
//! binding.

use std::sync::Arc;

use cairn_sql_catalog::role::READ_SERVER_FILES;
use cairn_sql_types::large::elsewhere;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};

use super::scope::{ScopeColumn, ScopeItem};
use super::{Binder, Place, at};
use crate::files::{FileCall, FileFormat, FileOption};
use crate::syntax::ast::{Argument, Call, ExprKind, FunctionRef, TableRef};
use crate::syntax::token::Pos;
use crate::tree::{Expr, FromItem};

/// Returns the file format if the call is to a function that reads files.
pub(super) fn reads_files(call: &Call) -> Option<FileFormat> {
    match call.name.parts.as_slice() {
        [name] => FileFormat::of_function(&name.text),
        _ => None,
    }
}

impl Binder<'_> {
    /// Binds a function in FROM that reads files. Returns `None` for any other function.
    pub(super) fn file_item(
        &mut self,
        functions: &[FunctionRef],
        ordinality: bool,
        table: &TableRef,
        visible: &[ScopeItem],
    ) -> Result<Option<(FromItem, ScopeItem)>, SqlError> {
        let format = |function: &FunctionRef| match &function.call.kind {
            ExprKind::Call(call) => reads_files(call),
            _ => None,
        };
        let Some(format) = functions.iter().find_map(format) else { return Ok(None) };
        let [FunctionRef { call: syntax, columns }] = functions else {
            return Err(SqlError::unsupported(format!("{} beside other functions", format.function())));
        };
        let ExprKind::Call(call) = &syntax.kind else { return Ok(None) };
        let pos = syntax.pos;
        self.check_files(READ_SERVER_FILES, "COPY from a file")?;
        if ordinality {
            return Err(SqlError::unsupported(format!("{} WITH ORDINALITY", format.function())).at(pos + 1));
        }
        if self.rewrites.is_some() || !self.views.is_empty() {
            let error = SqlError::unsupported(format!("{} in a view", format.function())).at(pos + 1);
            return Err(error.hint("CREATE TABLE ... AS keeps the rows as they are now."));
        }
        let mut asked = self.with_siblings(visible, true, |this| {
            this.in_place(Place::FromFunction, |this| this.file_call(format, call, pos))
        })?;
        if let Some(definitions) = columns {
            let column = |definition: &crate::syntax::ast::ColumnDefinition| {
                Ok((Arc::from(&*definition.name.text), self.type_of(&definition.ty)?))
            };
            asked.columns = Some(definitions.iter().map(column).collect::<Result<_, SqlError>>()?);
        }
        // The plan must not be shared or reused, because the file's columns may change.
        self.flags.session = true;
        let files = self.settings.files.as_ref().ok_or_else(elsewhere)?;
        let file = files.look(&asked, self.context).map_err(|error| error.at(pos + 1))?;
        self.notices.extend(file.notices().iter().cloned());
        let rel = self.new_rel();
        let column = |(index, (name, ty)): (usize, &(Arc<str>, cairn_sql_types::Type))| ScopeColumn {
            name: name.clone(),
            expr: Expr::Column(rel, index, *ty),
            source: None,
        };
        let columns = file.columns().iter().enumerate().map(column).collect();
        let scope = self.scope_item(rel, &Arc::from(format.function()), None, columns, table.alias.as_ref())?;
        Ok(Some((FromItem::File { rel, file }, scope)))
    }

    fn file_call(&mut self, format: FileFormat, call: &Call, pos: Pos) -> Result<FileCall, SqlError> {
        let function = format.function();
        let mut asked = FileCall { format, names: Vec::new(), options: Vec::new(), columns: None };
        for (number, arg) in call.args.iter().enumerate() {
            match &arg.name {
                None if number == 0 => asked.names = names_of(&self.file_argument(function, arg)?).unwrap_or_default(),
                None => {
                    let message = format!("{function} takes one name of a file and named options");
                    let hint = format!("Write {function}('file', option => value).");
                    return Err(at(SqlState::SYNTAX_ERROR, message, arg.value.pos).hint(hint));
                }
                Some(name) => {
                    let name: Arc<str> = Arc::from(&*name.text);
                    if asked.options.iter().any(|other| other.name == name) {
                        let message = format!("option \"{name}\" is given more than once");
                        return Err(at(SqlState::SYNTAX_ERROR, message, arg.value.pos));
                    }
                    asked.options.push(FileOption { name, value: self.file_argument(function, arg)? });
                }
            }
        }
        if asked.names.is_empty() {
            let message = format!("{function} needs the name of a file, or an array of names");
            return Err(at(SqlState::INVALID_PARAMETER_VALUE, message, pos));
        }
        Ok(asked)
    }

    /// Binds an argument, which must be a constant.
    fn file_argument(&mut self, function: &str, arg: &Argument) -> Result<Datum, SqlError> {
        let value = self.value(&arg.value)?;
        match value {
            Expr::Const(value, _) => Ok(value),
            _ => {
                let message = format!("arguments of {function} must be constants");
                let hint =
                    "The columns are read from the file before the statement runs. Write the values into its text.";
                Err(at(SqlState::FEATURE_NOT_SUPPORTED, message, arg.value.pos).hint(hint))
            }
        }
    }
}

/// Returns the file names in a `text` or `text[]` value.
fn names_of(value: &Datum) -> Option<Vec<Arc<str>>> {
    let text = |value: &Datum| match value {
        Datum::Text(text) if !text.is_empty() => Some(text.clone()),
        _ => None,
    };
    match value {
        Datum::Array(array) if array.element == TypeId::TEXT => array.elements.iter().map(text).collect(),
        value => text(value).map(|name| vec![name]),
    }
}
