//! CREATE, ALTER and DROP ROLE, role membership, DROP OWNED and REASSIGN OWNED.

use std::time::Instant;

use cairn_sql_binder::relation_kind;
use cairn_sql_binder::utility::{RoleCommand, RoleOptions};
use cairn_sql_catalog::acl::{Grant, ObjectAcl};
use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::functions::{OWNER, reg_out};
use cairn_sql_catalog::role::{DATABASE_OWNER, Membership, Role, predefined};
use cairn_sql_catalog::schema::Relation;
use cairn_sql_catalog::shared::Shared;
use cairn_sql_catalog::{Catalog, Edit, Oid};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, Severity};
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_parser::plpgsql::{Block, Step};
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId, io, password};

use crate::authorize::authorize_role;
use crate::ddl::locking::lock_objects;
use crate::ddl::{DdlContext, apply, stop_from_catalog_error};
use crate::large_object::privileges::{self as large_objects, RoleAction};
use crate::{databases, shared_locks};

/// Returns error 0LP01, for a circular membership.
fn circular_membership_error(group: &str, member: &str) -> SqlError {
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

fn check_role_name(name: &str) -> Result<(), SqlError> {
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

/// Executes a command on roles or memberships and returns the command tag.
pub async fn run_role_command(
    backend: &mut Backend,
    command: &RoleCommand,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<&'static str, Failure> {
    run_role_command_future(backend, command, deadline, &mut ClientRef::new(client)).await
}

#[inline(never)]
fn run_role_command_future<'a>(
    backend: &'a mut Backend,
    command: &'a RoleCommand,
    deadline: Option<Instant>,
    client: &'a mut ClientRef<'_>,
) -> BoxFuture<'a, Result<&'static str, Failure>> {
    Box::pin(async move {
        let tag = match command {
            RoleCommand::Create { .. } => "CREATE ROLE",
            RoleCommand::Drop { .. } => "DROP ROLE",
            RoleCommand::Grant { revoke: false, .. } => "GRANT ROLE",
            RoleCommand::Grant { revoke: true, .. } => "REVOKE ROLE",
            RoleCommand::DropOwned { .. } => "DROP OWNED",
            RoleCommand::Reassign { .. } => "REASSIGN OWNED",
            _ => "ALTER ROLE",
        };
        backend.ensure_transaction(None)?;
        backend.begin_statement()?;
        backend.check_writable(tag)?;
        lock_objects(backend, deadline, &|backend| {
            shared_locks::of_role_command(command, &backend.shared_catalog(), backend.database.oid, &|name| {
                backend.resolve_role(name).ok()
            })
        })
        .await?;
        if backend.in_block() {
            backend.remote.open_distributed_snapshot(backend, deadline).await?;
        }
        authorize_role(backend, command)?;
        match command {
            RoleCommand::Create { name, options } => create_role(backend, name, options, deadline).await?,
            RoleCommand::Alter { name, options } => alter_role(backend, name, options, deadline, client).await?,
            RoleCommand::Rename { name, to } => rename_role(backend, name, to, deadline, client).await?,
            RoleCommand::Drop { names, if_exists } => drop_roles(backend, names, *if_exists, deadline, client).await?,
            RoleCommand::Grant { revoke, roles, members, admin, by } => {
                let grantor = match by {
                    Some(by) => backend.resolve_role(by)?,
                    None => backend.session_identity().identity.role,
                };
                for role in roles {
                    change_members(backend, role, members, *revoke, *admin, grantor, deadline, client).await?;
                }
            }
            RoleCommand::Members { group, members, revoke } => {
                let grantor = backend.session_identity().identity.role;
                change_members(backend, group, members, *revoke, false, grantor, deadline, client).await?;
            }
            RoleCommand::Reassign { roles, to } => {
                let (roles, to) = (resolve_owner_roles(backend, roles)?, backend.resolve_role(to)?);
                for role in &roles {
                    Box::pin(large_objects::of_role(backend, *role, RoleAction::Reassign(to), deadline)).await?;
                }
                let change = |ddl: &mut DdlContext<'_>| ddl.reassign(&roles, to);
                apply::change_catalog(backend, deadline, client, false, &[change]).await?;
            }
            RoleCommand::DropOwned { roles, cascade } => {
                let roles = resolve_owner_roles(backend, roles)?;
                for role in &roles {
                    Box::pin(large_objects::of_role(backend, *role, RoleAction::Drop, deadline)).await?;
                }
                let steps = drop_owned_steps(&backend.catalog(), &roles, *cascade);
                if !steps.is_empty() {
                    let block = Block { steps, tag: Some("DROP OWNED"), ..Block::default() };
                    backend.dispatcher.run_do_block(backend, &block, ClientRef::new(client)).await?;
                }
                let change = |ddl: &mut DdlContext<'_>| ddl.revoke_all(&roles);
                apply::change_catalog(backend, deadline, client, false, &[change]).await?;
            }
        }
        Ok(tag)
    })
}

/// Resolves the roles of DROP OWNED and REASSIGN OWNED.
fn resolve_owner_roles(backend: &Backend, names: &[String]) -> Result<Vec<Oid>, SqlError> {
    let one = |name: &String| {
        let role = backend.resolve_role(name)?;
        if role == OWNER {
            let message =
                format!("cannot drop objects owned by role {name} because they are required by the database system");
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
        }
        Ok(role)
    };
    names.iter().map(one).collect()
}

async fn change_roles(
    backend: &mut Backend,
    deadline: Option<Instant>,
    change: impl Fn(&mut Shared, &mut Edit<'_>) -> Result<(), cairn_sql_catalog::CatalogError>,
) -> Result<(), Failure> {
    let base = backend.catalog();
    databases::change_shared_catalog(backend, &base, deadline, |shared, edit| change(shared, edit).map(|()| (None, ())))
        .await
}

async fn create_role(
    backend: &mut Backend,
    name: &str,
    options: &RoleOptions,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    check_role_name(name)?;
    check_role_name_free(backend, name)?;
    let who = backend.session_identity();
    let mut new = Role::named(name);
    apply_role_options(backend, &mut new, options)?;
    let grantor = who.identity.role.0;
    for group in &options.member_of {
        let role = backend.resolve_role(group)?;
        check_members("", None, Some(role))?;
        new.member_of.push(Membership { role: role.0, admin: false, grantor });
    }
    let mut members = Vec::new();
    for (names, admin) in [(&options.members, false), (&options.admins, true)] {
        for name in names {
            check_members(name, backend.resolve_role(name).ok(), None)?;
            if name == &new.name {
                return Err(circular_membership_error(name, name).into());
            }
            members.push((backend.resolve_role(name)?, admin));
        }
    }
    change_roles(backend, deadline, |shared, edit| {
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

fn check_role_name_free(backend: &Backend, name: &str) -> Result<(), SqlError> {
    match backend.resolve_role(name) {
        Ok(_) => Err(SqlError::new(SqlState::DUPLICATE_OBJECT, format!("role \"{name}\" already exists"))),
        Err(_) => Ok(()),
    }
}

/// Applies the options to a role.
fn apply_role_options(backend: &mut Backend, role: &mut Role, options: &RoleOptions) -> Result<(), SqlError> {
    let set = |attribute: &mut bool, new: Option<bool>| *attribute = new.unwrap_or(*attribute);
    set(&mut role.superuser, options.superuser);
    set(&mut role.inherit, options.inherit);
    set(&mut role.create_role, options.create_role);
    set(&mut role.create_db, options.create_db);
    set(&mut role.login, options.login);
    set(&mut role.replication, options.replication);
    set(&mut role.bypass_row_security, options.bypass_row_security);
    role.sessions_max = options.sessions_max.unwrap_or(role.sessions_max);
    if let Some(password) = &options.password {
        let md5 = backend.settings.get("password_encryption")? == "md5";
        role.password = match password.as_deref() {
            None | Some("") => None,
            Some(password) => password::stored_password(password, &role.name, md5)?,
        };
        role.ldap = false;
    }
    if options.ldap {
        (role.ldap, role.password) = (true, None);
    }
    if let Some(until) = &options.valid_until {
        let time = backend.with_eval_context(|context| io::input(context, TypeId::TIMESTAMPTZ, until))?;
        role.valid_until = if let Datum::Timestamptz(time) = time { Some(time) } else { None };
    }
    Ok(())
}

async fn alter_role(
    backend: &mut Backend,
    name: &str,
    options: &RoleOptions,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<(), Failure> {
    let oid = backend.resolve_role(name)?;
    let Some(mut role) = backend.shared_catalog().role_by_oid(oid).cloned() else {
        // Accept attributes that the bootstrap superuser already has, because dumps set them.
        let holds = |option: Option<bool>| option != Some(false);
        let same = [options.superuser, options.create_role, options.create_db, options.login, options.replication];
        // `pg_dumpall` lists all attributes. Any other attempt to change the password must fail.
        let is_restored = same.iter().all(Option::is_some);
        let plain = (options.password.is_none() || is_restored)
            && !options.ldap
            && options.valid_until.is_none()
            && options.sessions_max.is_none();
        if oid == OWNER && plain && same.into_iter().all(holds) {
            if options.password.is_some() {
                let message = format!("the password of role \"{name}\" was not changed");
                let hint = "Set instance.pg.password for the bootstrap superuser.";
                client.notice(Severity::Warning, &SqlError::new(SqlState::WARNING, message).hint(hint));
            }
            return Ok(());
        }
        return Err(SqlError::unsupported(format!("changing role \"{name}\"")).into());
    };
    apply_role_options(backend, &mut role, options)?;
    change_roles(backend, deadline, |shared, edit| shared.put_role(edit, role.clone())).await?;
    if !options.members.is_empty() {
        return Err(SqlError::unsupported("ALTER ROLE ... ROLE").into());
    }
    Ok(())
}

async fn rename_role(
    backend: &mut Backend,
    name: &str,
    to: &str,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<(), Failure> {
    let oid = backend.resolve_role(name)?;
    let who = backend.session_identity();
    let Some(mut role) = backend.shared_catalog().role_by_oid(oid).cloned() else {
        let message = format!("role name \"{name}\" is reserved");
        return Err(SqlError::new(SqlState::RESERVED_NAME, message).into());
    };
    if oid == who.identity.role || oid == who.login {
        return Err(SqlError::unsupported_message("session user cannot be renamed").into());
    }
    check_role_name(to)?;
    check_role_name_free(backend, to)?;
    to.clone_into(&mut role.name);
    // An MD5 hash includes the role name.
    if role.password.as_ref().is_some_and(|password| password.starts_with("md5")) {
        role.password = None;
        let notice = SqlError::new(SqlState::SUCCESSFUL_COMPLETION, "MD5 password cleared because of role rename");
        client.notice(Severity::Notice, &notice);
    }
    change_roles(backend, deadline, |shared, edit| shared.put_role(edit, role.clone())).await
}

async fn drop_roles(
    backend: &mut Backend,
    names: &[String],
    if_exists: bool,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<(), Failure> {
    let who = backend.session_identity();
    let mut dropped = Vec::new();
    for name in names {
        if matches!(name.as_str(), "current_user" | "session_user" | "current_role" | "public") {
            let message = "cannot use special role specifier in DROP ROLE";
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).into());
        }
        let oid = match backend.resolve_role(name) {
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
        if backend.shared_catalog().role_by_oid(oid).is_none() {
            let message = format!("cannot drop role {name} because it is required by the database system");
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message).into());
        }
        let mut dependents = role_dependents(backend, oid);
        dependents.extend(Box::pin(large_objects::of_role(backend, oid, RoleAction::List, deadline)).await?);
        if !dependents.is_empty() {
            let message = format!("role \"{name}\" cannot be dropped because some objects depend on it");
            let error = SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message);
            return Err(error.detail(dependents.join("\n")).into());
        }
        dropped.push(oid);
    }
    change_roles(backend, deadline, |shared, edit| dropped.iter().try_for_each(|oid| shared.remove_role(edit, *oid)))
        .await
}

/// Describes the objects that the role owns or has privileges on, in all databases.
fn role_dependents(backend: &Backend, role: Oid) -> Vec<String> {
    let (catalog, shared) = (backend.catalog(), backend.shared_catalog());
    let mut all = Vec::new();
    for rights in catalog.all_acls() {
        let uses = uses_of_role(&catalog, rights, role).into_iter();
        all.extend(uses.map(|text| format!("{text} {}", describe_owned_object(backend, &catalog, rights))));
    }
    let owned = shared.databases.iter().chain(&shared.first).filter(|database| database.owner == Some(role.0));
    all.extend(owned.map(|database| format!("owner of database {}", database.name)));
    for other in backend.core.databases.borrow().values().filter(|other| other.oid != backend.database.oid) {
        let catalog = other.catalog();
        let count: usize = catalog.all_acls().map(|rights| uses_of_role(&catalog, rights, role).len()).sum();
        let name = shared.databases.iter().find(|made| made.oid() == other.oid);
        let name = name.map_or(backend.core.config.database.as_str(), |made| &made.name);
        match count {
            0 => {}
            1 => all.push(format!("1 object in database {name}")),
            _ => all.push(format!("{count} objects in database {name}")),
        }
    }
    all
}

/// Describes each way in which an object depends on a role. The object's own description follows each text.
fn uses_of_role(catalog: &Catalog, rights: &ObjectAcl, role: Oid) -> Vec<String> {
    let is_owner = rights.owner == role.0;
    let whole = rights.names(role).then(|| if is_owner { "owner of" } else { "privileges for" }.to_owned());
    let mut columns = rights.granted_columns();
    columns.retain(|column| !is_owner && rights.column_grants(*column).iter().any(|grant| grant.names(role)));
    let name = |column| catalog.relation_by_oid(rights.subject().1).map_or("", |relation| relation.column_name(column));
    let columns = columns.into_iter().map(|column| format!("privileges for column {} of", name(column)));
    let policies = rights.policies_for(role).map(|policy| format!("target of policy {} on", policy.name));
    whole.into_iter().chain(columns).chain(policies).collect()
}

/// Describes an object for messages.
fn describe_owned_object(backend: &Backend, catalog: &Catalog, rights: &ObjectAcl) -> String {
    let (of, object) = rights.subject();
    let name = |ty| {
        let facts = backend.session_facts(catalog);
        reg_out(catalog, facts.get(), ty, object.0).unwrap_or_else(|| object.0.to_string())
    };
    if rights.on_new.is_some() {
        return "default privileges".to_owned();
    }
    match of {
        class::SCHEMA => format!("schema {}", name(TypeId::REGNAMESPACE)),
        class::TYPE => format!("type {}", name(TypeId::REGTYPE)),
        class::DATABASE => format!("database {}", backend.activity.database_name),
        class::RELATION => {
            let kind = catalog.relation_by_oid(object).map_or("relation", relation_kind);
            format!("{kind} {}", name(TypeId::REGCLASS))
        }
        class::PUBLICATION if let Some(own) = catalog.publications().iter().find(|own| own.oid == object.0) => {
            format!("publication {}", own.name)
        }
        _ if let Some(own) = catalog.objects.get(object) => own.description(catalog, &[Oid::PUBLIC]),
        _ => "an object".to_owned(),
    }
}

#[expect(clippy::too_many_arguments, reason = "these are the clauses of GRANT")]
async fn change_members(
    backend: &mut Backend,
    group: &str,
    members: &[String],
    revoke: bool,
    admin: bool,
    grantor: Oid,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<(), Failure> {
    let role = backend.resolve_role(group)?;
    let mut notice = |severity, message: String| {
        client.notice(severity, &SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
    };
    for name in members {
        let member = backend.resolve_role(name)?;
        check_members(name, Some(member), Some(role))?;
        let shared = backend.shared_catalog();
        let Some(mut changed) = shared.role_by_oid(member).cloned() else {
            let message = format!("role \"{name}\" has the privileges of \"{group}\" without being its member");
            notice(Severity::Notice, message);
            continue;
        };
        if !revoke && shared.roles_of(role, false).contains(&member) {
            return Err(circular_membership_error(group, name).into());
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
        change_roles(backend, deadline, |shared, edit| shared.put_role(edit, changed.clone())).await?;
    }
    Ok(())
}

/// Builds the statements that drop all objects that these roles own in this database.
fn drop_owned_steps(catalog: &Catalog, roles: &[Oid], cascade: bool) -> Vec<Step> {
    let schema = |oid: Oid| catalog.schema_by_oid(oid).map(|schema| quote_ident(&schema.name)).unwrap_or_default();
    let mut found: Vec<(u8, &str, String)> = Vec::new();
    for rights in catalog.all_acls().filter(|rights| roles.contains(&Oid(rights.owner))) {
        let (of, object) = rights.subject();
        if of == class::SCHEMA {
            found.push((9, "SCHEMA", schema(object)));
        } else if of == class::TYPE {
            let ty = catalog.user_type(TypeId(object.0)).filter(|ty| !ty.id.is_multirange());
            found.extend(ty.map(|ty| (5, "TYPE", format!("{}.{}", schema(Oid(ty.schema)), quote_ident(&ty.name)))));
        } else if let Some(routine) = catalog.routine(object).filter(|_| of == class::FUNCTION) {
            let named = |ty: &TypeId| catalog.type_name(*ty, &[]).unwrap_or_else(|| ty.sql_name().to_string());
            let types = routine.signature().iter().map(named).collect::<Vec<_>>().join(", ");
            found.push((
                4,
                "ROUTINE",
                format!("{}.{}({types})", schema(Oid(routine.schema)), quote_ident(&routine.name)),
            ));
        } else if of == class::PUBLICATION {
            let publication = catalog.publications().iter().find(|own| own.oid == object.0);
            found.extend(publication.map(|own| (8, "PUBLICATION", quote_ident(&own.name))));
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
            let (schema_oid, name, _) = relation.identity();
            found.push((order, kind, format!("{}.{}", schema(schema_oid), quote_ident(&name))));
        }
    }
    found.sort();
    let cascade = if cascade { " CASCADE" } else { "" };
    let of_kind = |of: &[(u8, &str, String)]| {
        let names: Vec<&str> = of.iter().map(|(_, _, name)| name.as_str()).collect();
        Step::Sql(format!("DROP {} IF EXISTS {}{cascade}", of[0].1, names.join(", ")), None)
    };
    // Operators and similar objects follow the relations that use them, newest first.
    let objects =
        Vec::from_iter(catalog.objects.iter().filter(|own| roles.contains(&catalog.owner(own.class(), own.oid))));
    let objects = objects
        .into_iter()
        .rev()
        .map(|own| Step::Sql(format!("DROP {} IF EXISTS {}{cascade}", own.kind(), own.identity(catalog, &[])), None));
    let (relations, others) = found.split_at(found.partition_point(|(order, ..)| *order < 4));
    let [relations, others] =
        [relations, others].map(|part| Vec::from_iter(part.chunk_by(|a, b| a.0 == b.0).map(of_kind)));
    relations.into_iter().chain(objects).chain(others).collect()
}

impl DdlContext<'_> {
    /// REASSIGN OWNED
    fn reassign(&mut self, roles: &[Oid], to: Oid) -> Result<String, cairn_sql_short::Stop> {
        let all: Vec<_> = self.catalog().all_acls().filter(|acl| roles.contains(&Oid(acl.owner))).cloned().collect();
        for mut rights in all {
            rights.hand_over(to);
            self.edit.put_acl(rights).map_err(stop_from_catalog_error)?;
        }
        Ok(String::new())
    }

    /// Revokes the privileges granted to or by these roles, for DROP OWNED.
    fn revoke_all(&mut self, roles: &[Oid]) -> Result<String, cairn_sql_short::Stop> {
        let of = |role: u32| roles.contains(&Oid(role));
        let all: Vec<_> = self.catalog().all_acls().cloned().collect();
        for mut rights in all {
            if rights.on_new.is_some() && of(rights.owner) {
                self.edit.forget_defaults(&rights).map_err(stop_from_catalog_error)?;
                continue;
            }
            let before = rights.clone();
            let is_kept = |grant: &Grant| !of(grant.grantee) && !of(grant.grantor);
            rights.grants.iter_mut().for_each(|grants| grants.retain(is_kept));
            for column in before.granted_columns() {
                rights
                    .set_column_grants(column, before.column_grants(column).iter().copied().filter(is_kept).collect());
            }
            if rights != before {
                self.edit.put_acl(rights).map_err(stop_from_catalog_error)?;
            }
        }
        self.remove_from_policies(roles).map(|()| String::new())
    }
}
