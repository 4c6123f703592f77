//! CREATE, ALTER and DROP of types and domains.

use std::sync::Arc;

use cairn_sql_binder::ddl::TypeDdl;
use cairn_sql_binder::rules_of;
use cairn_sql_catalog::schema::{Check, Table};
use cairn_sql_catalog::{Catalog, Oid, check_text};
use cairn_sql_short::Stop;
use cairn_sql_short::ddl::Task;
use cairn_sql_types::user::{Form, Labels, UserKind, UserType, is_named};
use cairn_sql_types::{SqlError, SqlState, TypeId};

use crate::ddl::depend::{Dependent, Dependents};
use crate::ddl::{DdlContext, DdlResult, extension, stop_from_catalog_error};

/// Returns the tables whose values a type command validates or drops.
pub(crate) fn tables_touched(catalog: &Catalog, ddl: &TypeDdl) -> Vec<Arc<Table>> {
    let types: Vec<TypeId> = match ddl {
        TypeDdl::Alter { ty, stricter: true, .. } => vec![ty.id],
        TypeDdl::Alter { ty, .. } => return super::composite::tables_to_pad(catalog, ty),
        TypeDdl::Drop { types, cascade: true, .. } => types.clone(),
        _ => return Vec::new(),
    };
    tables_with(catalog, &types)
}

/// Returns the tables with columns of these types.
pub(crate) fn tables_with(catalog: &Catalog, types: &[TypeId]) -> Vec<Arc<Table>> {
    let uses = |table: &&Arc<Table>| {
        table.partitioning.of_type.is_some_and(|ty| types.contains(&ty))
            || table
                .live_columns()
                .any(|(_, column)| types.iter().any(|ty| is_made_of(catalog, column.declared().id, *ty)))
    };
    catalog.tables_with_types().into_iter().filter(uses).cloned().collect()
}

/// Returns whether `declared` is `ty`, an array of it, or a domain over it.
fn is_made_of(catalog: &Catalog, declared: TypeId, ty: TypeId) -> bool {
    let declared = declared.element().unwrap_or(declared);
    declared == ty
        || declared.range() == Some(ty)
        || declared.is_domain()
            && rules_of(catalog, declared).iter().any(|rules| {
                let domain = rules.domain();
                rules.id == ty
                    || domain.is_some_and(|domain| domain.base.id == ty || domain.base.id.element() == Some(ty))
                    || domain.and_then(|domain| domain.parent?.element()) == Some(ty)
            })
}

/// Returns whether a value of one of the `declared` types can contain an attribute of type `ty`.
fn has_attribute_of(catalog: &Catalog, declared: impl IntoIterator<Item = TypeId>, ty: TypeId) -> bool {
    cairn_sql_catalog::nested_types(catalog, declared).filter_map(|nested| catalog.user_type(nested)).any(|nested| {
        let mut attributes = nested.attributes().unwrap_or_default().iter();
        attributes.any(|attribute| is_made_of(catalog, attribute.domain.unwrap_or(attribute.ty.id), ty))
    })
}

/// Returns the names of the columns declared with this type or an array of it.
fn columns_of(table: &Table, ty: TypeId) -> impl Iterator<Item = &str> {
    table.live_columns().filter_map(move |(_, column)| {
        let declared = column.declared().id;
        (declared.element().unwrap_or(declared) == ty).then_some(&*column.name)
    })
}

impl DdlContext<'_> {
    pub(crate) fn run_type(&mut self, ddl: &TypeDdl) -> DdlResult {
        match ddl {
            TypeDdl::Create(ty) => {
                let object = self.edit.new_oid().map_err(stop_from_catalog_error)?;
                let kind = ty
                    .id
                    .user_kind()
                    .ok_or_else(|| Stop::Error(SqlError::internal("user-defined type has no kind")))?;
                let id = TypeId::user(kind, object.0).ok_or_else(|| {
                    Stop::Error(SqlError::new(
                        SqlState::PROGRAM_LIMIT_EXCEEDED,
                        "cannot create type: type OIDs are exhausted",
                    ))
                })?;
                self.put_type(UserType { id, ..ty.clone() })?;
            }
            TypeDdl::CreateRange(range, multirange) => {
                let mut allocate = || self.edit.new_oid().map(|oid| oid.0).map_err(stop_from_catalog_error);
                let (mut object, mut next) = (allocate()?, allocate()?);
                while next != object + 1 {
                    (object, next) = (next, allocate()?);
                }
                let id = range.id.subtype().and_then(|subtype| TypeId::user_range(subtype, object));
                let exhausted = || {
                    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "cannot create range type: type OIDs are exhausted")
                };
                let (id, of_multirange) = id.zip(id.and_then(TypeId::multirange)).ok_or_else(exhausted)?;
                self.put_type(UserType { id, ..range.clone() })?;
                self.put_type(UserType { id: of_multirange, ..multirange.clone() })?;
            }
            TypeDdl::Alter { ty, stricter, .. } => {
                self.put_type(ty.clone())?;
                for table in super::composite::tables_to_pad(self.before, ty) {
                    super::composite::pad_values(self, &table, ty.id)?;
                }

                self.changed_relations.extend(ty.attributes().and(ty.id.object()).map(Oid));
                if *stricter {
                    self.validate_domain_values(ty.id)?;
                }
            }
            TypeDdl::Drop { types, cascade, .. } => self.drop_types(types, *cascade)?,
        }
        Ok(ddl.tag().to_owned())
    }

    /// Stores a type definition, and assigns OIDs to new labels and constraints.
    fn put_type(&mut self, mut ty: UserType) -> Result<(), Stop> {
        match &mut ty.form {
            Form::Enum(labels) => {
                let mut numbered: Vec<_> = labels.iter().cloned().collect();
                for label in numbered.iter_mut().filter(|label| label.oid == 0) {
                    label.oid = self.edit.new_oid().map_err(stop_from_catalog_error)?.0;
                }
                *labels = Labels::new(numbered);
            }
            Form::Domain(domain) => {
                for check in domain.checks.iter_mut().filter(|check| check.oid == 0) {
                    check.oid = self.edit.new_oid().map_err(stop_from_catalog_error)?.0;
                }
            }
            Form::Composite(_) | Form::Range(_) | Form::Multirange => {}
        }
        self.edit.put_type(ty).map_err(stop_from_catalog_error).map(drop)
    }

    /// Schedules a check of every stored value of the domain. Fails with 0A000 if a composite column contains the
    /// domain.
    fn validate_domain_values(&mut self, domain: TypeId) -> Result<(), Stop> {
        let tables: Vec<Arc<Table>> = self.catalog().tables_with_types().into_iter().cloned().collect();
        for table in tables {
            let is_nested = has_attribute_of(self.catalog(), table.live_columns().map(|(_, own)| own.ty.id), domain);
            for (column, definition) in table.live_columns() {
                let declared = definition.declared().id;
                if is_nested && has_attribute_of(self.catalog(), [declared], domain) {
                    let (ty, table, column) = (self.type_name(domain), &table.name, &definition.name);
                    let message = format!("cannot alter type \"{ty}\" because column \"{table}.{column}\" uses it");
                    return Err(Stop::Error(SqlError::unsupported_message(message)));
                }
                if is_made_of(self.catalog(), declared, domain) {
                    self.tasks.push(Task::CheckDomain { table: table.clone(), column, altered: true });
                }
            }
        }
        Ok(())
    }

    fn drop_types(&mut self, types: &[TypeId], cascade: bool) -> Result<(), Stop> {
        let mut dependents = Dependents::default();
        for ty in types {
            self.add_type_dependents(*ty, types, &mut dependents);
        }
        if !cascade && !dependents.found.is_empty() {
            let object = if let [only] = types { format!("type {}", self.type_name(*only)) } else { String::new() };
            return Err(dependents.to_error(&object));
        }
        self.drop_dependents(&dependents)?;
        for ty in types {
            self.edit.remove_type(*ty).map_err(stop_from_catalog_error)?;
        }
        Ok(())
    }

    /// Adds the dependents of a dropped type: array columns, domains, attributes, columns and functions, then the
    /// views, defaults and checks that name it.
    pub(crate) fn add_type_dependents(&self, ty: TypeId, dropped: &[TypeId], found: &mut Dependents) {
        let object = format!("type {}", self.type_name(ty));
        let tables = self.catalog().tables_with_types();
        let mut all: Vec<&Arc<UserType>> =
            self.catalog().user_types().filter(|user_type| !dropped.contains(&user_type.id)).collect();
        all.sort_by_key(|user_type| user_type.id.object());
        let array = ty.array();
        for (declared, object) in [(array, format!("{object}[]")), (Some(ty), object.clone())] {
            for user_type in &all {
                let below = user_type.domain().map(|domain| domain.parent.unwrap_or(domain.base.id));
                if below == declared && !found.has_type(user_type.id) {
                    found.push(
                        Dependent::Type(user_type.id),
                        format!("type {}", self.type_name(user_type.id)),
                        &object,
                    );
                    self.add_type_dependents(user_type.id, dropped, found);
                }
                for attribute in user_type.attributes().unwrap_or_default() {
                    if Some(attribute.domain.unwrap_or(attribute.ty.id)) == declared {
                        let subject =
                            format!("column {} of composite type {}", attribute.name, self.type_name(user_type.id));
                        found.push(Dependent::Attribute(user_type.id, attribute.name.clone()), subject, &object);
                    }
                }
            }
            for table in &tables {
                // List the newest column first, as PostgreSQL does.
                let columns: Vec<_> =
                    table.live_columns().filter(|(_, column)| Some(column.declared().id) == declared).collect();
                for (at, column) in columns.into_iter().rev() {
                    let subject = format!("column {} of table {}", column.name, self.relation_name(table.oid));
                    found.push(Dependent::Column(table.oid, at), subject, &object);
                }
            }
            self.add_routines(&object, found, |routine| {
                let mut types = routine.parameters.iter().map(|parameter| parameter.ty).chain([routine.result]);
                let is_state = routine.aggregate().is_some_and(|aggregate| Some(TypeId(aggregate.state)) == declared);
                let in_body = routine.standard_body.is_some() && is_named(&routine.body, ty);
                is_state || in_body || types.any(|id| Some(TypeId(id)) == declared)
            });
        }
        let typed = Vec::from_iter(tables.iter().filter(|own| own.partitioning.of_type == Some(ty)).map(|own| own.oid));
        self.add_dependents(&typed, found);
        typed.iter().for_each(|oid| found.push(Dependent::TypedTable(*oid), self.describe_relation(*oid), &object));
        super::object::add_requiring(self, (cairn_sql_catalog::comment::class::TYPE, Oid(ty.0)), &object, found);
        self.add_expression_dependents(ty, &tables, &object, found);
        if let Some(multirange) = ty.multirange() {
            self.add_type_dependents(multirange, dropped, found);
        }
        // An index may use a range type only through its constructor.
        for table in
            self.catalog().tables().filter(|table| ty.subtype().is_some() && columns_of(table, ty).next().is_none())
        {
            for index in table.indexes.iter().filter(|index| index.texts().any(|text| is_named(text, ty))) {
                found.push(Dependent::Index(table.oid, index.oid), self.describe_relation(index.oid), &object);
            }
        }
    }

    fn add_expression_dependents(&self, ty: TypeId, tables: &[&Arc<Table>], object: &str, found: &mut Dependents) {
        for table in tables {
            for (at, column) in table.live_columns() {
                let names = column.default.as_ref().is_some_and(|text| is_named(text, ty));
                if names && !found.has_column(table.oid, at) {
                    let subject =
                        format!("default value for column {} of table {}", column.name, self.relation_name(table.oid));
                    found.push(Dependent::Default(table.oid, at), subject, object);
                }
            }
            // A check on a dropped column is dropped with that column.
            let goes = |check: &&Check| {
                let mut columns = table.live_columns().filter(|(at, _)| found.has_column(table.oid, *at));
                columns.any(|(_, column)| check_text::uses(&check.expression, &column.name))
            };
            let named = |check: &&Check| is_named(&check.expression, ty);
            let checks: Vec<&Check> = table.checks.iter().filter(named).filter(|check| !goes(check)).collect();
            for check in checks {
                let subject = format!("constraint {} on table {}", check.name, self.relation_name(table.oid));
                found.push(Dependent::Check(table.oid, check.oid), subject, object);
            }
        }
        self.add_policies(object, found, |_, condition| is_named(&condition.text, ty));
        let tables: Vec<&Arc<Table>> =
            tables.iter().copied().filter(|table| columns_of(table, ty).next().is_some()).collect();
        let mut views: Vec<_> = self
            .catalog()
            .stored_queries()
            .filter(|view| self.catalog().view(view.oid).is_some())
            .filter(|view| is_named(&view.query, ty) || self.reads_column_of(&view.query, ty, &tables))
            .collect();
        views.sort_by_key(|view| view.oid);
        for view in views {
            self.add_view(view.oid, object, found);
        }
    }

    /// Returns whether a view's text names one of these tables and one of its columns of this type.
    fn reads_column_of(&self, query: &str, ty: TypeId, tables: &[&Arc<Table>]) -> bool {
        if tables.is_empty() {
            return false;
        }
        let named = cairn_sql_binder::relations_named(query).unwrap_or_default();
        tables.iter().any(|table| {
            let schema = self.catalog().schema_by_oid(table.schema).map(|schema| schema.name.clone());
            let schema = schema.unwrap_or_default();
            columns_of(table, ty).any(|name| query.contains(name))
                && named.iter().any(|(named_schema, name)| **named_schema == *schema && **name == *table.name)
        })
    }

    /// Adds the types of dropped schemas, and their dependents outside the dropped relations in `inside`.
    pub(crate) fn add_types_of(&self, schemas: &[Oid], inside: &[Oid], found: &mut Dependents) {
        let mut types: Vec<_> = self
            .catalog()
            .user_types()
            .filter(|ty| schemas.contains(&Oid(ty.schema)))
            .map(|ty| (ty.id.range().unwrap_or(ty.id), ty.schema))
            .collect();
        types.sort_by_key(|(ty, _)| ty.object());
        types.dedup_by_key(|(ty, _)| *ty);
        let dropped: Vec<TypeId> = types.iter().map(|(ty, _)| *ty).collect();
        for (ty, schema) in &types {
            let schema =
                self.catalog().schema_by_oid(Oid(*schema)).map(|schema| schema.name.clone()).unwrap_or_default();
            found.push(Dependent::Type(*ty), format!("type {}", self.type_name(*ty)), &format!("schema {schema}"));
        }
        // An extension and its types are dropped with its schema.
        let extension_types = extension::types_in(self.catalog(), schemas);
        for ty in dropped.iter().chain(&extension_types) {
            let mut users = Dependents::default();
            self.add_type_dependents(*ty, &dropped, &mut users);
            found.append_outside(users, inside);
        }
    }

    /// Returns a type's name, for messages.
    pub(crate) fn type_name(&self, ty: TypeId) -> String {
        self.eval.host.reg_out(TypeId::REGTYPE, ty.0).unwrap_or_else(|| ty.0.to_string())
    }

    /// Removes an attribute from a composite type. Fails if a table stores values of the type.
    pub(crate) fn drop_attribute(&mut self, ty: TypeId, name: &str) -> Result<(), Stop> {
        let Some(mut changed) = self.catalog().user_type(ty).map(|ty| (*ty).clone()) else { return Ok(()) };
        if let Some((table, _)) = self.catalog().holder_of(ty) {
            let what =
                format!("dropping an attribute of type \"{}\" while table \"{}\" uses it", changed.name, table.name);
            return Err(Stop::Error(SqlError::unsupported(what)));
        }
        if let Form::Composite(attributes) = &mut changed.form {
            attributes.retain(|attribute| *attribute.name != *name);
        }
        self.put_type(changed)
    }

    /// Fails with 0A000 if another table stores this table's row type, because stored values retain their original
    /// fields.
    pub(crate) fn check_row_type_unused(&self, table: &Table) -> Result<(), Stop> {
        let Some((other, column)) = self.catalog().holder_of(table.row_type()) else { return Ok(()) };
        let message = format!(
            "cannot alter table \"{}\" because column \"{}.{}\" uses its row type",
            table.name, other.name, column.name
        );
        Err(Stop::Error(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)))
    }

    /// Adds the dependents of a dropped relation's row type.
    pub(crate) fn add_row_type_dependents(&self, relation: Oid, dropped: &[Oid], found: &mut Dependents) {
        let Some(ty) = TypeId::user(UserKind::Composite, relation.0) else { return };
        let mut users = Dependents::default();
        self.add_type_dependents(ty, &[], &mut users);
        found.append_outside(users, dropped);
    }

    /// Checks that no type has the name of a new relation, whose row type needs that name.
    pub(crate) fn check_type_name_free(&self, schema: Oid, name: &str) -> Result<(), Stop> {
        match self.catalog().type_by_name(schema, name) {
            // Composite types are relations as well.
            Some(taken) if taken.user_kind() == Some(UserKind::Composite) => {
                let message = format!("relation \"{name}\" already exists");
                Err(Stop::Error(SqlError::new(SqlState::DUPLICATE_TABLE, message)))
            }
            Some(taken) if taken.element().is_none() => Err(Stop::Error(
                SqlError::new(SqlState::DUPLICATE_OBJECT, format!("type \"{name}\" already exists")).hint(
                    "A relation has an associated type of the same name, so you must use a name that doesn't conflict \
                     with any existing type.",
                ),
            )),
            _ => Ok(()),
        }
    }
}
