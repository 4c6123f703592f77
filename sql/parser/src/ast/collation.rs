//! The syntax tree of CREATE COLLATION and ALTER COLLATION.

use super::{Name, ObjectName};

/// CREATE COLLATION or ALTER COLLATION.
#[derive(Clone, Debug)]
pub enum CollationStatement {
    /// `FROM other` is stored as an option named `from`.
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
    /// A string, a word or the name of a collation.
    pub value: ObjectName,
}

/// The action of ALTER COLLATION.
#[derive(Clone, Debug)]
pub enum AlterCollation {
    Rename(Name),
    Owner(Name),
    Schema(Name),
    RefreshVersion,
}
