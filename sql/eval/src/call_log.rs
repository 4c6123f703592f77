//! The call log of one evaluation.
//!
//! An evaluation that stops at a subquery, a routine or an offloaded call starts again from the beginning. The log
//! holds the results of the volatile and host calls that it has already made, so that none of them is repeated.

use cairn_sql_types::Datum;

/// The results of the calls that one expression has made for one row.
#[derive(Debug, Default)]
pub struct CallLog {
    /// The address of each call's code and its result, in call order.
    calls: Vec<(usize, Datum)>,
    /// The number of entries that the current attempt has passed.
    position: usize,
}

impl CallLog {
    /// Discards all results, after the evaluation has completed.
    #[inline]
    pub fn clear(&mut self) {
        self.calls.clear();
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    pub(crate) fn rewound(self) -> Self {
        Self { position: 0, ..self }
    }

    /// Returns the next logged result of this call site. Entries are skipped if their results are now cached.
    pub(crate) fn replay(&mut self, site: usize) -> Option<Datum> {
        self.position += self.calls[self.position..].iter().position(|(own, _)| *own == site)? + 1;
        Some(self.calls[self.position - 1].1.clone())
    }

    pub(crate) fn record(&mut self, site: usize, result: Datum) {
        self.calls.insert(self.position, (site, result));
        self.position += 1;
    }
}
