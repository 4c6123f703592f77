//! Combines the publications that a consumer has named, for one table.
//!
//! An action is sent if any of them publishes it. The changes appear under the highest ancestor that any of them uses,
//! and only the publications at that level contribute row filters and column lists.

use std::sync::Arc;

use cairn_sql_catalog::change_log::{
    FILTER_FAILED, Membership, NEW_MATCHES, OLD_MATCHES, RelationDescription, RowChange, TableDescription,
};
use cairn_sql_catalog::publication::{Action, Publication};
use cairn_sql_types::{SqlError, SqlState};

/// How the changes of a table are sent.
pub(super) struct Route {
    /// The relation under whose name they appear, with only the published columns.
    pub(super) shown: RelationDescription,
    /// The table itself, if `shown` is its ancestor.
    pub(super) partition: Option<RelationDescription>,
    /// For each published action, the filters of which a row must satisfy one. An empty list accepts all rows.
    filters: [Option<Vec<usize>>; 4],
    /// Whether the consumer has received the Relation message.
    pub(super) is_introduced: bool,
}

impl Route {
    pub(super) fn new(table: &TableDescription, publications: &[Arc<Publication>]) -> Result<Self, SqlError> {
        // A publication may have been renamed since the change, or dropped and created again.
        let is_named =
            |own: &&Membership| publications.iter().any(|now| now.oid == own.oid || now.name == own.publication);
        let named: Vec<&Membership> = table.publications.iter().filter(is_named).collect();
        let highest = named.iter().copied().max_by_key(|own| own.level);
        let deciding = || named.iter().copied().filter(|own| highest.is_some_and(|highest| own.level == highest.level));
        let is_listed =
            |own: &Membership, position: usize| own.columns.as_ref().is_none_or(|list| list.contains(&position));
        let is_sent = |position: usize| highest.is_none_or(|highest| is_listed(highest, position));
        let root = highest.and_then(|highest| highest.root.as_ref());
        let shown = root.unwrap_or(&table.relation);
        let mut positions = shown.columns.iter().filter(|column| !column.is_generated).map(|column| column.position);
        if positions.any(|position| deciding().any(|own| is_listed(own, position) != is_sent(position))) {
            let name = format!("{}.{}", shown.schema, shown.name);
            let message = format!("cannot use different column lists for table \"{name}\" in different publications");
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let published = |relation: &RelationDescription| {
            let mut relation = relation.clone();
            relation.columns.retain(|column| !column.is_generated && is_sent(column.position));
            relation
        };
        let filters = Action::ALL.map(|action| {
            let filters: Option<Vec<usize>> =
                deciding().filter(|own| own.actions.contains(&action)).map(|own| own.filter).collect();
            named.iter().any(|own| own.actions.contains(&action)).then(|| filters.unwrap_or_default())
        });
        Ok(Self {
            shown: published(shown),
            partition: root.map(|_| published(&table.relation)),
            filters,
            is_introduced: false,
        })
    }

    pub(super) fn publishes(&self, action: Action) -> bool {
        self.filters[action as usize].is_some()
    }

    /// Returns the action to send. An update that moves a row into or out of the filters is an insert or a delete.
    pub(super) fn filter(&self, change: &RowChange<'_>) -> Result<Option<Action>, SqlError> {
        let Some(filters) = &self.filters[change.action as usize] else { return Ok(None) };
        let verdict =
            filters.iter().fold(0, |all, at| all | change.verdicts.0.get(*at).copied().unwrap_or(FILTER_FAILED));
        if verdict & FILTER_FAILED != 0 {
            let message = format!("a publication's row filter has failed for a row of table \"{}\"", self.shown.name);
            return Err(SqlError::new(SqlState::of(b"22000"), message)
                .hint("Correct the filter, then skip the transaction with pg_replication_slot_advance()."));
        }
        Ok(match verdict {
            0 if !filters.is_empty() => None,
            OLD_MATCHES => Some(Action::Delete),
            NEW_MATCHES => Some(Action::Insert),
            _ => Some(change.action),
        })
    }
}
