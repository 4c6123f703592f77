//! The select list, which turns a row or a group into the values of a result row.

use cairn_cql_protocol::value::json::{self, Dialect};

use crate::expr::{Scope, Term, evaluate_all};
use crate::{Result, Type, Value};

pub(super) struct Projection {
    pub(super) selectors: Vec<Term>,
    /// The names and types of the selectors, if the result is one JSON column.
    pub(super) json: Option<Vec<(String, Type)>>,
}

impl Projection {
    pub(super) fn evaluate(&self, scope: &Scope<'_>) -> Result<Vec<Value>> {
        let values = evaluate_all(&self.selectors, scope)?;
        let Some(columns) = &self.json else { return Ok(values) };
        let members = columns.iter().zip(&values);
        let members = members.map(|((name, ty), own)| (json::name_to_key(name), json::print(own, ty, Dialect::Client)));
        Ok(vec![json::object(members).into()])
    }
}
