//! Statement handles, and the cache in which a session stores their prepared forms.

use std::sync::{Arc, Weak};

use cairn_sql_types::TypeId;
use rustc_hash::FxHashMap;

/// A statement that any session can run. Create it once: a session recognizes it by its address, not by its text.
#[derive(Clone, Debug)]
pub struct Statement(Arc<Source>);

#[derive(Debug)]
struct Source {
    text: String,
    parameter_types: Box<[TypeId]>,
}

/// The types of a statement's parameters and result.
#[derive(Clone, Default, Debug)]
pub struct Description {
    /// The declared or inferred type of each parameter.
    pub parameters: Vec<TypeId>,
    /// The name and type of each result column.
    pub columns: Vec<(String, TypeId)>,
}

impl Statement {
    /// Creates a handle. Missing types are inferred. Parameters and results must have built-in types, and each
    /// parameter value must have exactly its parameter's type.
    pub fn new(sql: impl Into<String>, parameter_types: &[TypeId]) -> Self {
        Self(Arc::new(Source { text: sql.into(), parameter_types: parameter_types.into() }))
    }

    /// Returns the SQL text.
    pub fn text(&self) -> &str {
        &self.0.text
    }

    pub(crate) fn parameter_types(&self) -> &[TypeId] {
        &self.0.parameter_types
    }

    fn address(&self) -> usize {
        Arc::as_ptr(&self.0).addr()
    }
}

/// Quotes a name for use in a statement.
pub fn quote_identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// A session's prepared statements. An entry's weak reference prevents the reuse of its address.
pub(crate) struct StatementCache<T>(FxHashMap<usize, (Weak<Source>, T)>);

impl<T> StatementCache<T> {
    const ENTRIES_MAX: usize = 1024;

    pub(crate) fn new() -> Self {
        Self(FxHashMap::default())
    }

    pub(crate) fn get(&self, statement: &Statement) -> Option<&T> {
        self.0.get(&statement.address()).map(|(_, prepared)| prepared)
    }

    /// Adds an entry. Removes and returns those whose handles were dropped, or all others if the cache is full.
    pub(crate) fn insert(&mut self, statement: &Statement, prepared: T) -> Vec<T> {
        let is_full = self.0.len() >= Self::ENTRIES_MAX;
        let evicted = self.0.extract_if(|_, (source, _)| is_full || source.strong_count() == 0);
        let evicted = evicted.map(|(_, (_, prepared))| prepared).collect();
        self.0.insert(statement.address(), (Arc::downgrade(&statement.0), prepared));
        evicted
    }

    /// Removes and returns all entries.
    pub(crate) fn drain(&mut self) -> Vec<T> {
        self.0.drain().map(|(_, (_, prepared))| prepared).collect()
    }
}
