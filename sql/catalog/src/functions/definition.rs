//! Object definitions as SQL text, for the `pg_get_...def` functions and psql's `\d`.

use cairn_sql_types::functions::{self, quote_ident};
use cairn_sql_types::user::MARK;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId, aggregates, type_name};

use super::index_definition::{column_list, exclusion_definition, index_definition, key, primary_definition, shown};
use super::names::{find_relation, relation_name, split_name};
use super::{Answer, Call};
use crate::check_text;
use crate::schema::{Check, Deferral, ForeignAction, ForeignKey, Index, Oid, Relation, Table, TableKey};
use crate::trigger::Event;

impl Call<'_> {
    /// Returns a type's name as definitions show it.
    pub(super) fn type_shown(&self, ty: TypeId) -> String {
        let own = || self.catalog.type_name(ty, &self.facts.search_path);
        if ty.is_user_defined() { own().unwrap_or_else(|| ty.sql_name()) } else { ty.sql_name() }
    }

    pub(super) fn definition(&self, name: &str) -> Answer {
        Some(Ok(match name {
            "format_type" => self.format_type(),
            "pg_get_expr" => match self.args.first() {
                Some(Datum::Text(text)) => Datum::text(self.shown_text(&shown(text, self.boolean(2)))),
                _ => Datum::Null,
            },
            "pg_get_indexdef" => text(self.index_definition().map(|text| self.shown_text(&text))),
            "pg_get_constraintdef" => text(self.constraint_definition().map(|text| self.shown_text(&text))),
            "pg_get_viewdef" => return Some(self.view_definition()),
            "pg_get_userbyid" => {
                let role = self.oid(0);
                let name = self.facts.role_name(role);
                Datum::text(name.unwrap_or_else(|| format!("unknown (OID={})", role.0)))
            }
            "pg_relation_is_updatable" => {
                // The bit mask for INSERT, UPDATE and DELETE.
                let writable = self.writable(self.oid(0));
                let events = [(Event::Update, 4), (Event::Insert, 8), (Event::Delete, 16)].into_iter();
                let allows = |event: Event| {
                    writable.as_ref().is_some_and(|own| {
                        event == Event::Delete || !own.is_empty() || self.catalog.table(self.oid(0)).is_some()
                    })
                };
                let allowed = events.filter(|(event, _)| allows(*event) || self.is_trigger_updatable(*event, 1));
                Datum::Int4(allowed.map(|(_, bit)| bit).sum())
            }
            "pg_column_is_updatable" => {
                let column = match self.args.get(1) {
                    Some(Datum::Int2(number)) => usize::try_from(i32::from(*number) - 1).ok(),
                    _ => None,
                };
                let writable = self.writable(self.oid(0)).unwrap_or_default();
                let by_triggers =
                    [Event::Update, Event::Delete].iter().all(|event| self.is_trigger_updatable(*event, 2));
                Datum::Bool(column.is_some_and(|column| by_triggers || writable.contains(&column)))
            }
            "pg_get_serial_sequence" => return Some(self.serial_sequence()),
            "pg_table_is_visible" => self.is_visible(self.oid(0)).map_or(Datum::Null, Datum::Bool),
            "pg_type_is_visible" => self.is_visible_type(TypeId(self.oid(0).0)),
            "pg_function_is_visible" => {
                let oid = self.oid(0).0;
                if let Some(own) = self.catalog.routine(Oid(oid)) {
                    let path = self.facts.search_path.iter();
                    let same = |found: &std::sync::Arc<crate::routine::Routine>| found.signature() == own.signature();
                    let mut found = path.flat_map(|schema| self.catalog.routines_named(*schema, &own.name));
                    return Some(Ok(Datum::Bool(
                        found.find(|found| same(found)).is_some_and(|found| found.oid == oid),
                    )));
                }
                visible(functions::by_oid(oid).is_some() || aggregates::by_oid(oid).is_some())
            }
            "pg_operator_is_visible"
            | "pg_opclass_is_visible"
            | "pg_opfamily_is_visible"
            | "pg_conversion_is_visible" => Datum::Bool(true),
            "pg_ts_config_is_visible"
            | "pg_ts_dict_is_visible"
            | "pg_ts_parser_is_visible"
            | "pg_ts_template_is_visible" => {
                let schema = crate::system::text_search::schema_of(self.catalog, name, self.oid(0));
                schema.map_or(Datum::Null, |schema| Datum::Bool(self.facts.search_path.contains(&schema)))
            }
            "pg_collation_is_visible" => visible(self.is_visible_collation(self.oid(0))),
            "pg_get_function_result" => match self.catalog.routine(self.oid(0)) {
                Some(own) if own.is_procedure() => Datum::Null,
                Some(own) => Datum::text(own.returns(|ty| self.type_shown(ty))),
                None => text(function_result(self.oid(0).0)),
            },
            "pg_get_function_arguments" | "pg_get_function_identity_arguments"
                if let Some(own) = self.catalog.routine(self.oid(0)) =>
            {
                let identity = name == "pg_get_function_identity_arguments";
                Datum::text(self.shown_text(&own.arguments(!identity, |ty| self.type_shown(ty))))
            }
            "pg_get_function_arguments" | "pg_get_function_identity_arguments" => {
                text(function_arguments(self.oid(0).0))
            }
            "pg_relation_is_publishable" => {
                Datum::Bool(self.catalog.table(self.oid(0)).is_some_and(|table| table.is_publishable(self.catalog)))
            }
            "pg_relation_filenode" => {
                let number =
                    self.catalog.relation_by_oid(self.oid(0)).and_then(|own| crate::filenode::of(self.catalog, own));
                number.map_or(Datum::Null, |number| Datum::Oid(number.0))
            }
            "to_regclass" => {
                let parts = split_name(self.text(0)).unwrap_or_default();
                find_relation(self.catalog, self.facts, &parts).map_or(Datum::Null, |oid| Datum::Oid(oid.0))
            }
            _ => return None,
        }))
    }

    fn format_type(&self) -> Datum {
        let ty = match self.args.first() {
            Some(Datum::Oid(oid)) => TypeId(*oid),
            _ => return Datum::Null,
        };
        let modifier = match self.args.get(1) {
            Some(Datum::Int4(modifier)) => Some(*modifier),
            _ => None,
        };
        let text = type_name::format_type(ty, modifier);
        match text.starts_with(MARK) && !self.catalog.has_named_type(ty) {
            true => Datum::text("???"),
            false => Datum::text(self.shown_text(&text)),
        }
    }

    /// Formats stored SQL for the session's search path.
    pub(super) fn shown_text(&self, text: &str) -> String {
        let text = self.catalog.shown_text(text, &self.facts.search_path);
        match self.facts.settings.get("standard_conforming_strings").is_some_and(|value| value == "off") {
            true => super::canonical::with_doubled_backslashes(&text),
            false => text,
        }
    }

    /// Returns whether a type is the first of its name on the search path.
    pub(super) fn is_visible_type(&self, ty: TypeId) -> Datum {
        if !ty.is_user_defined() && ty.extension().is_none() {
            return visible(ty.internal_name().is_some());
        }
        let Some(name) = self.catalog.internal_type_name(ty) else { return Datum::Null };
        let found = self.facts.search_path.iter().find_map(|schema| self.catalog.type_by_name(*schema, &name));
        Datum::Bool(found == Some(ty))
    }

    /// Implements `pg_get_indexdef` for a secondary index or a primary key.
    fn index_definition(&self) -> Option<String> {
        let column = match self.args.get(1) {
            Some(Datum::Int4(column)) => *column,
            _ => 0,
        };
        match self.catalog.relation_by_oid(self.oid(0))? {
            Relation::Index(table, index) if column > 0 => {
                let at = column as usize - 1;
                match index.columns.get(at) {
                    Some(column) => Some(key(table, &column.key, self.boolean(2))),
                    None => {
                        let included = index.include.get(at - index.columns.len())?;
                        Some(quote_ident(&table.columns[*included].name))
                    }
                }
            }
            Relation::Index(table, index) if self.boolean(2) => {
                let text = index_definition(self.catalog, &self.facts.search_path, table, index, true);
                // Omit the schema if the table is visible on the search path.
                let whole = relation_name(self.catalog, self.facts, table.oid)?;
                let schema = self.catalog.schema_by_oid(table.schema)?;
                let qualified = format!("{}.{}", quote_ident(&schema.name), quote_ident(&table.name));
                Some(text.replacen(&format!(" ON {qualified} "), &format!(" ON {whole} "), 1))
            }
            Relation::Index(table, index) => {
                Some(index_definition(self.catalog, &self.facts.search_path, table, index, false))
            }
            Relation::PrimaryKey(table) if column > 0 => {
                let column = table.primary_key().get(column as usize - 1)?;
                Some(quote_ident(&table.columns[*column].name))
            }
            Relation::PrimaryKey(table) => primary_definition(self.catalog, table),
            _ => None,
        }
    }

    fn constraint_definition(&self) -> Option<String> {
        let oid = self.oid(0);
        let table = crate::snapshot::table_of_constraint(self.catalog, oid);
        if let Some(definition) = table.and_then(|table| self.table_constraint_definition(table, oid)) {
            return Some(definition);
        }
        if let Some((table, key)) = crate::system::referenced_partitions::find(self.catalog, oid) {
            return self.foreign_definition(table, &key);
        }
        let mut of_domains = self.catalog.user_types().filter_map(|ty| ty.domain()).flat_map(|domain| &domain.checks);
        if let Some(check) = of_domains.find(|check| check.oid == oid.0) {
            let not_valid = if check.not_valid { " NOT VALID" } else { "" };
            return Some(check_text_definition(&check.expression, self.boolean(1)) + not_valid);
        }
        self.catalog.tables().find_map(|table| self.table_constraint_definition(table, oid))
    }

    fn table_constraint_definition(&self, table: &Table, oid: Oid) -> Option<String> {
        if let TableKey::Primary { oid: own, columns, .. } = &table.key
            && crate::system::primary_constraint(*own) == oid
        {
            return Some(format!("PRIMARY KEY ({})", column_list(table, columns)));
        }
        let mut of_triggers = table.triggers.iter().filter_map(|trigger| trigger.constraint.as_ref());
        if let Some(own) = of_triggers.find(|own| own.oid == oid.0) {
            return Some(format!("TRIGGER{}", deferral_words(own.deferral())));
        }
        let unique = table.indexes.iter().find(|index| index.constraint == Some(oid));
        if let Some(index) = unique {
            return Some(match index.is_exclusion() {
                true => {
                    exclusion_definition(self.catalog, &self.facts.search_path, table, index, self.boolean(1))
                        + deferral_words(index.deferral)
                }
                false => key_definition(table, index),
            });
        }
        let check =
            table.checks.iter().find(|check| check.oid == oid).map(|check| check_definition(check, self.boolean(1)));
        let foreign = || table.foreign_keys.iter().find(|key| key.oid == oid);
        check.or_else(|| foreign().and_then(|key| self.foreign_definition(table, key)))
    }

    fn foreign_definition(&self, table: &Table, key: &ForeignKey) -> Option<String> {
        let target = self.catalog.table(key.target)?;
        Some(foreign_definition(table, key, target, &relation_name(self.catalog, self.facts, target.oid)?))
    }

    /// Formats a stored query. Relations are schema-qualified only if they are not visible on the search path.
    pub(super) fn query_text(&self, query: &str) -> String {
        let text = self.shown_text(query);
        // Keep all qualifications, because a CTE may have the name of a relation.
        if check_text::uses(&text, "with") {
            return text;
        }
        check_text::without_schemas(&text, &|schema, name| {
            let named = self.catalog.schema(schema).and_then(|schema| self.catalog.relation(schema.oid, name));
            let found = self.catalog.resolve(&self.facts.search_path, name);
            // PostgreSQL finds an extension's view only in the extension's schema.
            let extension_schema = named.and_then(|named| self.catalog.extension_view_schema(named.identity().2));
            extension_schema.is_none_or(|schema| self.facts.search_path.contains(&schema))
                && named.is_some_and(|named| found.is_some_and(|found| found.identity().2 == named.identity().2))
        })
    }

    /// Returns the updatable columns of a relation, or `None` if it is not writable.
    fn writable(&self, relation: Oid) -> Option<Vec<usize>> {
        match self.catalog.relation_by_oid(relation)? {
            Relation::Table(table) if table.materialized().is_none() => {
                Some(table.live_columns().map(|(at, _)| at).collect())
            }
            Relation::View(view) => view.writable.clone(),
            _ => None,
        }
    }

    /// Returns whether the relation has an INSTEAD OF trigger, and the argument at `flag` asks to include triggers.
    fn is_trigger_updatable(&self, event: Event, flag: usize) -> bool {
        self.boolean(flag) && self.catalog.view(self.oid(0)).is_some_and(|view| view.has_instead_trigger(event))
    }

    fn view_definition(&self) -> Result<Datum, SqlError> {
        let oid = match self.args.first() {
            Some(Datum::Text(name)) => {
                let parts = split_name(name)?;
                find_relation(self.catalog, self.facts, &parts).ok_or_else(|| {
                    SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist"))
                })?
            }
            _ => self.oid(0),
        };
        Ok(match self.catalog.relation_by_oid(oid) {
            Some(Relation::View(view)) => Datum::text(format!(" {};", self.query_text(&view.query))),
            Some(Relation::Table(table)) => match table.materialized() {
                Some(query) => Datum::text(format!(" {};", self.query_text(&query.view.query))),
                None => Datum::Null,
            },
            Some(Relation::System(view)) if view.view => Datum::text(super::routine::system_view(view)),
            _ => Datum::Null,
        })
    }

    /// Returns whether `pg_attribute` has this column for a relation of any kind.
    fn has_column_named(&self, relation: Oid, name: &str) -> bool {
        let is_system = ["ctid", "xmin", "cmin", "xmax", "cmax", "tableoid"].contains(&name);
        match self.catalog.relation_by_oid(relation) {
            Some(Relation::Table(table)) => is_system || table.column(name).is_some(),
            Some(Relation::View(view)) => view.columns.iter().any(|(own, _)| **own == *name),
            Some(Relation::Sequence(_)) => is_system || ["last_value", "log_cnt", "is_called"].contains(&name),
            Some(Relation::Index(table, index)) => index.column_names(table).iter().any(|own| own == name),
            Some(Relation::PrimaryKey(table)) => table.primary_key().iter().any(|at| *table.columns[*at].name == *name),
            Some(Relation::System(system)) => {
                (is_system && !system.view) || system.columns.iter().any(|(own, _)| *own == name)
            }
            None => {
                let composite = self.catalog.user_types().filter(|ty| ty.id.object() == Some(relation.0));
                composite.filter_map(|ty| ty.attributes()).flatten().any(|own| *own.name == *name)
            }
        }
    }

    fn serial_sequence(&self) -> Result<Datum, SqlError> {
        let parts = split_name(self.text(0))?;
        let oid = find_relation(self.catalog, self.facts, &parts);
        let oid = oid.ok_or_else(|| {
            SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation \"{}\" does not exist", parts.join(".")))
        })?;
        if !self.has_column_named(oid, self.text(1)) {
            let relation = parts.last().map_or("", String::as_str);
            let message = format!("column \"{}\" of relation \"{relation}\" does not exist", self.text(1));
            return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message));
        }
        let column = self.catalog.table(oid).and_then(|table| table.column(self.text(1)));
        let Some((column, _)) = column else { return Ok(Datum::Null) };
        let mut sequences = self.catalog.owned_sequences(oid).iter().filter_map(|(_, own)| self.catalog.sequence(*own));
        let owned = sequences.find(|sequence| sequence.owned_by == Some((oid, column)));
        Ok(match owned {
            None => Datum::Null,
            Some(sequence) => {
                let schema = self.catalog.schema_by_oid(sequence.schema).map(|schema| schema.name.clone());
                let schema = quote_ident(&schema.unwrap_or_default());
                Datum::text(format!("{schema}.{}", quote_ident(&sequence.name)))
            }
        })
    }
}

fn text(answer: Option<String>) -> Datum {
    answer.map_or(Datum::Null, Datum::text)
}

/// Returns the result of a visibility function for an object in `pg_catalog`, which is always on the search path.
fn visible(exists: bool) -> Datum {
    if exists { Datum::Bool(true) } else { Datum::Null }
}

fn check_text_definition(expression: &str, pretty: bool) -> String {
    format!("CHECK ({})", shown(expression.trim(), pretty))
}

pub(crate) fn check_definition(check: &Check, pretty: bool) -> String {
    let no_inherit = if check.no_inherit { " NO INHERIT" } else { "" };
    let not_valid = if check.not_valid { " NOT VALID" } else { "" };
    check_text_definition(&check.expression, pretty) + no_inherit + not_valid
}

/// Formats a FOREIGN KEY constraint that refers to its target as `target_name`.
pub(crate) fn foreign_definition(table: &Table, key: &ForeignKey, target: &Table, target_name: &str) -> String {
    let mut text = format!(
        "FOREIGN KEY ({}) REFERENCES {}({})",
        column_list(table, &key.columns),
        target_name,
        column_list(target, &key.target_columns)
    );
    if key.match_full {
        text.push_str(" MATCH FULL");
    }
    for (event, action) in [("UPDATE", key.on_update), ("DELETE", key.on_delete)] {
        let action = match action {
            ForeignAction::NoAction => continue,
            ForeignAction::Restrict => "RESTRICT",
            ForeignAction::Cascade => "CASCADE",
            ForeignAction::SetNull => "SET NULL",
            ForeignAction::SetDefault => "SET DEFAULT",
        };
        text.push_str(&format!(" ON {event} {action}"));
    }
    if !key.set_on_delete.is_empty() {
        text.push_str(&format!(" ({})", column_list(table, &key.set_on_delete)));
    }
    text.push_str(deferral_words(key.deferral));
    if key.not_valid {
        text.push_str(" NOT VALID");
    }
    text
}

/// Formats the UNIQUE or PRIMARY KEY constraint that an index implements.
pub(crate) fn key_definition(table: &Table, index: &Index) -> String {
    let kind = if index.primary { "PRIMARY KEY" } else { "UNIQUE" };
    let nulls = if index.nulls_equal { " NULLS NOT DISTINCT" } else { "" };
    let columns = index.plain_columns().unwrap_or_default();
    let include = match index.include.as_slice() {
        [] => String::new(),
        columns => format!(" INCLUDE ({})", column_list(table, columns)),
    };
    format!("{kind}{nulls} ({}){include}{}", column_list(table, &columns), deferral_words(index.deferral))
}

pub(crate) fn deferral_words(deferral: Deferral) -> &'static str {
    match deferral {
        Deferral::Never => "",
        Deferral::Immediate => " DEFERRABLE",
        Deferral::Deferred => " DEFERRABLE INITIALLY DEFERRED",
    }
}

fn function_result(oid: u32) -> Option<String> {
    let result = functions::by_oid(oid).map(|function| function.result);
    let result = result.or_else(|| aggregates::by_oid(oid).map(|aggregate| aggregate.result))?;
    Some(type_name::format_type(result, None))
}

fn function_arguments(oid: u32) -> Option<String> {
    let args = functions::by_oid(oid).map(|function| function.args);
    let args = args.or_else(|| aggregates::by_oid(oid).map(|aggregate| aggregate.args))?;
    Some(args.iter().map(|ty| type_name::format_type(*ty, None)).collect::<Vec<_>>().join(", "))
}
