//! Prepared statements in a form that can travel to another instance, which binds their text again.
//!
//! The result behaves like the original: its literals keep their values, and if DDL has invalidated it, the error is
//! raised when it is executed.

use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_catalog::Oid;
use cairn_sql_types::{SqlError, Type, TypeId};
use serde::{Deserialize, Serialize};

use crate::backend::Backend;
use crate::plan::prepare::prepare_one;
use crate::plan::prepared::Prepared;
use crate::plan::revalidate::{is_plan_current, same_columns};
use crate::settings::Settings;
use crate::settings::stamps::FORMATS;

/// What the values of literals such as `'today'` depend on.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct LiteralContext {
    formats: [String; FORMATS.len()],
    transaction_start: i64,
}

impl LiteralContext {
    pub(super) fn of(settings: &Settings) -> Self {
        let formats = FORMATS.map(|name| settings.get(name).unwrap_or_default());
        Self { formats, transaction_start: settings.decoded().eval.transaction_start }
    }

    fn apply(&self, mut settings: Settings) -> Result<Settings, SqlError> {
        for (name, value) in FORMATS.iter().zip(&self.formats) {
            settings.set(name, Some(value), true)?;
        }
        settings.eval_mut().transaction_start = self.transaction_start;
        Ok(settings)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Column(Arc<str>, Type, Option<(Oid, i16)>);

/// The result columns of a statement, if it returns rows.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ColumnList(Option<Vec<Column>>);

impl ColumnList {
    /// Copies the columns.
    pub fn of(columns: Option<&[OutputColumn]>) -> Self {
        let copy = |column: &OutputColumn| Column(column.name.clone(), column.ty, column.source);
        Self(columns.map(|columns| columns.iter().map(copy).collect()))
    }

    /// Returns the columns.
    pub fn into_columns(self) -> Option<Vec<OutputColumn>> {
        Some(self.0?.into_iter().map(|Column(name, ty, source)| OutputColumn { name, ty, source }).collect())
    }
}

/// The text of a prepared statement, with everything that its binding has determined.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StatementSource {
    text: String,
    params: Vec<Type>,
    columns: ColumnList,
    literals: Option<Arc<LiteralContext>>,
}

impl StatementSource {
    /// Describes a statement of this session.
    pub fn of(backend: &Backend, prepared: &Prepared) -> Self {
        Self {
            text: prepared.text.to_string(),
            params: prepared.params().to_vec(),
            columns: ColumnList::of(prepared.columns()),
            literals: prepared.literal_context.clone().filter(|_| is_plan_current(backend, prepared)),
        }
    }

    /// Binds the statement in a backend that has the session's settings and no transaction.
    pub fn bind(self, backend: &mut Backend) -> Result<Rc<Prepared>, SqlError> {
        let Self { text, params, columns, literals } = self;
        let (types, columns): (Vec<TypeId>, _) = (params.iter().map(|ty| ty.id).collect(), columns.into_columns());
        let earlier = literals.map(|literals| literals.apply(backend.settings.clone())).transpose()?;
        let current = earlier.map(|earlier| std::mem::replace(&mut backend.settings, earlier));
        let prepared = prepare_one(backend, &text, &types);
        if let Some(current) = current {
            backend.settings = current;
        }
        if let Some(prepared) = prepared.ok().filter(|it| same_columns(it.columns(), columns.as_deref())) {
            return Ok(prepared);
        }
        // An outdated statement is bound again before it runs, so only its text and types matter. It is marked as
        // volatile, because it may turn out to be a write.
        let mut bound = prepare_one(backend, "SELECT 1", &[])?.bound.clone();
        if let Some(bound) = &mut bound {
            (bound.params, bound.columns, bound.flags.volatile) = (params, columns, true);
        }
        Ok(Rc::new(Prepared::new(text.into(), bound, !backend.catalog_version())))
    }
}
