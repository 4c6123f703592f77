//! # cairn-sql-parser: lexer, syntax tree and grammars
//!
//! A hand-written recursive-descent parser for PostgreSQL 15's SQL and PL/pgSQL. It follows `scan.l` and `gram.y`,
//! including their SQLSTATEs, messages and error positions.
//!
//! ```text
//! parameterize("select b from t where a = 17")  ->  "select b from t where a = $1"    key of the plan cache
//! parse(text)                                   ->  [ParsedStatement]                 input of the binder
//! plpgsql::parse_block(body)                    ->  Block                             input of the interpreter
//! ```
//!
//! **Invariants**
//! - Parsing depends only on the text. It reads no session setting and no database's catalog. From
//!   `cairn-sql-catalog` it uses only a few value types, such as `Deferral`, and the constant list of extensions.
//! - No input causes a panic or a stack overflow. Recursion is limited by measured stack use, and left-deep trees by
//!   their height ([`stack`]). Both limits report SQLSTATE 54001.
//! - Positions in the tree are byte offsets. [`parse`] converts an error's position to characters, as the protocol
//!   requires ([`position`]).
//! - A statement or clause that PostgreSQL has and Cairn lacks is rejected with 0A000 and its name.
//!
//! **Reading order**
//! 1. [`lexer`] turns text into tokens.
//! 2. [`ast`] defines the syntax tree, and [`utility`] the statements that need no binding.
//! 3. [`grammar`] has one function per rule, over a token cursor.
//! 4. [`plpgsql`] parses the bodies of DO and of functions.
//! 5. [`parameterize()`] replaces literals with parameters in one scan, without parsing.
//!
//! [`files`], [`Notice`] and [`utility::CopyFormat`] are defined in this crate so that the file readers and the
//! protocol codec can use them without depending on the binder.

pub mod ast;
pub mod files;
pub mod grammar;
pub mod lexer;
mod notice;
mod parameterize;
pub mod plpgsql;
pub mod plugin;
pub mod position;
#[doc(hidden)]
pub mod split;
pub mod stack;
#[doc(hidden)]
pub mod subscription;
pub mod utility;

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use cairn_sql_types::SqlError;

pub use lexer::normalize::NormalizedQuery;
pub use lexer::redact::{mentions_password, redact_passwords};
pub use notice::Notice;
pub use parameterize::{Literal, LiteralKind, Parameter, Parameterized, parameterize};

/// A parsed statement, ready for binding.
#[derive(Clone, Debug)]
pub struct ParsedStatement {
    /// The whole text that was parsed, which may contain other statements.
    pub source: Arc<str>,
    /// The statement's byte range in `source`.
    pub range: Range<usize>,
    /// The syntax tree.
    pub tree: Arc<ast::Statement>,
    /// Notices raised while parsing the statement.
    pub notices: Vec<Notice>,
}

impl ParsedStatement {
    /// Returns the text of this statement.
    pub fn text(&self) -> &str {
        self.source.get(self.range.clone()).unwrap_or_default()
    }
}

/// Rewrites a text written for `standard_conforming_strings = off` so that [`parse`], which assumes `on`, reads it
/// correctly.
pub fn with_escapes(text: &str) -> Result<Cow<'_, str>, SqlError> {
    lexer::escaped::with_escapes(text).map_err(|error| position::in_characters(error, text))
}

/// Parses a text that contains any number of statements.
///
/// Fails with 42601 for a syntax error, 0A000 for an unsupported statement, and 54001 for excessive nesting. The error
/// position is 1-based and counts characters.
pub fn parse(text: &str) -> Result<Vec<ParsedStatement>, SqlError> {
    let located = grammar::parse_statements(text).map_err(|error| position::in_characters(error, text))?;
    Ok(with_source(text, located))
}

fn with_source(text: &str, located: Vec<grammar::Located>) -> Vec<ParsedStatement> {
    let source: Arc<str> = Arc::from(text);
    let statement = |located: grammar::Located| ParsedStatement {
        source: source.clone(),
        range: located.start as usize..located.end as usize,
        tree: Arc::new(located.statement),
        notices: located.notices,
    };
    located.into_iter().map(statement).collect()
}
