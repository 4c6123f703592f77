//! SQL statements in PL/pgSQL. Variables become parameters, and result rows are assigned to variables.

use std::rc::Rc;

use cairn_sql_binder::procedure::{Declaration, Dynamic, Into, Target, VariableType, Variables};
use cairn_sql_binder::tree::Statement;
use cairn_sql_binder::utility::Utility;
use cairn_sql_binder::{Binder, parse};
use cairn_sql_types::casts::coerce_length;
use cairn_sql_types::large::is_elsewhere;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use super::inside::{Inside, Text};
use super::scope::{Value, Variable};
use crate::client::Formats;
use crate::failure::Failure;
use crate::overtaken::params_of;
use crate::prepare::parameters;
use crate::prepared::Prepared;
use crate::run::{Completed, Wish};
use crate::session::Session;

impl Session {
    /// Runs SQL that may refer to variables, and stores at most `most` rows.
    pub(super) async fn query(&mut self, text: &str, most: usize, inside: &mut Inside) -> Result<(), Failure> {
        if !inside.scope.may_be_in(text) {
            return self.run_text(text, &[], &[], most, inside).await;
        }
        let variables = inside.scope.named();
        let version = self.catalog_version();
        let known =
            inside.texts.get(text).filter(|known| known.version == version && known.variables.are_as(&variables));
        let found = match known {
            Some(found) => found.clone(),
            None => {
                self.until_shaped(self.deadline()).await?;
                let found = Rc::new(self.with_variables_found(text, variables, version)?);
                inside.texts.insert(text.to_owned(), found.clone());
                found
            }
        };
        let types = found.variables.types();
        let types: Vec<TypeId> = found.used.iter().map(|at| types[*at]).collect();
        let values = inside.scope.values(&found.used);
        self.run_text(&found.text, &types, &values, most, inside).await
    }

    /// Resolves which names in a text refer to variables.
    fn with_variables_found(&self, text: &str, variables: Variables, version: u64) -> Result<Text, SqlError> {
        let types = variables.types();
        for statement in &parse(text).map_err(without_place)? {
            let (catalog, settings) = (self.catalog(), self.bind_settings());
            let params = parameters(&types);
            let bound = self.with_fold(|context| {
                Binder::new(&catalog, &settings, context, params).closed().with_variables(&variables).bind(statement)
            });
            bound.map_err(|error| match is_elsewhere(&error) {
                true => SqlError::unsupported("reading files in a PL/pgSQL statement that uses variables"),
                false => without_place(error),
            })?;
        }
        let (text, used) = variables.as_parameters(text);
        Ok(Text { variables, version, text, used })
    }

    /// Runs statements with these parameters.
    pub(crate) async fn run_text(
        &mut self,
        text: &str,
        types: &[TypeId],
        values: &[Datum],
        most: usize,
        inside: &mut Inside,
    ) -> Result<(), Failure> {
        if !types.is_empty() {
            let prepared = self.prepare_wherever(text, types).await.map_err(without_place)?;
            return self.run_prepared(prepared, values, most, inside).await;
        }
        for statement in &parse(text).map_err(without_place)? {
            let prepared = self.bind_simple_wherever(statement).await.map_err(without_place)?;
            self.run_prepared(prepared, &[], most, inside).await?;
        }
        Ok(())
    }

    async fn run_prepared(
        &mut self,
        mut prepared: Rc<Prepared>,
        values: &[Datum],
        most: usize,
        inside: &mut Inside,
    ) -> Result<(), Failure> {
        if let Some(Statement::Utility(utility)) = prepared.statement() {
            check_utility(utility)?;
        }
        let formats = Formats::default();
        let wish = Wish { formats: &formats, rows_max: None, describe: false, alone: false };
        let done = loop {
            inside.begin(prepared.columns().unwrap_or_default(), most);
            match Box::pin(self.run(prepared.clone(), values, wish, inside)).await {
                Ok(done) => break done,
                Err(failure) if self.is_overtaken(&prepared, &failure).await => {
                    prepared =
                        self.prepare_wherever(&prepared.text, &params_of(&prepared)).await.map_err(without_place)?;
                }
                Err(Failure::Sql(error)) => return Err(without_place(error).into()),
                Err(failure) => return Err(failure),
            }
        };
        if let Completed::Tag(tag) = done
            && let (_, Some(rows)) = tag.parts()
        {
            inside.answer.count = rows as usize;
        }
        Ok(())
    }

    /// Runs a static SQL statement of the block.
    pub(super) async fn run_sql(
        &mut self,
        text: &str,
        into: Option<&Into>,
        inside: &mut Inside,
    ) -> Result<(), Failure> {
        self.query(text, if into.is_some() { 2 } else { 0 }, inside).await?;
        if let Some(into) = into {
            return self.keep_row(into, inside).await;
        }
        if !inside.answer.columns.is_empty() {
            let message = "query has no destination for result data";
            let hint = "If you want to discard the results of a SELECT, use PERFORM instead.";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).hint(hint).into());
        }
        inside.scope.set_found(inside.answer.count > 0);
        Ok(())
    }

    /// Runs EXECUTE.
    pub(super) async fn run_dynamic(
        &mut self,
        dynamic: &Dynamic,
        most: usize,
        inside: &mut Inside,
    ) -> Result<(), Failure> {
        let (types, values) = match &dynamic.using {
            None => (Vec::new(), Vec::new()),
            Some(list) => {
                self.query(&format!("SELECT {list}"), 1, inside).await?;
                let types = inside.answer.columns.iter().map(|(_, ty)| ty.id).collect();
                (types, inside.answer.rows.pop().unwrap_or_default())
            }
        };
        self.query(&format!("SELECT {}", dynamic.text), 1, inside).await?;
        let Some([Datum::Text(text), ..]) = inside.answer.rows.first().map(Vec::as_slice) else {
            let message = "query string argument of EXECUTE is null";
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message).into());
        };
        let text = text.clone();
        self.run_text(&text, &types, &values, most, inside).await
    }

    /// Assigns the first result row to the targets of INTO.
    pub(super) async fn keep_row(&mut self, into: &Into, inside: &mut Inside) -> Result<(), Failure> {
        let mut rows = std::mem::take(&mut inside.answer.rows).into_iter();
        let (row, more) = (rows.next(), rows.next().is_some());
        if into.strict && row.is_none() {
            return Err(SqlError::new(SqlState::of(b"P0002"), "query returned no rows").into());
        }
        if into.strict && more {
            let hint = "Make sure the query returns a single row, or use LIMIT 1.";
            return Err(SqlError::new(SqlState::of(b"P0003"), "query returned more than one row").hint(hint).into());
        }
        inside.scope.set_found(row.is_some());
        let (columns, count) = (inside.answer.columns.clone(), inside.answer.count);
        self.assign_row(&into.targets, &columns, row, inside).await?;
        inside.answer.count = count.min(1);
        Ok(())
    }

    /// Assigns a row's columns to variables, or the whole row to a record. Assigns NULLs if there is no row.
    pub(super) async fn assign_row(
        &mut self,
        targets: &[Target],
        columns: &[(String, Type)],
        row: Option<Vec<Datum>>,
        inside: &mut Inside,
    ) -> Result<(), Failure> {
        let mut values = row.unwrap_or_default().into_iter();
        if let [target] = targets
            && let [name] = target.as_slice()
            && let Value::Row(record) = &mut inside.scope.find(name)?.value
        {
            let field = |(name, ty): &(String, Type)| (name.clone(), *ty, values.next().unwrap_or(Datum::Null));
            record.set_fields(columns.iter().map(field).collect());
            return Ok(());
        }
        for (at, target) in targets.iter().enumerate() {
            let ty = columns.get(at).map_or(Type::plain(TypeId::TEXT), |(_, ty)| *ty);
            let value = values.next().unwrap_or(Datum::Null);
            self.assign(target, ty, value, inside).await?;
        }
        Ok(())
    }

    /// Runs `target := value`.
    pub(super) async fn assign(
        &mut self,
        target: &Target,
        from: Type,
        value: Datum,
        inside: &mut Inside,
    ) -> Result<(), Failure> {
        let variable = inside.scope.find(&target[0])?;
        if variable.constant {
            let message = format!("variable \"{}\" is declared CONSTANT", variable.name);
            return Err(SqlError::new(SqlState::of(b"22005"), message).into());
        }
        if variable.not_null && value.is_null() {
            let message = format!("null value cannot be assigned to variable \"{}\" declared NOT NULL", variable.name);
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message).into());
        }
        if let ([_], Value::Row(record)) = (target.as_slice(), &mut variable.value)
            && record.set_value(from.id, &value)
        {
            return Ok(());
        }
        let domain = variable.domain.clone();
        let (ty, _) = inside.scope.place(target)?;
        let value = self.converted(value, from, ty, domain.as_deref(), inside).await?;
        *inside.scope.place(target)?.1 = value;
        Ok(())
    }

    /// Casts a value to a variable's type.
    pub(super) async fn converted(
        &mut self,
        value: Datum,
        from: Type,
        to: Type,
        domain: Option<&str>,
        inside: &mut Inside,
    ) -> Result<Datum, Failure> {
        let mut value = value;
        if domain.is_some() || (from.id != to.id && !value.is_null()) {
            let name = match domain {
                Some(domain) => domain.to_owned(),
                None => self.with_eval(|context| {
                    let name = context.host.reg_out(TypeId::REGTYPE, to.id.0);
                    name.ok_or_else(|| SqlError::internal("type of a variable has no name"))
                })?,
            };
            // Preserve the last statement's result, which the caller still needs.
            let answer = std::mem::take(&mut inside.answer);
            let text = format!("SELECT $1::{name}");
            let done = self.run_text(&text, &[from.id], &[value], 1, inside).await;
            let answer = std::mem::replace(&mut inside.answer, answer);
            done?;
            value = answer.rows.into_iter().flatten().next().unwrap_or(Datum::Null);
        }
        Ok(coerce_length(value, to, false)?)
    }

    /// Creates a variable with its initial value.
    pub(super) async fn declared(&mut self, new: &Declaration, inside: &mut Inside) -> Result<Variable, Failure> {
        let mut variable = match &new.ty {
            VariableType::Record => Variable::new(&new.name, Value::null_row(TypeId::RECORD, [])),
            VariableType::RowOf(table) => {
                self.query(&format!("SELECT * FROM {table} WHERE false"), 0, inside).await?;
                let oid = self.with_eval(|context| context.host.reg_in(TypeId::REGTYPE, table));
                let whole = oid.map_or(TypeId::RECORD, TypeId);
                Variable::new(&new.name, Value::null_row(whole, inside.answer.columns.clone()))
            }
            VariableType::Like(name) => {
                let column = name.rsplit_once('.').filter(|_| !inside.scope.may_be_in(name));
                let text = match column {
                    Some((table, column)) => format!("SELECT {column} FROM {table} WHERE false"),
                    None => format!("SELECT {name}"),
                };
                self.query(&text, 0, inside).await?;
                let ty = inside.answer.columns.first().map_or(Type::plain(TypeId::TEXT), |(_, ty)| *ty);
                Variable::new(&new.name, Value::Plain(ty, Datum::Null))
            }
            VariableType::Named(text) => {
                self.run_text(&format!("SELECT NULL::{text}"), &[], &[], 0, inside).await?;
                let ty = inside.answer.columns.first().map_or(Type::plain(TypeId::TEXT), |(_, ty)| *ty);
                if ty.id.is_users() && ty.id.is_record() {
                    self.run_text(&format!("SELECT (NULL::{text}).*"), &[], &[], 0, inside).await?;
                    Variable::new(&new.name, Value::null_row(ty.id, inside.answer.columns.clone()))
                } else {
                    let mut variable = Variable::new(&new.name, Value::Plain(ty, Datum::Null));
                    let oid = self.with_eval(|context| context.host.reg_in(TypeId::REGTYPE, text));
                    variable.domain = oid.is_ok_and(|oid| TypeId(oid).is_domain()).then(|| text.clone());
                    variable
                }
            }
        };
        if let Some(value) = &new.value {
            self.query(&format!("SELECT {value}"), 2, inside).await?;
            let (from, value) = super::one_value(inside)?;
            let Value::Plain(ty, _) = variable.value else {
                return Err(SqlError::unsupported("an initial value for a record variable").into());
            };
            if new.not_null && value.is_null() {
                let message = format!("null value cannot be assigned to variable \"{}\" declared NOT NULL", new.name);
                return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message).into());
            }
            let value = self.converted(value, from, ty, variable.domain.as_deref(), inside).await?;
            variable.value = Value::Plain(ty, value);
        }
        (variable.constant, variable.not_null) = (new.constant, new.not_null);
        Ok(variable)
    }
}

/// Rejects transaction control and COPY inside a block.
fn check_utility(utility: &Utility) -> Result<(), SqlError> {
    match utility {
        Utility::Begin { .. }
        | Utility::Commit { .. }
        | Utility::Rollback { .. }
        | Utility::Savepoint(_)
        | Utility::RollbackTo(_)
        | Utility::Release(_) => Err(SqlError::unsupported("transaction control in PL/pgSQL")),
        Utility::Copy(_) => Err(SqlError::unsupported("COPY in PL/pgSQL")),
        _ => Ok(()),
    }
}

/// Clears the error position, which refers to the nested statement and not to the client's text.
fn without_place(mut error: SqlError) -> SqlError {
    error.fields_mut().position = None;
    error
}
