//! Index scans and semi-joins that the analytics executor would replace by a loop over many more rows.

use super::query::UNITS_PER_MICRO;
use super::{Builder, Stream};
use crate::exec::credit::Credit;
use crate::plan::input::Input;
use crate::plan::join_method::Step;

impl Builder<'_> {
    /// Records the work that the scan of an input saves, if it is the inner side of such a join.
    pub(super) fn with_range_credit(&mut self, scan: Stream, input: &Input, may_stop: bool) -> Stream {
        let Some(micros) = self.planner.range_join_micros(input) else { return scan };
        self.profile.has_range_join |= may_stop || input.cost.total < micros;
        scan.wrap(None, |scan| Credit::plan(scan, (micros * UNITS_PER_MICRO) as u64))
    }

    /// Records the work that a semi-join or anti-join saves by stopping at the first match.
    pub(super) fn with_first_match_credit(&mut self, inner: Stream, step: &Step) -> Stream {
        let Some(micros) = step.analytics_micros else { return inner };
        self.profile.has_range_join |= step.cost.total < micros;
        inner.wrap(None, |inner| Credit::plan(inner, (micros * UNITS_PER_MICRO) as u64))
    }
}
