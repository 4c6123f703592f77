//! User-defined functions in the definitions of remote tables.
//!
//! The coordinator evaluates the CHECK constraints that call one, so those functions may do anything. Indexes, generated
//! columns, partition keys and domains are evaluated where the rows are. Their functions run no statements, and a
//! replica set has a copy of each that one of its tables needs.

use std::collections::BTreeSet;
use std::sync::Arc;

use cairn_sql_types::lexer::token::TokenKind;
use cairn_sql_types::lexer::tokenize;
use cairn_sql_types::user::UserType;
use cairn_sql_types::{SqlError, Type, TypeId};

use super::RemoteSchema;
use crate::check_text::uses;
use crate::routine::{Routine, called_routines};
use crate::schema::{Check, Oid, Table};
use crate::snapshot::Catalog;

/// Returns whether SQL text over the rows of a table depends on the session's role.
pub fn depends_on_role(table: &Table, text: &str) -> bool {
    const KEYWORDS: [&str; 4] = ["current_user", "current_role", "user", "session_user"];
    const CALLS: [&str; 4] = ["getpgusername(", "pg_has_role(", "_privilege(", "current_setting('role'"];
    let lower_case = text.to_ascii_lowercase();
    KEYWORDS.iter().any(|word| lower_case.contains(word) && table.column(word).is_none() && uses(text, word))
        || CALLS.iter().any(|call| lower_case.contains(call))
}

impl Table {
    /// Returns whether replica sets lack a CHECK constraint, because it calls a routine or depends on the role.
    #[doc(hidden)]
    pub fn is_coordinator_check(&self, check: &Check) -> bool {
        called_routines(&check.expression).next().is_some() || depends_on_role(self, &check.expression)
    }

    /// Returns whether the table is remote and has CHECK constraints that only the coordinator evaluates.
    #[doc(hidden)]
    pub fn has_coordinator_checks(&self) -> bool {
        !self.clusters.is_empty() && self.checks.iter().any(|check| self.is_coordinator_check(check))
    }
}

impl Catalog {
    /// Fails with 0A000 if a remote replica set would have to evaluate a function that needs the coordinator.
    pub fn check_storable_remotely(&self, table: &Table) -> Result<(), SqlError> {
        let Dependencies { routines, types, .. } = Dependencies::of(self, [&Arc::new(table.clone())]);
        check_no_user_operator(self, table, &types, &routines)?;
        let Some(routine) =
            routines.iter().find(|routine| !can_copy(self, routine) || depends_on_role(table, &routine.body))
        else {
            return Ok(());
        };
        let what = format!("calling function {} in the definition of remote table \"{}\"", routine.name, table.name);
        Err(SqlError::unsupported(what)
            .detail(
                "Replica sets evaluate indexes, generated columns, partition keys and domains. Their functions cannot \
                 depend on the role or on a table's row type.",
            )
            .hint("Use a CHECK constraint of the table, or a trigger."))
    }
}

/// Fails with 0A000 if a replica set would have to evaluate a user-defined operator.
fn check_no_user_operator(
    catalog: &Catalog,
    table: &Table,
    types: &[Arc<UserType>],
    routines: &[Arc<Routine>],
) -> Result<(), SqlError> {
    let mut texts: Vec<&str> = table.indexes.iter().flat_map(|index| index.texts()).collect();
    texts.extend(table.checks.iter().filter(|own| !table.is_coordinator_check(own)).map(|own| &*own.expression));
    let columns = table.columns.iter().filter(|own| own.generated || !own.has_coordinator_default());
    texts.extend(columns.filter_map(|own| own.default.as_deref()));
    texts.extend(table.partition_key().into_iter().flat_map(|key| key.expressions()));
    texts.extend(types.iter().filter_map(|ty| ty.domain()).flat_map(|own| &own.checks).map(|own| &*own.expression));
    texts.extend(routines.iter().map(|own| own.body.as_str()));
    match catalog.objects.operators().find(|(own, _)| texts.iter().any(|text| own.is_used_in(text))) {
        Some((own, _)) => Err(SqlError::unsupported(format!(
            "operator {} in the definition of remote table \"{}\"",
            own.name, table.name
        ))
        .hint("Call the function of the operator instead.")),
        None => Ok(()),
    }
}

/// Returns whether a replica set can create a routine without the coordinator's other objects.
fn can_copy(catalog: &Catalog, routine: &Routine) -> bool {
    let mut types = routine.parameters.iter().map(|own| own.ty).chain([routine.result]);
    let is_special = routine.language.is_external() || routine.aggregate().is_some() || routine.is_temporary();
    !is_special && routine.required_relations().is_empty() && !types.any(|ty| catalog.needs_relation(TypeId(ty)))
}

fn words_of(routine: &Routine) -> BTreeSet<String> {
    let tokens = tokenize(&routine.body).unwrap_or_default();
    let words = tokens.iter().filter_map(|token| match &token.kind {
        TokenKind::Word(word) | TokenKind::Quoted(word) => Some(word.to_string()),
        _ => None,
    });
    words.collect()
}

/// The types and routines that a replica set needs for some tables, each in dependency order.
#[derive(Default)]
pub(super) struct Dependencies {
    pub(super) types: Vec<Arc<UserType>>,
    pub(super) routines: Vec<Arc<Routine>>,
    visited: BTreeSet<Oid>,
}

impl Dependencies {
    pub(super) fn of<'a>(catalog: &Catalog, tables: impl IntoIterator<Item = &'a Arc<Table>>) -> Self {
        let mut found = Self::default();
        for table in tables {
            super::dependencies::add_types_of(catalog, table, &mut found.types);
            let generated = table.live_columns().filter(|(_, column)| column.generated);
            let keys = table.partition_key().into_iter().flat_map(|key| key.expressions());
            let texts = generated.filter_map(|(_, column)| column.default.as_deref()).chain(keys);
            let of_indexes = table.indexes.iter().flat_map(|index| index.called_routines());
            texts.flat_map(called_routines).chain(of_indexes).for_each(|oid| found.add_routine(catalog, oid));
        }
        found.with_domain_routines(catalog)
    }

    /// Returns these types and routines with all that they need.
    pub(super) fn of_objects(catalog: &Catalog, objects: &[Oid]) -> Self {
        let mut found = Self::default();
        for object in objects {
            match catalog.types.by_object.get(object) {
                Some(ty) => catalog.add_needed(ty.id, &mut found.types),
                None => found.add_routine(catalog, *object),
            }
        }
        found.with_domain_routines(catalog)
    }

    pub(super) fn objects(&self) -> BTreeSet<Oid> {
        let types = self.types.iter().filter_map(|ty| ty.id.object().map(Oid));
        types.chain(self.routines.iter().map(|own| own.oid())).collect()
    }

    /// Adds the routines of domains, which may add further types.
    fn with_domain_routines(mut self, catalog: &Catalog) -> Self {
        let mut next = 0;
        while let Some(ty) = self.types.get(next).cloned() {
            let checks = ty.domain().into_iter().flat_map(|domain| &domain.checks);
            checks.flat_map(|own| called_routines(&own.expression)).for_each(|oid| self.add_routine(catalog, oid));
            next += 1;
        }
        self
    }

    /// A quoted body is resolved only when it runs, so every routine and type that shares a word with it counts.
    fn add_routine(&mut self, catalog: &Catalog, oid: Oid) {
        let mut open = vec![(oid, false)];
        while let Some((oid, has_dependencies)) = open.pop() {
            let Some(routine) = catalog.routine(oid).filter(|own| !own.is_built_in()) else { continue };
            if has_dependencies {
                self.routines.push(routine.clone());
            } else if self.visited.insert(oid) {
                let words = words_of(routine);
                let named = catalog.routines().filter(|own| words.contains(&own.name) && can_copy(catalog, own));
                open.push((oid, true));
                open.extend(named.map(|own| own.oid()).chain(routine.required_routines()).map(|own| (own, false)));
                let declared = routine.parameters.iter().map(|own| own.ty).chain([routine.result]).map(TypeId);
                let named = catalog.user_types().filter(|ty| words.contains(&*ty.name)).map(|ty| ty.id);
                let types = declared.chain(named).filter(|ty| !catalog.needs_relation(*ty));
                types.for_each(|ty| catalog.add_needed(ty, &mut self.types));
                super::dependencies::add_types_named(catalog, &routine.body, None, &mut self.types);
            }
        }
    }
}

impl RemoteSchema<'_> {
    fn routines(self, of: impl Fn(&Table) -> bool) -> Vec<Arc<Routine>> {
        match self.catalog.routines().next() {
            Some(_) => Dependencies::of(self.catalog, self.tables().filter(|table| of(table))).routines,
            None => Vec::new(),
        }
    }

    /// Returns the routines that these tables need and that no other table on the replica set does.
    #[doc(hidden)]
    pub fn routines_lacking(self, tables: &[Arc<Table>]) -> Vec<Arc<Routine>> {
        let existing = self.routines(|other| tables.iter().all(|table| table.oid != other.oid));
        without(Dependencies::of(self.catalog, tables).routines, &existing)
    }

    /// Returns the routines that the replica set's existing tables need now and did not need before.
    #[doc(hidden)]
    pub fn routines_new_since(self, before: Self, remade: Option<Oid>) -> Vec<Arc<Routine>> {
        let stays = |table: &Table| {
            Some(table.oid) != remade && before.catalog.table(table.oid).is_some_and(|was| was.is_on(self.cluster))
        };
        without(self.routines(stays), &before.routines(|_| true))
    }

    /// Returns a routine's qualified name with its input types.
    #[doc(hidden)]
    pub fn signature(self, routine: &Routine) -> String {
        format!("{}({})", self.name_in(Oid(routine.schema), &routine.name), self.input_types(routine))
    }

    fn input_types(self, routine: &Routine) -> String {
        Vec::from_iter(routine.signature().into_iter().map(|ty| self.type_text(Type::plain(ty), None))).join(", ")
    }

    /// Builds the commands that create a routine, replacing any leftover one with the same signature.
    pub(super) fn make_routine(self, routine: &Routine) -> Vec<String> {
        let mut commands = vec![self.provide_schema(Oid(routine.schema)), self.drop_routine(routine)];
        commands.extend(self.define_routine(routine));
        commands
    }

    fn define_routine(self, routine: &Routine) -> [String; 2] {
        let schema = self.catalog.schema_by_oid(Oid(routine.schema)).map_or("", |schema| &schema.name);
        let definition = routine.definition(schema, |ty| self.type_text(Type::plain(ty), None), |text| self.text(text));
        ["SET LOCAL check_function_bodies = off".to_owned(), definition]
    }

    fn drop_routine(self, routine: &Routine) -> String {
        format!("DROP ROUTINE IF EXISTS {} CASCADE", self.signature(routine))
    }

    /// Builds the commands that create or alter these routines. Their types must be up to date.
    pub(super) fn routines_since(self, before: Self, needed: &[Arc<Routine>], shared: &BTreeSet<Oid>) -> Vec<String> {
        let (existing, mut commands) = (before.routines(|_| true), Vec::new());
        for is in needed {
            let Some(was) = existing.iter().find(|was| was.oid == is.oid) else {
                if !shared.contains(&is.oid()) {
                    commands.extend(self.make_routine(is));
                }
                continue;
            };
            let old = format!("{}({})", before.name_in(Oid(was.schema), &was.name), self.input_types(is));
            let schema = self.schema(Oid(is.schema));
            if before.schema(Oid(was.schema)) != schema {
                commands
                    .extend([self.provide_schema(Oid(is.schema)), format!("ALTER ROUTINE {old} SET SCHEMA {schema}")]);
            } else if was.name != is.name {
                commands.push(format!("ALTER ROUTINE {old} RENAME TO {}", super::quote_ident(&is.name)));
            } else if was != is {
                commands.extend(self.define_routine(is));
            }
        }
        commands
    }

    /// Builds the commands that drop the routines that no table on the replica set needs any more.
    pub(super) fn unneeded_routines(self, before: Self, shared: &BTreeSet<Oid>) -> Vec<String> {
        let gone = without(before.routines(|_| true), &self.routines(|_| true));
        gone.iter()
            .rev()
            .filter(|own| !shared.contains(&own.oid()))
            .map(|routine| before.drop_routine(routine))
            .collect()
    }
}

fn without(mut routines: Vec<Arc<Routine>>, others: &[Arc<Routine>]) -> Vec<Arc<Routine>> {
    routines.retain(|routine| others.iter().all(|other| other.oid != routine.oid));
    routines
}
