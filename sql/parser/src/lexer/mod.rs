//! Tokens, keywords, and the rewrites that need only tokens. The scanner itself is [`cairn_sql_types::lexer`].

pub(crate) mod escaped;
pub(crate) mod keyword;
pub(crate) mod normalize;
pub(crate) mod redact;

use cairn_sql_types::lexer::Lexer;
pub use cairn_sql_types::lexer::{is_identifier_part, token, tokenize};
