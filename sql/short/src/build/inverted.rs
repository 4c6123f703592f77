//! Scans of inverted indexes.

use std::sync::Arc;

use cairn_sql_binder::tree::Expr;

use super::Builder;
use crate::exec::Node;
use crate::exec::scan::ScanTarget;
use crate::inverted::{InvertedPlan, InvertedScan, NearestPlan, NearestScan, Search};
use crate::plan::Planned;

impl Builder<'_> {
    /// Builds the scan of a search. `fallback` reads the whole table.
    pub(super) fn inverted_scan(
        &mut self,
        target: &Arc<ScanTarget>,
        (search, operands): (&Arc<Search>, &Vec<Expr>),
        fallback: Node,
        may_stop: bool,
    ) -> Planned<Node> {
        let (target, operands) = (target.clone(), self.expressions(operands)?);
        let first_read = self.reads.get_mut().len();
        let recheck = self.expressions(&search.recheck)?;
        if let Some(nearest) = search.nearest.clone() {
            let distance = self.expressions([&nearest.distance])?;
            return Ok(NearestScan::plan(NearestPlan { target, nearest, operands, filter: recheck, distance }));
        }
        // The scan reads the whole row for a recheck, and otherwise does not need these columns.
        let reads = self.reads.get_mut().split_off(first_read);
        self.reads.get_mut().extend(reads.into_iter().filter(|(register, _)| *register != target.output));
        Ok(InvertedScan::plan(InvertedPlan { target, search: search.clone(), operands, recheck, fallback, may_stop }))
    }
}
