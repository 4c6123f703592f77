//! The syntax tree of CREATE PUBLICATION and ALTER PUBLICATION.

use super::{Expr, Name, ObjectName};

/// A CREATE PUBLICATION or ALTER PUBLICATION statement.
#[derive(Clone, Debug)]
pub struct PublicationStatement {
    pub name: Name,
    pub action: PublicationAction,
    pub objects: Vec<PublicationObject>,
    pub options: Vec<(Name, Option<String>)>,
}

/// What a [`PublicationStatement`] does.
#[derive(Clone, Debug)]
pub enum PublicationAction {
    Create {
        all_tables: bool,
    },
    Add,
    Set,
    Drop,
    SetOptions,
    /// Like `SetOptions`, in the form of SECURITY LABEL.
    Label,
    Rename(Name),
    Owner(Name),
}

/// An item of the list of tables and schemas.
#[derive(Clone, Debug)]
pub enum PublicationObject {
    Table {
        name: ObjectName,
        columns: Vec<Name>,
        filter: Option<Box<Expr>>,
    },
    /// `None` is CURRENT_SCHEMA.
    Schema(Option<Name>),
}
