//! User-defined routines: functions, procedures and aggregates, stored as source text with their signatures.
//!
//! Stored SQL, such as a view or a default, refers to a routine by its OID: see [`stored_name`].

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::lexer::token::TokenKind;
use cairn_sql_types::lexer::tokenize;
use cairn_sql_types::resolve::{is_polymorphic, substitute};
use cairn_sql_types::user::MARK;
use cairn_sql_types::{SqlError, TypeId};
use serde::{Deserialize, Serialize};

use crate::acl::Kind as AclKind;
use crate::comment::class;
use crate::edit::Edit;
use crate::error::CatalogError;
use crate::schema::{Index, Oid};
use crate::snapshot::Catalog;
use crate::spaces::Kind;
use crate::{sql_defined, stored};

/// One function, procedure or aggregate.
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
    /// Whether it is a function, a procedure or an aggregate.
    #[serde(default, skip_serializing_if = "RoutineKind::is_function")]
    pub kind: RoutineKind,
    /// The SET clauses: each parameter's name and value.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub config: Vec<(String, String)>,
    /// Present if the body was written as `RETURN` or `BEGIN ATOMIC`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standard_body: Option<StandardBody>,
    /// In the instance for a call, the arguments' collation if it has a locale. Parameters and variables take it.
    #[serde(skip)]
    pub input_collation: Option<u32>,
}

/// `pg_proc.prokind`
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RoutineKind {
    /// A function.
    #[default]
    Function,
    /// A procedure. Its result type is `record` if it has output parameters, and `void` otherwise.
    Procedure,
    /// An aggregate. It has no body.
    Aggregate(AggregateDefinition),
}

impl RoutineKind {
    /// Returns the kind as messages spell it.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Function => "function",
            Self::Procedure => "procedure",
            Self::Aggregate(_) => "aggregate",
        }
    }

    fn is_function(&self) -> bool {
        *self == Self::Function
    }
}

/// The row of a user-defined aggregate in `pg_aggregate`. Its functions may be built in or user-defined.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AggregateDefinition {
    /// The OID of SFUNC.
    pub transition: u32,
    /// STYPE, which may be polymorphic.
    pub state: u32,
    /// INITCOND
    pub initial: Option<String>,
    /// The OID of FINALFUNC.
    pub finalize: Option<u32>,
    /// FINALFUNC_EXTRA: the final function also receives a NULL for each argument.
    pub final_extra: bool,
    /// The OID of COMBINEFUNC. It is never called, because a group is aggregated in one pass.
    pub combine: Option<u32>,
}

/// The properties of a SQL-standard body. [`Routine::body`] holds its statements with their names resolved.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StandardBody {
    /// `BEGIN ATOMIC`. Otherwise the body is `RETURN expression`, stored as `SELECT expression`.
    pub atomic: bool,
    /// The OIDs of the relations that the body names.
    pub relations: Vec<u32>,
}

/// Returns the qualifier that identifies a routine in stored SQL, where it takes the place of the schema.
pub fn stored_qualifier(routine: Oid) -> String {
    format!("{MARK}f{}{MARK}", routine.0)
}

/// Returns a routine's name for stored SQL. It survives a rename and does not depend on the search path.
pub fn stored_name(routine: &Routine) -> String {
    format!("{}.{}", stored_qualifier(routine.oid()), quote_ident(&routine.name))
}

/// Reverses [`stored_qualifier`].
pub fn parse_stored_qualifier(qualifier: &str) -> Option<Oid> {
    qualifier.strip_prefix(MARK)?.strip_prefix('f')?.strip_suffix(MARK)?.parse().ok().map(Oid)
}

/// Returns the routines that stored SQL calls, including duplicates.
pub fn called_routines(text: &str) -> impl Iterator<Item = Oid> + '_ {
    text.split(MARK).skip(1).step_by(2).filter_map(|marker| marker.strip_prefix('f')?.parse().ok().map(Oid))
}

impl Index {
    /// Returns the routines that the index's expressions and predicate call.
    pub fn called_routines(&self) -> Vec<Oid> {
        self.texts().flat_map(called_routines).collect()
    }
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
    /// A WebAssembly module without imports, in base64 or in the text format.
    Wasm,
    /// A handler of a plugin, as `plugin.handler`.
    Plugin,
}

impl Language {
    /// Returns the language's SQL name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sql => "sql",
            Self::Plpgsql => "plpgsql",
            Self::Wasm => "wasm",
            Self::Plugin => "plugin",
        }
    }

    /// Returns the value of `pg_language.oid`.
    pub fn oid(self) -> Oid {
        match self {
            Self::Sql => Oid(14),
            Self::Plpgsql => Oid(13_563),
            Self::Wasm => Oid(16_190),
            Self::Plugin => Oid(16_191),
        }
    }

    /// Returns whether the plugin host runs the routines of this language.
    pub fn is_external(self) -> bool {
        matches!(self, Self::Wasm | Self::Plugin)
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
    /// VARIADIC. The mode is `i`, and the type is an array.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub variadic: bool,
}

impl Parameter {
    /// Returns whether a call supplies the parameter.
    pub fn is_input(&self) -> bool {
        matches!(self.mode, 'i' | 'b')
    }

    /// Returns the type of the individual arguments of a VARIADIC parameter.
    pub fn variadic_element(&self) -> Option<TypeId> {
        match TypeId(self.ty) {
            _ if !self.variadic => None,
            TypeId::ANYARRAY => Some(TypeId::ANYELEMENT),
            TypeId::ANYCOMPATIBLEARRAY => Some(TypeId::ANYCOMPATIBLE),
            array => array.element(),
        }
    }

    /// Returns whether the parameter is a column of the result.
    pub fn is_output(&self) -> bool {
        matches!(self.mode, 'o' | 'b' | 't')
    }
}

impl Routine {
    /// Returns whether this is a built-in function that is defined in SQL.
    #[doc(hidden)]
    pub fn is_built_in(&self) -> bool {
        sql_defined::routines_named(&self.name).iter().any(|own| own.oid == self.oid)
    }

    /// Returns whether the routine is in a session's temporary schema. Only a qualified name finds it there.
    pub fn is_temporary(&self) -> bool {
        Oid(self.schema).is_temporary_schema()
    }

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

    /// Returns whether this is a procedure.
    pub fn is_procedure(&self) -> bool {
        self.kind == RoutineKind::Procedure
    }

    /// Returns the definition of an aggregate.
    pub fn aggregate(&self) -> Option<&AggregateDefinition> {
        if let RoutineKind::Aggregate(definition) = &self.kind { Some(definition) } else { None }
    }

    /// Returns whether the parameter types depend on the call. That includes parameters of type `record`.
    pub fn is_polymorphic(&self) -> bool {
        self.inputs().any(|input| is_polymorphic(TypeId(input.ty)) || input.ty == TypeId::RECORD.0)
    }

    /// Returns the routine with its polymorphic types resolved for a call with these input types.
    pub fn with_input_types(&self, actual: &[TypeId]) -> Result<Self, SqlError> {
        let declared = self.signature();
        let resolve = |ty: &mut u32| substitute(actual, &declared, TypeId(*ty)).map(|(_, resolved)| *ty = resolved.0);
        let mut resolved = self.clone();
        resolve(&mut resolved.result)?;
        resolved.parameters.iter_mut().try_for_each(|parameter| resolve(&mut parameter.ty))?;
        if let RoutineKind::Aggregate(definition) = &mut resolved.kind {
            resolve(&mut definition.state)?;
        }
        for (input, actual) in resolved.parameters.iter_mut().filter(|parameter| parameter.is_input()).zip(actual) {
            if input.ty == TypeId::RECORD.0 && input.mode == 'i' && actual.is_record() {
                input.ty = actual.0;
            }
        }
        Ok(resolved)
    }

    /// Returns the routines that must exist as long as this one does. The calls in a quoted body do not count.
    pub fn required_routines(&self) -> Vec<Oid> {
        let support = self.aggregate().map(|own| [Some(own.transition), own.finalize, own.combine]);
        let defaults = self.parameters.iter().filter_map(|parameter| parameter.default.as_deref());
        let texts = defaults.chain(self.standard_body.as_ref().map(|_| self.body.as_str()));
        support.into_iter().flatten().flatten().map(Oid).chain(texts.flat_map(called_routines)).collect()
    }

    /// Returns the relations that a SQL-standard body and the parameter defaults name.
    pub fn required_relations(&self) -> Vec<Oid> {
        let defaults = self.parameters.iter().filter_map(|parameter| parameter.default.as_deref());
        let in_body = self.standard_body.iter().flat_map(|body| &body.relations).map(|oid| Oid(*oid));
        in_body.chain(defaults.flat_map(crate::functions::stored_text::relations_in)).collect()
    }

    /// Formats the parameter list of CREATE FUNCTION. `defaults` includes the default values.
    pub(crate) fn arguments(&self, defaults: bool, shown: impl Fn(TypeId) -> String) -> String {
        let one = |own: &Parameter| {
            let mode = match own.mode {
                _ if own.variadic => "VARIADIC ",
                'o' => "OUT ",
                'b' => "INOUT ",
                _ if self.is_procedure() => "IN ",
                _ => "",
            };
            let name = if own.name.is_empty() { String::new() } else { format!("{} ", quote_ident(&own.name)) };
            let default = own.default.as_ref().filter(|_| defaults).map(|text| format!(" DEFAULT {text}"));
            format!("{mode}{name}{}{}", shown(TypeId(own.ty)), default.unwrap_or_default())
        };
        self.parameters.iter().filter(|own| own.mode != 't').map(one).collect::<Vec<_>>().join(", ")
    }

    /// Formats a SQL-standard body as stored SQL.
    pub(crate) fn standard_body_text(&self) -> Option<String> {
        Some(match self.standard_body.as_ref()?.atomic {
            true if self.body.is_empty() => "BEGIN ATOMIC\nEND".to_owned(),
            true => format!("BEGIN ATOMIC\n {};\nEND", self.body),
            false => format!("RETURN {}", without_alias(self.body.strip_prefix("SELECT ").unwrap_or(&self.body))),
        })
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

    /// Formats the definition for `pg_get_functiondef`. `shown_text` formats stored SQL.
    pub(crate) fn definition(
        &self,
        schema: &str,
        shown: impl Fn(TypeId) -> String,
        shown_text: impl Fn(&str) -> String,
    ) -> String {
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
        let kind = self.kind.name();
        let mut quote = format!("${kind}$");
        // The closing quote could complete a tag at the end of the body.
        while self.body.contains(&quote[..quote.len() - 1]) {
            quote.insert(quote.len() - 1, 'x');
        }
        let body = self.standard_body_text().map(|text| shown_text(&text));
        let returns = if self.is_procedure() { String::new() } else { format!(" RETURNS {}\n", self.returns(&shown)) };
        let header = format!(
            "CREATE OR REPLACE {} {}.{}({})\n{returns} LANGUAGE {}\n{words}{}",
            kind.to_uppercase(),
            quote_ident(schema),
            quote_ident(&self.name),
            shown_text(&self.arguments(true, &shown)),
            self.language.name(),
            self.config.iter().map(|(name, value)| set_clause(name, value)).collect::<String>(),
        );
        let body = body.unwrap_or_else(|| format!("AS {quote}{}{quote}", self.body));
        format!("{}{body}\n", with_begin_quoted(header))
    }
}

/// Quotes the name `begin` in a routine's header, where `psql` would take it for the start of the body.
fn with_begin_quoted(mut header: String) -> String {
    for token in tokenize(&header).unwrap_or_default().iter().rev() {
        if matches!(&token.kind, TokenKind::Word(word) if &**word == "begin") {
            header.replace_range(token.start as usize..token.end as usize, "\"begin\"");
        }
    }
    header
}

/// Removes the alias that a stored select-list item may have, and that RETURN does not allow.
fn without_alias(item: &str) -> &str {
    match tokenize(item).unwrap_or_default().as_slice() {
        [.., last, keyword, name, _]
            if name.kind != TokenKind::Punct(')')
                && keyword.kind == TokenKind::Word("as".into())
                && last.kind != TokenKind::Punct('.') =>
        {
            &item[..last.end as usize]
        }
        _ => item,
    }
}

/// Formats a SET clause as one line. Each schema or library of a list is a separate literal.
fn set_clause(name: &str, value: &str) -> String {
    let is_list = name == "search_path" || name.ends_with("preload_libraries");
    let names = crate::name_list::names(value).filter(|names| is_list && !names.is_empty());
    let values = names.unwrap_or_else(|| vec![value.to_owned()]);
    let literals: Vec<String> = values.iter().map(|value| format!("'{}'", value.replace('\'', "''"))).collect();
    format!(" SET {} TO {}\n", quote_ident(name), literals.join(", "))
}

/// All routines of a database. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Routines(Arc<BTreeMap<Oid, Arc<Routine>>>);

impl Routines {
    pub(crate) fn load(&mut self, routine: Routine) {
        self.insert(Arc::new(routine));
    }

    pub(crate) fn insert(&mut self, routine: Arc<Routine>) {
        Arc::make_mut(&mut self.0).insert(routine.oid(), routine);
    }

    pub(crate) fn remove(&mut self, oid: Oid) {
        Arc::make_mut(&mut self.0).remove(&oid);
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

    /// Returns a copy of the catalog in which this routine is added or replaced.
    pub fn with_routine(&self, routine: Routine) -> Self {
        let mut catalog = self.clone();
        catalog.routines.load(routine);
        catalog
    }

    /// Returns a routine's name, qualified with its schema unless a call with its input types finds it on `path`.
    pub(crate) fn routine_name_on(&self, routine: &Routine, path: &[Oid]) -> String {
        let signature = routine.signature();
        let mut same_name = path.iter().flat_map(|schema| self.routines_named(*schema, &routine.name));
        let is_first =
            same_name.find(|found| found.signature() == signature).is_some_and(|found| found.oid == routine.oid);
        let built_in = cairn_sql_types::resolve::builtin_signatures(&routine.name, signature.len(), false);
        let is_visible = is_first && !routine.is_temporary() && built_in.iter().all(|(_, types)| *types != signature);
        match self.schema_by_oid(Oid(routine.schema)).filter(|_| !is_visible) {
            Some(schema) => format!("{}.{}", quote_ident(&schema.name), quote_ident(&routine.name)),
            None => quote_ident(&routine.name),
        }
    }

    /// Returns a routine's body as users see it.
    pub(crate) fn shown_body(&self, routine: &Routine, path: &[Oid]) -> String {
        routine.standard_body_text().map_or_else(|| routine.body.clone(), |text| self.shown_text(&text, path))
    }

    /// Replaces each [`stored_name`] with the routine's current name.
    pub fn with_routine_names(&self, text: &str, path: &[Oid]) -> String {
        let (open, close) = (format!("{MARK}f"), format!("{MARK}."));
        let (mut out, mut rest) = (String::with_capacity(text.len()), text);
        while let Some((before, marked)) = rest.split_once(&open) {
            out.push_str(before);
            let found = marked.split_once(&close).and_then(|(oid, after)| {
                Some((self.routine(Oid(oid.parse().ok()?))?, &after[identifier_length(after)..]))
            });
            out.push_str(&found.map_or_else(|| open.clone(), |(routine, _)| self.routine_name_on(routine, path)));
            rest = found.map_or(marked, |(_, after)| after);
        }
        out + rest
    }

    /// Returns the function with this OID.
    pub fn routine(&self, oid: Oid) -> Option<&Arc<Routine>> {
        self.routines.0.get(&oid).or_else(|| sql_defined::routine(oid))
    }

    /// Returns the functions of this name in a schema.
    pub fn routines_named<'a>(&'a self, schema: Oid, name: &'a str) -> impl Iterator<Item = &'a Arc<Routine>> {
        let built_in: &[Arc<Routine>] = sql_defined::routines_named(name);
        built_in.iter().chain(self.routines()).filter(move |own| own.schema == schema.0 && own.name == name)
    }
}

/// Returns the length of the plain or quoted identifier at the start of `text`.
fn identifier_length(text: &str) -> usize {
    let mut is_quoted = false;
    let is_end = |c: char| {
        is_quoted ^= c == '"';
        !is_quoted && c.is_ascii() && !c.is_ascii_alphanumeric() && !matches!(c, '"' | '_' | '$')
    };
    text.find(is_end).unwrap_or(text.len())
}

impl Edit<'_> {
    /// Adds or replaces a function.
    pub fn put_routine(&mut self, routine: Routine) -> Result<(), CatalogError> {
        if !routine.is_temporary() {
            self.put(Kind::Routine, routine.oid(), &stored::to_bytes(&routine)?)?;
        }
        if self.catalog.routine(routine.oid()).is_none() {
            self.record_owner(AclKind::Function, Oid(routine.schema), routine.oid())?;
        }
        self.catalog.routines.load(routine);
        Ok(())
    }

    /// Removes a function. The caller has checked that nothing uses it.
    pub fn remove_routine(&mut self, oid: Oid) -> Result<(), CatalogError> {
        if !self.catalog.routine(oid).is_some_and(|routine| routine.is_temporary()) {
            self.delete(Kind::Routine, oid)?;
            self.delete_object_metadata(class::FUNCTION, oid)?;
        }
        self.catalog.routines.remove(oid);
        Ok(())
    }
}
