//! Roles: the session's identity, and the commands that manage roles.
//!
//! A client logs in as the role with its user name. A name that matches no role maps to the bootstrap superuser. SET
//! SESSION AUTHORIZATION and SET ROLE are stored as settings, so they roll back with the transaction. Their values take
//! effect only if the login role is allowed to use them, however they were set.

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::procedure::{Block, Step};
use cairn_sql_binder::relation_kind;
use cairn_sql_binder::utility::{RoleCommand, RoleOptions};
use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::functions::{OWNER, reg_out};
use cairn_sql_catalog::rights::Rights;
use cairn_sql_catalog::role::{DATABASE_OWNER, Identity, Membership, Role, predefined};
use cairn_sql_catalog::schema::Relation;
use cairn_sql_catalog::shared::Shared;
use cairn_sql_catalog::{Catalog, Edit, Oid};
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId, io, password};

use crate::authorize::authorize_role;
use crate::client::{Client, Severity};
use crate::ddl::{Work, stop};
use crate::failure::Failure;
use crate::session::Session;
use crate::sessions::Presence;
use crate::settings::Settings;

/// The session user and the current user.
#[derive(Clone, Debug)]
pub(crate) struct Who {
    /// `session_user`
    pub(crate) login: Oid,
    pub(crate) login_name: String,
    /// `current_user`
    pub(crate) identity: Identity,
    pub(crate) name: String,
    /// Whether the role chosen by SET ROLE is a superuser. A `RoleSwitch` does not change this.
    is_superuser: bool,
}

impl Who {
    /// The value of the parameter `is_superuser`.
    pub(crate) fn is_superuser_setting(&self) -> &'static str {
        if self.is_superuser { "on" } else { "off" }
    }
}

/// The parameter that shows [`Who::is_superuser_setting`].
pub(crate) const IS_SUPERUSER: &str = "is_superuser";

/// The OID of a nonexistent role, which has no privileges.
const NOBODY: Oid = Oid(0);

/// Resolves a role name. The bootstrap superuser matches its configured name, `postgres`, and the name under which this
/// session logged in as it.
fn named(shared: &Shared, presence: &Presence, owner: &str, name: &str) -> Option<Oid> {
    let made = shared.role(name).map(Role::oid);
    let first = || {
        (presence.role.get() == OWNER && name == presence.user || name == owner || name == "postgres").then_some(OWNER)
    };
    made.or_else(first).or_else(|| predefined(name))
}

/// Computes the session's identity. `owner` is the configured name of the bootstrap superuser.
pub(crate) fn who(settings: &Settings, presence: &Presence, shared: &Shared, owner: &str) -> Who {
    let decoded = settings.decoded();
    let database = presence.database.oid;
    let find = |name: &str| named(shared, presence, owner, name).unwrap_or(NOBODY);
    let (mut login, mut login_name) = (presence.role.get(), presence.user.as_str());
    if let Some(wanted) = decoded.login.as_deref().filter(|wanted| *wanted != presence.user)
        && shared.identity(presence.role.get(), database).superuser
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
    let switched = presence.switched.borrow();
    if let Some(switched) = &*switched {
        (role, name) = (switched.role, &switched.name);
    }
    let identity = shared.identity(role, database);
    Who { login, login_name: login_name.to_owned(), identity, name: name.to_owned(), is_superuser }
}

/// Returns the name of the current user outside any role switch. Cache keys can use it together with
/// `stamp_of_privileges`, which identifies a switch.
pub(crate) fn current_user<'a>(settings: &'a Settings, presence: &'a Presence) -> &'a str {
    let decoded = settings.decoded();
    decoded.role.as_deref().or(decoded.login.as_deref()).unwrap_or(&presence.user)
}

/// Returns whether the session acts as the bootstrap superuser, in which case privilege checks can be skipped.
pub(crate) fn is_first(settings: &Settings, presence: &Presence) -> bool {
    let decoded = settings.decoded();
    presence.role.get() == OWNER
        && decoded.role.is_none()
        && decoded.login.is_none()
        && presence.switched.borrow().is_none()
}

/// Returns error 42501, for a change of `role` or `session_authorization` during a role switch.
pub(crate) fn role_is_fixed(parameter: &str, restricted: bool) -> SqlError {
    let place = if restricted { "security-restricted operation" } else { "security-definer function" };
    denied(format!("cannot set parameter \"{parameter}\" within {place}"))
}

fn denied(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
}

fn no_role(name: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist"))
}

/// Returns error 0LP01, for a circular membership.
fn circle(group: &str, member: &str) -> SqlError {
    SqlError::new(SqlState::of(b"0LP01"), format!("role \"{group}\" is a member of role \"{member}\""))
}

/// Rejects explicit memberships that involve `pg_database_owner`, and memberships of predefined roles in others.
fn check_members(name: &str, member: Option<Oid>, group: Option<Oid>) -> Result<(), SqlError> {
    let refused = |why: &str| Err(SqlError::new(SqlState::INTERNAL_ERROR, format!("role \"pg_database_owner\" {why}")));
    match (member, group) {
        _ if group == Some(DATABASE_OWNER) => refused("cannot have explicit members"),
        _ if member == Some(DATABASE_OWNER) => refused("cannot be a member of any role"),
        (Some(member), _) if predefined(name) == Some(member) => {
            Err(SqlError::unsupported("granting a role to a predefined role"))
        }
        _ => Ok(()),
    }
}

fn check_new_name(name: &str) -> Result<(), SqlError> {
    let reserved = |message: String| Err(SqlError::new(SqlState::RESERVED_NAME, message));
    match name {
        "public" | "none" => reserved(format!("role name \"{name}\" is reserved")),
        "current_user" | "current_role" | "session_user" => {
            reserved(format!("{} cannot be used as a role name here", name.to_uppercase()))
        }
        _ if name.starts_with("pg_") => reserved(format!("role name \"{name}\" is reserved"))
            .map_err(|error| error.detail("Role names starting with \"pg_\" are reserved.")),
        _ => Ok(()),
    }
}

impl Session {
    pub(crate) fn who(&self) -> Who {
        who(&self.settings, &self.presence, &self.shared(), &self.core.config.owner)
    }

    /// Returns the shared catalog if the running transaction has changed it.
    pub(crate) fn own_shared(&self) -> OwnShared {
        self.state.active_ref().and_then(|active| active.shared.as_ref()).map(|own| own.shared.clone())
    }

    /// Hashes the current user's privileges, for plan cache keys. Returns 0 for a superuser.
    pub(crate) fn stamp_of_privileges(&self) -> u64 {
        use std::hash::{Hash, Hasher};
        if is_first(&self.settings, &self.presence) {
            return 0;
        }
        let who = self.who();
        // During a role switch, `$user` and CURRENT_USER in DDL name another role even for a superuser.
        if who.identity.superuser && self.presence.switched.borrow().is_none() {
            return 0;
        }
        let mut hasher = rustc_hash::FxHasher::default();
        (&who.identity, &who.name).hash(&mut hasher);
        hasher.finish() | 1
    }

    /// SET ROLE and SET SESSION AUTHORIZATION.
    pub(crate) fn become_role(
        &mut self,
        name: &str,
        wanted: Option<&str>,
        local: bool,
        client: &mut impl Client,
    ) -> Result<(), SqlError> {
        if let Some(switched) = &*self.presence.switched.borrow() {
            return Err(role_is_fixed(name, switched.restricted));
        }
        let (shared, who) = (self.shared(), self.who());
        let database = self.database.oid;
        if let Some(wanted) = wanted.filter(|wanted| name != "role" || *wanted != "none") {
            let found = named(&shared, &self.presence, &self.core.config.owner, wanted).ok_or_else(|| {
                SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("role \"{wanted}\" does not exist"))
            })?;
            let allowed = match name {
                "role" => {
                    shared.identity(who.login, database).superuser || shared.roles_of(who.login, false).contains(&found)
                }
                _ => shared.identity(self.presence.role.get(), database).superuser || found == self.presence.role.get(),
            };
            if !allowed {
                let message = match name {
                    "role" => format!("permission denied to set role \"{wanted}\""),
                    _ => format!("permission denied to set session authorization \"{wanted}\""),
                };
                return Err(denied(message));
            }
        }
        self.set(name, wanted, local, client)?;
        self.role_changed = true;
        if name != "role" {
            self.set("role", None, local, client)?;
        }
        Ok(())
    }

    /// Resolves a role name, or a specifier such as CURRENT_USER.
    pub(crate) fn role(&self, name: &str) -> Result<Oid, SqlError> {
        match name {
            "current_user" | "current_role" => Ok(self.who().identity.role),
            "session_user" => Ok(self.who().login),
            name => {
                let shared = self.shared();
                named(&shared, &self.presence, &self.core.config.owner, name).ok_or_else(|| no_role(name))
            }
        }
    }

    pub(crate) async fn run_role(
        &mut self,
        command: &RoleCommand,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<&'static str, Failure> {
        let tag = match command {
            RoleCommand::Create { .. } => "CREATE ROLE",
            RoleCommand::Drop { .. } => "DROP ROLE",
            RoleCommand::Grant { revoke: false, .. } => "GRANT ROLE",
            RoleCommand::Grant { revoke: true, .. } => "REVOKE ROLE",
            RoleCommand::DropOwned { .. } => "DROP OWNED",
            RoleCommand::Reassign { .. } => "REASSIGN OWNED",
            _ => "ALTER ROLE",
        };
        self.ensure_transaction(None)?;
        self.begin_statement()?;
        self.check_writable(tag)?;
        self.lock_catalog(deadline).await?;
        if self.in_block() {
            Box::pin(self.open_moment(deadline)).await?;
        }
        authorize_role(self, command)?;
        match command {
            RoleCommand::Create { name, options } => self.create_role(name, options, deadline).await?,
            RoleCommand::Alter { name, options } => self.alter_role(name, options, deadline).await?,
            RoleCommand::Rename { name, to } => self.rename_role(name, to, deadline, client).await?,
            RoleCommand::Drop { names, if_exists } => self.drop_roles(names, *if_exists, deadline, client).await?,
            RoleCommand::Grant { revoke, roles, members, admin, by } => {
                let grantor = match by {
                    Some(by) => self.role(by)?,
                    None => self.who().identity.role,
                };
                for role in roles {
                    self.change_members(role, members, *revoke, *admin, grantor, deadline, client).await?;
                }
            }
            RoleCommand::Members { group, members, revoke } => {
                let grantor = self.who().identity.role;
                self.change_members(group, members, *revoke, false, grantor, deadline, client).await?;
            }
            RoleCommand::Reassign { roles, to } => {
                let (roles, to) = (self.own_roles(roles)?, self.role(to)?);
                let change = |work: &mut Work<'_>| work.reassign(&roles, to);
                self.change_catalog(deadline, client, false, &[change]).await?;
            }
            RoleCommand::DropOwned { roles, cascade } => {
                let roles = self.own_roles(roles)?;
                let steps = drops(&self.catalog(), &roles, *cascade);
                if !steps.is_empty() {
                    let block = Block { steps, tag: Some("DROP OWNED"), ..Block::default() };
                    Box::pin(self.run_anonymous(&block, client)).await?;
                }
                let change = |work: &mut Work<'_>| work.revoke_all(&roles);
                self.change_catalog(deadline, client, false, &[change]).await?;
            }
        }
        Ok(tag)
    }

    /// Resolves the roles of DROP OWNED and REASSIGN OWNED.
    fn own_roles(&self, names: &[String]) -> Result<Vec<Oid>, SqlError> {
        let one = |name: &String| {
            let role = self.role(name)?;
            if role == OWNER {
                let message = format!(
                    "cannot drop objects owned by role {name} because they are required by the database system"
                );
                return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
            }
            Ok(role)
        };
        names.iter().map(one).collect()
    }

    async fn change_roles(
        &mut self,
        deadline: Option<Instant>,
        change: impl Fn(&mut Shared, &mut Edit<'_>) -> Result<(), cairn_sql_catalog::CatalogError>,
    ) -> Result<(), Failure> {
        let base = self.catalog();
        self.change_shared(&base, deadline, |shared, edit| change(shared, edit).map(|()| (None, ()))).await
    }

    async fn create_role(
        &mut self,
        name: &str,
        options: &RoleOptions,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        check_new_name(name)?;
        self.check_free_role(name)?;
        let who = self.who();
        let mut new = Role::named(name);
        self.apply(&mut new, options)?;
        let grantor = who.identity.role.0;
        for group in &options.member_of {
            let role = self.role(group)?;
            check_members("", None, Some(role))?;
            new.member_of.push(Membership { role: role.0, admin: false, grantor });
        }
        let mut members = Vec::new();
        for (names, admin) in [(&options.members, false), (&options.admins, true)] {
            for name in names {
                check_members(name, self.role(name).ok(), None)?;
                if name == &new.name {
                    return Err(circle(name, name).into());
                }
                members.push((self.role(name)?, admin));
            }
        }
        self.change_roles(deadline, |shared, edit| {
            let oid = shared.create_role(edit, &new)?;
            for (member, admin) in &members {
                if let Some(mut member) = shared.role_by_oid(*member).cloned() {
                    member.member_of.push(Membership { role: oid.0, admin: *admin, grantor });
                    shared.put_role(edit, member)?;
                }
            }
            Ok(())
        })
        .await
    }

    fn check_free_role(&self, name: &str) -> Result<(), SqlError> {
        match self.role(name) {
            Ok(_) => Err(SqlError::new(SqlState::DUPLICATE_OBJECT, format!("role \"{name}\" already exists"))),
            Err(_) => Ok(()),
        }
    }

    /// Applies the options to a role.
    fn apply(&mut self, role: &mut Role, options: &RoleOptions) -> Result<(), SqlError> {
        let set = |own: &mut bool, new: Option<bool>| *own = new.unwrap_or(*own);
        set(&mut role.superuser, options.superuser);
        set(&mut role.inherit, options.inherit);
        set(&mut role.create_role, options.create_role);
        set(&mut role.create_db, options.create_db);
        set(&mut role.login, options.login);
        set(&mut role.replication, options.replication);
        set(&mut role.bypass_row_security, options.bypass_row_security);
        role.sessions_max = options.sessions_max.unwrap_or(role.sessions_max);
        if let Some(password) = &options.password {
            let md5 = self.settings.get("password_encryption")? == "md5";
            role.password = match password.as_deref() {
                None | Some("") => None,
                Some(password) => password::kept(password, &role.name, md5)?,
            };
        }
        if let Some(until) = &options.valid_until {
            let moment = self.with_eval(|context| io::input(context, TypeId::TIMESTAMPTZ, until))?;
            role.valid_until = if let Datum::Timestamptz(moment) = moment { Some(moment) } else { None };
        }
        Ok(())
    }

    async fn alter_role(
        &mut self,
        name: &str,
        options: &RoleOptions,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let oid = self.role(name)?;
        let Some(mut role) = self.shared().role_by_oid(oid).cloned() else {
            // Accept attributes that the bootstrap superuser already has, because dumps set them.
            let holds = |said: Option<bool>| said != Some(false);
            let same = [options.superuser, options.create_role, options.create_db, options.login, options.replication];
            let plain = options.password.is_none() && options.valid_until.is_none() && options.sessions_max.is_none();
            if oid == OWNER && plain && same.into_iter().all(holds) {
                return Ok(());
            }
            return Err(SqlError::unsupported(format!("changing role \"{name}\"")).into());
        };
        self.apply(&mut role, options)?;
        self.change_roles(deadline, |shared, edit| shared.put_role(edit, role.clone())).await?;
        if !options.members.is_empty() {
            return Err(SqlError::unsupported("ALTER ROLE ... ROLE").into());
        }
        Ok(())
    }

    async fn rename_role(
        &mut self,
        name: &str,
        to: &str,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<(), Failure> {
        let oid = self.role(name)?;
        let who = self.who();
        let Some(mut role) = self.shared().role_by_oid(oid).cloned() else {
            let message = format!("role name \"{name}\" is reserved");
            return Err(SqlError::new(SqlState::RESERVED_NAME, message).into());
        };
        if oid == who.identity.role || oid == who.login {
            return Err(SqlError::unsupported_message("session user cannot be renamed").into());
        }
        check_new_name(to)?;
        self.check_free_role(to)?;
        to.clone_into(&mut role.name);
        // An MD5 hash includes the role name.
        if role.password.as_ref().is_some_and(|password| password.starts_with("md5")) {
            role.password = None;
            let notice = SqlError::new(SqlState::SUCCESSFUL_COMPLETION, "MD5 password cleared because of role rename");
            client.notice(Severity::Notice, &notice);
        }
        self.change_roles(deadline, |shared, edit| shared.put_role(edit, role.clone())).await
    }

    async fn drop_roles(
        &mut self,
        names: &[String],
        if_exists: bool,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<(), Failure> {
        let who = self.who();
        let mut gone = Vec::new();
        for name in names {
            if matches!(name.as_str(), "current_user" | "session_user" | "current_role" | "public") {
                let message = "cannot use special role specifier in DROP ROLE";
                return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).into());
            }
            let oid = match self.role(name) {
                Ok(oid) => oid,
                Err(_) if if_exists => {
                    let notice = format!("role \"{name}\" does not exist, skipping");
                    client.notice(Severity::Notice, &SqlError::new(SqlState::SUCCESSFUL_COMPLETION, notice));
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            let in_use = |message: &str| Err(SqlError::new(SqlState::OBJECT_IN_USE, message).into());
            if oid == who.identity.role {
                return in_use("current user cannot be dropped");
            }
            if oid == who.login {
                return in_use("session user cannot be dropped");
            }
            if self.shared().role_by_oid(oid).is_none() {
                let message = format!("cannot drop role {name} because it is required by the database system");
                return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message).into());
            }
            let dependents = self.dependents(oid);
            if !dependents.is_empty() {
                let message = format!("role \"{name}\" cannot be dropped because some objects depend on it");
                let error = SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message);
                return Err(error.detail(dependents.join("\n")).into());
            }
            gone.push(oid);
        }
        self.change_roles(deadline, |shared, edit| gone.iter().try_for_each(|oid| shared.remove_role(edit, *oid))).await
    }

    /// Describes the objects that the role owns or has privileges on, in all databases.
    fn dependents(&self, role: Oid) -> Vec<String> {
        let (catalog, shared) = (self.catalog(), self.shared());
        let of = |rights: &Rights| if rights.owner == role.0 { "owner of" } else { "privileges for" };
        let here = catalog.all_rights().filter(|rights| rights.names(role));
        let mut all: Vec<String> =
            here.map(|rights| format!("{} {}", of(rights), self.described(&catalog, rights))).collect();
        let owned = shared.databases.iter().chain(&shared.first).filter(|database| database.owner == Some(role.0));
        all.extend(owned.map(|database| format!("owner of database {}", database.name)));
        for other in self.core.databases.borrow().values().filter(|other| other.oid != self.database.oid) {
            let count = other.catalog().all_rights().filter(|rights| rights.names(role)).count();
            let name = shared.databases.iter().find(|made| made.oid() == other.oid);
            let name = name.map_or(self.core.config.database.as_str(), |made| &made.name);
            match count {
                0 => {}
                1 => all.push(format!("1 object in database {name}")),
                _ => all.push(format!("{count} objects in database {name}")),
            }
        }
        all
    }

    /// Describes an object for messages.
    fn described(&self, catalog: &Catalog, rights: &Rights) -> String {
        let (of, object) = rights.subject();
        let name = |ty| {
            let facts = self.facts(catalog);
            reg_out(catalog, facts.get(), ty, object.0).unwrap_or_else(|| object.0.to_string())
        };
        if rights.on_new.is_some() {
            return "default privileges".to_owned();
        }
        match of {
            class::SCHEMA => format!("schema {}", name(TypeId::REGNAMESPACE)),
            class::TYPE => format!("type {}", name(TypeId::REGTYPE)),
            class::DATABASE => format!("database {}", self.presence.database_name),
            class::RELATION => {
                let kind = catalog.relation_by_oid(object).map_or("relation", relation_kind);
                format!("{kind} {}", name(TypeId::REGCLASS))
            }
            _ => "an object".to_owned(),
        }
    }

    #[expect(clippy::too_many_arguments, reason = "these are the clauses of GRANT")]
    async fn change_members(
        &mut self,
        group: &str,
        members: &[String],
        revoke: bool,
        admin: bool,
        grantor: Oid,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<(), Failure> {
        let role = self.role(group)?;
        let mut notice = |severity, message: String| {
            client.notice(severity, &SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
        };
        for name in members {
            let member = self.role(name)?;
            check_members(name, Some(member), Some(role))?;
            let shared = self.shared();
            let Some(mut changed) = shared.role_by_oid(member).cloned() else {
                let message = format!("role \"{name}\" has the privileges of \"{group}\" without being its member");
                notice(Severity::Notice, message);
                continue;
            };
            if !revoke && shared.roles_of(role, false).contains(&member) {
                return Err(circle(group, name).into());
            }
            let known = changed.member_of.iter().position(|of| of.role == role.0);
            match (known, revoke) {
                (None, true) => {
                    notice(Severity::Warning, format!("role \"{name}\" is not a member of role \"{group}\""));
                    continue;
                }
                (Some(at), true) if admin => changed.member_of[at].admin = false,
                (Some(at), true) => drop(changed.member_of.remove(at)),
                (Some(at), false) if changed.member_of[at].admin || !admin => {
                    notice(Severity::Notice, format!("role \"{name}\" is already a member of role \"{group}\""));
                    continue;
                }
                (Some(at), false) => changed.member_of[at].admin = true,
                (None, false) => changed.member_of.push(Membership { role: role.0, admin, grantor: grantor.0 }),
            }
            self.change_roles(deadline, |shared, edit| shared.put_role(edit, changed.clone())).await?;
        }
        Ok(())
    }
}

impl crate::core::Core {
    /// Returns a role's password verifier. The outer `None` means no such role, and the inner one no valid password.
    pub fn verifier(&self, role: &str) -> Option<Option<password::Verifier>> {
        let shared = self.shared.borrow();
        let role = shared.role(role)?;
        let valid = role.valid_until.is_none_or(|until| until > self.now());
        Some(role.password.as_deref().filter(|_| valid).and_then(password::Verifier::parse))
    }

    /// Returns the role that a client logs in as, after checking LOGIN and the connection limit.
    pub(crate) fn role_of_client(&self, user: &str) -> Result<Oid, SqlError> {
        let shared = self.shared.borrow();
        let no_login =
            || SqlError::new(SqlState::INVALID_AUTHORIZATION, format!("role \"{user}\" is not permitted to log in"));
        let role = match shared.role(user) {
            Some(role) if role.login => role,
            Some(_) => return Err(no_login()),
            // `check_trusted_user` has already refused the name or sent a warning.
            None => return Ok(OWNER),
        };
        let present = self.sessions.of_role(role.oid());
        if role.sessions_max.is_some_and(|most| present >= most as usize) {
            let message = format!("too many connections for role \"{user}\"");
            return Err(SqlError::new(SqlState::TOO_MANY_CONNECTIONS, message));
        }
        Ok(role.oid())
    }
}

/// Builds the statements that drop all objects that these roles own in this database.
fn drops(catalog: &Catalog, roles: &[Oid], cascade: bool) -> Vec<Step> {
    let schema = |oid: Oid| catalog.schema_by_oid(oid).map(|schema| quote_ident(&schema.name)).unwrap_or_default();
    let mut found: Vec<(u8, &str, String)> = Vec::new();
    for rights in catalog.all_rights().filter(|rights| roles.contains(&Oid(rights.owner))) {
        let (of, object) = rights.subject();
        if of == class::SCHEMA {
            found.push((9, "SCHEMA", schema(object)));
        } else if of == class::TYPE {
            let ty = catalog.user_type(TypeId(object.0));
            found.extend(ty.map(|ty| (5, "TYPE", format!("{}.{}", schema(Oid(ty.schema)), quote_ident(&ty.name)))));
        } else if let Some(routine) = catalog.routine(object).filter(|_| of == class::FUNCTION) {
            let named = |ty: &TypeId| catalog.type_name(*ty, &[]).unwrap_or_else(|| ty.sql_name().to_string());
            let types = routine.signature().iter().map(named).collect::<Vec<_>>().join(", ");
            found.push((
                4,
                "FUNCTION",
                format!("{}.{}({types})", schema(Oid(routine.schema)), quote_ident(&routine.name)),
            ));
        } else if of == class::COLLATION {
            found.extend(catalog.collation_text(object.0, &[]).map(|name| (6, "COLLATION", name)));
        } else if of == class::EXTENSION {
            found.extend(
                catalog.extensions().find(|it| it.oid == object).map(|it| (7, "EXTENSION", quote_ident(&it.name))),
            );
        } else if of == class::RELATION {
            let Some(relation) = catalog.relation_by_oid(object) else { continue };
            let (order, kind) = match relation {
                Relation::View(_) => (0, "VIEW"),
                Relation::Table(table) if table.materialized().is_some() => (1, "MATERIALIZED VIEW"),
                Relation::Table(_) => (2, "TABLE"),
                Relation::Sequence(sequence) if sequence.owned_by.is_none() => (3, "SEQUENCE"),
                _ => continue,
            };
            let (own, name, _) = relation.identity();
            found.push((order, kind, format!("{}.{}", schema(own), quote_ident(&name))));
        }
    }
    found.sort();
    let cascade = if cascade { " CASCADE" } else { "" };
    let of_kind = |of: &[(u8, &str, String)]| {
        let names: Vec<&str> = of.iter().map(|(_, _, name)| name.as_str()).collect();
        Step::Sql(format!("DROP {} IF EXISTS {}{cascade}", of[0].1, names.join(", ")), None)
    };
    found.chunk_by(|a, b| a.0 == b.0).map(of_kind).collect()
}

impl Work<'_> {
    /// REASSIGN OWNED
    fn reassign(&mut self, roles: &[Oid], to: Oid) -> Result<String, cairn_sql_short::Stop> {
        let all: Vec<_> = self.catalog().all_rights().filter(|own| roles.contains(&Oid(own.owner))).cloned().collect();
        for mut rights in all {
            rights.hand_over(to);
            self.edit.put_rights(rights).map_err(stop)?;
        }
        Ok(String::new())
    }

    /// Revokes the privileges granted to or by these roles, for DROP OWNED.
    fn revoke_all(&mut self, roles: &[Oid]) -> Result<String, cairn_sql_short::Stop> {
        let of = |role: u32| roles.contains(&Oid(role));
        let all: Vec<_> = self.catalog().all_rights().cloned().collect();
        for mut rights in all {
            if rights.on_new.is_some() && of(rights.owner) {
                self.edit.forget_defaults(&rights).map_err(stop)?;
                continue;
            }
            let Some(grants) = &mut rights.grants else { continue };
            let before = grants.len();
            grants.retain(|own| !of(own.grantee) && !of(own.grantor));
            if grants.len() < before {
                self.edit.put_rights(rights).map_err(stop)?;
            }
        }
        Ok(String::new())
    }
}

/// The shared catalog as the running transaction has changed it, or `None` if it is unchanged.
pub(crate) type OwnShared = Option<Arc<Shared>>;
