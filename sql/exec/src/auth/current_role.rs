//! The session user and the current user.
//!
//! A client logs in as the role of its name. A name that is no role logs in as the bootstrap superuser. SET SESSION
//! AUTHORIZATION and SET ROLE are settings, so they roll back with the transaction, and they count only while the login
//! role is allowed to use them.

use std::sync::Arc;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::functions::OWNER;
use cairn_sql_catalog::role::{Identity, Role, predefined};
use cairn_sql_catalog::shared::Shared;
use cairn_sql_types::{SqlError, SqlState, password};

use crate::auth::parameters::denied;
use crate::backend::Backend;
use crate::core::Core;
use crate::core::activity::SessionActivity;
use crate::settings::Settings;

/// The parameter that shows [`SessionIdentity::is_superuser_setting`].
pub(crate) const IS_SUPERUSER: &str = "is_superuser";

/// The OID of a nonexistent role, which has no privileges.
const INVALID_ROLE: Oid = Oid(0);

/// The session user and the current user.
#[derive(Clone, Debug)]
pub struct SessionIdentity {
    /// `session_user`
    pub login: Oid,
    pub(crate) login_name: String,
    /// `current_user`
    pub identity: Identity,
    /// The name of the current user.
    pub name: String,
    /// Whether the role chosen by SET ROLE is a superuser. A `RoleSwitch` does not change this.
    is_superuser: bool,
}

impl SessionIdentity {
    /// The value of the parameter `is_superuser`.
    pub(crate) fn is_superuser_setting(&self) -> &'static str {
        if self.is_superuser { "on" } else { "off" }
    }
}

/// The shared catalog as the running transaction has changed it, or `None` if it is unchanged.
pub type UncommittedShared = Option<Arc<Shared>>;

/// Resolves a role name. The bootstrap superuser matches its configured name, `postgres`, and the name under which this
/// session logged in as it.
pub(crate) fn find_role(shared: &Shared, activity: &SessionActivity, owner: &str, name: &str) -> Option<Oid> {
    let created = shared.role(name).map(Role::oid);
    let first = || {
        (activity.role.get() == OWNER && name == activity.user || name == owner || name == "postgres").then_some(OWNER)
    };
    created.or_else(first).or_else(|| predefined(name))
}

/// Computes the session's identity. `owner` is the configured name of the bootstrap superuser.
pub(crate) fn compute_identity(
    settings: &Settings,
    activity: &SessionActivity,
    shared: &Shared,
    owner: &str,
) -> SessionIdentity {
    let decoded = settings.decoded();
    let database = activity.database.oid;
    let find = |name: &str| find_role(shared, activity, owner, name).unwrap_or(INVALID_ROLE);
    let (mut login, mut login_name) = (activity.role.get(), activity.user.as_str());
    if let Some(wanted) = decoded.login.as_deref().filter(|wanted| *wanted != activity.user)
        && shared.identity(activity.role.get(), database).superuser
    {
        (login, login_name) = (find(wanted), wanted);
    }
    let (mut role, mut name) = (login, login_name);
    if let Some(wanted) = decoded.role.as_deref() {
        let found = find(wanted);
        if shared.identity(login, database).superuser || shared.roles_of(login, false).contains(&found) {
            (role, name) = (found, wanted);
        }
    }
    let is_superuser = shared.is_superuser(role);
    let switched = activity.switched.borrow();
    if let Some(switched) = &*switched {
        (role, name) = (switched.role, &switched.name);
    }
    let identity = shared.identity(role, database);
    SessionIdentity { login, login_name: login_name.to_owned(), identity, name: name.to_owned(), is_superuser }
}

/// Returns the name of the current user outside any role switch. Cache keys can use it together with
/// `privileges_stamp`, which identifies a switch.
pub fn current_user<'a>(settings: &'a Settings, activity: &'a SessionActivity) -> &'a str {
    let decoded = settings.decoded();
    decoded.role.as_deref().or(decoded.login.as_deref()).unwrap_or(&activity.user)
}

/// Returns whether the session acts as the bootstrap superuser, in which case privilege checks can be skipped.
#[inline]
pub fn is_bootstrap_superuser(settings: &Settings, activity: &SessionActivity) -> bool {
    let decoded = settings.decoded();
    activity.role.get() == OWNER
        && decoded.role.is_none()
        && decoded.login.is_none()
        && activity.switched.borrow().is_none()
}

/// Hashes the current user's privileges, for plan cache keys. Returns 0 for a superuser.
#[inline]
pub(crate) fn privileges_stamp(backend: &Backend) -> u64 {
    if backend.expiring_table.is_none() && is_bootstrap_superuser(&backend.settings, &backend.activity) {
        return 0;
    }
    // The plan of an internal statement has passed no checks, so the user must not find it in the cache.
    if backend.binds_as_owner { 0 } else { cached_privileges_stamp(backend) }
}

#[inline(never)]
fn cached_privileges_stamp(backend: &Backend) -> u64 {
    let shared = backend.shared_catalog();
    let switched =
        backend.activity.switched.borrow().as_ref().map(|own| (own.role, own.caller.as_ref().map(|it| it.role)));
    let inputs =
        (backend.settings.decoded().stamps.binding(), backend.activity.role.get(), switched, backend.expiring_table);
    let mut cached = backend.connection.privileges_stamp.borrow_mut();
    match &*cached {
        Some(known) if known.inputs == inputs && Arc::ptr_eq(&known.shared, &shared) => known.stamp,
        _ => cached.insert(CachedStamp { shared, inputs, stamp: hash_privileges(backend) }).stamp,
    }
}

/// The last result of [`privileges_stamp`], which each statement needs several times.
pub(crate) struct CachedStamp {
    shared: Arc<Shared>,
    /// The settings that name roles, the authenticated role, the role switch and the expiring table.
    inputs: (u64, Oid, Option<SwitchKey>, Option<Oid>),
    stamp: u64,
}

/// The switched role, and the caller whose privileges the statement keeps.
type SwitchKey = (Oid, Option<Oid>);

fn hash_privileges(backend: &Backend) -> u64 {
    use std::hash::{Hash, Hasher};
    let is_ordinary = backend.expiring_table.is_none();
    let who = backend.session_identity();
    // During a role switch, `$user` and CURRENT_USER in DDL name another role even for a superuser.
    if is_ordinary && who.identity.superuser && backend.activity.switched.borrow().is_none() {
        return 0;
    }
    let mut hasher = rustc_hash::FxHasher::default();
    (&who.identity, &who.name, backend.expiring_table, super::table_owner::caller(backend)).hash(&mut hasher);
    hasher.finish() | 1
}

/// Returns error 42501, for a change of `role` or `session_authorization` during a role switch.
pub(crate) fn role_switch_error(parameter: &str, restricted: bool) -> SqlError {
    let context = if restricted { "security-restricted operation" } else { "security-definer function" };
    denied(format!("cannot set parameter \"{parameter}\" within {context}"))
}

fn no_role(name: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist"))
}

impl Backend {
    /// Returns the session user and the current user.
    pub fn session_identity(&self) -> SessionIdentity {
        compute_identity(&self.settings, &self.activity, &self.shared_catalog(), &self.core.config.owner)
    }

    /// Returns the shared catalog if the running transaction has changed it.
    #[inline]
    pub fn uncommitted_shared(&self) -> UncommittedShared {
        let active = self.state.active_ref()?;
        Some(active.shared.as_ref()?.merged(active.shared_base.as_ref(), &self.core))
    }

    /// Resolves a role name, or a specifier such as CURRENT_USER.
    pub fn resolve_role(&self, name: &str) -> Result<Oid, SqlError> {
        match name {
            "current_user" | "current_role" => Ok(self.session_identity().identity.role),
            "session_user" => Ok(self.session_identity().login),
            name => {
                let shared = self.shared_catalog();
                find_role(&shared, &self.activity, &self.core.config.owner, name).ok_or_else(|| no_role(name))
            }
        }
    }
}

/// The way to check the password of a role that cannot use SCRAM.
#[derive(Clone, PartialEq, Eq)]
pub enum CleartextMethod {
    /// Compare it with this Argon2 hash.
    Argon2(String),
    /// Bind to the LDAP server.
    Ldap,
}

impl Core {
    /// Returns how to check the password of a role, if it must be sent as cleartext, and whether it is still valid.
    pub fn cleartext_method(&self, role: &str) -> Option<(CleartextMethod, bool)> {
        let shared = self.shared.borrow();
        let role = shared.role(role)?;
        let hash = || role.password.clone().filter(|stored| password::is_argon2(stored)).map(CleartextMethod::Argon2);
        let method = role.ldap.then_some(CleartextMethod::Ldap).or_else(hash)?;
        Some((method, role.valid_until.is_none_or(|until| until > self.now())))
    }

    /// Returns a role's password verifier. The outer `None` means no such role, and the inner one no valid password.
    pub fn verifier(&self, role: &str) -> Option<Option<password::Verifier>> {
        let shared = self.shared.borrow();
        let role = shared.role(role)?;
        let valid = role.valid_until.is_none_or(|until| until > self.now());
        Some(role.password.as_deref().filter(|_| valid).and_then(password::Verifier::parse))
    }

    /// Returns the role that a client logs in as, after checking LOGIN and the connection limit.
    pub(crate) fn login_role(&self, user: &str) -> Result<Oid, SqlError> {
        let shared = self.shared.borrow();
        let no_login =
            || SqlError::new(SqlState::INVALID_AUTHORIZATION, format!("role \"{user}\" is not permitted to log in"));
        let role = match shared.role(user) {
            Some(role) if role.login => role,
            Some(_) => return Err(no_login()),
            // `check_trusted_user` has already refused the name or sent a warning.
            None => return Ok(OWNER),
        };
        Ok(role.oid())
    }
}
