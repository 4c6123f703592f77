//! The statements of a Query message. Those with cached plans are not parsed again.
//!
//! A syntax error anywhere in the message must come before its first statement runs. A statement's plan cannot be looked
//! up that early, because the preceding ones may change the settings. The cache therefore remembers separately which
//! texts have parsed.

use std::ops::Range;

use cairn_sql_parser::split::{parse_ranges, split};
use cairn_sql_parser::{ParsedStatement, parameterize, parse};
use cairn_sql_types::SqlError;

use crate::backend::Backend;

/// A message without syntax errors.
pub struct Script<'t> {
    text: &'t str,
    /// Each statement's range, and its syntax tree once that has been needed.
    statements: Vec<(Range<usize>, Option<ParsedStatement>)>,
}

impl<'t> Script<'t> {
    /// Checks the syntax of all statements.
    pub fn new(backend: &Backend, text: &'t str) -> Result<Self, SqlError> {
        let parse_unknown = |ranges: Vec<Range<usize>>| {
            let is_known = |range: &Range<usize>| backend.core.plans.borrow().has_parsed(&shape(&text[range.clone()]));
            let unknown: Vec<Range<usize>> = ranges.iter().filter(|range| !is_known(range)).cloned().collect();
            let mut parsed = parse_ranges(text, &unknown)?.into_iter().peekable();
            Some(ranges.into_iter().map(|range| (range.clone(), parsed.next_if(|next| next.range == range))).collect())
        };
        let statements = match split(text).filter(|ranges| ranges.len() > 1).and_then(parse_unknown) {
            Some(statements) => statements,
            None => parse(text)?.into_iter().map(|statement| (statement.range.clone(), Some(statement))).collect(),
        };
        Ok(Self { text, statements })
    }

    /// Returns the number of statements.
    pub fn count(&self) -> usize {
        self.statements.len()
    }

    /// Returns the text of a statement.
    pub fn text(&self, at: usize) -> &'t str {
        &self.text[self.statements[at].0.clone()]
    }

    /// Returns the syntax tree of a statement that has no cached plan.
    pub fn parsed(&mut self, at: usize) -> Result<&ParsedStatement, SqlError> {
        if self.statements[at].1.is_none() {
            // The following statements probably lack their plans too.
            self.statements.iter_mut().zip(parse(self.text)?).for_each(|(own, parsed)| own.1 = Some(parsed));
        }
        self.statements[at].1.as_ref().ok_or_else(|| SqlError::internal("message has fewer statements than before"))
    }

    /// Records that a statement has a cached plan, so that later messages need not parse it.
    pub fn record_cached(&self, backend: &Backend, at: usize) {
        if self.statements[at].1.is_some() {
            backend.core.plans.borrow_mut().record_parsed(shape(self.text(at)));
        }
    }
}

/// Returns a text that is equal for statements that differ only in the values of their literals.
fn shape(text: &str) -> String {
    parameterize(text).map_or_else(|| text.into(), |lifted| lifted.kinds() + "\0" + &lifted.text)
}
