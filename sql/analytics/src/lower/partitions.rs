//! The scan of a partitioned table: the concatenation of the partitions that remain after pruning.
//!
//! Pruning reads this run's parameters, so a cached plan is reused only for the same values. DataFusion pushes the
//! conditions and the column list down into each partition's scan.

use std::sync::Arc;

use cairn_sql_binder::partition::PARTITION_OID_COLUMN;
use cairn_sql_binder::tree::{Expr as Tree, RelId};
use cairn_sql_binder::{BindSettings, Binder};
use cairn_sql_catalog::partition::ColumnMap;
use cairn_sql_catalog::schema::Table;
use cairn_sql_types::{Datum, SqlError, Type, TypeId};

use super::Lowerer;
use super::build::{append_all, has_subquery, project, rels};
use super::scope::{Name, Plan, Slot, is_volatile};
use crate::leaf::source::Source;

/// The maximum number of partitions whose row estimates account for the conditions, which needs a sample of each.
const SAMPLED_MAX: usize = 8;

impl Lowerer {
    /// Plans the scan and estimates its rows. `conditions` refer only to the table, and the caller applies them.
    pub(super) fn partitions(
        &mut self,
        table: &Arc<Table>,
        rel: RelId,
        conditions: &[Tree],
    ) -> Result<(Plan, usize), SqlError> {
        let mut partitions = self.pruned(table, rel, conditions)?;
        if partitions.is_empty() {
            // The parent's own space is empty.
            partitions.push(table.clone());
        }
        let oid_type = Type::plain(TypeId::OID);
        let stored = table.live_columns().map(|(at, column)| (at, column.ty));
        let mut output = Vec::new();
        let updates = self.reads_updates.then_some((cairn_sql_types::row::UPDATES_COLUMN, Type::plain(TypeId::INT8)));
        for (at, ty) in stored.chain([(PARTITION_OID_COLUMN, oid_type)]).chain(updates) {
            output.push((at, Slot { column: self.fresh_column(), ty, nullable: true }));
        }
        let is_stored = |condition: &Tree| condition.columns().iter().all(|(_, at, _)| *at < table.columns.len());
        let is_sampled = partitions.len() <= SAMPLED_MAX && conditions.iter().all(is_stored);
        let (mut branches, mut rows) = (Vec::new(), 0);
        for partition in &partitions {
            let (map, own) = (ColumnMap::new(table, partition), self.fresh_rel());
            let sampled = if is_sampled && map.is_identity() { conditions } else { &[] };
            rows += self.run.rows_of(&Source::Table(partition.clone()), sampled)?;
            let mut plan = self.table(partition, own)?;
            let oid = self.column_of(&mut plan, &Tree::Const(Datum::Oid(partition.oid.0), oid_type))?;
            let mut exprs = Vec::new();
            for (at, slot) in &output {
                let from =
                    if *at == PARTITION_OID_COLUMN { &oid } else { plan.slot(&Name::Column(own, map.position(*at)))? };
                exprs.push(from.expr().alias(&slot.column.name));
            }
            branches.push(project(plan.plan, exprs)?);
        }
        let plan = if branches.len() == 1 { branches.swap_remove(0) } else { append_all(branches) };
        let scope = output.into_iter().map(|(at, slot)| (Name::Column(rel, at), slot)).collect();
        Ok((Plan { plan, scope, volatile: false, base: None }, rows))
    }

    fn pruned(&self, table: &Arc<Table>, rel: RelId, conditions: &[Tree]) -> Result<Vec<Arc<Table>>, SqlError> {
        let (run, settings) = (&self.run, BindSettings::default());
        let is_known = |value: &Tree| rels(value).is_empty() && !has_subquery(value) && !is_volatile(value);
        let (context, conjuncts) = (run.eval(), conditions.iter().collect::<Vec<_>>());
        let pruning =
            Binder::new(&run.catalog, &settings, &context, Vec::new()).pruning((table, rel), &conjuncts, &is_known);
        // An operand that fails raises its error only if a row needs it.
        let partitions =
            match pruning.operands.iter().map(|value| run.value_of(value, &[])).collect::<Result<Vec<_>, _>>() {
                Ok(operands) => run.catalog.prune(table, &pruning.restrictions, &operands)?,
                Err(_) => run.catalog.prune(table, &[], &[])?,
            };
        Ok(partitions.into_iter().cloned().collect())
    }
}
