//! COMMENT ON: resolves the object to its `pg_description` key.

use cairn_sql_catalog::comment::{Subject, class};
use cairn_sql_catalog::functions::constraint_by_name;
use cairn_sql_catalog::schema::{Oid, Relation};
use cairn_sql_types::{SqlError, SqlState};

use crate::bind::Binder;
use crate::bind::names::{not_a, permission_denied};
use crate::ddl::Ddl;
use crate::syntax::ast::{Name, ObjectName};
use crate::syntax::thing::{CommentOn, Thing};

impl Binder<'_> {
    pub(super) fn comment(&mut self, on: &CommentOn, text: Option<&str>) -> Result<Ddl, SqlError> {
        // A dump names the database that it was taken from. As in PostgreSQL, restoring it into another one is not an
        // error.
        if let CommentOn::Thing(Thing::Named("database", name)) = on
            && name.last() != self.settings.database
        {
            self.notice(format!("database \"{}\" does not exist", name.last()));
            return Ok(Ddl::Accepted { tag: "COMMENT" });
        }
        let subject = self.subject(on).map_err(crate::position::without)?;
        Ok(Ddl::Comment { subject, text: text.map(str::to_owned) })
    }

    fn subject(&mut self, on: &CommentOn) -> Result<Subject, SqlError> {
        let whole = |class, object| Subject { class, object, part: 0 };
        let undefined = |message: String| SqlError::new(SqlState::UNDEFINED_OBJECT, message);
        Ok(match on {
            CommentOn::Relation(kind, name) => {
                let relation = self.relation(name)?;
                let (_, _, oid) = relation.identity();
                match (relation, *kind) {
                    (Relation::Table(table), kind) if table.materialized().is_some() => match kind {
                        "materialized view" => whole(class::RELATION, oid),
                        kind => return Err(not_a(kind, name)),
                    },
                    (Relation::System(relation), _) => return Err(permission_denied(relation.name)),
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
                    (_, kind) => return Err(not_a(kind, name)),
                }
            }
            CommentOn::Column(name) => self.column_subject(name)?,
            CommentOn::Constraint(name, table) => {
                let table = self.table(table)?;
                let found = constraint_by_name(&table, &name.text);
                let message = || format!("constraint \"{}\" for table \"{}\" does not exist", name.text, table.name);
                whole(class::CONSTRAINT, found.ok_or_else(|| undefined(message()))?)
            }
            CommentOn::DomainConstraint(name, domain) => {
                let domain = self.type_of(domain)?;
                let known = self.catalog.user_type(domain.id);
                let checks = known.as_ref().and_then(|known| known.domain()).map(|domain| &*domain.checks);
                if let Some(check) = checks.into_iter().flatten().find(|check| *check.name == *name.text) {
                    return Ok(whole(class::CONSTRAINT, Oid(check.oid)));
                }
                let shown = crate::bind::type_name(domain.id);
                return Err(undefined(format!("constraint \"{}\" for domain {shown} does not exist", name.text)));
            }
            CommentOn::Schema(name) => whole(class::SCHEMA, self.existing_schema(name)?),
            CommentOn::Type(name) => whole(class::TYPE, Oid(self.type_of(name)?.id.0)),
            CommentOn::LargeObject(number) => whole(class::LARGE_OBJECT, super::thing::large_object(*number)?),
            CommentOn::Thing(thing) => match self.find_thing(thing)?.map_err(|missing| missing.error)? {
                (_, Oid(0)) => return Err(SqlError::unsupported("a comment on an object of this kind")),
                (class, object) => whole(class, object),
            },
        })
    }

    fn existing_schema(&self, name: &Name) -> Result<Oid, SqlError> {
        self.catalog.schema(&name.text).map(|schema| schema.oid).ok_or_else(|| {
            SqlError::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{}\" does not exist", name.text))
        })
    }

    /// Resolves `relation.column`, where the relation may be a composite type.
    fn column_subject(&mut self, name: &ObjectName) -> Result<Subject, SqlError> {
        let Some((column, relation_name)) = name.parts.split_last().filter(|(_, relation)| !relation.is_empty()) else {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "column name must be qualified"));
        };
        let relation_name = ObjectName { parts: relation_name.to_vec() };
        if self.find_relation(&relation_name)?.is_none()
            && let Some(ty) = self.find_user_type(&relation_name)?
            && let Some((known, object)) = self.catalog.user_type(ty).zip(ty.object())
            && let Some(attributes) = known.attributes()
        {
            let at = attributes.iter().position(|attribute| *attribute.name == *column.text).ok_or_else(|| {
                let message = format!("column \"{}\" of relation \"{}\" does not exist", column.text, known.name);
                SqlError::new(SqlState::UNDEFINED_COLUMN, message)
            })?;
            return Ok(Subject { class: class::RELATION, object: Oid(object), part: at as i32 + 1 });
        }
        let relation = self.relation(&relation_name)?;
        let (_, shown, object) = relation.identity();
        let found = match relation {
            Relation::Table(table) => table.column(&column.text).map(|(at, _)| at),
            Relation::View(view) => view.columns.iter().position(|(name, _)| **name == *column.text),
            Relation::System(relation) => return Err(permission_denied(relation.name)),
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
}
