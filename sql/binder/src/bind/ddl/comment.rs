//! COMMENT ON: resolves the object to its `pg_description` key.

use cairn_sql_catalog::comment::{Subject, class};
use cairn_sql_catalog::functions::constraint_by_name;
use cairn_sql_catalog::schema::{Oid, Relation};
use cairn_sql_types::{SqlError, SqlState};

use super::object_address::{find_object, large_object_oid};
use crate::bind::namespace::{
    find_relation, resolve_relation, resolve_table, system_catalog_denied, wrong_relation_kind,
};
use crate::bind::types::{find_user_type, resolve_type};
use crate::bind::{Binder, type_name};
use crate::ddl::Ddl;
use cairn_sql_parser::ast::object::{CommentOn, ObjectSpec};
use cairn_sql_parser::ast::{Name, ObjectName};

pub(super) fn bind_comment(binder: &mut Binder<'_>, on: &CommentOn, text: Option<&str>) -> Result<Ddl, SqlError> {
    // A dump names the database that it was taken from. As in PostgreSQL, restoring it into another one is not an
    // error.
    if let CommentOn::Object(ObjectSpec::Named("database", name)) = on
        && name.last() != binder.settings.database
    {
        binder.notice(format!("database \"{}\" does not exist", name.last()));
        return Ok(Ddl::Accepted { tag: "COMMENT" });
    }
    let subject = comment_subject(binder, on).map_err(cairn_sql_parser::position::strip)?;
    Ok(Ddl::Comment { subject, text: text.map(str::to_owned) })
}

fn comment_subject(binder: &mut Binder<'_>, on: &CommentOn) -> Result<Subject, SqlError> {
    let whole = |class, object| Subject { class, object, part: 0 };
    let undefined = |message: String| SqlError::new(SqlState::UNDEFINED_OBJECT, message);
    Ok(match on {
        CommentOn::Relation(kind, name) => {
            let relation = resolve_relation(binder, name)?;
            let (_, _, oid) = relation.identity();
            match (relation, *kind) {
                (Relation::Table(table), kind) if table.materialized().is_some() => match kind {
                    "materialized view" => whole(class::RELATION, oid),
                    kind => return Err(wrong_relation_kind(kind, name)),
                },
                (Relation::System(relation), _) => return Err(system_catalog_denied(relation.name)),
                (Relation::Table(table), "table" | "materialized view")
                    if table.materialized().is_some() == (*kind == "materialized view") =>
                {
                    whole(class::RELATION, oid)
                }
                (Relation::View(_), "view")
                | (Relation::Sequence(_), "sequence")
                | (Relation::Index(..) | Relation::PrimaryKey(_), "index") => whole(class::RELATION, oid),
                (_, "index") => {
                    let message = format!("\"{}\" is not an index", name.last());
                    return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
                }
                (_, kind) => return Err(wrong_relation_kind(kind, name)),
            }
        }
        CommentOn::Column(name) => column_subject(binder, name)?,
        CommentOn::Constraint(name, table) => {
            let table = resolve_table(binder, table)?;
            let found = constraint_by_name(&table, &name.text);
            let message = || format!("constraint \"{}\" for table \"{}\" does not exist", name.text, table.name);
            whole(class::CONSTRAINT, found.ok_or_else(|| undefined(message()))?)
        }
        CommentOn::DomainConstraint(name, domain) => {
            let domain = resolve_type(binder, domain)?;
            let known = binder.catalog.user_type(domain.id);
            let checks = known.as_ref().and_then(|known| known.domain()).map(|domain| &*domain.checks);
            if let Some(check) = checks.into_iter().flatten().find(|check| *check.name == *name.text) {
                return Ok(whole(class::CONSTRAINT, Oid(check.oid)));
            }
            let shown = type_name(domain.id);
            return Err(undefined(format!("constraint \"{}\" for domain {shown} does not exist", name.text)));
        }
        CommentOn::Schema(name) => whole(class::SCHEMA, existing_schema(binder, name)?),
        CommentOn::Type(name) => whole(class::TYPE, Oid(resolve_type(binder, name)?.id.0)),
        CommentOn::LargeObject(number) => whole(class::LARGE_OBJECT, large_object_oid(*number)?),
        CommentOn::Object(spec) => match find_object(binder, spec)?.map_err(|missing| missing.error)? {
            (_, Oid(0)) => return Err(SqlError::unsupported("COMMENT on this kind of object")),
            (class, object) => whole(class, object),
        },
    })
}

fn existing_schema(binder: &Binder<'_>, name: &Name) -> Result<Oid, SqlError> {
    binder
        .catalog
        .schema(&name.text)
        .map(|schema| schema.oid)
        .ok_or_else(|| SqlError::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{}\" does not exist", name.text)))
}

/// Resolves `relation.column`, where the relation may be a composite type.
fn column_subject(binder: &mut Binder<'_>, name: &ObjectName) -> Result<Subject, SqlError> {
    let Some((column, relation_name)) = name.parts.split_last().filter(|(_, relation)| !relation.is_empty()) else {
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, "column name must be qualified"));
    };
    let relation_name = ObjectName::of(relation_name.to_vec());
    if find_relation(binder, &relation_name)?.is_none()
        && let Some(ty) = find_user_type(binder, &relation_name)?
        && let Some((known, object)) = binder.catalog.user_type(ty).zip(ty.object())
        && let Some(attributes) = known.attributes()
    {
        let at = attributes.iter().position(|attribute| *attribute.name == *column.text).ok_or_else(|| {
            let message = format!("column \"{}\" of relation \"{}\" does not exist", column.text, known.name);
            SqlError::new(SqlState::UNDEFINED_COLUMN, message)
        })?;
        return Ok(Subject { class: class::RELATION, object: Oid(object), part: at as i32 + 1 });
    }
    let relation = resolve_relation(binder, &relation_name)?;
    let (_, shown, object) = relation.identity();
    let found = match relation {
        Relation::Table(table) => table.column(&column.text).map(|(at, _)| at),
        Relation::View(view) => view.columns.iter().position(|(name, _)| **name == *column.text),
        Relation::System(relation) => return Err(system_catalog_denied(relation.name)),
        other => {
            let kind = if matches!(other, Relation::Sequence(_)) { "sequences" } else { "indexes" };
            let message = format!("cannot set comment on relation \"{shown}\"");
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
                .detail(format!("This operation is not supported for {kind}.")));
        }
    };
    let at = found.ok_or_else(|| {
        let message = format!("column \"{}\" of relation \"{shown}\" does not exist", column.text);
        SqlError::new(SqlState::UNDEFINED_COLUMN, message)
    })?;
    Ok(Subject { class: class::RELATION, object, part: at as i32 + 1 })
}
