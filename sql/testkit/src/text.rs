//! Helpers that run statements given as SQL text.

use cairn_sql_binder::{BindSettings, Binder, Bound};
use cairn_sql_parser::{Parameter, parse};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{SqlError, Type, TypeId};

use crate::world::{Answer, NoHost, World};

impl World {
    /// Binds one statement with these parameter types.
    pub fn bind(&self, text: &str, params: &[TypeId]) -> Result<Bound, SqlError> {
        let settings = BindSettings::default();
        let context = EvalContext { settings: &self.settings, host: &NoHost };
        let statements = parse(text)?;
        let params = params.iter().map(|ty| Parameter::Declared(Type::plain(*ty))).collect();
        Binder::new(&self.catalog, &settings, &context, params).bind(&statements[0])
    }

    /// Binds and runs one statement in its own transaction.
    pub fn sql(&mut self, text: &str) -> Result<Answer, SqlError> {
        let bound = self.bind(text, &[])?;
        self.run(&bound.statement)
    }

    /// Runs a statement and returns its rows. Panics on an error.
    pub fn rows(&mut self, text: &str) -> Vec<String> {
        self.sql(text).unwrap_or_else(|error| panic!("{text}: {error}")).rows
    }

    /// Runs a statement that must fail, and returns `SQLSTATE: message` and the detail.
    pub fn error(&mut self, text: &str) -> (String, String) {
        let error = self.sql(text).expect_err(text);
        (error.to_string(), error.fields().detail.clone().unwrap_or_default())
    }

    /// Returns the EXPLAIN output, or the reason why the statement is not short.
    pub fn explain(&self, text: &str) -> Vec<String> {
        let bound = self.bind(text, &[]).unwrap_or_else(|error| panic!("{text}: {error}"));
        let plan = cairn_sql_short::plan(&bound.statement, &self.catalog, self.options);
        plan.map_or_else(|reason| vec![format!("not short: {}", reason.0)], |plan| plan.explain())
    }
}
