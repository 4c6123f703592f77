//! Temporary changes of the current user, for code that runs with its owner's privileges.
//!
//! While a switch is in effect, it overrides SET ROLE and SET SESSION AUTHORIZATION, and neither can be changed.

use std::rc::Rc;

use cairn_sql_catalog::Oid;

use crate::session::Session;
use crate::sessions::Presence;

/// The role that replaces the session's current user.
#[derive(Clone, Debug)]
pub(crate) struct Switched {
    pub(crate) role: Oid,
    pub(crate) name: String,
    /// A security-restricted operation is in progress. It runs another role's code without the user having called
    /// that code, so it must leave no state in the session.
    pub(crate) restricted: bool,
}

/// Restores the previous current user when it is dropped.
#[must_use = "the switch ends when this is dropped"]
pub(crate) struct RoleSwitch {
    presence: Rc<Presence>,
    outer: Option<Switched>,
}

impl RoleSwitch {
    /// For a call from a SECURITY DEFINER function.
    pub(crate) fn definer(session: &Session, role: Oid) -> Self {
        Self::enter(session, role, is_restricted(&session.presence))
    }

    /// For a security-restricted operation.
    pub(crate) fn restricted(session: &Session, role: Oid) -> Self {
        Self::enter(session, role, true)
    }

    fn enter(session: &Session, role: Oid, restricted: bool) -> Self {
        let (presence, catalog) = (session.presence.clone(), session.catalog());
        let name = match session.shared().role_by_oid(role) {
            Some(role) => role.name.clone(),
            None => session.facts(&catalog).get().role_name(role).unwrap_or_default(),
        };
        let outer = presence.switched.replace(Some(Switched { role, name, restricted }));
        Self { presence, outer }
    }
}

impl Drop for RoleSwitch {
    fn drop(&mut self) {
        *self.presence.switched.borrow_mut() = self.outer.take();
    }
}

/// Whether a security-restricted operation is in progress.
pub(crate) fn is_restricted(presence: &Presence) -> bool {
    presence.switched.borrow().as_ref().is_some_and(|switched| switched.restricted)
}
