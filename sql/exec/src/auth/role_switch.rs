//! Temporary changes of the current user, for code that runs with its owner's privileges.
//!
//! While a switch is in effect, it overrides SET ROLE and SET SESSION AUTHORIZATION, and neither can be changed.

use std::rc::Rc;

use cairn_sql_catalog::Oid;

use crate::backend::Backend;
use crate::core::activity::SessionActivity;

/// The role that replaces the session's current user.
#[derive(Clone, Debug)]
pub(crate) struct SwitchedRole {
    pub(crate) role: Oid,
    pub(crate) name: String,
    /// A security-restricted operation is in progress. It runs another role's code without the user having called
    /// that code, so it must leave no state in the session.
    pub(crate) restricted: bool,
}

/// Restores the previous current user when it is dropped.
#[must_use = "the switch ends when this is dropped"]
pub struct RoleSwitch {
    activity: Rc<SessionActivity>,
    outer: Option<SwitchedRole>,
}

impl RoleSwitch {
    /// For a SECURITY DEFINER routine.
    pub fn definer(backend: &Backend, role: Oid) -> Self {
        Self::enter(backend, role, is_restricted(&backend.activity))
    }

    /// For a security-restricted operation.
    pub fn restricted(backend: &Backend, role: Oid) -> Self {
        Self::enter(backend, role, true)
    }

    fn enter(backend: &Backend, role: Oid, restricted: bool) -> Self {
        let (activity, catalog) = (backend.activity.clone(), backend.catalog());
        let name = match backend.shared_catalog().role_by_oid(role) {
            Some(role) => role.name.clone(),
            None => backend.session_facts(&catalog).get().role_name(role).unwrap_or_default(),
        };
        let outer = activity.switched.replace(Some(SwitchedRole { role, name, restricted }));
        Self { activity, outer }
    }
}

impl Drop for RoleSwitch {
    fn drop(&mut self) {
        *self.activity.switched.borrow_mut() = self.outer.take();
    }
}

/// Whether a security-restricted operation is in progress.
pub fn is_restricted(activity: &SessionActivity) -> bool {
    activity.switched.borrow().as_ref().is_some_and(|switched| switched.restricted)
}
