//! Construction of SQL statements, and transactions whose work can fail with a CQL error.

use cairn_sql_access::{Mode, Retry, Rows, Session, Statement, quote_identifier};
use cairn_sql_types::{Datum, TypeId};

use crate::{Error, Result};

/// The parameters of a statement under construction.
#[derive(Clone, Default)]
pub(crate) struct Parameters {
    pub(crate) types: Vec<TypeId>,
    pub(crate) values: Vec<Datum>,
}

impl Parameters {
    /// Adds a parameter and returns its placeholder. JSON is passed as text, because a `jsonb` datum must be canonical.
    pub(crate) fn add(&mut self, ty: TypeId, value: Datum) -> String {
        let (ty, cast) = match ty {
            TypeId::JSONB => (TypeId::TEXT, "::jsonb"),
            TypeId::JSON => (TypeId::TEXT, "::json"),
            TypeId::VARCHAR => (TypeId::TEXT, ""),
            _ => (ty, ""),
        };
        self.types.push(ty);
        self.values.push(value);
        format!("${}{cast}", self.values.len())
    }
}

/// The conditions of a `WHERE` clause under construction.
#[derive(Clone, Default)]
pub(crate) struct Conditions {
    pub(crate) terms: Vec<String>,
    pub(crate) parameters: Parameters,
}

impl Conditions {
    pub(crate) fn compare(&mut self, column: &str, operator: &str, ty: TypeId, value: Datum) {
        self.terms.push(format!("{column} {operator} {}", self.parameters.add(ty, value)));
    }

    pub(crate) fn clause(&self) -> String {
        if self.terms.is_empty() { String::new() } else { format!(" WHERE {}", self.terms.join(" AND ")) }
    }
}

pub(crate) fn comma_list(items: impl IntoIterator<Item = impl Into<String>>) -> String {
    items.into_iter().map(Into::into).collect::<Vec<String>>().join(", ")
}

pub(crate) fn qualified(schema: &str, name: &str) -> String {
    format!("{}.{}", quote_identifier(schema), quote_identifier(name))
}

/// Quotes a string, whatever `standard_conforming_strings` is.
pub(crate) fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

/// Returns the text of a datum, or an empty string for NULL.
pub(crate) fn text(datum: &Datum) -> &str {
    if let Datum::Text(text) = datum { text } else { "" }
}

/// Runs an infrequent statement with text parameters.
pub(crate) async fn query(session: &mut Session, sql: &str, parameters: &[&str]) -> Result<Rows> {
    let values: Vec<Datum> = parameters.iter().map(|text| Datum::text(*text)).collect();
    Ok(session.run(&Statement::new(sql, &vec![TypeId::TEXT; values.len()]), &values).await?)
}

/// Runs `work` in a transaction, and repeats it after a conflict.
pub(crate) async fn transact<T>(
    session: &mut Session,
    mode: Mode,
    mut work: impl AsyncFnMut(&mut Session) -> Result<T>,
) -> Result<T> {
    let mut retry = Retry::default();
    loop {
        session.begin(mode);
        let outcome = match work(session).await {
            Ok(value) => session.commit().await.map(|()| value).map_err(Error::Sql),
            Err(error) => {
                session.rollback().await?;
                Err(error)
            }
        };
        let Err(Error::Sql(error)) = &outcome else { return outcome };
        if !retry.after(error).await {
            return outcome;
        }
    }
}
