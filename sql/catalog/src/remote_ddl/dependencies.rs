//! Remote DDL for the objects that table definitions depend on: types, extensions and collations.
//!
//! A replica set has each user-defined type that one of its tables needs. It assigns its own OIDs.

use std::collections::BTreeSet;
use std::sync::Arc;

use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::user::{Attribute, Domain, DomainCheck, Form, Labels, UserType, is_named};
use cairn_sql_types::{SqlError, Type, TypeId};

use super::copies::has_type;
use super::routines::Dependencies;
use super::{RemoteSchema, literal, needs_coordinator};
use crate::collation::Collation;
use crate::routine::Routine;
use crate::schema::{Oid, Table};
use crate::snapshot::Catalog;
use crate::text_search::{CONFIGURATION, DICTIONARY, REPLICA_OPTION};

impl Catalog {
    /// Returns the user-defined types that these tables need, in dependency order.
    pub fn types_needed<'a>(&self, tables: impl IntoIterator<Item = &'a Arc<Table>>) -> Vec<Arc<UserType>> {
        if self.user_types().next().is_none() { Vec::new() } else { Dependencies::of(self, tables).types }
    }

    /// Returns whether a type is or contains the row type of a table or view. Such a type cannot be created on other
    /// replica sets.
    pub fn needs_relation(&self, ty: TypeId) -> bool {
        let mut objects = crate::nested_types(self, [ty]).filter(|own| own.is_record()).filter_map(TypeId::object);
        objects.any(|object| self.relation_by_oid(Oid(object)).is_some())
    }

    pub(super) fn add_needed(&self, ty: TypeId, found: &mut Vec<Arc<UserType>>) {
        let ty = ty.element().unwrap_or(ty);
        let Some(known) = self.user_type(ty).filter(|_| found.iter().all(|other| other.id != ty)) else { return };
        // The constraints of two domains may name each other, so the type counts as found while it is visited.
        let at = found.len();
        found.push(known.clone());
        made_of(&known).into_iter().for_each(|inner| self.add_needed(inner, found));
        if let Some(domain) = known.domain() {
            for text in domain.checks.iter().map(|check| &check.expression).chain(&domain.default) {
                add_types_named(self, text, Some(ty), found);
            }
        }
        found[at..].rotate_left(1);
        ty.multirange().into_iter().for_each(|multirange| self.add_needed(multirange, found));
    }
}

/// Adds the types that stored SQL mentions, except the type `own` to which the text belongs.
pub(super) fn add_types_named(catalog: &Catalog, text: &str, own: Option<TypeId>, found: &mut Vec<Arc<UserType>>) {
    let named = catalog.user_types().map(|ty| ty.id).filter(|ty| is_named(text, *ty) && Some(*ty) != own);
    let mut named: Vec<TypeId> = named.collect();
    named.sort_by_key(|ty| ty.object());
    named.into_iter().for_each(|ty| catalog.add_needed(ty, found));
}

/// Adds the types of a table's columns and expressions.
pub(super) fn add_types_of(catalog: &Catalog, table: &Table, found: &mut Vec<Arc<UserType>>) {
    table.live_columns().for_each(|(_, column)| catalog.add_needed(column.declared().id, found));
    let checks = table.checks.iter().map(|check| &*check.expression);
    let defaults = table.live_columns().filter_map(|(_, column)| column.default.as_deref());
    let keys = table.partition_key().into_iter().flat_map(|key| key.expressions());
    for text in checks.chain(table.indexes.iter().flat_map(|index| index.texts())).chain(defaults).chain(keys) {
        add_types_named(catalog, text, None, found);
    }
}

/// Returns the options of CREATE COLLATION, and the condition under which a row of `pg_collation` has them.
fn collation_options(collation: &Collation) -> (String, String) {
    let (collate, ctype) = (literal(&collation.collate), literal(&collation.ctype));
    match collation.icu_locale.as_deref().map(literal) {
        Some(locale) => {
            let is_deterministic = !collation.nondeterministic;
            (
                format!("PROVIDER = icu, LOCALE = {locale}, DETERMINISTIC = {is_deterministic}"),
                format!("colliculocale = {locale} AND collisdeterministic = {is_deterministic}"),
            )
        }
        None => (
            format!("LC_COLLATE = {collate}, LC_CTYPE = {ctype}"),
            format!("collcollate = {collate} AND collctype = {ctype}"),
        ),
    }
}

fn made_of(ty: &UserType) -> Vec<TypeId> {
    match &ty.form {
        Form::Enum(_) | Form::Range(_) => Vec::new(),
        Form::Multirange => ty.id.range().into_iter().collect(),
        Form::Domain(domain) => vec![domain.parent.unwrap_or(domain.base.id)],
        Form::Composite(attributes) => attributes.iter().map(|attribute| declared(attribute).id).collect(),
    }
}

fn declared(attribute: &Attribute) -> Type {
    attribute.domain.map_or(attribute.ty, Type::plain)
}

impl RemoteSchema<'_> {
    /// Returns the commands that create or replace all text search objects, dictionaries first.
    pub(super) fn text_search_objects(self) -> Vec<String> {
        let mut commands = Vec::new();
        for kind in [DICTIONARY, CONFIGURATION] {
            for own in self.catalog.objects.iter().filter(|own| own.kind() == kind) {
                let (name, value) =
                    (self.name_in(own.schema, &own.name), literal(&own.replica_option().unwrap_or_default()));
                commands.extend([
                    self.provide_schema(own.schema),
                    format!("CREATE {kind} {name} ({REPLICA_OPTION} = {value})"),
                ]);
            }
        }
        commands
    }

    /// Returns the commands that drop the text search objects that no longer exist.
    pub(super) fn dropped_text_search_objects(self, before: Self) -> Vec<String> {
        let gone = before
            .catalog
            .objects
            .iter()
            .filter(|own| own.text_search().is_some() && self.catalog.objects.get(own.oid).is_none());
        gone.map(|own| format!("DROP {} IF EXISTS {} CASCADE", own.kind(), before.name_in(own.schema, &own.name)))
            .collect()
    }

    /// Builds the commands that move existing extensions to the schemas that they have on the coordinator. They do
    /// nothing if the replica set has tables of another database, whose comments differ from the ownership `mark`.
    #[doc(hidden)]
    pub fn extension_moves(self, mark: &str) -> Vec<String> {
        let mut commands = Vec::new();
        for extension in self.catalog.extensions().filter(|extension| &*extension.name != "plpgsql") {
            let schema = self.schema(extension.schema);
            commands.extend((extension.schema != Oid::PG_CATALOG).then(|| self.provide_schema(extension.schema)));
            let block = format!(
                "BEGIN IF EXISTS (SELECT FROM pg_extension WHERE extname = {} AND extnamespace <> {}::regnamespace) \
                 THEN IF NOT EXISTS (SELECT FROM pg_class WHERE relkind = 'r' AND oid >= 16384 \
                 AND obj_description(oid, 'pg_class') <> {}) THEN EXECUTE {}; END IF; END IF; END",
                literal(&extension.name),
                literal(&schema),
                literal(mark),
                literal(&format!("ALTER EXTENSION {} SET SCHEMA {schema}", quote_ident(&extension.name)))
            );
            commands.push(format!("DO {}", literal(&block)));
            commands.push(register_extension(&extension.name, &schema, mark));
        }
        commands
    }

    /// Builds the command that drops `intarray` if the coordinator lacks it. Any leftover one must go, because its
    /// operators replace built-in ones in the functions of indexes.
    #[doc(hidden)]
    pub fn drop_leftover_operators(self, mark: &str) -> Option<String> {
        self.catalog.extension("intarray").is_none().then(|| release_extension("intarray", mark))
    }

    /// Builds the command that fails if the replica set's database has a default collation, but the coordinator's has
    /// none. Otherwise, the definition in [`Self::extensions_and_collations`] fails if they differ.
    #[doc(hidden)]
    pub fn require_byte_order(self) -> Option<String> {
        let message = format!("the database of replica set \"{}\" has another default collation", self.cluster);
        let block = format!(
            "BEGIN IF EXISTS (SELECT FROM pg_database WHERE datname = current_database() \
             AND (datlocprovider = 'i' OR datcollate <> 'C' OR datctype NOT IN ('C', 'C.UTF-8'))) \
             THEN RAISE object_not_in_prerequisite_state USING MESSAGE = {}; END IF; END",
            literal(&message)
        );
        self.catalog.default_collation().is_none().then(|| format!("DO {}", literal(&block)))
    }

    /// Builds the commands that give up the extensions that the coordinator has dropped, each before those it requires.
    #[doc(hidden)]
    pub fn dropped_extensions(self, before: Self, mark: &str) -> Vec<String> {
        let mut gone = Vec::from_iter(before.catalog.extensions());
        gone.retain(|own| &*own.name != "plpgsql" && self.catalog.extension(&own.name).is_none());
        gone.sort_by_key(|own| std::cmp::Reverse(own.oid));
        gone.into_iter().map(|own| release_extension(&own.name, mark)).collect()
    }

    /// Builds the commands that create all missing extensions and collations, including the default collation.
    pub fn extensions_and_collations(self) -> Vec<String> {
        let define =
            |own: &Arc<Collation>| format!("CREATE COLLATION pg_catalog.\"default\" ({})", collation_options(own).0);
        let mut commands = Vec::from_iter(self.catalog.default_collation().map(define));
        for extension in self.catalog.extensions().filter(|extension| &*extension.name != "plpgsql") {
            let (name, schema) = (quote_ident(&extension.name), self.schema(extension.schema));
            commands.extend((extension.schema != Oid::PG_CATALOG).then(|| self.provide_schema(extension.schema)));
            // Drop the extension first if it exists in another schema.
            let in_other_schema = format!(
                "extname = {} AND extnamespace <> {}::regnamespace",
                literal(&extension.name),
                literal(&schema)
            );
            let make_room = format!(
                "BEGIN IF EXISTS (SELECT FROM pg_extension WHERE {in_other_schema}) THEN DROP EXTENSION {name}; END IF; END"
            );
            commands.push(format!("DO {}", literal(&make_room)));
            commands.push(format!("CREATE EXTENSION IF NOT EXISTS {name} SCHEMA {schema}"));
        }
        commands.extend(self.catalog.user_collations().flat_map(|collation| self.make_collation(collation)));
        commands.extend(self.text_search_objects());
        commands
    }

    /// Builds the commands that create a collation. A leftover one with another locale is renamed, because the tables
    /// of another database may use it.
    fn make_collation(self, collation: &Collation) -> [String; 3] {
        let name = self.name_in(Oid(collation.schema), &collation.name);
        let (options, is_same) = collation_options(collation);
        let make_room = format!(
            "DECLARE leftover oid := to_regcollation({0}); BEGIN \
             IF EXISTS (SELECT FROM pg_collation WHERE oid = leftover AND ({is_same}) IS NOT TRUE) THEN \
             EXECUTE format('ALTER COLLATION %s RENAME TO replaced_%s', {0}, leftover); END IF; END",
            literal(&name)
        );
        [
            self.provide_schema(Oid(collation.schema)),
            format!("DO {}", literal(&make_room)),
            format!("CREATE COLLATION IF NOT EXISTS {name} ({options})"),
        ]
    }

    /// Returns the types that these tables need and that no other table on the replica set does. Existing types of
    /// those names can therefore be replaced.
    pub fn types_lacking(self, tables: &[Arc<Table>]) -> Vec<Arc<UserType>> {
        let others = self.tables().filter(|other| tables.iter().all(|table| table.oid != other.oid));
        let there = ids(&self.catalog.types_needed(others));
        self.catalog.types_needed(tables).into_iter().filter(|ty| !there.contains(&ty.id)).collect()
    }

    /// Returns the quoted, schema-qualified name of a type.
    pub fn type_name(self, ty: &UserType) -> String {
        self.name_in(Oid(ty.schema), &ty.name)
    }

    /// Builds the commands that create a type, replacing any leftover type of the same name.
    pub fn make_type(self, ty: &UserType) -> Vec<String> {
        [self.make_bare_type(ty), self.domain_rules(None, ty)].concat()
    }

    /// Builds the commands that create types and routines. Routines may use the types, and domains the routines.
    #[doc(hidden)]
    pub fn make_dependencies(self, types: &[Arc<UserType>], routines: &[Arc<Routine>]) -> Vec<String> {
        let mut commands = Vec::from_iter(types.iter().flat_map(|ty| self.make_bare_type(ty)));
        commands.extend(routines.iter().flat_map(|routine| self.make_routine(routine)));
        commands.extend(types.iter().flat_map(|ty| self.domain_rules(None, ty)));
        commands
    }

    /// Builds the commands that give a new or changed domain its default and constraints.
    fn domain_rules(self, was: Option<&Domain>, ty: &UserType) -> Vec<String> {
        let Some(is) = ty.domain() else { return Vec::new() };
        let bare = Domain { not_null: false, default: None, checks: Vec::new(), ..is.clone() };
        let rules = self.new_rules(was.unwrap_or(&bare), is);
        rules.iter().map(|rule| format!("ALTER DOMAIN {} {rule}", self.type_name(ty))).collect()
    }

    fn attribute_type(self, attribute: &Attribute) -> String {
        self.type_text(declared(attribute), attribute.ty.said.collation.oid())
    }

    fn make_bare_type(self, ty: &UserType) -> Vec<String> {
        let name = self.type_name(ty);
        let mut commands = vec![self.provide_schema(Oid(ty.schema)), format!("DROP TYPE IF EXISTS {name} CASCADE")];
        match &ty.form {
            Form::Multirange => return Vec::new(),
            Form::Range(_) => {
                let multirange = ty.id.multirange().and_then(|own| self.catalog.user_type(own));
                let Some((subtype, multirange)) = ty.id.subtype().zip(multirange) else { return commands };
                let options =
                    format!("subtype = {}, multirange_type_name = {}", subtype.sql_name(), self.type_name(&multirange));
                commands.extend([
                    self.provide_schema(Oid(multirange.schema)),
                    format!("CREATE TYPE {name} AS RANGE ({options})"),
                ]);
            }
            Form::Enum(labels) => {
                let labels: Vec<String> = labels.iter().map(|label| literal(&label.text)).collect();
                commands.push(format!("CREATE TYPE {name} AS ENUM ({})", labels.join(", ")));
            }
            Form::Composite(attributes) => {
                let attribute = |own: &Attribute| format!("{} {}", quote_ident(&own.name), self.attribute_type(own));
                let attributes: Vec<String> = attributes.iter().map(attribute).collect();
                commands.push(format!("CREATE TYPE {name} AS ({})", attributes.join(", ")));
            }
            Form::Domain(domain) => {
                let base = domain.parent.map_or(domain.base, Type::plain);
                let collation = Some(domain.collation).filter(|collation| *collation != 0);
                commands.push(format!("CREATE DOMAIN {name} AS {}", self.type_text(base, collation)));
            }
        }
        commands
    }

    /// Returns the types that the replica set's existing tables need now and did not need before.
    pub fn types_new_since(self, before: Self, remade: Option<Oid>) -> Vec<Arc<UserType>> {
        let there = ids(&before.catalog.types_needed(before.tables()));
        let stays = |table: &&Arc<Table>| {
            Some(table.oid) != remade && before.catalog.table(table.oid).is_some_and(|was| was.is_on(self.cluster))
        };
        let mut needed = self.catalog.types_needed(self.tables().filter(stays));
        needed.retain(|ty| !there.contains(&ty.id));
        needed
    }

    /// Builds the commands that create or alter the types and routines that these tables need.
    pub(super) fn dependencies_since(
        self,
        before: Self,
        tables: &[&Arc<Table>],
        shared: &BTreeSet<Oid>,
    ) -> Result<Vec<String>, SqlError> {
        let there = before.catalog.types_needed(before.tables());
        let needed = Dependencies::of(self.catalog, tables.iter().copied());
        let (mut commands, mut rules) = (Vec::new(), Vec::new());
        for is in &needed.types {
            let was = there.iter().find(|was| was.id == is.id);
            match was {
                Some(was) => commands.extend(self.type_since(before, was, is)?),
                None if has_type(shared, is) => continue,
                None => commands.extend(self.make_bare_type(is)),
            }
            rules.extend(self.domain_rules(was.and_then(|was| was.domain()), is));
        }
        Ok([commands, self.routines_since(before, &needed.routines, shared), rules].concat())
    }

    /// Builds the commands that drop the types that no table on the replica set needs any more.
    pub(super) fn unneeded_types(self, before: Self, shared: &BTreeSet<Oid>) -> Vec<String> {
        let needed = ids(&self.catalog.types_needed(self.tables()));
        let there = before.catalog.types_needed(before.tables());
        let gone =
            there.iter().rev().filter(|ty| !(needed.contains(&ty.id) || ty.id.is_multirange() || has_type(shared, ty)));
        gone.map(|ty| format!("DROP TYPE IF EXISTS {} CASCADE", before.type_name(ty))).collect()
    }

    fn type_since(self, before: Self, was: &UserType, is: &UserType) -> Result<Vec<String>, SqlError> {
        let (schema, name, mut commands) = (Oid(is.schema), self.type_name(is), Vec::new());
        if before.schema(Oid(was.schema)) != self.schema(schema) {
            commands.push(self.provide_schema(schema));
            commands.push(format!("ALTER TYPE {} SET SCHEMA {}", before.type_name(was), self.schema(schema)));
        }
        if was.name != is.name {
            commands.push(format!(
                "ALTER TYPE {} RENAME TO {}",
                self.name_in(schema, &was.name),
                quote_ident(&is.name)
            ));
        }
        let actions = match (&was.form, &is.form) {
            (Form::Enum(was), Form::Enum(is)) => new_labels(was, is),
            (Form::Domain(_), Form::Domain(_))
            | (Form::Range(_), Form::Range(_))
            | (Form::Multirange, Form::Multirange) => Vec::new(),
            (Form::Composite(was), Form::Composite(is)) => self.new_attributes(was, is),
            _ => return Err(SqlError::internal(format!("type {} has changed its kind", is.name))),
        };
        commands.extend(actions.iter().map(|action| format!("ALTER TYPE {name} {action}")));
        Ok(commands)
    }

    /// Returns the ALTER TYPE actions that turn the attributes `was` into `is`.
    fn new_attributes(self, was: &[Attribute], is: &[Attribute]) -> Vec<String> {
        let name = |attribute: &Attribute| quote_ident(&attribute.name);
        if was.iter().map(declared).eq(is.iter().map(declared)) {
            let renamed = was.iter().zip(is).filter(|(old, new)| old.name != new.name);
            return renamed.map(|(old, new)| format!("RENAME ATTRIBUTE {} TO {}", name(old), name(new))).collect();
        }
        let (mut rest, mut actions) = (is.iter().peekable(), Vec::new());
        for old in was {
            match rest.next_if(|new| new.name == old.name) {
                Some(new) if declared(new) == declared(old) => {}
                Some(new) => actions.push(format!("ALTER ATTRIBUTE {} TYPE {}", name(new), self.attribute_type(new))),
                None => actions.push(format!("DROP ATTRIBUTE {}", name(old))),
            }
        }
        actions.extend(rest.map(|new| format!("ADD ATTRIBUTE {} {}", name(new), self.attribute_type(new))));
        actions
    }

    /// Returns the ALTER DOMAIN actions that turn `was` into `is`.
    fn new_rules(self, was: &Domain, is: &Domain) -> Vec<String> {
        let mut actions = Vec::new();
        match is.default.as_deref().filter(|default| !needs_coordinator(default)) {
            _ if was.default == is.default => {}
            Some(default) => actions.push(format!("SET DEFAULT ({})", self.text(default))),
            None => actions.push("DROP DEFAULT".to_owned()),
        }
        if was.not_null != is.not_null {
            actions.push(format!("{} NOT NULL", if is.not_null { "SET" } else { "DROP" }));
        }
        let gone = was.checks.iter().filter(|old| is.checks.iter().all(|new| new.oid != old.oid));
        actions.extend(gone.map(|old| format!("DROP CONSTRAINT {}", quote_ident(&old.name))));
        for DomainCheck { oid, name, expression, not_valid } in &is.checks {
            let quoted = quote_ident(name);
            match was.checks.iter().find(|old| old.oid == *oid) {
                None => {
                    let not_valid = if *not_valid { " NOT VALID" } else { "" };
                    actions.push(format!("ADD CONSTRAINT {quoted} CHECK ({}){not_valid}", self.text(expression)));
                }
                Some(old) if old.name != *name => {
                    actions.push(format!("RENAME CONSTRAINT {} TO {quoted}", quote_ident(&old.name)));
                }
                Some(old) if old.not_valid && !not_valid => actions.push(format!("VALIDATE CONSTRAINT {quoted}")),
                Some(_) => {}
            }
        }
        actions
    }
}

/// Returns the ALTER TYPE actions for added or renamed enum labels. One statement changes at most one label.
fn new_labels(was: &Labels, is: &Labels) -> Vec<String> {
    let labels: Vec<_> = is.iter().collect();
    let action = |at: usize| {
        let text = literal(&labels[at].text);
        match (was.by_rank(labels[at].rank), labels.get(at + 1)) {
            (Some(old), _) => {
                (old.text != labels[at].text).then(|| format!("RENAME VALUE {} TO {text}", literal(&old.text)))
            }
            (None, Some(next)) => Some(format!("ADD VALUE {text} BEFORE {}", literal(&next.text))),
            (None, None) => Some(format!("ADD VALUE {text}")),
        }
    };
    (0..labels.len()).filter_map(action).collect()
}

fn ids(types: &[Arc<UserType>]) -> BTreeSet<TypeId> {
    types.iter().map(|ty| ty.id).collect()
}

/// The start of the comment on a shard's extension. The ids of the clusters that have the extension follow.
const USED_BY: &str = "used by";

fn extension_comment(name: &str) -> String {
    format!("(SELECT obj_description(oid, 'pg_extension') FROM pg_extension WHERE extname = {})", literal(name))
}

/// Builds the command that creates an extension and adds a cluster to its users. The users of an extension that an
/// earlier release or an administrator has created are unknown, so it gets no list.
fn register_extension(name: &str, schema: &str, mark: &str) -> String {
    let create = literal(&format!("CREATE EXTENSION {} SCHEMA {schema}", quote_ident(name)));
    let (comment, name, mark) = (extension_comment(name), literal(name), literal(mark));
    let block = format!(
        "DECLARE users text := {comment}; \
         BEGIN IF NOT EXISTS (SELECT FROM pg_extension WHERE extname = {name}) \
         THEN EXECUTE {create}; users := '{USED_BY}'; END IF; \
         IF starts_with(users, '{USED_BY}') AND strpos(users, {mark}) = 0 \
         THEN EXECUTE format('COMMENT ON EXTENSION %I IS %L', {name}, users || ' ' || {mark}); END IF; END"
    );
    format!("DO {}", literal(&block))
}

/// Builds the command that removes a cluster from the users of an extension, and drops it with its last user. Without
/// a list of users, the tables of any other cluster keep it.
fn release_extension(name: &str, mark: &str) -> String {
    let (comment, quoted, name, mark) = (extension_comment(name), quote_ident(name), literal(name), literal(mark));
    let block = format!(
        "DECLARE users text := replace({comment}, ' ' || {mark}, ''); \
         BEGIN IF EXISTS (SELECT FROM pg_extension WHERE extname = {name}) THEN \
         IF users <> {comment} THEN EXECUTE format('COMMENT ON EXTENSION %I IS %L', {name}, users); END IF; \
         IF users = '{USED_BY}' OR NOT EXISTS (SELECT FROM pg_class WHERE relkind = 'r' AND oid >= 16384 \
         AND obj_description(oid, 'pg_class') <> {mark}) THEN \
         BEGIN DROP EXTENSION {quoted}; EXCEPTION WHEN dependent_objects_still_exist THEN NULL; END; \
         END IF; END IF; END"
    );
    format!("DO {}", literal(&block))
}
