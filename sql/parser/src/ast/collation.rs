//! The syntax tree of CREATE COLLATION and ALTER COLLATION.

use super::{Name, ObjectName};

#[derive(Clone, Debug)]
pub enum CollationStatement {
    /// `FROM other` is an option.
    Create {
        name: ObjectName,
        if_not_exists: bool,
        options: Vec<CollationOption>,
    },
    Alter {
        name: ObjectName,
        action: AlterCollation,
    },
}

/// `LOCALE = 'C'`
#[derive(Clone, Debug)]
pub struct CollationOption {
    pub name: Name,
    /// A text, a word, or the name of a collation.
    pub value: ObjectName,
}

#[derive(Clone, Debug)]
pub enum AlterCollation {
    Rename(Name),
    Owner(Name),
    Schema(Name),
    RefreshVersion,
}
