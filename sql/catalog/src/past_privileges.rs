//! The privileges of a past catalog. They are the current ones, which cover only the current definitions.
//!
//! An object is *superseded* if it has been dropped, or is a view or routine that has another definition or owner now
//! or uses a superseded object. Only its former owner may use it, unless it is a routine that runs as its caller.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::acl::{Acls, Kind};
use crate::comment::class;
use crate::routine::{Routine, called_routines};
use crate::schema::{Oid, Relation, Schema, View};
use crate::snapshot::Catalog;

/// What only a past catalog has.
#[derive(Debug)]
pub(crate) struct PastAccess {
    /// The entries of that time. The system relations show their policies, which fit the tables of that time.
    pub(crate) acls: Acls,
    /// The current schema of each relation and routine that has moved since.
    moved: BTreeMap<Oid, Arc<Schema>>,
}

impl Catalog {
    /// In a past catalog, returns the current schema of a relation or routine that has moved since.
    #[doc(hidden)]
    pub fn later_schema(&self, object: Oid) -> Option<&Arc<Schema>> {
        self.past_access.as_ref()?.moved.get(&object)
    }
}

/// Replaces the privileges of a past catalog.
pub(crate) fn use_current_privileges(past: &mut Catalog, current: &Catalog) {
    let (then, now) = (names_of(past), names_of(current));
    let superseded = Superseded::find(past, current, &then, &now);
    let mut private: Vec<(Kind, Oid)> = Vec::new();
    for oid in superseded.objects {
        match past.routine(oid) {
            Some(routine) if routine.definer || !has_same_owner(past, current, routine) => {
                private.push((Kind::Function, oid));
            }
            Some(_) => {}
            None => private.push((if past.sequence(oid).is_some() { Kind::Sequence } else { Kind::Relation }, oid)),
        }
    }
    let schemas = past.schemas().filter(|schema| current.schema_by_oid(schema.oid).is_none());
    private.extend(schemas.map(|schema| (Kind::Schema, schema.oid)));
    let mut acls = current.acls.clone();
    for (kind, object) in private {
        let mut acl = past.acl(kind.class(), object);
        let owner = acl.owner;
        acl.grants = Some(acl.all_grants(kind).into_iter().filter(|grant| grant.grantee == owner).collect());
        acl.columns.clear();
        acls.load(acl);
    }
    let moved = now.iter().filter(|(oid, (schema, _))| then.get(*oid).is_some_and(|own| own.0 != *schema));
    let moved = moved.filter_map(|(oid, (schema, _))| Some((*oid, current.schema_by_oid(*schema)?.clone()))).collect();
    past.past_access = Some(Arc::new(PastAccess { acls: std::mem::replace(&mut past.acls, acls), moved }));
}

fn has_same_owner(past: &Catalog, current: &Catalog, routine: &Routine) -> bool {
    let oid = routine.oid();
    current.routine(oid).is_some() && past.owner(class::FUNCTION, oid) == current.owner(class::FUNCTION, oid)
}

/// The schema and name of each relation and routine.
type Names = BTreeMap<Oid, (Oid, Arc<str>)>;

fn names_of(catalog: &Catalog) -> Names {
    let relations = catalog.relations().map(|own| own.identity()).map(|(schema, name, oid)| (oid, (schema, name)));
    let routines = catalog.routines().map(|own| (own.oid(), (Oid(own.schema), Arc::from(own.name.as_str()))));
    relations.chain(routines).collect()
}

struct Superseded {
    objects: BTreeSet<Oid>,
    /// The names that may mean something else now, in lower case.
    names: BTreeSet<String>,
}

impl Superseded {
    fn find(past: &Catalog, current: &Catalog, then: &Names, now: &Names) -> Self {
        let renamed = then.iter().chain(now).filter(|(oid, _)| then.get(*oid) != now.get(*oid));
        let mut found = Self {
            objects: then.keys().filter(|oid| !now.contains_key(*oid)).copied().collect(),
            names: renamed.map(|(_, (_, name))| name.to_lowercase()).collect(),
        };
        loop {
            let count = found.objects.len();
            for (oid, (_, name)) in then {
                if !found.objects.contains(oid) && found.includes(past, current, *oid) {
                    found.objects.insert(*oid);
                    found.names.insert(name.to_lowercase());
                }
            }
            if found.objects.len() == count {
                return found;
            }
        }
    }

    /// Judges an object that still exists.
    fn includes(&self, past: &Catalog, current: &Catalog, oid: Oid) -> bool {
        if let Some(routine) = past.routine(oid) {
            return current.routine(oid) != Some(routine)
                || !has_same_owner(past, current, routine)
                || routine.language.is_external() && !self.objects.is_empty()
                || self.may_be_used_by(&routine.body);
        }
        let (Some(Relation::View(then)), Some(Relation::View(now))) =
            (past.relation_by_oid(oid), current.relation_by_oid(oid))
        else {
            return false;
        };
        past.owner(class::RELATION, oid) != current.owner(class::RELATION, oid)
            || (&then.query, &then.options) != (&now.query, &now.options)
            || self.is_read_by(then, now)
    }

    fn is_read_by(&self, then: &View, now: &View) -> bool {
        let Some(source) = &then.source else { return self.may_be_used_by(&then.query) };
        source.reads.iter().any(|read| self.objects.contains(&read.oid) || now.reads(read.oid) == Some(false))
            || called_routines(&source.text).any(|routine| self.objects.contains(&routine))
    }

    /// A body resolves its names when it runs, so each of its words counts as a use, and EXECUTE as a use of anything.
    fn may_be_used_by(&self, body: &str) -> bool {
        let text = body.to_lowercase().replace("\"\"", "\"");
        let is_word = |letter: char| letter.is_alphanumeric() || letter == '_';
        let mentions = |name: &str| {
            let mut places = text.match_indices(name);
            places.any(|(at, _)| !text[..at].ends_with(is_word) && !text[at + name.len()..].starts_with(is_word))
        };
        called_routines(body).any(|routine| self.objects.contains(&routine))
            || self.names.iter().any(|name| mentions(name))
            || !self.objects.is_empty() && mentions("execute")
    }
}
