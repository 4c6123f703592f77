//! `pg_describe_object`, `pg_identify_object` and `pg_identify_object_as_address`.

use std::sync::Arc;

use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{Array, Datum, SqlError, TypeId};

use super::{Answer, Call, reg_out};
use crate::comment::{Subject, class};
use crate::object_identity::{Identity, identify};
use crate::routine::Language;
use crate::schema::{Oid, Relation};
use crate::system::constraints::default_oid;
use crate::system::dependencies::view_of;
use crate::system::{internal_triggers, referenced_partitions};

/// `pg_language`
const LANGUAGE: Oid = Oid(2612);

fn array(element: TypeId, elements: Vec<Datum>) -> Datum {
    let dimensions = if elements.is_empty() { Vec::new() } else { vec![(elements.len() as i32, 1)] };
    Datum::Array(Arc::new(Array { element, dimensions, elements }))
}

fn relation(object: Oid, part: i32) -> Subject {
    Subject { class: class::RELATION, object, part }
}

fn global(kind: &'static str, name: &str) -> Identity {
    Identity {
        kind,
        name: Some(name.to_owned()),
        identity: quote_ident(name),
        names: vec![name.to_owned()],
        ..Identity::default()
    }
}

fn part_of(mut whole: Identity, kind: &'static str, name: &str) -> Identity {
    whole.names.push(name.to_owned());
    Identity { kind, name: None, identity: format!("{} on {}", quote_ident(name), whole.identity), ..whole }
}

impl Call<'_> {
    pub(super) fn object_address(&self, name: &str) -> Answer {
        if !matches!(name, "pg_describe_object" | "pg_identify_object" | "pg_identify_object_as_address") {
            return None;
        }
        let subject = Subject { class: self.oid(0), object: self.oid(1), part: self.oid(2).0.cast_signed() };
        if subject.class != Oid(0) && !matches!(self.catalog.relation_by_oid(subject.class), Some(Relation::System(_)))
        {
            return Some(Err(SqlError::unsupported(format!("object class {}", subject.class.0))));
        }
        if name == "pg_describe_object" {
            return Some(Ok(self.object_description(subject).map_or(Datum::Null, Datum::text)));
        }
        let list = |items: Vec<String>| array(TypeId::TEXT, items.into_iter().map(Datum::text).collect());
        let quoted = |name: Option<String>| name.map_or(Datum::Null, |name| Datum::text(quote_ident(&name)));
        let fields = match (self.object_identity(subject), name == "pg_identify_object") {
            (Some(own), true) => {
                vec![Datum::text(own.kind), quoted(own.schema), quoted(own.name), Datum::text(own.identity)]
            }
            (Some(own), false) => vec![Datum::text(own.kind), list(own.names), list(own.args)],
            (None, true) => vec![Datum::Null; 4],
            (None, false) => vec![Datum::Null; 3],
        };
        // The caller reads only the values of the fields.
        let types: Arc<[TypeId]> = vec![TypeId::TEXT; fields.len()].into();
        Some(Ok(array(TypeId::RECORD, vec![Datum::record(types, fields)])))
    }

    /// Returns the column that has this default.
    fn column_of_default(&self, default: Oid) -> Option<Subject> {
        self.catalog.tables().find_map(|table| {
            let at = default.0.wrapping_sub(default_oid(table.oid, 0).0);
            table.columns.get(at as usize)?.default.as_ref().map(|_| relation(table.oid, at as i32 + 1))
        })
    }

    /// Also identifies the shared objects, and those that only the system relations show.
    fn object_identity(&self, subject: Subject) -> Option<Identity> {
        let (catalog, oid) = (self.catalog, subject.object);
        let of_type = |ty: TypeId| identify(catalog, Subject { class: class::TYPE, object: Oid(ty.0), part: 0 });
        identify(catalog, subject).or_else(|| match subject.class {
            class::RELATION => {
                let ty = catalog.user_types().find(|ty| ty.attributes().is_some() && ty.id.object() == Some(oid.0))?;
                let own = of_type(ty.id)?;
                let names = own.schema.iter().chain(&own.name).cloned().collect();
                Some(Identity { kind: "composite type", names, ..own })
            }
            class::TRIGGER => {
                let (table, own) = internal_triggers::find(catalog, oid)?;
                let table = identify(catalog, relation(table.oid, 0))?;
                Some(Identity { schema: None, ..part_of(table, "trigger", &own.name()) })
            }
            class::CONSTRAINT if let Some((table, key)) = referenced_partitions::find(catalog, oid) => {
                Some(part_of(identify(catalog, relation(table.oid, 0))?, "table constraint", &key.name))
            }
            class::CONSTRAINT => catalog.user_types().find_map(|ty| {
                let check = ty.domain()?.checks.iter().find(|check| check.oid == oid.0)?;
                let mut own = part_of(of_type(ty.id)?, "domain constraint", &check.name);
                own.args.extend(own.names.pop());
                Some(own)
            }),
            class::DEFAULT => {
                let own = identify(catalog, self.column_of_default(oid)?)?;
                Some(Identity {
                    kind: "default value",
                    schema: None,
                    name: None,
                    identity: format!("for {}", own.identity),
                    ..own
                })
            }
            class::RULE => {
                let view = identify(catalog, relation(view_of(oid), 0))?;
                Some(Identity { schema: None, ..part_of(view, "rule", "_RETURN") })
            }
            class::ROLE => Some(global("role", &self.facts.role_name(oid)?)),
            class::DATABASE => (oid == catalog.home.database).then(|| global("database", &self.facts.database)),
            LANGUAGE => {
                let all = [Language::Sql, Language::Plpgsql, Language::Wasm, Language::Plugin];
                all.into_iter().find(|own| own.oid() == oid).map(|own| global("language", own.name()))
            }
            _ => None,
        })
    }

    fn object_description(&self, subject: Subject) -> Option<String> {
        let oid = subject.object;
        let by_alias =
            |kind: &str, ty: TypeId| Some(format!("{kind} {}", reg_out(self.catalog, self.facts, ty, oid.0)?));
        let of_relation = |oid: Oid| self.object_description(relation(oid, 0));
        let own = match subject.class {
            class::FUNCTION => return by_alias("function", TypeId::REGPROCEDURE),
            class::OPERATOR => return by_alias("operator", TypeId::REGOPERATOR),
            _ => self.object_identity(subject)?,
        };
        let (first, last) = (own.names.first()?, own.names.last()?);
        let schema = match first.as_str() {
            "pg_temp" => Some(Oid::temporary_schema(self.facts.process)),
            name => self.catalog.schema(name).map(|schema| schema.oid),
        };
        Some(match subject.class {
            class::RELATION if subject.part != 0 => format!("column {last} of {}", of_relation(oid)?),
            class::RELATION if own.kind != "composite type" => by_alias(own.kind, TypeId::REGCLASS)?,
            class::TYPE => by_alias("type", TypeId::REGTYPE)?,
            class::DEFAULT => format!("default value for {}", self.object_description(self.column_of_default(oid)?)?),
            class::CAST => format!("cast from {first} to {}", own.args.first()?).replace(" pg_catalog.", " "),
            class::CONSTRAINT if !own.args.is_empty() => format!("constraint {}", own.args[0]),
            class::CONSTRAINT | class::TRIGGER | class::POLICY | class::RULE => {
                let table = self.catalog.relation(schema?, own.names.get(1)?)?.identity().2;
                format!("{} {last} on {}", own.kind.trim_start_matches("table "), of_relation(table)?)
            }
            _ if own.schema.is_none() => format!("{} {last}", own.kind),
            _ if self.facts.search_path.contains(&schema?) => format!("{} {}", own.kind, quote_ident(last)),
            _ => format!("{} {}", own.kind, own.identity),
        })
    }
}
