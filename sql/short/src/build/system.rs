//! Scans of system relations.

use std::sync::{Arc, OnceLock};

use super::{Builder, Stream};
use crate::exec::system::{SystemScan, SystemScanPlan};
use crate::explain::{Explain, NodeKind};
use crate::plan::Planned;
use crate::plan::system::SystemLookup;

impl Builder<'_> {
    pub(super) fn system_scan(&mut self, SystemLookup { rel, relation, keys, .. }: &SystemLookup) -> Planned<Stream> {
        let operands = self.expressions(keys.iter().flat_map(|key| &key.operands))?;
        let output = self.new_register();
        self.names.add(*rel, &Arc::from(relation.name), relation.columns.iter().map(|(name, _)| Arc::from(*name)));
        self.relations.insert(*rel, output);
        let conditions = keys.iter().map(|key| &key.conjunct.expr);
        let explain = Explain::new(NodeKind::scan("Catalog Scan", relation.name)).with("Index Cond", conditions);
        let ranges = keys.iter().scan(0, |end, key| {
            *end += key.operands.len();
            Some((key.column, *end - key.operands.len()..*end))
        });
        let plan =
            Arc::new(SystemScanPlan { relation, keys: ranges.collect(), operands, output, read: OnceLock::new() });
        self.system_scans.push(plan.clone());
        Ok(self.with_subplans(Stream { node: SystemScan::plan(plan), explain, registers: vec![output] }))
    }
}
