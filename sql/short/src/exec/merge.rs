//! The MergeAppend operator: UNION ALL of sorted inputs, in their order.

use std::sync::Arc;

use super::register::RegisterId;
use super::sets::copy_values;
use super::sort::{SortColumn, compare_rows};
use super::{Context, Node, Operator};
use crate::api::Stop;

/// Merges its inputs. The next row of each waits in that input's own register.
pub(crate) struct MergeAppend {
    inputs: Vec<(Box<dyn Operator>, RegisterId)>,
    keys: Arc<[SortColumn]>,
    output: RegisterId,
    width: usize,
    /// The inputs that must advance before a row can be returned, the next one last.
    pending: Vec<usize>,
    /// The inputs that have a row, the one with the first row last.
    heads: Vec<usize>,
}

impl MergeAppend {
    pub(crate) fn plan(
        inputs: Vec<(Node, RegisterId)>,
        keys: Arc<[SortColumn]>,
        output: RegisterId,
        width: usize,
    ) -> Node {
        Node::new(move || Self {
            inputs: inputs.iter().map(|(node, register)| (node.start(), *register)).collect(),
            keys: keys.clone(),
            output,
            width,
            pending: (0..inputs.len()).rev().collect(),
            heads: Vec::new(),
        })
    }
}

impl Operator for MergeAppend {
    fn next(&mut self, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        while let Some(&at) = self.pending.last() {
            if self.inputs[at].0.next(cx)? {
                let registers = &cx.state.registers;
                let row = |input: usize| registers[self.inputs[input].1].values();
                let is_later =
                    |other: &usize| compare_rows(&self.keys, row(*other), row(at)).then(other.cmp(&at)).is_gt();
                let position = self.heads.partition_point(is_later);
                self.heads.insert(position, at);
            }
            self.pending.pop();
        }
        let Some(first) = self.heads.pop() else { return Ok(false) };
        copy_values(self.inputs[first].1, self.output, self.width, cx);
        self.pending.push(first);
        Ok(true)
    }

    fn rewind(&mut self) {
        self.inputs.iter_mut().for_each(|(input, _)| input.rewind());
        self.heads.clear();
        self.pending = (0..self.inputs.len()).rev().collect();
    }

    fn set_bound(&mut self, rows: u64) {
        self.inputs.iter_mut().for_each(|(input, _)| input.set_bound(rows));
    }
}
