//! Bound statements in a form that can move to another core.
//!
//! The text alone is not enough: after DDL it may no longer bind, and after SET its literals may mean other values.

use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_binder::Bound;
use cairn_sql_parser::Parameterized;
use cairn_sql_types::TypeId;

use crate::backend::Backend;
use crate::plan::prepare::{cache_plan, cached_plan, plan_cache_key};
use crate::plan::prepared::Prepared;
use crate::plan::revalidate::params_of;

/// A bound statement without its plans.
#[derive(Debug)]
pub struct PortableStatement {
    text: String,
    types: Vec<TypeId>,
    bound: Option<Bound>,
    catalog_version: u64,
    literal_formats: Option<u64>,
    parameterized: Option<Parameterized>,
}

impl Prepared {
    /// Returns the portable form of a client's prepared statement.
    pub fn portable(&self) -> Arc<PortableStatement> {
        let copy = || PortableStatement {
            text: self.text.to_string(),
            types: params_of(self),
            bound: self.bound.clone(),
            catalog_version: self.catalog_version,
            literal_formats: self.literal_formats,
            parameterized: self.parameterized.as_deref().cloned(),
        };
        self.portable.get_or_init(|| Arc::new(copy())).clone()
    }
}

impl PortableStatement {
    /// Returns the statement for a session of this core. Sessions share it through the plan cache while it is current.
    pub fn instantiate(self: &Arc<Self>, backend: &Backend) -> Rc<Prepared> {
        let is_current = self.catalog_version == backend.catalog_version();
        let kind = if self.parameterized.is_some() { "portable simple" } else { "portable" };
        let key = is_current.then(|| plan_cache_key(backend, &self.text, &self.types, kind));
        let params = self.bound.as_ref().map_or(&[][..], |bound| &bound.params);
        if let Some(cached) = key.as_ref().and_then(|key| cached_plan(backend, key)).filter(|it| it.params() == params)
        {
            return cached;
        }
        let mut prepared = Prepared::new(self.text.as_str().into(), self.bound.clone(), self.catalog_version);
        (prepared.literal_formats, prepared.portable) = (self.literal_formats, self.clone().into());
        prepared.parameterized = self.parameterized.clone().map(Rc::new);
        let prepared = Rc::new(prepared);
        if let Some(key) = key {
            cache_plan(backend, key, &prepared);
        }
        prepared
    }
}
