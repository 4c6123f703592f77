//! The syntax tree of CREATE TRIGGER.

use cairn_sql_catalog::schema::Deferral;
use cairn_sql_catalog::trigger::Events;

use super::{Expr, Name, ObjectName};

/// A CREATE TRIGGER statement.
#[derive(Clone, Debug)]
pub struct CreateTrigger {
    pub or_replace: bool,
    pub name: Name,
    /// BEFORE or INSTEAD OF
    pub before: bool,
    pub instead: bool,
    /// The mode of a constraint trigger.
    pub constraint: Option<Deferral>,
    /// REFERENCING
    pub transition_tables: Vec<TransitionTable>,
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

/// `OLD TABLE AS name` or `NEW TABLE AS name`.
#[derive(Clone, Debug)]
pub struct TransitionTable {
    pub is_new: bool,
    pub name: Name,
}
