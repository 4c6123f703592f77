//! Former paths and names of this crate's items. New code should use the items that they point to.

pub use cairn_sql_parser::{
    Literal, LiteralKind, Notice, Parameter, Parameterized as Lifted, ParsedStatement, files, parameterize as lift,
    parse, with_escapes,
};

/// Former location of [`cairn_sql_parser::Notice`].
pub mod notice {
    pub use cairn_sql_parser::Notice;
}

/// Former location of [`cairn_sql_parser::plpgsql`] and [`crate::Variables`].
pub mod procedure {
    pub use cairn_sql_parser::plpgsql::*;

    pub use crate::Variables;

    pub(crate) mod variables {
        pub(crate) use crate::variables::ambiguous;
    }
}

// The rest of this file is not public. It serves the `crate::` paths in `bind/`.

pub(crate) use cairn_sql_parser::{grammar as parse, stack};

pub(crate) mod position {
    pub(crate) use cairn_sql_parser::position::{character, in_characters, strip as without};
}

pub(crate) mod syntax {
    pub(crate) use cairn_sql_parser::ast::{self, collation, ddl, routine, tables, trigger, user_types, walk};
    pub(crate) use cairn_sql_parser::lexer::{self, token};

    pub(crate) mod thing {
        pub(crate) use cairn_sql_parser::ast::object::{CommentOn, Grant, GrantOn, ObjectSpec as Thing};
    }
}
