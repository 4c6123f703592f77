//! information_schema: schemas, tables, columns, constraints, sequences and views.

use cairn_sql_types::{Datum, Type, TypeId};
use rustc_hash::FxHashMap;

use super::classes::is_never_null;
use super::columns as c;
use super::objects::{all_sequences, sql_type};
use super::row::Row;
use super::visibility::{BEYOND_SELECT, OWNER_ONLY, is_table_visible};
use crate::check_text::columns as columns_of;
use crate::collation::DEFAULT;
use crate::comment::class;
use crate::functions::Facts;
use crate::schema::{
    Check, Deferral, ForeignAction, ForeignKey, Identity, Index, Oid, Relation, Sequence, Table, TableKey, View,
};
use crate::snapshot::Catalog;
use crate::trigger::Event;

pub(super) fn schema_name(catalog: &Catalog, oid: Oid) -> String {
    catalog.schema_by_oid(oid).map(|schema| schema.name.to_string()).unwrap_or_default()
}

fn generation(identity: Option<Identity>) -> Datum {
    match identity {
        None => Datum::Null,
        Some(Identity::Always) => Datum::text("ALWAYS"),
        Some(Identity::ByDefault) => Datum::text("BY DEFAULT"),
    }
}

/// Returns whether a sequence belongs to an identity column. `information_schema` does not list such sequences.
fn is_identity(catalog: &Catalog, sequence: &Sequence) -> bool {
    let owner = sequence.owned_by.and_then(|(table, column)| Some((catalog.table(table)?, column)));
    owner.is_some_and(|(table, column)| table.columns[column].identity.is_some())
}

fn yes(yes: bool) -> &'static str {
    if yes { "YES" } else { "NO" }
}

/// information_schema.schemata
pub(super) fn schemata(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let owner = |oid| facts.role_name(catalog.owner(class::SCHEMA, oid)).unwrap_or_default();
    let row = |schema: &std::sync::Arc<crate::schema::Schema>| {
        Row::of(&c::INFO_SCHEMATA)
            .set("catalog_name", &*facts.database)
            .set("schema_name", &*schema.name)
            .set("schema_owner", owner(schema.oid))
            .done()
    };
    catalog.schemas().map(row).collect()
}

/// information_schema.tables
pub(super) fn tables(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let rows = catalog.relations().filter_map(|relation| {
        let kind = match relation {
            Relation::Table(table) if table.materialized().is_some() => return None,
            Relation::Table(table) if table.is_temporary() => "LOCAL TEMPORARY",
            Relation::Table(_) => "BASE TABLE",
            Relation::View(_) => "VIEW",
            Relation::System(system) if system.view => "VIEW",
            Relation::System(_) => "BASE TABLE",
            _ => return None,
        };
        let (schema, name, _) = relation.identity();
        let row = Row::of(&c::INFO_TABLES)
            .set("table_catalog", &*facts.database)
            .set("table_schema", schema_name(catalog, schema))
            .set("table_name", &*name)
            .set("table_type", kind)
            .set("is_insertable_into", yes(is_writable(relation)))
            .set("is_typed", yes(matches!(relation, Relation::Table(own) if own.partitioning.of_type.is_some())));
        Some(row.done())
    });
    rows.collect()
}

/// information_schema.columns
pub(super) fn columns(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    let identities = identity_sequences(catalog);
    let shown = |text: &str| catalog.shown_text(text, &facts.search_path);
    let column_row = |schema: &str, table: &str, at: usize, name: &str, ty: Type, nullable: bool, updatable: bool| {
        column_row(catalog, &facts.database, schema, table, at, name, ty, nullable, updatable)
    };
    for relation in catalog.relations() {
        let (schema, name, _) = relation.identity();
        let schema = schema_name(catalog, schema);
        match relation {
            Relation::Table(table) if table.materialized().is_none() => {
                for (at, column) in table.live_columns() {
                    let nullable =
                        !column.not_null && !column.domain.is_some_and(|domain| refuses_null(catalog, domain));
                    let default = column.default.as_deref().filter(|_| column.identity.is_none() && !column.generated);
                    let default = default.map(shown);
                    let row = column_row(&schema, &name, at, &column.name, column.ty, nullable, true);
                    let row = match column.domain {
                        Some(domain) => declared(catalog, &facts.database, row, domain),
                        None => row,
                    };
                    let row = collated(catalog, row, &facts.database, column.notes.collation);
                    let row = row.set("column_default", default.map_or(Datum::Null, Datum::text));
                    let row = row.set("identity_generation", generation(column.identity));
                    let row = match column.default.as_deref().filter(|_| column.generated) {
                        Some(text) => row.set("is_generated", "ALWAYS").set("generation_expression", shown(text)),
                        None => row,
                    };
                    let row = match identities.get(&(table.oid, at)) {
                        Some(sequence) if column.identity.is_some() => identity(row, sequence),
                        _ => row,
                    };
                    rows.push(row.set("is_identity", yes(column.identity.is_some())).done());
                }
            }
            Relation::View(view) => {
                for (at, (column, ty)) in view.columns.iter().enumerate() {
                    let default = view.default_of(at).map(|text| shown(text));
                    let writable = view.writable.as_ref().is_some_and(|writable| writable.contains(&at));
                    let row = column_row(&schema, &name, at, column, *ty, true, writable);
                    let row = match ty.said.domain {
                        Some(domain) => declared(catalog, &facts.database, row, domain),
                        None => row,
                    };
                    rows.push(row.set("column_default", default.map_or(Datum::Null, Datum::text)).done());
                }
            }
            Relation::System(system) => {
                for (at, (column, ty)) in system.columns.iter().enumerate() {
                    let nullable = !is_never_null(system, *ty);
                    rows.push(column_row(&schema, &name, at, column, (*ty).into(), nullable, !system.view).done());
                }
            }
            _ => {}
        }
    }
    rows
}

/// Returns the owned sequences, by table and column.
fn identity_sequences(catalog: &Catalog) -> FxHashMap<(Oid, usize), &Sequence> {
    let mut owned = FxHashMap::default();
    for (_, oid) in catalog.tables().flat_map(|table| catalog.owned_sequences(table.oid)) {
        if let Some(sequence) = catalog.sequence(*oid)
            && let Some(owner) = sequence.owned_by
        {
            owned.insert(owner, &**sequence);
        }
    }
    owned
}

fn identity(row: Row, sequence: &Sequence) -> Row {
    row.set("identity_start", sequence.start.to_string())
        .set("identity_increment", sequence.increment.to_string())
        .set("identity_maximum", sequence.max.to_string())
        .set("identity_minimum", sequence.min.to_string())
        .set("identity_cycle", yes(sequence.cycle))
}

/// Returns whether a domain, or any domain that it is based on, is NOT NULL.
fn refuses_null(catalog: &Catalog, domain: TypeId) -> bool {
    catalog.user_type(domain).and_then(|ty| {
        let domain = ty.domain()?;
        Some(domain.not_null || domain.parent.is_some_and(|parent| refuses_null(catalog, parent)))
    }) == Some(true)
}

/// Fills in the type information of a column declared with a domain or an array of a domain.
fn declared(catalog: &Catalog, database: &str, row: Row, domain: TypeId) -> Row {
    let schema = schema_name(catalog, catalog.type_schema(domain));
    let name = catalog.internal_type_name(domain).unwrap_or_default();
    match domain.element() {
        Some(_) => row.set("udt_schema", schema).set("udt_name", name),
        None => {
            let row = row.set("domain_catalog", database).set("domain_schema", schema).set("domain_name", name);
            let below = catalog.user_type(domain).and_then(|ty| ty.domain()?.parent);
            let Some(below) = below else { return row };
            row.set("data_type", "USER-DEFINED")
                .set("udt_schema", schema_name(catalog, catalog.type_schema(below)))
                .set("udt_name", catalog.internal_type_name(below).unwrap_or_default())
        }
    }
}

#[expect(clippy::too_many_arguments, reason = "what the standard says about every column")]
fn column_row(
    catalog: &Catalog,
    database: &str,
    schema: &str,
    table: &str,
    at: usize,
    name: &str,
    ty: Type,
    nullable: bool,
    updatable: bool,
) -> Row {
    let data_type = match ty.id.element() {
        Some(_) => "ARRAY".to_owned(),
        None if ty.id.is_user_defined() || ty.id.extension().is_some() => "USER-DEFINED".to_owned(),
        None => sql_type(ty.id),
    };
    let row = Row::of(&c::INFO_COLUMNS)
        .set("table_catalog", database)
        .set("table_schema", schema)
        .set("table_name", table)
        .set("column_name", name)
        .set("ordinal_position", at as i32 + 1)
        .set("is_nullable", yes(nullable))
        .set("data_type", data_type)
        .set("udt_catalog", database)
        .set("udt_schema", schema_name(catalog, catalog.type_schema(ty.id)))
        .set("udt_name", catalog.internal_type_name(ty.id).unwrap_or_default())
        .set("dtd_identifier", (at + 1).to_string())
        .set("is_self_referencing", "NO")
        .set("is_generated", "NEVER")
        .set("is_identity", "NO")
        .set("identity_cycle", "NO")
        .set("is_updatable", yes(updatable));
    // `name` is the only built-in type whose collation is not the default one.
    let row = collated(catalog, row, database, (ty.id == TypeId::NAME).then_some(950));
    precision(row, ty)
}

/// Fills in the collation of a column, unless it is the default one.
fn collated(catalog: &Catalog, row: Row, database: &str, collation: Option<u32>) -> Row {
    match collation.filter(|number| *number != DEFAULT).and_then(|number| catalog.collation(number)) {
        Some(found) => row
            .set("collation_catalog", database)
            .set("collation_schema", schema_name(catalog, Oid(found.schema)))
            .set("collation_name", &*found.name),
        None => row,
    }
}

pub(super) fn precision(row: Row, ty: Type) -> Row {
    match ty.id {
        TypeId::VARCHAR | TypeId::BPCHAR if ty.modifier > 4 => {
            // A character of UTF-8 has at most 4 bytes.
            let length = ty.modifier - 4;
            row.set("character_maximum_length", length).set("character_octet_length", length.saturating_mul(4))
        }
        TypeId::TEXT | TypeId::VARCHAR | TypeId::BPCHAR => row.set("character_octet_length", 1 << 30),
        TypeId::INT2 => row.set("numeric_precision", 16).set("numeric_precision_radix", 2).set("numeric_scale", 0),
        TypeId::INT4 => row.set("numeric_precision", 32).set("numeric_precision_radix", 2).set("numeric_scale", 0),
        TypeId::INT8 => row.set("numeric_precision", 64).set("numeric_precision_radix", 2).set("numeric_scale", 0),
        TypeId::FLOAT4 => row.set("numeric_precision", 24).set("numeric_precision_radix", 2),
        TypeId::FLOAT8 => row.set("numeric_precision", 53).set("numeric_precision_radix", 2),
        TypeId::NUMERIC => {
            let row = row.set("numeric_precision_radix", 10);
            match ty.modifier {
                -1 => row,
                modifier => row
                    .set("numeric_precision", (modifier - 4) >> 16 & 0xffff)
                    .set("numeric_scale", (modifier - 4) & 0x7ff),
            }
        }
        TypeId::DATE => row.set("datetime_precision", 0),
        TypeId::TIME | TypeId::TIMESTAMP | TypeId::TIMESTAMPTZ | TypeId::INTERVAL => {
            row.set("datetime_precision", if ty.modifier < 0 { 6 } else { ty.modifier })
        }
        _ => row,
    }
}

/// One constraint of a table, whatever its kind.
enum Constraint<'a> {
    Primary(&'a str, &'a [usize]),
    /// A UNIQUE constraint, or a PRIMARY KEY implemented by a secondary index.
    Unique(&'a Index),
    Check(&'a Check),
    Foreign(&'a ForeignKey),
}

impl Constraint<'_> {
    fn name(&self) -> &str {
        match self {
            Constraint::Primary(name, _) => name,
            Constraint::Unique(index) => &index.name,
            Constraint::Check(check) => &check.name,
            Constraint::Foreign(key) => &key.name,
        }
    }

    fn deferral(&self) -> Deferral {
        match self {
            Constraint::Primary(..) | Constraint::Check(_) => Deferral::Never,
            Constraint::Unique(index) => index.deferral,
            Constraint::Foreign(key) => key.deferral,
        }
    }
}

fn constraints_of(table: &Table) -> Vec<Constraint<'_>> {
    let mut constraints = Vec::new();
    if let TableKey::Primary { name, columns, .. } = &table.key {
        constraints.push(Constraint::Primary(name, columns));
    }
    for index in table.indexes.iter().filter(|index| index.constraint.is_some() && !index.is_exclusion()) {
        constraints.push(Constraint::Unique(index));
    }
    constraints.extend(table.checks.iter().map(Constraint::Check));
    constraints.extend(table.foreign_keys.iter().map(Constraint::Foreign));
    constraints
}

fn every_constraint<'a>(catalog: &'a Catalog) -> impl Iterator<Item = (String, &'a Table, Constraint<'a>)> {
    catalog.tables().flat_map(move |table| {
        let schema = schema_name(catalog, table.schema);
        constraints_of(table).into_iter().map(move |constraint| (schema.clone(), &**table, constraint))
    })
}

/// information_schema.table_constraints
pub(super) fn table_constraints(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let row = |(schema, table, constraint): (String, &Table, Constraint<'_>)| {
        let kind = match constraint {
            Constraint::Primary(..) => "PRIMARY KEY",
            Constraint::Unique(index) if index.primary => "PRIMARY KEY",
            Constraint::Unique(_) => "UNIQUE",
            Constraint::Check(_) => "CHECK",
            Constraint::Foreign(_) => "FOREIGN KEY",
        };
        Row::of(&c::INFO_TABLE_CONSTRAINTS)
            .set("constraint_catalog", &*facts.database)
            .set("constraint_schema", schema.as_str())
            .set("constraint_name", constraint.name())
            .set("table_catalog", &*facts.database)
            .set("table_schema", schema.as_str())
            .set("table_name", &*table.name)
            .set("constraint_type", kind)
            .set("is_deferrable", yes(constraint.deferral().is_deferrable()))
            .set("initially_deferred", yes(constraint.deferral() == Deferral::Deferred))
            .set("enforced", "YES")
            .done()
    };
    let mut rows: Vec<_> = every_constraint(catalog).map(row).collect();
    for (table, at) in not_null_columns(catalog) {
        let schema = schema_name(catalog, table.schema);
        let row = Row::of(&c::INFO_TABLE_CONSTRAINTS)
            .set("constraint_catalog", &*facts.database)
            .set("constraint_schema", schema.as_str())
            .set("constraint_name", not_null_name(table, at))
            .set("table_catalog", &*facts.database)
            .set("table_schema", schema)
            .set("table_name", &*table.name)
            .set("constraint_type", "CHECK")
            .set("is_deferrable", "NO")
            .set("initially_deferred", "NO")
            .set("enforced", "YES");
        rows.push(row.done());
    }
    rows
}

/// Returns all NOT NULL columns. `information_schema` shows them as constraints, whose names are generated as in
/// PostgreSQL 15.
fn not_null_columns(catalog: &Catalog) -> impl Iterator<Item = (&Table, usize)> {
    let columns = |table: &'_ std::sync::Arc<Table>| {
        let found = table.live_columns().filter(|(_, column)| column.not_null);
        found.map(|(at, _)| at).collect::<Vec<_>>()
    };
    catalog.tables().flat_map(move |table| columns(table).into_iter().map(move |at| (&**table, at)))
}

fn not_null_name(table: &Table, at: usize) -> String {
    format!("{}_{}_{}_not_null", table.schema.0, table.oid.0, at + 1)
}

/// information_schema.key_column_usage
pub(super) fn key_column_usage(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for (schema, table, constraint) in every_constraint(catalog) {
        let columns: Vec<usize> = match &constraint {
            Constraint::Primary(_, columns) => columns.to_vec(),
            Constraint::Unique(index) => index.plain_columns().unwrap_or_default(),
            Constraint::Foreign(key) => key.columns.clone(),
            Constraint::Check(_) => continue,
        };
        for (place, column) in columns.into_iter().enumerate() {
            let in_target = match constraint {
                Constraint::Foreign(_) => Datum::Int4(place as i32 + 1),
                _ => Datum::Null,
            };
            let row = Row::of(&c::INFO_KEY_COLUMN_USAGE)
                .set("constraint_catalog", &*facts.database)
                .set("constraint_schema", schema.as_str())
                .set("constraint_name", constraint.name())
                .set("table_catalog", &*facts.database)
                .set("table_schema", schema.as_str())
                .set("table_name", &*table.name)
                .set("column_name", &*table.columns[column].name)
                .set("ordinal_position", place as i32 + 1)
                .set("position_in_unique_constraint", in_target);
            rows.push(row.done());
        }
    }
    rows
}

/// information_schema.constraint_column_usage
pub(super) fn constraint_column_usage(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for (schema, table, constraint) in every_constraint(catalog) {
        let (owner, columns) = match &constraint {
            Constraint::Primary(_, columns) => (table, columns.to_vec()),
            Constraint::Unique(index) => (table, index.plain_columns().unwrap_or_default()),
            Constraint::Foreign(key) => match catalog.table(key.target) {
                Some(target) => (&**target, key.target_columns.clone()),
                None => continue,
            },
            Constraint::Check(check) => (table, columns_of(table, check)),
        };
        for column in columns {
            let row = Row::of(&c::INFO_CONSTRAINT_COLUMN_USAGE)
                .set("table_catalog", &*facts.database)
                .set("table_schema", schema_name(catalog, owner.schema))
                .set("table_name", &*owner.name)
                .set("column_name", &*owner.columns[column].name)
                .set("constraint_catalog", &*facts.database)
                .set("constraint_schema", schema.as_str())
                .set("constraint_name", constraint.name());
            rows.push(row.done());
        }
    }
    rows
}

/// information_schema.check_constraints
pub(super) fn check_constraints(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let owned = |table: &Table| is_table_visible(catalog, facts, table, OWNER_ONLY);
    let rows = every_constraint(catalog).filter_map(|(schema, table, constraint)| match constraint {
        Constraint::Check(check) if owned(table) => Some(
            Row::of(&c::INFO_CHECK_CONSTRAINTS)
                .set("constraint_catalog", &*facts.database)
                .set("constraint_schema", schema)
                .set("constraint_name", &*check.name)
                .set("check_clause", format!("({})", catalog.shown_text(&check.expression, &facts.search_path)))
                .done(),
        ),
        _ => None,
    });
    let not_null = not_null_columns(catalog).filter(|(table, _)| owned(table)).map(|(table, at)| {
        Row::of(&c::INFO_CHECK_CONSTRAINTS)
            .set("constraint_catalog", &*facts.database)
            .set("constraint_schema", schema_name(catalog, table.schema))
            .set("constraint_name", not_null_name(table, at))
            .set("check_clause", format!("{} IS NOT NULL", table.columns[at].name))
            .done()
    });
    rows.chain(not_null).collect()
}

/// information_schema.referential_constraints
pub(super) fn referential_constraints(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let rule = |action| match action {
        ForeignAction::NoAction => "NO ACTION",
        ForeignAction::Restrict => "RESTRICT",
        ForeignAction::Cascade => "CASCADE",
        ForeignAction::SetNull => "SET NULL",
        ForeignAction::SetDefault => "SET DEFAULT",
    };
    let rows = every_constraint(catalog).filter_map(|(schema, table, constraint)| {
        let Constraint::Foreign(key) = constraint else { return None };
        if !is_table_visible(catalog, facts, table, BEYOND_SELECT) {
            return None;
        }
        let target = catalog.table(key.target)?;
        let unique = constraints_of(target).into_iter().find(|own| match own {
            Constraint::Primary(_, columns) => key.references(columns),
            Constraint::Unique(index) => index.key().is_some_and(|columns| key.references(&columns)),
            _ => false,
        });
        let row = Row::of(&c::INFO_REFERENTIAL_CONSTRAINTS)
            .set("constraint_catalog", &*facts.database)
            .set("constraint_schema", schema)
            .set("constraint_name", &*key.name)
            .set("unique_constraint_catalog", &*facts.database)
            .set("unique_constraint_schema", schema_name(catalog, target.schema))
            .set("unique_constraint_name", unique.map_or(Datum::Null, |unique| Datum::text(unique.name())))
            .set("match_option", if key.match_full { "FULL" } else { "NONE" })
            .set("update_rule", rule(key.on_update))
            .set("delete_rule", rule(key.on_delete));
        Some(row.done())
    });
    rows.collect()
}

fn bits(ty: TypeId) -> i32 {
    match ty {
        TypeId::INT2 => 16,
        TypeId::INT4 => 32,
        _ => 64,
    }
}

/// information_schema.sequences
pub(super) fn sequences(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let row = |sequence: &Sequence| {
        Row::of(&c::INFO_SEQUENCES)
            .set("sequence_catalog", &*facts.database)
            .set("sequence_schema", schema_name(catalog, sequence.schema))
            .set("sequence_name", &*sequence.name)
            .set("data_type", sql_type(sequence.ty))
            .set("numeric_precision", bits(sequence.ty))
            .set("numeric_precision_radix", 2)
            .set("numeric_scale", 0)
            .set("start_value", sequence.start.to_string())
            .set("minimum_value", sequence.min.to_string())
            .set("maximum_value", sequence.max.to_string())
            .set("increment", sequence.increment.to_string())
            .set("cycle_option", yes(sequence.cycle))
            .done()
    };
    all_sequences(catalog).filter(|sequence| !is_identity(catalog, sequence)).map(row).collect()
}

/// information_schema.views
pub(super) fn views(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let rows = catalog.relations().filter_map(|relation| match relation {
        Relation::View(view) => Some(
            Row::of(&c::INFO_VIEWS)
                .set("table_catalog", &*facts.database)
                .set("table_schema", schema_name(catalog, view.schema))
                .set("table_name", &*view.name)
                .set("view_definition", format!(" {};", catalog.shown_text(&view.query, &facts.search_path)))
                .set("check_option", check_option(view))
                .set("is_updatable", yes(is_writable(relation)))
                .set("is_insertable_into", yes(is_writable(relation)))
                .set("is_trigger_updatable", yes(view.has_instead_trigger(Event::Update)))
                .set("is_trigger_deletable", yes(view.has_instead_trigger(Event::Delete)))
                .set("is_trigger_insertable_into", yes(view.has_instead_trigger(Event::Insert)))
                .done(),
        ),
        Relation::System(view) if view.view => {
            let row = Row::of(&c::INFO_VIEWS)
                .set("table_catalog", &*facts.database)
                .set("table_schema", schema_name(catalog, view.schema))
                .set("table_name", view.name)
                .set("view_definition", crate::functions::routine::system_view(view))
                .set("check_option", "NONE");
            let flags = c::INFO_VIEWS.columns.iter().filter(|(name, _)| name.starts_with("is_"));
            Some(flags.fold(row, |row, (name, _)| row.set(name, "NO")).done())
        }
        _ => None,
    });
    rows.collect()
}

/// Returns whether rows can be inserted into a relation.
fn is_writable(relation: &Relation) -> bool {
    match relation {
        Relation::View(view) => view.writable.as_ref().is_some_and(|columns| !columns.is_empty()),
        relation => matches!(relation, Relation::Table(_)),
    }
}

fn check_option(view: &View) -> String {
    let option = view.options.iter().find(|(name, _)| name == "check_option");
    option.map_or_else(|| "NONE".to_owned(), |(_, value)| value.to_uppercase())
}
