//! GRANT and REVOKE of privileges, ALTER DEFAULT PRIVILEGES, and OWNER TO.

use cairn_sql_catalog::acl::{Kind, Privileges};
use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::functions::FOR_SUPERUSERS;
use cairn_sql_catalog::schema::{Oid, Relation};
use cairn_sql_catalog::shared::FIRST_DATABASE;
use cairn_sql_types::{SqlError, SqlState};

use super::object_address::{find_object, find_role, large_object_oid, missing};
use crate::bind::Binder;
use crate::bind::access::{relation_kind, visible_type_name};

use crate::bind::namespace::resolve_relation;
use crate::bind::types::resolve_type;
use crate::ddl::{ColumnGrant, Ddl, GrantChange, Granted, LargeObjectChange};
use cairn_sql_parser::ast::object::{Grant, GrantOn, ObjectSpec};
use cairn_sql_parser::ast::{Name, ObjectName};

pub(super) fn bind_grant(binder: &mut Binder<'_>, grant: &Grant) -> Result<Ddl, SqlError> {
    let (kind, objects) = match &grant.on {
        GrantOn::Relations(names) => granted_relations(binder, names, None)?,
        GrantOn::Sequences(names) => granted_relations(binder, names, Some("sequence"))?,
        GrantOn::AllIn(kind, schemas) => {
            let has_built_ins = schemas.iter().any(|schema| &*schema.text == "pg_catalog");
            if grant.revoke && has_built_ins && matches!(&*kind.text, "functions" | "routines") {
                warn_of_ignored_revoke(binder);
            }
            granted_in_schemas(binder, &kind.text, schemas)?
        }
        GrantOn::Schemas(names) => {
            let objects = names.iter().map(|name| {
                let schema = granted_schema(binder, name)?;
                Ok(Granted { kind: Kind::Schema, object: schema, word: "schema", name: name.text.to_string() })
            });
            (Kind::Schema, objects.collect::<Result<_, SqlError>>()?)
        }
        GrantOn::Types(names) => {
            let mut objects = Vec::new();
            for name in names {
                let ty = resolve_type(binder, name).map_err(cairn_sql_parser::position::strip)?.id;
                let shown = visible_type_name(binder, ty);
                if ty.element().is_some() {
                    let error = SqlError::new(SqlState::of(b"0LP01"), "cannot set privileges of array types");
                    return Err(error.hint("Set the privileges of the element type instead."));
                }
                objects.push(Granted { kind: Kind::Type, object: Oid(ty.0), word: "type", name: shown });
            }
            (Kind::Type, objects)
        }
        GrantOn::Objects(specs) => {
            let own = granted_routines(binder, specs)?;
            if !own.is_empty() {
                return grant_change(binder, grant, Kind::Function, own, None);
            }
            if let [ObjectSpec::Named("database", _), ..] = specs.as_slice() {
                let databases = granted_databases(binder, specs)?;
                return grant_change(binder, grant, Kind::Database, databases, None);
            }
            for spec in specs {
                find_object(binder, spec)?.map_err(|missing| missing.error)?;
            }
            return grant_built_in(binder, grant);
        }
        GrantOn::LargeObjects(numbers) => {
            if let Some((name, _)) =
                grant.privileges.iter().find(|own| !matches!(&*own.0.text, "all" | "select" | "update"))
            {
                let message = format!("invalid privilege type {} for large object", name.text.to_uppercase());
                return named_privilege(&name.text).and(Err(SqlError::new(SqlState::of(b"0LP01"), message)));
            }
            let objects = numbers.iter().map(|number| large_object_oid(*number)).collect::<Result<_, _>>()?;
            // A sequence has these privileges too, and no columns.
            return Ok(match grant_change(binder, grant, Kind::Sequence, Vec::new(), None)? {
                Ddl::Grant(change) => {
                    Ddl::LargeObjects { objects, change: LargeObjectChange::Grant(change), tag: grant.tag }
                }
                other => other,
            });
        }
        GrantOn::Defaults { kind, of, schemas } => return alter_default_privileges(binder, grant, kind, of, schemas),
    };
    grant_change(binder, grant, kind, objects, None)
}

fn grant_change(
    binder: &mut Binder<'_>,
    grant: &Grant,
    kind: Kind,
    objects: Vec<Granted>,
    defaults_of: Option<Vec<(Oid, Oid)>>,
) -> Result<Ddl, SqlError> {
    let (mut privileges, mut on_columns) = (Privileges::NONE, Vec::new());
    for (name, columns) in &grant.privileges {
        if !columns.is_empty() {
            if defaults_of.is_some() || kind != Kind::Relation {
                let message = match defaults_of {
                    Some(_) => "default privileges cannot be set for columns",
                    None => "column privileges are only valid for relations",
                };
                return Err(SqlError::new(SqlState::of(b"0LP01"), message));
            }
            add_column_grants(binder, name, columns, &objects, &mut on_columns)?;
            continue;
        }
        if &*name.text == "all" {
            privileges = privileges.and(kind.all());
            continue;
        }
        let known = named_privilege(&name.text)?;
        // GRANT ON TABLE accepts sequences and their privileges.
        let all = if objects.iter().any(|own| own.kind == Kind::Sequence) {
            kind.all().and(Kind::Sequence.all())
        } else {
            kind.all()
        };
        if known.within(all).is_empty() {
            let message = format!("invalid privilege type {} for {}", name.text.to_uppercase(), kind.word());
            return Err(SqlError::new(SqlState::of(b"0LP01"), message));
        }
        privileges = privileges.and(known);
    }
    let all = grant.privileges.iter().any(|(name, columns)| &*name.text == "all" && columns.is_empty());
    let objects = if all || !privileges.is_empty() || !on_columns.is_empty() { objects } else { Vec::new() };
    let mut grantees = Vec::with_capacity(grant.roles.len());
    for name in &grant.roles {
        let role = resolve_grantee(binder, name)?;
        if role == Oid(0) && grant.option && !grant.revoke {
            let message = "grant options can only be granted to roles";
            return Err(SqlError::new(SqlState::of(b"0LP01"), message));
        }
        grantees.push(role);
    }
    if let Some(by) = &grant.by
        && resolve_role(binder, by)? != binder.settings.identity.role
    {
        return Err(SqlError::unsupported_message("grantor must be current user"));
    }
    let change = GrantChange {
        revoke: grant.revoke,
        option: grant.option,
        cascade: grant.cascade,
        kind,
        privileges,
        all,
        objects,
        defaults_of,
        grantees,
        tag: grant.tag,
    };
    Ok(if on_columns.is_empty() { Ddl::Grant(change) } else { Ddl::GrantOnColumns(change, on_columns) })
}

/// Adds one privilege with a column list to `found`, for each relation.
fn add_column_grants(
    binder: &Binder<'_>,
    privilege: &Name,
    columns: &[Name],
    objects: &[Granted],
    found: &mut Vec<ColumnGrant>,
) -> Result<(), SqlError> {
    let privileges = match &*privilege.text {
        "all" => Privileges::ON_COLUMNS,
        name => named_privilege(name)?,
    };
    if privileges.within(Privileges::ON_COLUMNS).is_empty() {
        let message = format!("invalid privilege type {} for column", privilege.text.to_uppercase());
        return Err(SqlError::new(SqlState::of(b"0LP01"), message));
    }
    for object in objects {
        let relation = match binder.catalog.relation_by_oid(object.object) {
            Some(relation @ (Relation::Table(_) | Relation::View(_))) => relation,
            // Without roles there is nothing to restrict.
            _ if binder.settings.shared.roles.is_empty() => continue,
            _ => return Err(SqlError::unsupported("column privileges on a sequence or a system relation")),
        };
        for name in columns {
            let column = relation.column_position(&name.text).ok_or_else(|| {
                let message = format!("column \"{}\" of relation \"{}\" does not exist", name.text, object.name);
                SqlError::new(SqlState::UNDEFINED_COLUMN, message)
            })?;
            match found.iter_mut().find(|known| (known.relation, known.column) == (object.object, column)) {
                Some(known) => known.privileges = known.privileges.and(privileges),
                None => found.push(ColumnGrant { relation: object.object, column, privileges }),
            }
        }
    }
    Ok(())
}

fn named_privilege(name: &str) -> Result<Privileges, SqlError> {
    let unknown = || SqlError::new(SqlState::SYNTAX_ERROR, format!("unrecognized privilege type \"{name}\""));
    Privileges::named(name).ok_or_else(unknown)
}

fn grant_object(relation: &Relation) -> Granted {
    let (_, name, object) = relation.identity();
    let kind = if matches!(relation, Relation::Sequence(_)) { Kind::Sequence } else { Kind::Relation };
    Granted { kind, object, word: relation_kind(relation), name: name.to_string() }
}

fn granted_relations(
    binder: &Binder<'_>,
    names: &[ObjectName],
    wanted: Option<&str>,
) -> Result<(Kind, Vec<Granted>), SqlError> {
    let mut objects = Vec::with_capacity(names.len());
    for name in names {
        let relation = resolve_relation(binder, name).map_err(cairn_sql_parser::position::strip)?;
        let own = grant_object(relation);
        if own.word == "index" {
            let message = format!("\"{}\" is an index", own.name);
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        if wanted.is_some_and(|wanted| wanted != own.word) {
            let message = format!("\"{}\" is not a sequence", own.name);
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        objects.push(own);
    }
    Ok((if wanted.is_some() { Kind::Sequence } else { Kind::Relation }, objects))
}

/// Resolves the user-defined functions in a GRANT. They cannot be mixed with built-in ones.
fn granted_routines(binder: &mut Binder<'_>, specs: &[ObjectSpec]) -> Result<Vec<Granted>, SqlError> {
    let mut objects = Vec::new();
    for spec in specs {
        if let Ok((class::FUNCTION, object)) = find_object(binder, spec)?
            && let Some(routine) = binder.catalog.routine(object).filter(|own| !own.is_built_in())
        {
            objects.push(Granted { kind: Kind::Function, object, word: "function", name: routine.name.clone() });
        }
    }
    if !objects.is_empty() && objects.len() < specs.len() {
        return Err(SqlError::unsupported("GRANT on both user-defined and built-in functions"));
    }
    Ok(objects)
}

fn granted_schema(binder: &Binder<'_>, name: &Name) -> Result<Oid, SqlError> {
    let schema = binder.catalog.schema(&name.text).map(|schema| schema.oid);
    schema.ok_or_else(|| missing(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{}\"", name.text)).error)
}

/// Resolves `ALL TABLES IN SCHEMA s`, and likewise for sequences and functions.
fn granted_in_schemas(binder: &Binder<'_>, what: &str, schemas: &[Name]) -> Result<(Kind, Vec<Granted>), SqlError> {
    let kind = match what {
        "tables" => Kind::Relation,
        "sequences" => Kind::Sequence,
        _ => Kind::Function,
    };
    let mut objects = Vec::new();
    for name in schemas {
        let schema = granted_schema(binder, name)?;
        if kind == Kind::Function {
            let all = binder.catalog.routines().filter(|own| own.schema == schema.0);
            let all = all.filter(|own| what == "routines" || own.is_procedure() == (what == "procedures"));
            objects.extend(all.map(|own| Granted {
                kind,
                object: own.oid(),
                word: "function",
                name: own.name.clone(),
            }));
        }
        let all = binder.catalog.relations_of(schema).map(grant_object);
        objects.extend(all.filter(|own| own.kind == kind));
    }
    objects.sort_by_key(|own| own.object);
    Ok((kind, objects))
}

fn warn_of_ignored_revoke(binder: &mut Binder<'_>) {
    binder.warning("REVOKE on built-in objects has no effect in Cairn");
}

/// Binds GRANT or REVOKE on built-in functions, languages and similar objects, which every role may use.
fn grant_built_in(binder: &mut Binder<'_>, grant: &Grant) -> Result<Ddl, SqlError> {
    let grantees = grant.roles.iter().map(|name| resolve_grantee(binder, name)).collect::<Result<Vec<_>, _>>()?;
    let specs = if let GrantOn::Objects(specs) = &grant.on { specs.as_slice() } else { &[] };
    // Roles execute built-in functions only through PUBLIC, so a role has no privilege of its own to lose.
    if grant.revoke && !grantees.contains(&Oid(0)) && matches!(specs, [ObjectSpec::Routine { .. }, ..]) {
        return Ok(Ddl::Accepted { tag: grant.tag });
    }
    if grant.revoke && !binder.settings.shared.roles.is_empty() {
        return Err(SqlError::unsupported("REVOKE on built-in objects"));
    }
    if grant.revoke {
        warn_of_ignored_revoke(binder);
    }
    let restricted = specs.iter().find_map(|spec| match spec {
        ObjectSpec::Routine { name, .. } if !grant.revoke => {
            Some(name.last()).filter(|name| FOR_SUPERUSERS.contains(name))
        }
        _ => None,
    });
    let Some(name) = restricted else { return Ok(Ddl::Accepted { tag: grant.tag }) };
    // An error would stop the restore of a dump.
    let message = format!("no privileges were granted for \"{name}\", which only superusers can execute");
    Ok(Ddl::Nothing { notice: cairn_sql_parser::Notice::new(SqlState::WARNING, message), tag: grant.tag })
}

fn granted_databases(binder: &Binder<'_>, specs: &[ObjectSpec]) -> Result<Vec<Granted>, SqlError> {
    let mut objects = Vec::with_capacity(specs.len());
    for spec in specs {
        let ObjectSpec::Named(_, name) = spec else { continue };
        let name = name.last();
        let unknown = || missing(SqlState::INVALID_CATALOG_NAME, format!("database \"{name}\"")).error;
        let object = find_database(binder, name).ok_or_else(unknown)?;
        objects.push(Granted { kind: Kind::Database, object, word: "database", name: name.to_owned() });
    }
    Ok(objects)
}

/// Looks up a database. The first database also has the name `postgres`, and `cairn` until it is renamed.
pub(crate) fn find_database(binder: &Binder<'_>, name: &str) -> Option<Oid> {
    let shared = &binder.settings.shared;
    match shared.database(name) {
        Some(database) => Some(database.oid()),
        None if name == binder.settings.database => Some(binder.catalog.home.database),
        None => (name == "postgres" || name == "cairn" && shared.name_of_first().is_none()).then_some(FIRST_DATABASE),
    }
}

/// Binds ALTER DEFAULT PRIVILEGES.
fn alter_default_privileges(
    binder: &mut Binder<'_>,
    grant: &Grant,
    kind: &str,
    of: &[Name],
    schemas: &[Name],
) -> Result<Ddl, SqlError> {
    let kind = match kind {
        "tables" => Kind::Relation,
        "sequences" => Kind::Sequence,
        "types" => Kind::Type,
        "schemas" => Kind::Schema,
        _ => Kind::Function,
    };
    if kind == Kind::Schema && !schemas.is_empty() {
        let message = "cannot use IN SCHEMA clause when using GRANT/REVOKE ON SCHEMAS";
        return Err(SqlError::new(SqlState::of(b"0LP01"), message));
    }
    let mut roles = of.iter().map(|name| resolve_role(binder, name)).collect::<Result<Vec<_>, _>>()?;
    if roles.is_empty() {
        roles.push(binder.settings.identity.role);
    }
    let mut places = schemas.iter().map(|name| granted_schema(binder, name)).collect::<Result<Vec<_>, _>>()?;
    if places.is_empty() {
        places.push(Oid(0));
    }
    let all = roles.iter().flat_map(|role| places.iter().map(|schema| (*role, *schema))).collect();
    grant_change(binder, grant, kind, Vec::new(), Some(all))
}

/// Resolves a grantee. PUBLIC is OID 0.
pub(super) fn resolve_grantee(binder: &Binder<'_>, name: &Name) -> Result<Oid, SqlError> {
    if &*name.text == "public" { Ok(Oid(0)) } else { resolve_role(binder, name) }
}

/// Resolves a role name, CURRENT_USER, CURRENT_ROLE or SESSION_USER. Raises 42704 if the role does not exist.
pub(crate) fn resolve_role(binder: &Binder<'_>, name: &Name) -> Result<Oid, SqlError> {
    match &*name.text {
        "current_user" | "current_role" => Ok(binder.settings.identity.role),
        "session_user" => Ok(binder.settings.login),
        text => {
            find_role(binder, text).ok_or_else(|| missing(SqlState::UNDEFINED_OBJECT, format!("role \"{text}\"")).error)
        }
    }
}

/// Binds OWNER TO for any object. `tag` is the command tag.
pub(super) fn alter_owner(
    binder: &Binder<'_>,
    class: Oid,
    object: Oid,
    owner: &Name,
    tag: &'static str,
) -> Result<Ddl, SqlError> {
    let owner = resolve_role(binder, owner)?;
    Ok(Ddl::HandOver { class, object, owner, tag })
}

/// Binds `ALTER LARGE OBJECT n OWNER TO r`.
pub(super) fn alter_large_object_owner(binder: &Binder<'_>, object: i64, owner: &Name) -> Result<Ddl, SqlError> {
    let change = LargeObjectChange::Owner(resolve_role(binder, owner)?);
    Ok(Ddl::LargeObjects { objects: vec![large_object_oid(object)?], change, tag: "ALTER LARGE OBJECT" })
}
