//! Comments set with `COMMENT ON`.
//!
//! As in `pg_description`, a comment is identified by a system catalog, an object and a sub-object: (pg_class, a table,
//! 2) is the table's second column. All comments of an object form one catalog row, which is deleted with the object.
//! Comments on a table's columns, indexes and constraints are deleted when [`crate::Edit`] stores the table without
//! them.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use crate::edit::Edit;
use crate::error::CatalogError;
use crate::filenode::REWRITTEN;
use crate::schema::{Oid, Table, TableKey};
use crate::snapshot::Catalog;
use crate::spaces::comment_key;
use crate::stored::{self, StoredComments};
use crate::system::primary_constraint;
use crate::trigger::Trigger;
use cairn_sql_types::user::UserType;

/// The OIDs of PostgreSQL's system catalogs, which identify classes of objects.
pub mod class {
    use crate::schema::Oid;

    /// `pg_class`
    pub const RELATION: Oid = Oid(1259);
    /// `pg_type`
    pub const TYPE: Oid = Oid(1247);
    /// `pg_collation`
    pub const COLLATION: Oid = Oid(3456);
    /// `pg_proc`
    pub const FUNCTION: Oid = Oid(1255);
    /// `pg_constraint`
    pub const CONSTRAINT: Oid = Oid(2606);
    /// `pg_attrdef`
    pub const DEFAULT: Oid = Oid(2604);
    /// `pg_rewrite`
    pub const RULE: Oid = Oid(2618);
    /// `pg_namespace`
    pub const SCHEMA: Oid = Oid(2615);
    /// `pg_authid`
    pub const ROLE: Oid = Oid(1260);
    /// `pg_database`
    pub const DATABASE: Oid = Oid(1262);
    /// `pg_extension`
    pub const EXTENSION: Oid = Oid(3079);
    /// `pg_operator`
    pub const OPERATOR: Oid = Oid(2617);
    /// `pg_policy`
    pub const POLICY: Oid = Oid(3256);
    /// `pg_publication`
    pub const PUBLICATION: Oid = Oid(6104);
    /// `pg_largeobject`
    pub const LARGE_OBJECT: Oid = Oid(2613);
    /// `pg_statistic_ext`
    pub const STATISTICS: Oid = Oid(3381);
    /// `pg_tablespace`
    pub const TABLESPACE: Oid = Oid(1213);
    /// `pg_trigger`
    pub const TRIGGER: Oid = Oid(2620);
    /// `pg_cast`
    pub const CAST: Oid = Oid(2605);
    /// `pg_event_trigger`
    pub const EVENT_TRIGGER: Oid = Oid(3466);
}

/// Returns the comments on built-in functions, operators and types, by class and object.
pub(crate) fn built_in() -> &'static BTreeMap<(Oid, Oid), &'static str> {
    static COMMENTS: OnceLock<BTreeMap<(Oid, Oid), &'static str>> = OnceLock::new();
    COMMENTS.get_or_init(|| {
        let comment = |line: &'static str| {
            let mut fields = line.splitn(3, '\t');
            let mut number = || fields.next()?.parse().ok().map(Oid);
            let object = (number()?, number()?);
            Some((object, fields.next()?))
        };
        include_str!("system/fixed/pg_description.txt").lines().filter_map(comment).collect()
    })
}

/// The target of a comment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Subject {
    /// The system catalog that contains the object; see [`class`].
    pub class: Oid,
    /// The object.
    pub object: Oid,
    /// A column number, or 0 for the object itself.
    pub part: i32,
}

type Texts = Vec<(i32, Arc<str>)>;

/// All comments. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Comments {
    pub(crate) by_object: Arc<BTreeMap<(Oid, Oid), Texts>>,
}

impl Default for Comments {
    /// Returns the comments of a new database.
    fn default() -> Self {
        let whole = |text: &str| vec![(0, Arc::from(text))];
        let known = [
            ((class::SCHEMA, Oid::PUBLIC), whole("standard public schema")),
            ((class::SCHEMA, Oid::PG_CATALOG), whole("system catalog schema")),
        ];
        Self { by_object: Arc::new(known.into()) }
    }
}

/// Returns the entries of these objects, or of all, from a map whose keys are a class and an object.
pub(crate) fn entries_of<'a, V>(
    map: &'a BTreeMap<(Oid, Oid), V>,
    objects: Option<&'a [Oid]>,
) -> impl Iterator<Item = (&'a (Oid, Oid), &'a V)> {
    let class_from = move |least: u32| map.range((Oid(least), Oid(0))..).next().map(|((class, _), _)| *class);
    let classes = std::iter::successors(class_from(0), move |class| class_from(class.0.checked_add(1)?));
    let keys = classes.flat_map(move |class| objects.unwrap_or_default().iter().map(move |object| (class, *object)));
    objects.is_none().then_some(map).into_iter().flatten().chain(keys.filter_map(move |key| map.get_key_value(&key)))
}

impl Comments {
    pub(crate) fn get(&self, subject: Subject) -> Option<&Arc<str>> {
        let texts = self.by_object.get(&(subject.class, subject.object))?;
        texts.iter().find_map(|(part, text)| (*part == subject.part).then_some(text))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Subject, &Arc<str>)> {
        self.of_objects(None)
    }

    /// Returns the comments on these objects, or on all.
    pub(crate) fn of_objects<'a>(
        &'a self,
        objects: Option<&'a [Oid]>,
    ) -> impl Iterator<Item = (Subject, &'a Arc<str>)> {
        entries_of(&self.by_object, objects).filter(|((class, _), _)| *class != REWRITTEN).flat_map(
            |((class, object), texts)| {
                texts.iter().map(|(part, text)| (Subject { class: *class, object: *object, part: *part }, text))
            },
        )
    }

    pub(crate) fn load(&mut self, class: Oid, object: Oid, texts: Texts) {
        Arc::make_mut(&mut self.by_object).insert((class, object), texts);
    }

    fn of(&self, class: Oid, object: Oid) -> Texts {
        self.by_object.get(&(class, object)).cloned().unwrap_or_default()
    }
}

impl Subject {
    /// Returns whether it is a role that no longer exists. DROP ROLE leaves its comment in the database that has it.
    pub(crate) fn is_dropped_role(self, facts: &crate::functions::Facts) -> bool {
        self.class == class::ROLE && facts.role_name(self.object).is_none()
    }
}

impl Catalog {
    /// Returns the comment on an object or column.
    pub fn comment(&self, subject: Subject) -> Option<&str> {
        self.comments
            .get(subject)
            .map(|text| &**text)
            .or_else(|| built_in().get(&(subject.class, subject.object)).copied())
    }

    /// Returns all comments, ordered by object. Those on built-in functions, operators and types are not included.
    pub fn comments(&self) -> impl Iterator<Item = (Subject, &Arc<str>)> {
        self.comments.iter()
    }
}

impl Edit<'_> {
    /// Sets a comment, or removes it if `text` is `None` or empty.
    pub fn comment(&mut self, subject: Subject, text: Option<&str>) -> Result<(), CatalogError> {
        let Subject { class, object, part } = subject;
        let mut texts = self.catalog.comments.of(class, object);
        texts.retain(|(own, _)| *own != part);
        texts.extend(text.filter(|text| !text.is_empty()).map(|text| (part, Arc::from(text))));
        texts.sort_by_key(|(part, _)| *part);
        self.put_comments(class, object, texts)
    }

    /// Deletes the comments, the owner and the grants of a dropped object.
    pub(crate) fn delete_object_metadata(&mut self, class: Oid, object: Oid) -> Result<(), CatalogError> {
        crate::changes::Uncommitted::of(&mut self.catalog).edit.dropped.push(object);
        self.delete_acl(class, object)?;
        if class == class::RELATION {
            self.delete_comments(REWRITTEN, object)?;
        }
        self.delete_comments(class, object)
    }

    fn delete_comments(&mut self, class: Oid, object: Oid) -> Result<(), CatalogError> {
        if !self.catalog.comments.by_object.contains_key(&(class, object)) {
            return Ok(());
        }
        let key = comment_key(class, object);
        let objects = self.catalog.home.objects;
        self.write_row(objects, &key, None)?;
        Arc::make_mut(&mut self.catalog.comments.by_object).remove(&(class, object));
        Ok(())
    }

    /// Deletes the comments on a view's triggers, except those on the triggers in `kept`.
    pub(crate) fn delete_metadata_of_view_triggers(
        &mut self,
        view: Oid,
        kept: &[Arc<Trigger>],
    ) -> Result<(), CatalogError> {
        let before = self.catalog.view(view).map(|view| view.triggers.clone()).unwrap_or_default();
        let mut dropped = before.iter().filter(|old| kept.iter().all(|own| own.oid != old.oid));
        dropped.try_for_each(|old| self.delete_object_metadata(class::TRIGGER, old.oid()))
    }

    /// Deletes the comments on the columns, indexes and constraints that a table has lost. `after` is `None` if the
    /// table was dropped.
    pub(crate) fn delete_metadata_of_dropped_parts(
        &mut self,
        before: &Table,
        after: Option<&Table>,
    ) -> Result<(), CatalogError> {
        let left: Vec<(Oid, Oid)> = after.map(parts).unwrap_or_default();
        for (class, object) in parts(before).into_iter().filter(|part| !left.contains(part)) {
            self.delete_object_metadata(class, object)?;
        }
        let Some(after) = after else { return Ok(()) };
        self.delete_grants_of_dropped_columns(after)?;
        let is_left = |part: i32| {
            let column = usize::try_from(part - 1).ok().and_then(|at| after.columns.get(at));
            part == 0 || column.is_some_and(|column| !column.dropped)
        };
        let mut texts = self.catalog.comments.of(class::RELATION, after.oid);
        let all = texts.len();
        texts.retain(|(part, _)| is_left(*part));
        if texts.len() == all { Ok(()) } else { self.put_comments(class::RELATION, after.oid, texts) }
    }

    /// Renumbers the comments on a composite type's attributes after attributes were added or dropped. Attributes are
    /// matched by name.
    pub(crate) fn move_attribute_comments(
        &mut self,
        object: Oid,
        before: &UserType,
        after: &UserType,
    ) -> Result<(), CatalogError> {
        let (Some(old), Some(new)) = (before.attributes(), after.attributes()) else { return Ok(()) };
        let texts = self.catalog.comments.of(class::RELATION, object);
        // A rename does not change positions.
        if texts.is_empty() || old.len() == new.len() {
            return Ok(());
        }
        let place = |part: i32| {
            let name = &old.get(usize::try_from(part - 1).ok()?)?.name;
            new.iter().position(|attribute| attribute.name == *name).map(|at| at as i32 + 1)
        };
        let moved = texts.into_iter().filter_map(|(part, text)| Some((place(part)?, text))).collect();
        self.put_comments(class::RELATION, object, moved)
    }

    /// Stores all comments of an object. An empty list is stored too, because it overrides a built-in comment.
    fn put_comments(&mut self, class: Oid, object: Oid, texts: Texts) -> Result<(), CatalogError> {
        let key = comment_key(class, object);
        let row = stored::to_bytes(&StoredComments::of(class, object, &texts))?;
        let objects = self.catalog.home.objects;
        self.write_row(objects, &key, Some(&row))?;
        self.catalog.comments.load(class, object, texts);
        Ok(())
    }
}

/// Returns the class and OID of a table and of all objects that belong to it.
pub(crate) fn parts(table: &Table) -> Vec<(Oid, Oid)> {
    let mut parts = vec![(class::RELATION, table.oid)];
    if let TableKey::Primary { oid, .. } = &table.key {
        parts.extend([(class::RELATION, *oid), (class::CONSTRAINT, primary_constraint(*oid))]);
    }
    parts.extend(table.indexes.iter().map(|index| (class::RELATION, index.oid)));
    let constraints = table.indexes.iter().filter_map(|index| index.constraint);
    let constraints = constraints.chain(table.checks.iter().map(|check| check.oid));
    let constraints = constraints.chain(table.foreign_keys.iter().map(|key| key.oid));
    parts.extend(constraints.map(|oid| (class::CONSTRAINT, oid)));
    parts.extend(table.statistics.iter().map(|own| (class::STATISTICS, Oid(own.oid))));
    parts.extend(table.triggers.iter().map(|own| (class::TRIGGER, own.oid())));
    parts.extend(table.triggers.iter().filter_map(|own| Some((class::CONSTRAINT, Oid(own.constraint.as_ref()?.oid)))));
    parts
}
