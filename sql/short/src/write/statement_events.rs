//! The state of statement triggers and transition tables.
//!
//! As in PostgreSQL, all writes of one kind to one table form a group, whether they come from the statement itself, from
//! its data-modifying CTEs or from referential actions. A group fires its statement triggers once and shares its
//! transition tables. Once a trigger has read those tables, the group is closed and later writes start another.

use std::sync::Arc;

use cairn_sql_catalog::schema::{Oid, Table};
use cairn_sql_catalog::trigger::Event;
use cairn_sql_types::{Array, Datum, TypeId};

/// The groups of one execution.
#[derive(Default)]
pub(crate) struct StatementEvents {
    groups: Vec<Group>,
    /// The positions of the groups that are not closed.
    open: Vec<((Oid, Event), usize)>,
    /// The numbers of AFTER events that have been queued and taken. They order the events of different writers.
    pub(super) queued: u64,
    pub(super) taken: u64,
}

/// The writes of one kind to one table.
#[derive(Default)]
pub(super) struct Group {
    /// Whether the BEFORE STATEMENT triggers have fired.
    pub(super) has_fired_before: bool,
    /// The number of AFTER STATEMENT events in the queues. Only the last one fires.
    pub(super) queued_after: usize,
    /// The types of the table's live columns, once a row has been captured.
    types: Option<Arc<[TypeId]>>,
    /// The old and the new rows, until the group is closed.
    rows: [Vec<Datum>; 2],
    /// The same rows as arrays, once it is closed.
    closed: Option<[Datum; 2]>,
}

impl StatementEvents {
    /// Returns the position of the open group, after creating it if necessary.
    pub(super) fn open(&mut self, table: Oid, event: Event) -> usize {
        if let Some((_, at)) = self.open.iter().find(|(of, _)| *of == (table, event)) {
            return *at;
        }
        self.open.push(((table, event), self.groups.len()));
        self.groups.push(Group::default());
        self.groups.len() - 1
    }

    pub(super) fn group(&mut self, at: usize) -> &mut Group {
        &mut self.groups[at]
    }

    /// Closes a group and returns its transition tables.
    pub(super) fn close(&mut self, at: usize) -> [Datum; 2] {
        self.open.retain(|(_, open)| *open != at);
        let Group { rows, closed, .. } = &mut self.groups[at];
        let array = |rows| Datum::Array(Arc::new(Array::from_elements(TypeId::RECORD, rows)));
        closed.get_or_insert_with(|| std::mem::take(rows).map(array)).clone()
    }
}

impl Group {
    /// Adds a row to the new or the old transition table.
    pub(super) fn capture(&mut self, table: &Table, is_new: bool, row: &[Datum]) {
        let types = self.types.get_or_insert_with(|| table.live_columns().map(|(_, column)| column.ty.id).collect());
        self.rows[usize::from(is_new)].push(Datum::record(types.clone(), row.to_vec()));
    }
}
