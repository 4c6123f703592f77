//! The syntax tree of CREATE TRIGGER.

use cairn_sql_catalog::trigger::Events;

use super::{Expr, Name, ObjectName};

/// A CREATE TRIGGER statement.
#[derive(Clone, Debug)]
pub struct CreateTrigger {
    pub or_replace: bool,
    pub name: Name,
    pub before: bool,
    pub events: Events,
    /// UPDATE OF
    pub columns: Vec<Name>,
    pub table: ObjectName,
    /// FOR EACH ROW
    pub row: bool,
    /// WHEN
    pub condition: Option<Expr>,
    pub function: ObjectName,
    pub args: Vec<String>,
}
