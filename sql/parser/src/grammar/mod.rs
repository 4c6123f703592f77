//! The SQL grammar: recursive descent over the part of PostgreSQL 15's `gram.y` that Cairn supports.
//!
//! Each rule is a function that takes the token cursor, `Parser`, and each module covers one area of the grammar. Start
//! with `statement`, `query` and `expr`. A rule that returns `Option` consumes nothing when it returns `None`, unless
//! its comment says otherwise.
//!
//! Two limits prevent stack overflows, and both report SQLSTATE 54001. Recursive rules measure the stack in use. Rules
//! that build left-deep trees in a loop (`1+1+1+...`) count the tree's height, because later passes recurse over it.

mod alter;
mod call;
mod collation;
mod constraint_attributes;
mod copy;
mod create_index;
mod create_table;
mod cursor;
mod database;
mod ddl;
mod defined_object;
mod dml;
mod explain;
mod expr;
mod extension;
mod from;
mod grant;
mod infix;
mod maintenance;
mod merge;
mod notify;
mod object;
mod operator_family;
mod parser;
mod partition;
mod plugin;
mod policy;
mod primary;
mod publication;
mod query;
mod role;
mod routine;
mod schema;
mod sequence;
mod settings;
mod sql_json;
mod statement;
mod statistics;
mod subscription;
mod text_search;
mod time_travel;
mod transaction;
mod trigger;
mod types;
mod user_types;
mod view;
mod xml;

use cairn_sql_types::SqlError;

use self::parser::{Parsed, Parser};
use crate::ast::{Expr, Statement};
use crate::lexer::token::Pos;
use crate::notice::Notice;
use crate::utility::DatabaseLocale;

/// The longest identifier, in bytes (PostgreSQL's NAMEDATALEN - 1).
pub const NAME_BYTES_MAX: usize = 63;

/// A statement and its byte range in the source text.
#[derive(Debug)]
pub struct Located {
    /// The syntax tree.
    pub statement: Statement,
    /// Byte offset of the first token.
    pub start: Pos,
    /// Byte offset just past the last token.
    pub end: Pos,
    /// Notices raised while parsing the statement.
    pub notices: Vec<Notice>,
}

/// Parses all statements of a text, skipping empty ones. Error positions are in bytes.
pub fn parse_statements(text: &str) -> Result<Vec<Located>, SqlError> {
    let mut parser = Parser::new(text)?;
    let mut statements = Vec::new();
    loop {
        while parser.eat(';') {}
        if parser.at_end() {
            return Ok(statements);
        }
        let start = parser.pos();
        let statement = statement::statement(&mut parser)?;
        let end = parser.previous_end();
        if !parser.at_end() && !parser.is(';') {
            return Err(parser.unexpected());
        }
        let notices = std::mem::take(&mut parser.notices);
        statements.push(Located { statement, start, end, notices });
    }
}

/// Returns the mode of a LOCK TABLE statement, such as `row share`. The syntax tree, which is a stable API, has only
/// the mode's class.
#[doc(hidden)]
pub fn parse_lock_mode(text: &str) -> Result<String, SqlError> {
    let mut parser = Parser::new(text)?;
    while parser.eat(';') {}
    statement::lock_table(&mut parser).map(|(_, keywords)| keywords.join(" "))
}

/// Returns the locale options of a CREATE DATABASE statement.
pub(crate) fn database_locale(text: &str) -> Option<DatabaseLocale> {
    let (mut parser, mut locale) = (Parser::new(text).ok()?, DatabaseLocale::default());
    while parser.eat(';') {}
    parser.are_words(&["create", "database"]).then(|| database::create_database(&mut parser, &mut locale).ok())??;
    Some(locale)
}

/// Returns the start and the end of the expression whose operator is at this position in a list of statements.
#[doc(hidden)]
pub fn operator_span(text: &str, operator: Pos) -> Option<(Pos, Pos)> {
    let mut parser = Parser::new(text).ok()?;
    parser.sought_operator.0 = operator;
    while parser.sought_operator.1.is_none() {
        while parser.eat(';') {}
        statement::statement(&mut parser).ok()?;
    }
    parser.sought_operator.1
}

#[doc(hidden)]
pub use explain::{ExplainOptions, parse_explain_options};

/// Parses a text that consists of one expression, such as a stored default or check constraint.
pub fn parse_expression(text: &str) -> Result<Expr, SqlError> {
    let mut parser = Parser::new(text)?;
    let expr = expr::expr(&mut parser)?;
    if parser.at_end() { Ok(expr) } else { Err(parser.unexpected()) }
}
