//! Scans of system relations.

use std::sync::Arc;

use cairn_sql_binder::tree::FromItem;
use cairn_sql_catalog::system::keys::is_small;

use super::{Builder, Stream};
use crate::exec::system::SystemScan;
use crate::explain::{Explain, NodeKind};
use crate::plan::system::SystemLookup;
use crate::plan::{NotShort, Planned};

impl Builder<'_> {
    /// Builds the scan of a system relation. Only the analytics executor computes all rows of a large one.
    pub(super) fn system_scan(&mut self, item: &FromItem, lookup: &SystemLookup) -> Planned<Stream> {
        let stream = match lookup.key.is_some() || is_small(lookup.relation) {
            true => self.system_lookup(lookup)?,
            false if self.planner.options.force => self.plain_item(item)?,
            false => return Err(NotShort("a system relation")),
        };
        self.relations.insert(lookup.rel, stream.output());
        Ok(stream)
    }

    fn system_lookup(&mut self, SystemLookup { rel, relation, key }: &SystemLookup) -> Planned<Stream> {
        let operands = self.expressions(key.iter().flat_map(|(_, operands)| operands))?;
        let output = self.new_register();
        self.names.add(*rel, &Arc::from(relation.name), relation.columns.iter().map(|(name, _)| Arc::from(*name)));
        let node = SystemScan::plan(relation, key.as_ref().map(|(key, _)| *key), operands, output);
        let explain = Explain::new(NodeKind::scan("Catalog Scan", relation.name));
        Ok(self.with_subplans(Stream { node, explain, registers: vec![output] }))
    }
}
