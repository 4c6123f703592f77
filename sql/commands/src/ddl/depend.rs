//! Dependency tracking for DROP. A dependent object makes DROP fail, and DROP ... CASCADE drops it too.
//!
//! ```text
//! drop table t      constraint c on table child   depends on table t      CASCADE drops the constraint
//!                   view v                        depends on table t      CASCADE drops the view
//!                   view w                        depends on view v       and its dependents
//! drop sequence s   default value for column a    depends on sequence s   CASCADE drops the default
//! ```
//!
//! A view stores the list of relations that it reads. Binding its text again finds the columns that it depends on.

use std::collections::BTreeSet;
use std::sync::Arc;

use cairn_sql_binder::relations_named;
use cairn_sql_catalog::inheritance::children;
use cairn_sql_catalog::schema::{Index, Relation, Sequence, Table, View};
use cairn_sql_catalog::{Catalog, Oid, check_text};
use cairn_sql_exec::plan::prepare;
use cairn_sql_short::Stop;
use cairn_sql_types::{SqlError, SqlState, TypeId};

use crate::ddl::drop::owned_sequences;
use crate::ddl::views::{routine_uses, view_uses};
use crate::ddl::{DdlContext, stop_from_catalog_error};

/// An object that depends on another.
#[derive(Clone, Debug)]
pub(crate) enum Dependent {
    /// A member of a dropped schema or a table of a publication, which a later step of the statement removes.
    Member,
    /// A foreign key: the OIDs of its table and of the key.
    ForeignKey(Oid, Oid),
    /// A view.
    View(Oid),
    /// The default of a table's column.
    Default(Oid, usize),
    /// An extension.
    Extension(Oid),
    /// A collation that has already been removed from the private catalog.
    Collation,
    /// A CHECK constraint: the OIDs of its table and of the constraint.
    Check(Oid, Oid),
    /// An index: the OIDs of its table and of the index.
    Index(Oid, Oid),
    /// A column that is generated from a dropped column, or that has a dropped type or collation.
    Column(Oid, usize),
    /// A statistics object: the OIDs of its table and of the object.
    Statistics(Oid, Oid),
    /// A trigger: the OIDs of its table and of the trigger.
    Trigger(Oid, Oid),
    /// A policy: the OIDs of its table and of the policy.
    Policy(Oid, Oid),
    /// A function.
    Routine(Oid),
    /// A domain over a dropped type, or a type in a dropped schema.
    Type(TypeId),
    /// A CHECK constraint of a domain.
    DomainCheck(TypeId, Oid),
    /// An attribute of a composite type.
    Attribute(TypeId, Arc<str>),
    /// A cast, an operator, an event trigger or a text search object.
    Object(Oid),
    /// An inheritance child, which is dropped with its parent.
    Child,
    /// A table of a dropped composite type.
    TypedTable(Oid),
}

/// Dependent objects in message order, each with its DETAIL line.
#[derive(Debug, Default)]
pub(crate) struct Dependents {
    pub(crate) found: Vec<(Dependent, String)>,
    /// The description of each dependent, such as `view v`.
    subjects: Vec<String>,
}

impl Dependents {
    pub(crate) fn push(&mut self, dependent: Dependent, subject: String, object: &str) {
        let line = format!("{subject} depends on {object}");
        self.found.push((dependent, line));
        self.subjects.push(subject);
    }

    /// Adds the relations of a dropped schema. Sequences owned by columns and partitions of its tables are not listed.
    pub(crate) fn add_members(&mut self, ddl: &DdlContext<'_>, schema: &str, members: &[Oid]) {
        let owned = |oid: &Oid| ddl.catalog().sequence(*oid).is_some_and(|sequence| sequence.owned_by.is_some());
        let is_partition = |oid: &Oid| {
            let parent = ddl.catalog().table(*oid).and_then(|table| table.partition_of());
            parent.is_some_and(|link| members.contains(&link.parent))
        };
        for oid in members.iter().filter(|oid| !owned(oid) && !is_partition(oid)) {
            self.push(Dependent::Member, ddl.describe_relation(*oid), &format!("schema {schema}"));
        }
    }

    /// Adds the extensions of a dropped schema.
    pub(crate) fn add_extensions(&mut self, ddl: &DdlContext<'_>, schema: Oid, name: &str) {
        for extension in ddl.catalog().extensions().filter(|extension| extension.schema == schema) {
            let subject = format!("extension {}", extension.name);
            self.push(Dependent::Extension(extension.oid), subject, &format!("schema {name}"));
        }
    }

    /// Adds a collation of a dropped schema.
    pub(crate) fn add_collation(&mut self, subject: String, schema: &str) {
        self.push(Dependent::Collation, subject, &format!("schema {schema}"));
    }

    /// Adds the statistics objects of a dropped schema.
    pub(crate) fn add_statistics(&mut self, ddl: &DdlContext<'_>, schema: Oid, name: &str) {
        for (table, statistics) in ddl.catalog().statistics().filter(|(_, statistics)| statistics.schema == schema.0) {
            let subject = format!("statistics object {}", statistics.name);
            self.push(Dependent::Statistics(table.oid, Oid(statistics.oid)), subject, &format!("schema {name}"));
        }
    }

    /// Appends `other`, except for duplicates and parts of the relations in `dropped`.
    pub(crate) fn append_outside(&mut self, other: Dependents, dropped: &[Oid]) {
        for ((dependent, line), subject) in other.found.into_iter().zip(other.subjects) {
            let relation = match &dependent {
                Dependent::ForeignKey(oid, _)
                | Dependent::View(oid)
                | Dependent::TypedTable(oid)
                | Dependent::Default(oid, _)
                | Dependent::Check(oid, _)
                | Dependent::Index(oid, _)
                | Dependent::Column(oid, _)
                | Dependent::Trigger(oid, _)
                | Dependent::Policy(oid, _)
                | Dependent::Statistics(oid, _) => Some(*oid),
                Dependent::Member
                | Dependent::Collation
                | Dependent::Extension(_)
                | Dependent::Child
                | Dependent::Object(_)
                | Dependent::Routine(_)
                | Dependent::Type(_)
                | Dependent::DomainCheck(..)
                | Dependent::Attribute(..) => None,
            };
            let known = match &dependent {
                Dependent::Object(object) => self.has_object(*object),
                Dependent::View(view) => self.has_view(*view),
                Dependent::Routine(routine) => self.has_routine(*routine),
                _ => false,
            };
            if !known && !relation.is_some_and(|oid| dropped.contains(&oid)) {
                self.found.push((dependent, line));
                self.subjects.push(subject);
            }
        }
    }

    pub(crate) fn has_type(&self, ty: TypeId) -> bool {
        self.found.iter().any(|(dependent, _)| matches!(dependent, Dependent::Type(other) if *other == ty))
    }

    pub(crate) fn has_object(&self, oid: Oid) -> bool {
        self.found.iter().any(|(dependent, _)| matches!(dependent, Dependent::Object(other) if *other == oid))
    }

    pub(crate) fn has_routine(&self, oid: Oid) -> bool {
        self.found.iter().any(|(dependent, _)| matches!(dependent, Dependent::Routine(other) if *other == oid))
    }

    pub(crate) fn has_column(&self, table: Oid, column: usize) -> bool {
        let is =
            |dependent: &Dependent| matches!(dependent, Dependent::Column(oid, at) if (*oid, *at) == (table, column));
        self.found.iter().any(|(dependent, _)| is(dependent))
    }

    fn has_view(&self, oid: Oid) -> bool {
        self.found.iter().any(|(dependent, _)| matches!(dependent, Dependent::View(view) if *view == oid))
    }

    /// Returns error 2BP01, `cannot drop <object> because other objects depend on it`.
    pub(crate) fn to_error(&self, object: &str) -> Stop {
        let lines: Vec<&str> = self.found.iter().map(|(_, line)| line.as_str()).collect();
        let (object, them) = if object.is_empty() { ("desired object(s)", "them") } else { (object, "it") };
        let message = format!("cannot drop {object} because other objects depend on {them}");
        Stop::Error(
            SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .detail(lines.join("\n"))
                .hint("Use DROP ... CASCADE to drop the dependent objects too."),
        )
    }

    /// Returns the "drop cascades" notice, or `None` if there are no dependents.
    pub(crate) fn notice(&self) -> Option<SqlError> {
        let lines: Vec<String> = self.subjects.iter().map(|subject| format!("drop cascades to {subject}")).collect();
        let notice = |message: &str| SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message);
        match lines.as_slice() {
            [] => None,
            [only] => Some(notice(only)),
            lines => {
                let message = format!("drop cascades to {} other objects", lines.len());
                Some(notice(&message).detail(lines.join("\n")))
            }
        }
    }
}

impl DdlContext<'_> {
    /// Returns the objects outside `dropped` that depend on a relation in it.
    pub(crate) fn dependents(&self, dropped: &[Oid]) -> Dependents {
        let mut found = Dependents::default();
        self.add_dependents(dropped, &mut found);
        found
    }

    /// Appends the dependents of the relations in `dropped` to `found`.
    pub(crate) fn add_dependents(&self, dropped: &[Oid], found: &mut Dependents) {
        // Partitions are dropped with their parent.
        let mut all: BTreeSet<Oid> = dropped.iter().copied().collect();
        let tables = dropped.iter().filter_map(|oid| self.catalog().table(*oid));
        let partitions = tables.flat_map(|table| self.catalog().descendants(table)).map(|partition| partition.oid);
        let mut dropped = dropped.iter().copied().chain(partitions.filter(|oid| all.insert(*oid))).collect::<Vec<_>>();
        let links = |parent: Oid| {
            Vec::from_iter(children(self.catalog(), parent).map(|child| (parent, child.oid))).into_iter().rev()
        };
        let mut pending = Vec::from_iter(dropped.iter().rev().copied().flat_map(links));
        while let Some((parent, child)) = pending.pop() {
            if all.insert(child) {
                found.push(Dependent::Child, self.describe_relation(child), &self.describe_relation(parent));
                dropped.push(child);
                pending.extend(links(child));
            }
        }
        let dropped = &dropped;
        for oid in dropped {
            match self.catalog().relation_by_oid(*oid) {
                Some(Relation::Table(table)) => {
                    self.foreign_keys_on(table, &all, found);
                    self.add_row_type_dependents(*oid, dropped, found);
                    self.views_on(*oid, &all, found);
                    for sequence in self.owned_sequences(*oid, None) {
                        if let Some(sequence) = self.catalog().sequence(sequence) {
                            self.defaults_on(sequence, &all, found);
                            self.views_on(sequence.oid, &all, found);
                        }
                    }
                }
                Some(Relation::View(_)) => {
                    self.add_row_type_dependents(*oid, dropped, found);
                    self.views_on(*oid, &all, found);
                }
                Some(Relation::Sequence(sequence)) => {
                    self.defaults_on(sequence, &all, found);
                    self.views_on(*oid, &all, found);
                }
                // A coordinator replaces an index by dropping it first, and drops foreign keys explicitly.
                Some(Relation::Index(table, index)) if index.constraint.is_none() && !self.is_participant => {
                    add_keys_on_index(self, table, index, &all, found)
                }
                Some(Relation::System(_)) => self.views_on(*oid, &all, found),
                _ => {}
            }
            self.add_routines(&self.describe_relation(*oid), found, |routine| {
                routine.required_relations().contains(oid)
            });
        }
    }

    /// Returns the dependents of a column that has already been dropped from the private catalog.
    pub(crate) fn dependents_of_column(&self, before: &Table, column: usize) -> Dependents {
        let mut found = Dependents::default();
        let object = format!("column {} of table {}", before.columns[column].name, self.relation_name(before.oid));
        for (table, key) in &before.referenced_by {
            let Some(other) = self.catalog().table(*table) else { continue };
            let Some(key) = other.foreign_keys.iter().find(|foreign_key| foreign_key.oid == *key) else { continue };
            if key.target_columns.contains(&column) && !(*table == before.oid && key.columns.contains(&column)) {
                let subject = format!("constraint {} on table {}", key.name, self.relation_name(*table));
                found.push(Dependent::ForeignKey(*table, key.oid), subject, &object);
            }
        }
        // The column is dropped from the partitions too.
        let partitions = self.catalog().descendants(before).into_iter().map(|partition| partition.oid);
        let this_table: BTreeSet<Oid> = partitions.chain([before.oid]).collect();
        // The sequences have already been removed from the private catalog.
        for sequence in owned_sequences(self.before, before.oid, Some(column)) {
            if let Some(sequence) = self.before.sequence(sequence) {
                self.defaults_on(sequence, &this_table, &mut found);
            }
        }
        for (at, other) in before.live_columns().filter(|(at, other)| other.generated && *at != column) {
            if other.default.as_deref().is_some_and(|text| check_text::uses(text, &before.columns[column].name)) {
                let subject = format!("column {} of table {}", other.name, self.relation_name(before.oid));
                found.push(Dependent::Column(before.oid, at), subject, &object);
            }
        }
        self.add_triggers(before, &object, &mut found, |trigger| trigger.uses(before, column));
        self.add_column_policies(before, column, &object, &mut found);
        super::publication::add_column_dependents(self, before, column, &object, &mut found);
        for view in super::views::views_near_column(self, before, column) {
            if (!self.binds(&view) || view_uses(self, &view, before.oid, column)) && !found.has_view(view.oid) {
                found.push(Dependent::View(view.oid), self.describe_relation(view.oid), &object);
                self.views_on(view.oid, &BTreeSet::new(), &mut found);
            }
        }
        self.add_routines(&object, &mut found, |routine| routine_uses(self, routine, before.oid, column));
        found
    }

    /// Drops the dependents, for CASCADE.
    pub(crate) fn drop_dependents(&mut self, dependents: &Dependents) -> Result<(), Stop> {
        self.notices.extend(dependents.notice());
        for (dependent, _) in &dependents.found {
            match dependent {
                Dependent::Member | Dependent::Child | Dependent::Collation => {}
                // A column that was dropped earlier in this loop has taken its indexes and views with it.
                Dependent::View(oid) | Dependent::Index(_, oid) if self.catalog().relation_by_oid(*oid).is_none() => {}
                Dependent::Routine(oid) if self.catalog().routine(*oid).is_none() => {}
                Dependent::ForeignKey(table, key) => {
                    let before = self.table(*table)?;
                    let mut changed = (*before).clone();
                    changed.foreign_keys.retain(|foreign_key| foreign_key.oid != *key);
                    self.edit.put_table(changed).map_err(stop_from_catalog_error)?;
                    self.propagate(&before)?;
                }
                Dependent::View(view) => self.edit.remove(*view).map_err(stop_from_catalog_error)?,
                Dependent::Extension(extension) => {
                    self.edit.remove_extension(*extension).map_err(stop_from_catalog_error)?
                }
                Dependent::Default(table, column) => {
                    let mut changed = (*self.table(*table)?).clone();
                    changed.columns[*column].default = None;
                    self.edit.put_table(changed).map_err(stop_from_catalog_error)?;
                }
                Dependent::Check(table, check) => {
                    let mut changed = (*self.table(*table)?).clone();
                    changed.checks.retain(|existing| existing.oid != *check);
                    self.edit.put_table(changed).map_err(stop_from_catalog_error)?;
                }
                Dependent::Index(_, index) => self.drop_one(*index)?,
                Dependent::Column(table, column) => {
                    // The notice above already lists the column's dependents.
                    let notice_count = self.notices.len();
                    let table = self.table(*table)?;
                    self.drop_column(&table, *column, true)?;
                    self.notices.truncate(notice_count);
                }
                Dependent::Statistics(table, oid) => self.drop_statistics(*table, *oid)?,
                Dependent::Trigger(table, oid) => self.drop_trigger(*table, *oid)?,
                Dependent::Policy(table, oid) => self.drop_policy(*table, *oid)?,
                Dependent::Routine(routine) => self.edit.remove_routine(*routine).map_err(stop_from_catalog_error)?,
                Dependent::Object(oid) => {
                    cairn_sql_catalog::object::remove(&mut self.edit, *oid).map_err(stop_from_catalog_error)?
                }
                Dependent::Type(ty) => self.edit.remove_type(*ty).map_err(stop_from_catalog_error)?,
                Dependent::DomainCheck(ty, check) => {
                    let Some(mut changed) = self.catalog().user_type(*ty).map(Arc::unwrap_or_clone) else { continue };
                    if let cairn_sql_types::user::Form::Domain(domain) = &mut changed.form {
                        domain.checks.retain(|existing| existing.oid != check.0);
                    }
                    self.edit.put_type(changed).map_err(stop_from_catalog_error)?;
                }
                Dependent::Attribute(ty, name) => self.drop_attribute(*ty, name)?,
                Dependent::TypedTable(oid) => match self.catalog().table(*oid) {
                    Some(table) if !table.clusters.is_empty() || !table.copies.is_empty() || table.is_partitioned() => {
                        let error =
                            SqlError::unsupported("cascading to a typed table that is distributed or partitioned");
                        return Err(error.hint("Drop the table first.").into());
                    }
                    Some(_) => self.drop_one(*oid)?,
                    None => {}
                },
            }
        }
        Ok(())
    }

    /// Returns the views that read this relation, oldest first.
    pub(crate) fn views_reading(&self, oid: Oid) -> Vec<Arc<View>> {
        let (name, constant) = (self.previous_name(oid), reference_to(oid));
        let reads = |view: &Arc<View>| {
            view.reads(oid).unwrap_or_else(|| name.as_ref().is_some_and(|name| view_names_relation(view, name)))
                || view.query.contains(&constant)
        };
        let mut views: Vec<Arc<View>> = self.catalog().stored_queries().filter(|view| reads(view)).cloned().collect();
        views.sort_by_key(|view| view.oid);
        views
    }

    /// Returns a relation's schema and name from before this statement, for views that store no list of relations.
    pub(crate) fn previous_name(&self, oid: Oid) -> Option<(Arc<str>, Arc<str>)> {
        let (schema, name, _) = self.before.relation_by_oid(oid)?.identity();
        Some((self.before.schema_by_oid(schema)?.name.clone(), name))
    }

    /// Adds a view and, recursively, the views that read it.
    pub(crate) fn add_view(&self, view: Oid, object: &str, found: &mut Dependents) {
        if !found.has_view(view) {
            found.push(Dependent::View(view), format!("view {}", self.relation_name(view)), object);
            self.views_on(view, &BTreeSet::new(), found);
        }
    }

    fn views_on(&self, oid: Oid, dropped: &BTreeSet<Oid>, found: &mut Dependents) {
        let object = self.describe_relation(oid);
        for view in self.views_reading(oid) {
            if dropped.contains(&view.oid) || found.has_view(view.oid) || view.oid == oid {
                continue;
            }
            found.push(Dependent::View(view.oid), self.describe_relation(view.oid), &object);
            self.views_on(view.oid, dropped, found);
        }
        self.add_policies(&object, found, |table, condition| {
            !dropped.contains(&table.oid) && table.oid != oid && condition.depends_on(oid)
        });
    }

    fn foreign_keys_on(&self, table: &Table, dropped: &BTreeSet<Oid>, found: &mut Dependents) {
        // A foreign key that references a partitioned table depends on each of its partitions.
        let ancestors = self.catalog().ancestors(table).filter(|ancestor| !dropped.contains(&ancestor.oid));
        for (other, key) in table.referenced_by.iter().chain(ancestors.flat_map(|ancestor| &ancestor.referenced_by)) {
            if dropped.contains(other) {
                continue;
            }
            let Some(other) = self.catalog().table(*other) else { continue };
            if other.parent_object(*key).is_some() {
                continue;
            }
            let Some(key) = other.foreign_keys.iter().find(|foreign_key| foreign_key.oid == *key) else { continue };
            let subject = format!("constraint {} on table {}", key.name, self.relation_name(other.oid));
            found.push(Dependent::ForeignKey(other.oid, key.oid), subject, &self.describe_relation(table.oid));
        }
    }

    fn defaults_on(&self, sequence: &Sequence, dropped: &BTreeSet<Oid>, found: &mut Dependents) {
        let call = reference_to(sequence.oid);
        let users = self.catalog().tables_using(sequence.oid).iter().filter(|table| !dropped.contains(table));
        let mut tables: Vec<&Arc<Table>> = users.filter_map(|table| self.catalog().table(*table)).collect();
        tables.sort_by_key(|table| table.oid);
        for table in tables {
            for (at, column) in table.live_columns() {
                if column.default.as_ref().is_some_and(|text| text.contains(&call)) {
                    let subject =
                        format!("default value for column {} of table {}", column.name, self.relation_name(table.oid));
                    found.push(Dependent::Default(table.oid, at), subject, &self.describe_relation(sequence.oid));
                }
            }
        }
    }

    /// Describes a relation for messages, such as `table t`, `view v` or `sequence s`.
    pub(crate) fn describe_relation(&self, oid: Oid) -> String {
        let kind = match self.before.relation_by_oid(oid) {
            Some(Relation::View(_)) => "view",
            Some(Relation::Table(table)) if table.materialized().is_some() => "materialized view",
            Some(Relation::Sequence(_)) => "sequence",
            Some(Relation::Index(..) | Relation::PrimaryKey(_)) => "index",
            _ => "table",
        };
        format!("{kind} {}", self.relation_name(oid))
    }

    /// Returns a relation's name, schema-qualified unless the search path finds it.
    pub(crate) fn relation_name(&self, oid: Oid) -> String {
        let name = self.eval.host.reg_out(TypeId::REGCLASS, oid.0);
        name.unwrap_or_else(|| oid.0.to_string())
    }

    pub(crate) fn binds(&self, view: &View) -> bool {
        prepare::view_binds(self.catalog(), self.bind, self.eval, view)
    }
}

/// Returns the text by which a stored default refers to a relation.
pub(crate) fn reference_to(oid: Oid) -> String {
    format!("'{}'::regclass", oid.0)
}

/// Returns the stored default of a SERIAL column with this sequence.
#[doc(hidden)]
pub fn serial_default(sequence: Oid) -> Arc<str> {
    format!("nextval({})", reference_to(sequence)).into()
}

/// Returns whether a view's text names this relation.
fn view_names_relation(view: &View, (schema, name): &(Arc<str>, Arc<str>)) -> bool {
    // Stored view text always parses.
    let named = relations_named(&view.query).unwrap_or_default();
    named.iter().any(|(own_schema, own_name)| **own_schema == **schema && **own_name == **name)
}

/// Fails with 2BP01 if the sequence belongs to an identity column and so cannot be dropped alone.
pub(crate) fn check_not_identity(catalog: &Catalog, sequence: &Sequence, shown: &str) -> Result<(), Stop> {
    let Some((owner, column)) = sequence.owned_by else { return Ok(()) };
    let Some(table) = catalog.table(owner) else { return Ok(()) };
    let column = &table.columns[column];
    if column.identity.is_none() || column.dropped {
        return Ok(());
    }
    let whole = format!("column {} of table {}", column.name, table.name);
    let message = format!("cannot drop sequence {shown} because {whole} requires it");
    Err(Stop::Error(
        SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message).hint(format!("You can drop {whole} instead.")),
    ))
}

/// Adds the foreign keys for which only dropped indexes make the referenced columns unique.
fn add_keys_on_index(
    ddl: &DdlContext<'_>,
    table: &Table,
    index: &Index,
    dropped: &BTreeSet<Oid>,
    found: &mut Dependents,
) {
    let Some(table) = ddl.catalog().table(table.oid) else { return };
    for (other, oid) in &table.referenced_by {
        let key = ddl.catalog().table(*other).and_then(|other| other.foreign_keys.iter().find(|key| key.oid == *oid));
        let Some(key) = key.filter(|key| !dropped.contains(other) && !key.references(table.primary_key())) else {
            continue;
        };
        let mut usable = table.indexes.iter().filter(|own| own.key().is_some_and(|columns| key.references(&columns)));
        if usable.next().is_some_and(|first| first.oid == index.oid) && usable.all(|own| dropped.contains(&own.oid)) {
            let subject = format!("constraint {} on table {}", key.name, ddl.relation_name(*other));
            found.push(Dependent::ForeignKey(*other, key.oid), subject, &ddl.describe_relation(index.oid));
        }
    }
}
