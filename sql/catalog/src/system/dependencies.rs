//! pg_depend and pg_rewrite. `pg_dump` orders its output by these dependencies, and tools use them to find owned
//! sequences.
//!
//! ```text
//! default     -> its column (a), the sequences it names (n)
//! index       -> its columns (a), or its constraint (i)
//! sequence    -> the column that owns it (a; identity: i)
//! constraint  -> its columns (a), the referenced key and columns (n)
//! view's rule -> the view (i), the relations and columns that the view reads or names (n)
//! policy      -> its table (a), the columns, relations, functions and types that it uses (n)
//! row type    -> its table or view (i)
//! trigger     -> its table (a), its columns and function (n); an internal one -> its constraint (i)
//! partition   -> its parent (a); its indexes and constraints -> the parent's (P), the partition (S)
//! relation, type, function, statistics object -> its schema (n)
//! default, constraint, index, view's rule, domain, function -> the user-defined functions it calls (n)
//! column, type, function -> the user-defined types it uses (n)
//! ```

use std::collections::BTreeSet;

use cairn_sql_types::user::{UserKind, named_types};
use cairn_sql_types::{Datum, TypeId, functions};

use super::column_usage::{self, Definition, Resolver, columns_read};
use super::columns::{PG_DEPEND, PG_LANGUAGE, PG_REWRITE};
use super::constraints::{default_oid, tables_with_default, target_index};
use super::keys::object_of_type;
use super::primary_constraint;
use super::routines::listed_routines;
use super::row::Row;
use crate::check_text::{self, uses};
use crate::comment::class;
use crate::functions::stored_text::relations_in;
use crate::routine::{Language, called_routines};
use crate::schema::{Oid, Relation, Sequence, Table, TableKey, View};
use crate::snapshot::Catalog;

/// Returns the OID of a view's `_RETURN` rule, in which PostgreSQL stores its query. It is the view's OID with the top
/// bit set.
fn rule_of(view: Oid) -> Oid {
    Oid(view.0 | 0x8000_0000)
}

/// Returns the view of a `_RETURN` rule.
pub(crate) fn view_of(rule: Oid) -> Oid {
    Oid(rule.0 & 0x7fff_ffff)
}

/// The object that stands for policies, casts, operators and the members of extensions in [`Catalog::only`].
const OTHER_OBJECTS: Oid = Oid(0);

/// An object address: the class, the object, and a column number or 0.
type ObjectAddress = (Oid, Oid, i32);

fn relation(oid: Oid) -> ObjectAddress {
    (class::RELATION, oid, 0)
}

fn column(table: Oid, at: usize) -> ObjectAddress {
    (class::RELATION, table, at as i32 + 1)
}

#[derive(Default)]
struct Rows(Vec<Vec<Datum>>);

impl Rows {
    fn add(&mut self, dependent: ObjectAddress, needed: ObjectAddress, kind: &str) {
        let row = Row::of(&PG_DEPEND)
            .set("classid", dependent.0)
            .set("objid", dependent.1)
            .set("objsubid", dependent.2)
            .set("refclassid", needed.0)
            .set("refobjid", needed.1)
            .set("refobjsubid", needed.2)
            .set("deptype", kind);
        self.0.push(row.done());
    }

    /// Records that `dependent` uses these types. A dependency on an array type is recorded as one on its element type.
    fn types(&mut self, dependent: ObjectAddress, types: impl IntoIterator<Item = TypeId>) {
        let used = types.into_iter().filter(|ty| ty.is_user_defined()).map(|ty| Oid(ty.element().unwrap_or(ty).0));
        for ty in used.collect::<BTreeSet<Oid>>() {
            self.add(dependent, (class::TYPE, ty, 0), "n");
        }
    }

    /// Records that `dependent` calls these routines.
    fn routines(&mut self, dependent: ObjectAddress, routines: impl IntoIterator<Item = Oid>) {
        for routine in routines.into_iter().filter(|oid| *oid >= Oid::FIRST_USER).collect::<BTreeSet<Oid>>() {
            self.add(dependent, (class::FUNCTION, routine, 0), "n");
        }
    }

    /// Records the types that domains, composite types and functions use, which a dump must create first.
    fn types_and_functions(&mut self, catalog: &Catalog, resolve: Resolver) {
        for ty in catalog.user_types().filter(|ty| catalog.listed.contains(object_of_type(ty.id))) {
            let address = (class::TYPE, Oid(ty.id.0), 0);
            self.add(address, (class::SCHEMA, Oid(ty.schema), 0), "n");
            self.array_type(ty.id);
            if let Some(oid) = ty.id.object().filter(|_| ty.attributes().is_some()) {
                self.add(relation(Oid(oid)), address, "i");
            }
            let attributes = ty.attributes().unwrap_or_default().iter();
            let mut used: Vec<TypeId> = attributes.map(|own| own.domain.unwrap_or(own.ty.id)).collect();
            if let Some(domain) = ty.domain() {
                let texts = domain.checks.iter().map(|check| &check.expression).chain(&domain.default);
                used.extend(texts.flat_map(|text| named_types(text)).filter(|named| *named != ty.id));
                for check in &domain.checks {
                    self.add((class::CONSTRAINT, Oid(check.oid), 0), address, "a");
                    self.routines((class::CONSTRAINT, Oid(check.oid), 0), called_routines(&check.expression));
                }
                self.routines((class::TYPE, Oid(ty.id.0), 0), called_routines(domain.default.as_deref().unwrap_or("")));
                used.push(domain.parent.unwrap_or(domain.base.id));
            }
            self.types((class::TYPE, Oid(ty.id.0), 0), used);
            let difference =
                ty.range().map(|range| Oid(range.difference)).filter(|oid| catalog.routine(*oid).is_some());
            self.routines((class::TYPE, Oid(ty.id.0), 0), difference);
            if let Some(range) = ty.id.range() {
                self.add((class::TYPE, Oid(ty.id.0), 0), (class::TYPE, Oid(range.0), 0), "i");
            }
        }
        for routine in listed_routines(catalog) {
            let declared = routine.parameters.iter().map(|own| own.ty).chain([routine.result]).map(TypeId);
            let defaults = routine.parameters.iter().filter_map(|own| own.default.as_deref()).flat_map(named_types);
            let state = routine.aggregate().map(|aggregate| TypeId(aggregate.state));
            let in_body = routine.standard_body.iter().flat_map(|_| named_types(&routine.body));
            let dependent = (class::FUNCTION, routine.oid(), 0);
            self.add(dependent, (class::SCHEMA, Oid(routine.schema), 0), "n");
            if routine.language == Language::Plpgsql {
                self.add(dependent, (PG_LANGUAGE.oid, routine.language.oid(), 0), "n");
            }
            self.types(dependent, declared.chain(defaults).chain(state).chain(in_body));
            self.routines(
                dependent,
                routine.required_routines().into_iter().filter(|oid| catalog.routine(*oid).is_some()),
            );
            let reads_relations = routine.standard_body.as_ref().is_some_and(|body| !body.relations.is_empty());
            let used = if reads_relations { resolve(catalog, Definition::Routine(routine)) } else { None };
            for named in routine.required_relations().into_iter().filter(|oid| *oid >= Oid::FIRST_USER) {
                let read = catalog.relation_by_oid(named).filter(|_| routine.standard_body.is_some());
                match read.map(|read| columns_read(read, &routine.body, used.as_ref())).unwrap_or_default().as_slice() {
                    [] => self.add(dependent, relation(named), "n"),
                    columns => columns.iter().for_each(|(at, _)| self.add(dependent, column(named, *at), "n")),
                }
            }
        }
    }

    /// Records what casts, operators and similar objects require, and the views and routines that use them.
    fn objects(&mut self, catalog: &Catalog) {
        for object in catalog.objects.iter() {
            let address = (object.class(), object.oid, 0);
            if let Some(set) = object.operator_set() {
                const PG_AMOP: Oid = Oid(2602);
                const PG_AMPROC: Oid = Oid(2603);
                for member in &set.members {
                    let own = (if member.slot.is_function { PG_AMPROC } else { PG_AMOP }, member.oid, 0);
                    self.add(own, address, if set.class.is_some() { "i" } else { "a" });
                }
                for table in every_table(catalog) {
                    if table.partition_key().is_some_and(|key| key.expressions().any(|text| object.is_used_in(text))) {
                        self.add((class::RELATION, table.oid, 0), address, "n");
                    }
                }
            }
            let required: BTreeSet<(Oid, Oid)> =
                object.requirements().into_iter().chain([(class::SCHEMA, object.schema)]).collect();
            for (class, oid) in required
                .into_iter()
                .filter(|(class, oid)| *oid >= Oid::FIRST_USER || (*class, *oid) == (class::SCHEMA, Oid::PUBLIC))
            {
                self.add(address, (class, oid, 0), "n");
            }
            for view in catalog.stored_queries().filter(|view| object.is_used_in(&view.query)) {
                self.add((class::RULE, rule_of(view.oid), 0), address, "n");
            }
            for routine in catalog.routines().filter(|routine| object.is_used_in(&routine.body)) {
                self.add((class::FUNCTION, routine.oid(), 0), address, "n");
            }
            let domains = catalog.user_types().filter_map(|ty| ty.domain()).flat_map(|domain| &domain.checks);
            let tables =
                every_table(catalog).flat_map(|table| &table.checks).map(|check| (check.oid, &check.expression));
            let checks = domains.map(|check| (Oid(check.oid), &check.expression)).chain(tables);
            for (check, _) in checks.filter(|(_, text)| object.is_used_in(text)) {
                self.add((class::CONSTRAINT, check, 0), address, "n");
            }
        }
    }

    fn policies(&mut self, catalog: &Catalog) {
        for (table, policy) in catalog.policies() {
            let dependent = (class::POLICY, Oid(policy.oid), 0);
            self.add(dependent, relation(table.oid), "a");
            self.routines(dependent, policy.called_routines());
            for condition in policy.conditions() {
                self.types(dependent, named_types(&condition.text));
                condition.columns.iter().for_each(|at| self.add(dependent, column(table.oid, *at), "n"));
                condition.reads().iter().skip(1).for_each(|read| self.add(dependent, relation(read.oid), "n"));
            }
        }
    }

    fn triggers(&mut self, catalog: &Catalog) {
        for own in catalog.tables().flat_map(|table| super::internal_triggers::of_table(catalog, table)) {
            self.add((class::TRIGGER, own.oid(), 0), (class::CONSTRAINT, own.constraint, 0), "i");
        }
        for table in catalog.relations_with_triggers() {
            for trigger in &table.triggers {
                let dependent = (class::TRIGGER, trigger.oid(), 0);
                self.add(dependent, relation(table.oid), "a");
                self.routines(
                    dependent,
                    called_routines(trigger.condition.as_deref().unwrap_or("")).chain([Oid(trigger.routine)]),
                );
                trigger.columns.iter().for_each(|at| self.add(dependent, column(table.oid, *at), "n"));
            }
        }
    }

    fn statistics(&mut self, catalog: &Catalog) {
        for (table, own) in catalog.statistics() {
            let dependent = (class::STATISTICS, Oid(own.oid), 0);
            self.add(dependent, (class::SCHEMA, Oid(own.schema), 0), "n");
            own.columns.iter().for_each(|at| self.add(dependent, column(table.oid, *at), "a"));
        }
    }

    /// Links a partition, or its index and that index's constraint, to the parent.
    fn partition(&mut self, catalog: &Catalog, own: &Relation) {
        let Some(parent) = catalog.parent_relation(own) else { return };
        let oid = own.identity().2;
        let (Relation::Index(table, _) | Relation::PrimaryKey(table)) = own else {
            return self.add(relation(oid), relation(parent), "a");
        };
        let constraint = |index: Oid| match catalog.relation_by_oid(index)? {
            Relation::Index(_, index) => Some((class::CONSTRAINT, index.constraint?, 0)),
            _ => Some((class::CONSTRAINT, primary_constraint(index), 0)),
        };
        for (own, parent) in
            constraint(oid).zip(constraint(parent)).into_iter().chain([(relation(oid), relation(parent))])
        {
            self.add(own, parent, "P");
            self.add(own, relation(table.oid), "S");
        }
    }

    fn array_type(&mut self, element: TypeId) {
        if let Some(array) = element.array() {
            self.add((class::TYPE, Oid(array.0), 0), (class::TYPE, Oid(element.0), 0), "i");
        }
    }

    fn row_type(&mut self, of: Oid) {
        if let Some(ty) = TypeId::user(UserKind::Composite, of.0) {
            self.add((class::TYPE, Oid(ty.0), 0), relation(of), "i");
            self.array_type(ty);
        }
    }

    fn table(&mut self, catalog: &Catalog, table: &Table) {
        self.row_type(table.oid);
        self.types(relation(table.oid), table.partitioning.of_type);
        for at in table.partition_key().into_iter().flat_map(|key| &key.columns).filter_map(|part| part.column()) {
            self.add(column(table.oid, at), relation(table.oid), "i");
        }
        for parent in crate::inheritance::parents(catalog, table) {
            self.add(relation(table.oid), relation(parent.oid), "n");
        }
        for (at, own) in table.live_columns() {
            self.types(column(table.oid, at), [own.declared().id]);
            if let Some(collation) = own.notes.collation.map(Oid).filter(|oid| *oid >= Oid::FIRST_USER) {
                self.add(column(table.oid, at), (class::COLLATION, collation, 0), "n");
            }
        }
        for (at, own) in table.columns.iter().enumerate() {
            let Some(default) = own.default.as_ref().filter(|_| own.identity.is_none()) else { continue };
            let default_address = (class::DEFAULT, default_oid(table.oid, at), 0);
            self.add(default_address, column(table.oid, at), if own.generated { "i" } else { "a" });
            for (used, _) in table.live_columns().filter(|(_, other)| own.generated && uses(default, &other.name)) {
                self.add(default_address, column(table.oid, used), "n");
            }
            self.types(default_address, named_types(default));
            self.routines(default_address, called_routines(default));
            for sequence in relations_in(default) {
                self.add(default_address, relation(sequence), "n");
            }
        }
        let mut constraint = |oid: Oid, columns: &[usize]| {
            for at in columns {
                self.add((class::CONSTRAINT, oid, 0), column(table.oid, *at), "a");
            }
        };
        if let TableKey::Primary { oid, columns, .. } = &table.key {
            constraint(primary_constraint(*oid), columns);
        }
        for check in &table.checks {
            constraint(check.oid, &check_text::columns(table, check));
        }
        // As in PostgreSQL, a check depends on its columns twice: automatically, and through its expression.
        for check in &table.checks {
            for at in check_text::columns(table, check) {
                self.add((class::CONSTRAINT, check.oid, 0), column(table.oid, at), "n");
            }
            self.routines((class::CONSTRAINT, check.oid, 0), called_routines(&check.expression));
            for named in relations_in(&check.expression) {
                self.add((class::CONSTRAINT, check.oid, 0), relation(named), "n");
            }
        }
        if let TableKey::Primary { oid, .. } = &table.key {
            self.add(relation(*oid), (class::CONSTRAINT, primary_constraint(*oid), 0), "i");
        }
        for index in &table.indexes {
            let named = table.live_columns().filter(|(_, own)| index.texts().any(|text| uses(text, &own.name)));
            named.for_each(|(at, _)| self.add(relation(index.oid), column(table.oid, at), "a"));
            let columns: BTreeSet<usize> = index
                .columns
                .iter()
                .filter_map(|column| column.column())
                .chain(index.include.iter().copied())
                .collect();
            let (dependent, kind) = match index.constraint {
                Some(constraint) => {
                    self.add(relation(index.oid), (class::CONSTRAINT, constraint, 0), "i");
                    ((class::CONSTRAINT, constraint, 0), "a")
                }
                None => (relation(index.oid), "a"),
            };
            if columns.is_empty() {
                self.add(dependent, relation(table.oid), kind);
            }
            columns.into_iter().for_each(|at| self.add(dependent, column(table.oid, at), kind));
            self.routines(relation(index.oid), index.called_routines());
        }
        self.foreign_keys(catalog, table);
    }

    fn foreign_keys(&mut self, catalog: &Catalog, table: &Table) {
        let derived = super::referenced_partitions::of_table(catalog, table);
        for (key, parent) in &derived {
            self.add((class::CONSTRAINT, key.oid, 0), (class::CONSTRAINT, *parent, 0), "i");
        }
        for key in table.foreign_keys.iter().chain(derived.iter().map(|(key, _)| key)) {
            let dependent = (class::CONSTRAINT, key.oid, 0);
            if let Some(parent) = table.parent_object(key.oid) {
                self.add(dependent, (class::CONSTRAINT, parent, 0), "P");
                self.add(dependent, relation(table.oid), "S");
            }
            key.columns.iter().for_each(|at| self.add(dependent, column(table.oid, *at), "a"));
            key.target_columns.iter().for_each(|at| self.add(dependent, column(key.target, *at), "n"));
            self.add(dependent, relation(target_index(catalog, key)), "n");
        }
    }

    fn sequence(&mut self, catalog: &Catalog, sequence: &Sequence) {
        let Some((owner, at)) = sequence.owned_by else { return };
        let identity = catalog.table(owner).is_some_and(|table| table.columns[at].identity.is_some());
        self.add(relation(sequence.oid), column(owner, at), if identity { "i" } else { "a" });
    }

    fn view(&mut self, catalog: &Catalog, view: &View, resolve: Resolver) {
        let rule = (class::RULE, rule_of(view.oid), 0);
        self.add(rule, relation(view.oid), "i");
        self.add(rule, relation(view.oid), "n");
        self.types(rule, named_types(&view.query));
        self.routines(rule, called_routines(&view.query));
        let by_key = view.source.iter().flat_map(|source| source.reads.iter()).filter(|read| read.by_key);
        for table in by_key.filter_map(|read| catalog.table(read.oid)) {
            if let TableKey::Primary { oid, .. } = &table.key {
                self.add(rule, (class::CONSTRAINT, primary_constraint(*oid), 0), "n");
            } else if let Some(oid) = table.indexes.iter().find_map(|own| own.constraint.filter(|_| own.primary)) {
                self.add(rule, (class::CONSTRAINT, oid, 0), "n");
            }
        }
        let mut whole = regclass_constants(catalog, view);
        let used = column_usage::of_view(catalog, view, resolve);
        for read in read_by(catalog, view) {
            match columns_read(&read, &view.query, used.as_ref()).as_slice() {
                [] => whole.extend([read.identity().2]),
                columns => columns.iter().for_each(|(at, _)| self.add(rule, column(read.identity().2, *at), "n")),
            }
        }
        whole.into_iter().for_each(|named| self.add(rule, relation(named), "n"));
    }
}

/// pg_depend
pub(super) fn rows(catalog: &Catalog, resolve: Resolver) -> Vec<Vec<Datum>> {
    let mut rows = Rows::default();
    for own in catalog.relations().filter(|own| own.identity().2 >= Oid::FIRST_USER) {
        let (schema, _, oid) = own.identity();
        rows.partition(catalog, own);
        match own {
            Relation::Table(table) => {
                rows.table(catalog, table);
                if let Some(query) = table.materialized() {
                    rows.view(catalog, &query.view, resolve);
                }
            }
            Relation::View(view) => {
                rows.row_type(view.oid);
                rows.view(catalog, view, resolve);
            }
            Relation::Sequence(sequence) => rows.sequence(catalog, sequence),
            Relation::Index(..) | Relation::PrimaryKey(_) | Relation::System(_) => continue,
        }
        rows.add(relation(oid), (class::SCHEMA, schema, 0), "n");
    }
    rows.types_and_functions(catalog, resolve);
    rows.triggers(catalog);
    rows.statistics(catalog);
    if catalog.listed.contains(OTHER_OBJECTS) {
        rows.policies(catalog);
        rows.objects(catalog);
        for (class, object, extension) in super::extensions::members(catalog) {
            rows.add((class, object, 0), (class::EXTENSION, extension, 0), "e");
        }
    }
    rows.0
}

fn every_table(catalog: &Catalog) -> impl Iterator<Item = &Table> {
    catalog.every_relation().filter_map(|relation| match relation {
        Relation::Table(table) => Some(&**table),
        _ => None,
    })
}

/// Returns the table of an index, or else the relation itself. Returns `None` if the OID may also be another object's.
fn owning_relation(catalog: &Catalog, oid: Oid) -> Option<Oid> {
    match catalog.relation_by_oid(oid).filter(|_| oid >= Oid::FIRST_USER && !TypeId(oid.0).is_user_defined())? {
        Relation::Index(table, _) | Relation::PrimaryKey(table) => Some(table.oid),
        _ => Some(oid),
    }
}

/// Returns the objects that may have rows whose `objid` is this OID, if it is a relation's.
pub(super) fn with_dependent(catalog: &Catalog, oid: Oid) -> Option<Vec<Oid>> {
    let mut objects = vec![oid, owning_relation(catalog, oid)?];
    objects.extend(tables_with_default(oid).filter(|table| catalog.table(*table).is_some()));
    objects.extend(catalog.objects.iter().next().map(|_| OTHER_OBJECTS));
    Some(objects)
}

/// Returns the objects that may have rows whose `refobjid` is this OID, if it is a relation's.
pub(super) fn with_referenced(catalog: &Catalog, oid: Oid) -> Option<Vec<Oid>> {
    let owner = owning_relation(catalog, oid)?;
    let mut tables: Vec<&Table> = Vec::new();
    let mut objects = vec![oid, owner, OTHER_OBJECTS];
    if let Some(table) = catalog.table(owner) {
        tables.push(table);
        tables.extend(catalog.partitions(table).into_iter().map(|own| &**own));
        objects.extend(crate::inheritance::children(catalog, owner).map(|child| child.oid));
        // A foreign key to a partitioned table also depends on each partition.
        let targets = catalog.ancestors(table).chain([table]);
        objects.extend(targets.flat_map(|target| &target.referenced_by).map(|(referencing, _)| *referencing));
    }
    objects.extend(tables.iter().flat_map(|table| table.index_oids().chain([table.oid])));
    objects.extend(catalog.owned_sequences(owner).iter().map(|(_, sequence)| *sequence));
    objects.extend(catalog.tables_using(oid));
    let is_named = |table: &&Table| table.checks.iter().any(|check| relations_in(&check.expression).contains(&oid));
    objects.extend(every_table(catalog).filter(is_named).map(|table| table.oid));
    objects.extend(catalog.stored_queries().map(|view| view.oid));
    objects.extend(catalog.routines().filter(|own| own.required_relations().contains(&oid)).map(|own| own.oid()));
    Some(objects)
}

/// pg_rewrite: one rule for each view, also for materialized ones.
pub(super) fn rules(catalog: &Catalog) -> Vec<Vec<Datum>> {
    let rule = |view: &View| {
        Row::of(&PG_REWRITE)
            .set("oid", rule_of(view.oid))
            .set("rulename", "_RETURN")
            .set("ev_class", view.oid)
            .set("ev_type", "1")
            .set("ev_enabled", "O")
            .set("is_instead", true)
            .set("ev_qual", "<>")
            .set("ev_action", &*view.query)
            .done()
    };
    catalog.stored_queries().filter(|view| catalog.listed.contains(view.oid)).map(|view| rule(view)).collect()
}

/// Returns all views.
pub(super) fn views(catalog: &Catalog) -> impl Iterator<Item = &View> {
    catalog.relations().filter_map(|relation| match relation {
        Relation::View(view) => Some(&**view),
        _ => None,
    })
}

/// Returns the other user relations that a view names in `regclass` constants. Release 0.1.0 stored such a constant as
/// a schema-qualified name without its type, so only casts and first arguments, as in `nextval('s.n')`, are found.
fn regclass_constants(catalog: &Catalog, view: &View) -> BTreeSet<Oid> {
    let takes_regclass = |name: &str| {
        functions::by_name(name).iter().any(|function| function.args.first() == Some(&TypeId::REGCLASS))
            || catalog.routines().any(|own| own.name == name && own.signature().first() == Some(&TypeId::REGCLASS))
    };
    let resolve = |literal: &String| {
        let (schema, name) = check_text::qualified_names(literal).pop()?;
        Some(catalog.relation(catalog.schema(&schema)?.oid, &name)?.identity().2)
    };
    let literals = check_text::regclass_literals(&view.query, &takes_regclass);
    let named = literals.iter().filter_map(resolve).chain(relations_in(&view.query));
    named.filter(|oid| *oid >= Oid::FIRST_USER && *oid != view.oid).collect()
}

/// Returns the relations that a view reads. Its stored text qualifies all user relations with their schemas.
pub(super) fn read_by(catalog: &Catalog, view: &View) -> Vec<Relation> {
    let mut found: Vec<Relation> = Vec::new();
    for (schema, name) in check_text::qualified_names(&catalog.with_all_names(&view.query, &[])) {
        let relation = catalog.schema(&schema).and_then(|schema| catalog.relation(schema.oid, &name));
        let Some(relation @ (Relation::Table(_) | Relation::View(_) | Relation::Sequence(_))) = relation else {
            continue;
        };
        let oid = relation.identity().2;
        if found.iter().all(|known| known.identity().2 != oid) {
            found.push(relation.clone());
        }
    }
    found
}
