//! Table placement: which replica sets store the tables of a statement, and whether it can be pushed down to them.

use std::sync::Arc;

use cairn_sql_binder::Bound;
use cairn_sql_binder::tree::Statement;
use cairn_sql_catalog::schema::Table;
use cairn_sql_types::SqlError;

use super::copies::is_copied_to;
use super::refused;
use crate::prepared::Prepared;
use crate::session::Session;

/// The location of a remote table: its tier, and the one or more replica sets that store its rows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Seat {
    pub(super) tier: String,
    pub(super) sets: Vec<Arc<str>>,
}

impl Seat {
    pub(super) fn of(tier: Option<&str>, clusters: &[Arc<str>]) -> Option<Self> {
        (!clusters.is_empty()).then(|| Self { tier: tier.unwrap_or_default().to_owned(), sets: clusters.to_vec() })
    }

    /// Returns a location on these replica sets, in the table's tier.
    pub(super) fn beside(table: &Table, sets: Vec<Arc<str>>) -> Self {
        Self { tier: table.tier.as_deref().unwrap_or_default().to_owned(), sets }
    }

    /// Returns the location of a table, or `None` if it is local.
    pub(super) fn of_table(table: &Table) -> Option<Self> {
        Self::of(table.tier.as_deref(), &table.clusters)
    }

    /// Returns the remote replica sets that need a table's definition, because they store its rows or a replica.
    pub(super) fn of_definition(table: &Table) -> Option<Self> {
        Self::of_table(table).or_else(|| Self::of(table.tier.as_deref(), &table.copies))
    }
}

/// Where a statement's tables are stored.
pub(super) enum Place {
    Here,
    /// All tables have the same remote location.
    Far(Seat),
    /// The tables are both local and remote, or have different remote locations.
    Scattered,
}

impl Session {
    pub(super) fn place(&self, prepared: &Prepared) -> Place {
        let catalog = self.catalog();
        let used = || prepared.tables().iter().filter_map(|used| Some((used.write, catalog.table(used.table)?)));
        let mut others = used().filter_map(|(_, table)| Seat::of_table(table));
        let other = others.next();
        let mut seats: Vec<Option<Seat>> = Vec::new();
        for (writes, table) in used() {
            // A global table can be read from its replicas at the location of the other tables.
            if !writes && other.as_ref().is_some_and(|other| is_copied_to(table, other)) {
                continue;
            }
            let seat = Seat::of_table(table);
            if !seats.contains(&seat) {
                seats.push(seat);
            }
        }
        match seats.as_mut_slice() {
            [seat @ Some(_)] => seat.take().map_or(Place::Here, Place::Far),
            seats if seats.iter().any(Option::is_some) => Place::Scattered,
            _ => Place::Here,
        }
    }

    /// Returns whether a statement's text has the same meaning on the replica sets of its tables, so that it can be
    /// pushed down.
    pub(super) fn is_whole(&self, prepared: &Prepared, statement: &mut Statement) -> bool {
        let Some(Bound { flags, .. }) = &prepared.bound else { return false };
        if prepared.has_stale_literals(&self.settings) {
            return false;
        }
        *prepared.stands_alone.get_or_init(|| {
            let catalog = self.catalog();
            let tables: Vec<Arc<Table>> =
                prepared.tables().iter().filter_map(|used| catalog.table(used.table)).cloned().collect();
            // Triggers fire on the coordinator.
            let hides_writes = flags.staged || matches!(statement, Statement::Merge(_));
            let may_call = hides_writes && catalog.tables().any(|table| !table.triggers.is_empty());
            !(flags.sessions || flags.numbers_tables || flags.through_view || may_call || self.calls_triggers(prepared))
                && statement.stands_alone(&prepared.text, &catalog, &tables)
        })
    }

    /// Returns whether a statement accesses any remote table.
    pub(crate) fn reaches_out(&self, prepared: &Prepared) -> bool {
        self.core.has_far_tiers() && self.is_far(prepared)
    }

    /// Returns whether a statement accesses any remote table, judging only by the catalog. Reader cores use this,
    /// because they have no list of tiers.
    pub(crate) fn is_far(&self, prepared: &Prepared) -> bool {
        !matches!(self.place(prepared), Place::Here)
    }

    /// Returns whether the target of a statement, ignoring its data-modifying CTEs, is a remote table.
    pub(crate) fn writes_there(&self, prepared: &Prepared) -> bool {
        prepared.statement().and_then(Statement::target).is_some_and(|table| !table.clusters.is_empty())
    }

    /// Fails with 0A000 if a statement without a distributed implementation accesses a remote table.
    pub(crate) fn check_near(&self, prepared: &Prepared) -> Result<(), SqlError> {
        if self.far.settled || !self.reaches_out(prepared) {
            return Ok(());
        }
        let catalog = self.catalog();
        let mut tables = prepared.tables().iter().filter_map(|used| catalog.table(used.table));
        match tables.find_map(|table| Some((Seat::of_table(table)?.tier, table.name.clone()))) {
            None => Ok(()),
            Some((tier, table)) => {
                Err(refused(&format!("this command on remote table \"{table}\" in tier \"{tier}\"")))
            }
        }
    }
}
