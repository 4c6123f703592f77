//! The syntax tree of CREATE POLICY and ALTER POLICY.

use cairn_sql_catalog::policy::PolicyCommand;

use super::ddl::Span;
use super::{Expr, Name, ObjectName};

/// A CREATE POLICY or ALTER POLICY statement.
#[derive(Clone, Debug)]
pub struct PolicyStatement {
    pub name: Name,
    pub table: ObjectName,
    pub action: PolicyAction,
    /// TO. Empty if the clause is absent.
    pub roles: Vec<Name>,
    pub using: Option<(Expr, Span)>,
    pub check: Option<(Expr, Span)>,
}

/// What a [`PolicyStatement`] does.
#[derive(Clone, Debug)]
pub enum PolicyAction {
    Create { permissive: bool, command: PolicyCommand },
    Alter,
    Rename(Name),
}

/// `{ENABLE | DISABLE | FORCE | NO FORCE} ROW LEVEL SECURITY`
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RowSecuritySwitch {
    Enable,
    Disable,
    Force,
    NoForce,
}

impl RowSecuritySwitch {
    /// Returns the name of the subcommand in error messages.
    pub fn action_name(self) -> &'static str {
        match self {
            Self::Enable => "ENABLE ROW SECURITY",
            Self::Disable => "DISABLE ROW SECURITY",
            Self::Force => "FORCE ROW SECURITY",
            Self::NoForce => "NO FORCE ROW SECURITY",
        }
    }
}
