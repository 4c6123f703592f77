//! What a writer must know to capture the changes of a table.
//!
//! A shard has no publications, and its tables have other OIDs. It therefore receives the rules of each published table
//! from the coordinator, as a storage parameter, and captures that table whether or not a slot exists.

use std::sync::Arc;

use cairn_sql_types::{SqlError, SqlState};
use serde::{Deserialize, Serialize};

use crate::Catalog;
use crate::change_log::TableDescription;
use crate::publication::{Action, check_replica_identity};
use crate::schema::Table;

/// The storage parameter that holds the rules on a shard, as JSON.
pub const CAPTURE_OPTION: &str = "cairn.capture";

/// The rules for one table.
#[derive(Debug, Serialize, Deserialize)]
pub struct CaptureRules {
    /// The OID of its database.
    pub database: u32,
    /// The table as readers see it. Its columns correspond to the writer's by name.
    pub description: TableDescription,
    /// The row filters, as SQL text.
    pub filters: Vec<String>,
    /// For each action, the error if the replica identity does not allow it.
    refusals: [Option<Refusal>; 4],
}

#[derive(Debug, Serialize, Deserialize)]
struct Refusal {
    state: [u8; 5],
    message: String,
    detail: Option<String>,
    hint: Option<String>,
}

impl CaptureRules {
    /// Returns the rules of a table, or `None` if it cannot be published.
    pub fn of(catalog: &Catalog, table: &Arc<Table>) -> Result<Option<Self>, SqlError> {
        match received(table) {
            Some(text) => serde_json::from_str(text)
                .map_err(|error| SqlError::internal(format!("invalid parameter \"{CAPTURE_OPTION}\": {error}"))),
            None => Ok(table.is_publishable(catalog).then(|| Self::derive(catalog, table))),
        }
    }

    fn derive(catalog: &Catalog, table: &Arc<Table>) -> Self {
        let refusal = |error: SqlError| {
            let (message, detail, hint) = (&error.fields().message, &error.fields().detail, &error.fields().hint);
            Refusal { state: error.state().0, message: message.clone(), detail: detail.clone(), hint: hint.clone() }
        };
        Self {
            database: catalog.home.database.0,
            description: TableDescription::of(catalog, table),
            filters: catalog.publishing(table).filter_map(|own| own.entry?.filter.clone()).collect(),
            refusals: Action::ALL.map(|action| check_replica_identity(catalog, table, action).err().map(refusal)),
        }
    }

    /// Fails if subscribers could not apply the action.
    pub fn check(&self, action: Action) -> Result<(), SqlError> {
        let Some(refusal) = &self.refusals[action as usize] else { return Ok(()) };
        let mut error = SqlError::new(SqlState(refusal.state), refusal.message.clone());
        error.fields_mut().detail.clone_from(&refusal.detail);
        error.fields_mut().hint.clone_from(&refusal.hint);
        Err(error)
    }
}

/// Returns the rules that a shard has received for a table.
pub fn received(table: &Table) -> Option<&str> {
    table.options.iter().find(|(name, _)| name == CAPTURE_OPTION).map(|(_, value)| value.as_str())
}

/// Returns whether a catalog change gives a table new rules.
#[doc(hidden)]
pub fn receives_rules(before: &Catalog, after: &Catalog) -> bool {
    let mut with_rules = crate::snapshot::tables_with_options(after).filter(|table| received(table).is_some());
    with_rules.any(|table| before.table(table.oid).is_none_or(|old| received(old) != received(table)))
}

/// Returns whether a table is distributed and published. The replicas of a global table capture nothing.
pub fn is_captured_on_shards(catalog: &Catalog, table: &Arc<Table>) -> bool {
    !table.clusters.is_empty() && catalog.publishing(table).next().is_some()
}

/// Returns the storage parameter for a table's shards, if they must capture it.
pub(crate) fn shard_option(catalog: &Catalog, table: &Arc<Table>) -> Option<(String, String)> {
    let rules = is_captured_on_shards(catalog, table).then(|| CaptureRules::derive(catalog, table))?;
    Some((CAPTURE_OPTION.to_owned(), serde_json::to_string(&rules).expect("the rules have no maps")))
}
