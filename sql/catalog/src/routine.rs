//! User-defined functions, stored as source text with their signatures.
//!
//! The binder inlines calls of SQL functions. PL/pgSQL functions are interpreted at run time.

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_sql_types::{TypeId, functions::quote_ident};
use serde::{Deserialize, Serialize};

use crate::acl::Kind as AclKind;
use crate::comment::class;
use crate::edit::Edit;
use crate::error::CatalogError;
use crate::schema::Oid;
use crate::snapshot::Catalog;
use crate::spaces::Kind;
use crate::stored;

/// One function.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Routine {
    /// The OID.
    pub oid: u32,
    /// The OID of the schema.
    pub schema: u32,
    /// The name.
    pub name: String,
    /// The parameters, including output columns.
    pub parameters: Vec<Parameter>,
    /// The result type, or the row type of a set-returning function.
    pub result: u32,
    /// RETURNS SETOF or RETURNS TABLE
    #[serde(default)]
    pub set: bool,
    /// The source text.
    pub body: String,
    /// The language of the source text.
    #[serde(default, skip_serializing_if = "Language::is_sql")]
    pub language: Language,
    /// `pg_proc.provolatile`
    pub volatility: char,
    /// STRICT: the result is NULL if any argument is.
    #[serde(default)]
    pub strict: bool,
    /// SECURITY DEFINER
    #[serde(default)]
    pub definer: bool,
    /// LEAKPROOF
    #[serde(default)]
    pub leakproof: bool,
    /// `pg_proc.proparallel`
    pub parallel: char,
    /// COST, as it was written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cost: Option<String>,
    /// ROWS, as it was written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rows: Option<String>,
}

/// The language of a function.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Language {
    /// SQL.
    #[default]
    Sql,
    /// PL/pgSQL.
    Plpgsql,
}

impl Language {
    /// Returns the language's SQL name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sql => "sql",
            Self::Plpgsql => "plpgsql",
        }
    }

    /// Returns the value of `pg_language.oid`.
    pub fn oid(self) -> Oid {
        match self {
            Self::Sql => Oid(14),
            Self::Plpgsql => Oid(13_563),
        }
    }

    fn is_sql(&self) -> bool {
        *self == Self::Sql
    }
}

/// An input parameter or an output column.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Parameter {
    /// The name, which may be empty.
    pub name: String,
    /// The type.
    pub ty: u32,
    /// `pg_proc.proargmodes`: `i`, `o`, `b`, `t`
    pub mode: char,
    /// The DEFAULT expression as SQL text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default: Option<String>,
}

impl Parameter {
    /// Returns whether a call supplies the parameter.
    pub fn is_input(&self) -> bool {
        matches!(self.mode, 'i' | 'b')
    }

    /// Returns whether the parameter is a column of the result.
    pub fn is_output(&self) -> bool {
        matches!(self.mode, 'o' | 'b' | 't')
    }
}

impl Routine {
    /// Returns the OID.
    pub fn oid(&self) -> Oid {
        Oid(self.oid)
    }

    /// Returns the `specific_name`, which distinguishes overloads by their OID.
    pub fn specific(&self) -> String {
        format!("{}_{}", self.name, self.oid)
    }

    /// Returns the input parameters.
    pub fn inputs(&self) -> impl Iterator<Item = &Parameter> {
        self.parameters.iter().filter(|parameter| parameter.is_input())
    }

    /// Returns the input types, which identify an overload.
    pub fn signature(&self) -> Vec<TypeId> {
        self.inputs().map(|parameter| TypeId(parameter.ty)).collect()
    }

    /// Returns the output columns. The list is empty if the function has no named results.
    pub fn outputs(&self) -> Vec<&Parameter> {
        self.parameters.iter().filter(|parameter| parameter.is_output()).collect()
    }

    /// Formats the parameter list of CREATE FUNCTION. `defaults` includes the default values, and `identity` omits
    /// output parameters.
    pub(crate) fn arguments(&self, defaults: bool, identity: bool, shown: impl Fn(TypeId) -> String) -> String {
        let one = |own: &Parameter| {
            let mode = match own.mode {
                'o' => "OUT ",
                'b' => "INOUT ",
                _ => "",
            };
            let name = if own.name.is_empty() { String::new() } else { format!("{} ", quote_ident(&own.name)) };
            let default = own.default.as_ref().filter(|_| defaults).map(|text| format!(" DEFAULT {text}"));
            format!("{mode}{name}{}{}", shown(TypeId(own.ty)), default.unwrap_or_default())
        };
        let listed = self.parameters.iter().filter(|own| own.mode != 't' && (!identity || own.is_input()));
        listed.map(one).collect::<Vec<_>>().join(", ")
    }

    /// Formats the result type as in the RETURNS clause.
    pub(crate) fn returns(&self, shown: impl Fn(TypeId) -> String) -> String {
        let table: Vec<String> = { self.parameters.iter() }
            .filter(|own| own.mode == 't')
            .map(|own| format!("{} {}", quote_ident(&own.name), shown(TypeId(own.ty))))
            .collect();
        match (table.is_empty(), self.set) {
            (false, _) => format!("TABLE({})", table.join(", ")),
            (true, true) => format!("SETOF {}", shown(TypeId(self.result))),
            (true, false) => shown(TypeId(self.result)),
        }
    }

    /// Formats the definition for `pg_get_functiondef`.
    pub(crate) fn definition(&self, schema: &str, arguments: &str, shown: impl Fn(TypeId) -> String) -> String {
        let mut words = Vec::new();
        match self.volatility {
            'i' => words.push("IMMUTABLE".to_owned()),
            's' => words.push("STABLE".to_owned()),
            _ => {}
        }
        match self.parallel {
            's' => words.push("PARALLEL SAFE".to_owned()),
            'r' => words.push("PARALLEL RESTRICTED".to_owned()),
            _ => {}
        }
        words.extend(self.strict.then(|| "STRICT".to_owned()));
        words.extend(self.definer.then(|| "SECURITY DEFINER".to_owned()));
        words.extend(self.leakproof.then(|| "LEAKPROOF".to_owned()));
        let said = |text: &Option<String>, usual: f64| {
            text.clone().filter(|text| text.parse::<f64>().is_ok_and(|number| number != usual))
        };
        words.extend(said(&self.cost, 100.0).map(|cost| format!("COST {cost}")));
        words.extend(said(&self.rows, 1000.0).map(|rows| format!("ROWS {rows}")));
        let words = if words.is_empty() { String::new() } else { format!(" {}\n", words.join(" ")) };
        let mut quote = "$function$".to_owned();
        while self.body.contains(&quote) {
            quote.insert(quote.len() - 1, 'x');
        }
        format!(
            "CREATE OR REPLACE FUNCTION {}.{}({})\n RETURNS {}\n LANGUAGE {}\n{words}AS {quote}{}{quote}\n",
            quote_ident(schema),
            quote_ident(&self.name),
            arguments,
            self.returns(&shown),
            self.language.name(),
            self.body
        )
    }
}

/// All functions of a database. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Routines(Arc<BTreeMap<Oid, Arc<Routine>>>);

impl Routines {
    pub(crate) fn load(&mut self, routine: Routine) {
        Arc::make_mut(&mut self.0).insert(routine.oid(), Arc::new(routine));
    }
}

impl Catalog {
    /// Returns all user-defined functions.
    pub fn routines(&self) -> impl Iterator<Item = &Arc<Routine>> {
        self.routines.0.values()
    }

    /// Returns a copy of the catalog without these functions.
    pub fn without_routines(&self, routines: &[Oid]) -> Self {
        let mut catalog = self.clone();
        Arc::make_mut(&mut catalog.routines.0).retain(|oid, _| !routines.contains(oid));
        catalog
    }

    /// Returns the function with this OID.
    pub fn routine(&self, oid: Oid) -> Option<&Arc<Routine>> {
        self.routines.0.get(&oid)
    }

    /// Returns the functions of this name in a schema.
    pub fn routines_named<'a>(&'a self, schema: Oid, name: &'a str) -> impl Iterator<Item = &'a Arc<Routine>> {
        self.routines().filter(move |own| own.schema == schema.0 && own.name == name)
    }
}

impl Edit<'_> {
    /// Adds or replaces a function.
    pub fn put_routine(&mut self, routine: Routine) -> Result<(), CatalogError> {
        let row = stored::to_bytes(&routine)?;
        self.put(Kind::Routine, routine.oid(), &row)?;
        if self.catalog.routine(routine.oid()).is_none() {
            self.record_owner(AclKind::Function, Oid(routine.schema), routine.oid())?;
        }
        self.catalog.routines.load(routine);
        Ok(())
    }

    /// Removes a function. The caller has checked that nothing uses it.
    pub fn remove_routine(&mut self, oid: Oid) -> Result<(), CatalogError> {
        self.delete(Kind::Routine, oid)?;
        self.delete_object_metadata(class::FUNCTION, oid)?;
        Arc::make_mut(&mut self.catalog.routines.0).remove(&oid);
        Ok(())
    }
}
