//! Statement preparation: looks a text up in the plan cache, or parses and binds it.

use std::borrow::Cow;
use std::hash::{Hash, Hasher};
use std::rc::Rc;
use std::sync::Arc;

use cairn_base::SpaceId;
use cairn_sql_binder::tree::{Expr, Statement};
use cairn_sql_binder::utility::Utility;
use cairn_sql_binder::{BindSettings, Binder, Lifted, Parameter, ParsedStatement, lift, parse, with_escapes};
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::role::Identity;
use cairn_sql_catalog::schema::{Table, View, ViewSource};
use cairn_sql_short::{NotShort, PlanOptions, ShortPlan};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use crate::overtaken::params_of;
use crate::plan_cache::{PlanKey, roles_stamp};
use crate::prepared::Prepared;
use crate::role::{Who, current_user};
use crate::session::Session;

/// A statement of a simple query, with the values of its parameterized literals.
pub(crate) struct Ready {
    pub(crate) prepared: Rc<Prepared>,
    pub(crate) params: Vec<Datum>,
}

impl Session {
    /// Rewrites string literals if `standard_conforming_strings` is off, so that the text no longer depends on that
    /// setting.
    pub(crate) fn meant<'t>(&self, text: &'t str) -> Result<Cow<'t, str>, SqlError> {
        match self.settings.decoded().plain_escapes {
            false => Ok(text.into()),
            true => with_escapes(text),
        }
    }

    /// Prepares the single statement of a Parse message or of PREPARE.
    pub(crate) fn prepare_one(&mut self, text: &str, types: &[TypeId]) -> Result<Rc<Prepared>, SqlError> {
        let key = self.key(text, types, "");
        if let Some(prepared) = self.cached(&key) {
            return Ok(prepared);
        }
        let mut statements = parse(text)?;
        if statements.len() > 1 {
            let message = "cannot insert multiple commands into a prepared statement";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
        let prepared = match statements.pop() {
            None => Rc::new(Prepared::new(text.into(), None, self.version_of(&self.catalog()))),
            Some(statement) => self.bind_statement(&statement, text, types)?,
        };
        self.keep(key, &prepared);
        Ok(prepared)
    }

    /// Prepares the same text against the current catalog.
    pub(crate) fn prepare_again(&mut self, prepared: &Prepared) -> Result<Rc<Prepared>, SqlError> {
        let text = prepared.text.clone();
        match prepared.lifted.clone() {
            Some(lifted) => self.prepare_lifted(&lifted),
            None => self.prepare_one(&text, &params_of(prepared)),
        }
    }

    /// Finds the plan of a simple query by its parameterized text, or else by its exact text.
    pub(crate) fn ready_from_cache(&mut self, text: &str) -> Option<Ready> {
        if self.is_failed() {
            return None;
        }
        match lift(text) {
            Some(lifted) => match self.ready_lifted(&lifted) {
                Some(ready) if ready.prepared.as_written => self.ready_as_written(text),
                ready => ready,
            },
            None => self.ready_as_written(text),
        }
    }

    fn ready_as_written(&self, text: &str) -> Option<Ready> {
        let prepared = self.cached(&self.key(text, &[], "simple"))?;
        Some(Ready { prepared, params: Vec::new() })
    }

    /// Returns whether the literals should stay in the text, because expression and partial indexes are matched by
    /// their constants.
    fn wants_literals(&self, prepared: &Prepared) -> bool {
        let catalog = self.catalog();
        let mut tables = prepared.tables().iter().filter_map(|used| catalog.table(used.table));
        tables.any(|table| table.indexes.iter().any(|index| index.has_constants()))
            && !self.short_plan(prepared, false).is_ok_and(|plan| plan.finds_by_key())
    }

    /// Prepares a parameterized text. Returns `None` on any error, so that the caller binds the original text and
    /// reports the error against that.
    fn ready_lifted(&mut self, lifted: &Lifted) -> Option<Ready> {
        let prepared = self.prepare_lifted(lifted).ok()?;
        let literals = lifted.literals.iter().zip(prepared.params());
        let params = self.with_eval(|context| literals.map(|(literal, ty)| literal.to_datum(context, *ty)).collect());
        Some(Ready { prepared: prepared.clone(), params: params.ok()? })
    }

    fn prepare_lifted(&mut self, lifted: &Lifted) -> Result<Rc<Prepared>, SqlError> {
        let key = self.key(&lifted.text, &[], &lifted.kinds());
        if let Some(prepared) = self.cached(&key) {
            return Ok(prepared);
        }
        let statements = parse(&lifted.text)?;
        let [statement] = statements.as_slice() else {
            return Err(SqlError::internal("parameterized text is not a single statement"));
        };
        let mut prepared = self.bind_with(statement, &lifted.text, lifted.parameters())?;
        prepared.lifted = Some(Rc::new(lifted.clone()));
        prepared.as_written = self.wants_literals(&prepared);
        let prepared = Rc::new(prepared);
        self.keep(key, &prepared);
        Ok(prepared)
    }

    /// Caches a simple query that consists of one statement.
    pub(crate) fn keep_simple(&self, text: &str, prepared: &Rc<Prepared>) {
        self.keep(self.key(text, &[], "simple"), prepared);
    }

    /// Binds one parsed statement.
    pub(crate) fn bind_statement(
        &mut self,
        statement: &ParsedStatement,
        text: &str,
        types: &[TypeId],
    ) -> Result<Rc<Prepared>, SqlError> {
        self.bind_with(statement, text, parameters(types)).map(Rc::new)
    }

    fn bind_with(
        &mut self,
        statement: &ParsedStatement,
        text: &str,
        params: Vec<Parameter>,
    ) -> Result<Prepared, SqlError> {
        let catalog = self.catalog();
        let settings = self.bind_settings();
        let bound = self.with_fold(|context| Binder::new(&catalog, &settings, context, params).bind(statement));
        let bound = bound.map_err(|error| self.unfit_for_now(error))?;
        Ok(Prepared::new(text.into(), Some(bound), self.version_of(&catalog)).bound_under(&self.settings))
    }

    /// Binds one statement of a simple query, which has no parameters.
    pub(crate) fn bind_simple(&mut self, statement: &ParsedStatement) -> Result<Rc<Prepared>, SqlError> {
        let catalog = self.catalog();
        let settings = self.bind_settings();
        let bound =
            self.with_fold(|context| Binder::new(&catalog, &settings, context, Vec::new()).closed().bind(statement));
        let bound = bound.map_err(|error| self.unfit_for_now(error))?;
        Ok(Rc::new(Prepared::new(statement.text().into(), Some(bound), self.version_of(&catalog))))
    }

    pub(crate) fn bind_settings(&self) -> BindSettings {
        let decoded = self.settings.decoded();
        let Who { login, mut identity, name, .. } = self.who();
        if self.far.as_owner {
            identity = Identity::default();
        }
        BindSettings {
            search_path: decoded.search_path.clone(),
            user: name,
            login,
            identity,
            shared: self.shared(),
            database: self.settings.database.clone(),
            default_engine: decoded.engine.clone(),
            engines: self.core.config.engines.iter().map(|engine| engine.name.to_string()).collect(),
            tier: self.core.config.tier.clone(),
            far_tiers: self.core.far_tiers(),
            temporary: self.temporary_schema(),
            owner: self.core.config.owner.clone(),
            heap_engine: self.core.settings.decoded().engine.clone(),
            check_bodies: self.settings.get("check_function_bodies").is_ok_and(|checks| checks == "on"),
            files: None,
        }
    }

    /// Returns the statement's plan for the short executor.
    pub(crate) fn short_plan(&self, prepared: &Prepared, forced: bool) -> Result<Rc<ShortPlan>, NotShort> {
        let plan = prepared
            .short(|bound| {
                let force = forced || bound.flags.on_core;
                cairn_sql_short::plan(
                    &bound.statement,
                    &self.catalog(),
                    PlanOptions { force, ..PlanOptions::default() },
                )
            })?
            .clone();
        let versions = |space: SpaceId| {
            let engine = self.core.engines.get(space.engine());
            engine.map_or(0, |engine| engine.stats(Some(space)).versions)
        };
        match forced || plan.is_small(versions) {
            true => Ok(plan),
            false => Err(NotShort("no index bounds what is read")),
        }
    }

    /// Returns the plan of a write. If `away` is set, the analytics executor finds its rows.
    pub(crate) fn write_plan(&self, prepared: &Prepared, away: bool) -> Result<Rc<ShortPlan>, SqlError> {
        let plan = match away {
            false => self.short_plan(prepared, false),
            true => {
                let (catalog, options) = (self.catalog(), PlanOptions { away, ..PlanOptions::default() });
                prepared.away(|bound| cairn_sql_short::plan(&bound.statement, &catalog, options)).cloned()
            }
        };
        plan.map_err(|reason| SqlError::unsupported(reason.0))
    }

    /// Combines the catalog version with [`Self::binding_stamp`].
    pub(crate) fn version_of(&self, catalog: &Catalog) -> u64 {
        catalog.version ^ self.binding_stamp()
    }

    /// Hashes the session state that binding depends on. The plan cache's documentation lists it.
    pub(crate) fn binding_stamp(&self) -> u64 {
        let roles = match self.own_shared() {
            Some(uncommitted) => roles_stamp(&uncommitted),
            None => self.core.plans.borrow_mut().roles_stamp(&self.core.shared.borrow()),
        };
        self.settings.decoded().stamps.binding() ^ self.stamp_of_privileges() ^ roles
    }

    fn key(&self, text: &str, types: &[TypeId], literals: &str) -> PlanKey {
        PlanKey { text: text.into(), types: types.to_vec(), literals: literals.into(), settings: self.fingerprint() }
    }

    /// Hashes the session state that is part of a plan cache key.
    fn fingerprint(&self) -> u64 {
        let decoded = self.settings.decoded();
        let mut hasher = rustc_hash::FxHasher::default();
        (self.database.oid, decoded.stamps.binding(), decoded.stamps.formats(), decoded.executor as u8)
            .hash(&mut hasher);
        if decoded.search_path.iter().any(|name| name == "$user") {
            current_user(&self.settings, &self.presence).hash(&mut hasher);
        }
        self.stamp_of_privileges().hash(&mut hasher);
        if let Some(own) = &self.own.committed {
            own.stamp.hash(&mut hasher);
        }
        hasher.finish()
    }

    fn cached(&self, key: &PlanKey) -> Option<Rc<Prepared>> {
        if self.has_private_catalog() {
            return None;
        }
        let version = self.shared_version();
        self.core.plans.borrow_mut().get(key, version)
    }

    fn keep(&self, key: PlanKey, prepared: &Rc<Prepared>) {
        // Constants that depend on this session's settings or on the current time must not be shared.
        let shareable = prepared.bound.as_ref().is_none_or(|bound| !bound.flags.session && !is_ddl(&bound.statement));
        if shareable && !self.has_private_catalog() {
            self.core.plans.borrow_mut().insert(key, prepared.clone());
        }
    }
}

/// Bound DDL belongs to one session: it can contain the session's temporary schema, its user and its database name.
fn is_ddl(statement: &Statement) -> bool {
    match statement {
        Statement::Ddl(_) => true,
        Statement::Utility(utility) => matches!(&**utility, Utility::Explain { statement, .. } if is_ddl(statement)),
        _ => false,
    }
}

/// Converts declared parameter types. OID 0 means that the type is inferred.
pub(crate) fn parameters(types: &[TypeId]) -> Vec<Parameter> {
    let parameter = |id: &TypeId| match id.0 {
        0 => Parameter::Infer,
        _ => Parameter::Declared(Type::plain(*id)),
    };
    types.iter().map(parameter).collect()
}

/// Binds a column's default expression, which must exist.
pub(crate) fn default_of(
    catalog: &Catalog,
    settings: &BindSettings,
    eval: &EvalContext<'_>,
    table: &Table,
    column: usize,
) -> Result<Expr, SqlError> {
    let default = Binder::new(catalog, settings, eval, Vec::new()).table_default(table, column)?;
    default.ok_or_else(|| SqlError::internal("column with a sequence has no default"))
}

/// Returns whether a view's query still binds.
pub(crate) fn binds(catalog: &Catalog, settings: &BindSettings, eval: &EvalContext<'_>, view: &View) -> bool {
    Binder::new(catalog, settings, eval, Vec::new()).check_view(view).is_ok()
}

/// Resolves the names in the text of a view that was stored without its resolved form.
pub(crate) fn view_source(
    catalog: &Catalog,
    settings: &BindSettings,
    eval: &EvalContext<'_>,
    text: &Arc<str>,
) -> Result<ViewSource, SqlError> {
    Binder::new(catalog, settings, eval, Vec::new()).view_source(text)
}
