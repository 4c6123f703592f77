//! Types that users define: enums, domains and composite types.
//!
//! A type of the catalog is a plain [`TypeId`]. Its number alone says what nobody should need a catalog for: that it is an enum, a
//! domain or a composite type, which object it belongs to, and what its array type is. So row codecs, keys, comparisons and the
//! rules of overloads stay functions of numbers, and statements without such types pay nothing.
//!
//! ```text
//!   bit 31 30 29 28 27 ..................... 1  0
//!        0  1  kind   number of the object      array of it?
//! ```
//!
//! What has a name (the type itself, labels, attributes) is in the catalog; kernels ask [`Host::user_type`](crate::kernel::Host::user_type).
//!
//! - **Enum**: a value is its type and the *rank* of its label. Ranks never change and sort as the labels do, so keys and rows need
//!   no rewriting when a label comes between two others or gets another name.
//! - **Domain**: no value ever has the type of a domain. It is the target of a cast or the declaration of a column: the value has
//!   the base type, and whoever binds a statement adds the checks.
//! - **Composite**: a record whose fields have names. Every table's row type is one; its object is the table.
//!
//! **Names in texts.** Messages and stored definitions are written where no catalog is in sight. There a user's type is called by
//! its number between two [`MARK`]s, and [`with_names`] puts the name in when somebody looks. A stored default therefore survives
//! `ALTER TYPE ... RENAME`.

use std::borrow::Cow;
use std::sync::Arc;

use crate::datum::Datum;
use crate::error::{SqlError, SqlState};
use crate::kernel::EvalContext;
use crate::ty::{Type, TypeId};

/// What kind of type a user has defined.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UserKind {
    /// CREATE TYPE ... AS ENUM
    Enum = 0,
    /// CREATE DOMAIN
    Domain = 1,
    /// CREATE TYPE ... AS (...), or a relation's row type
    Composite = 2,
}

/// Marks the number of a user's type.
const USER: u32 = 1 << 30;
const KIND_SHIFT: u32 = 28;
const ARRAY: u32 = 1;
/// Objects with greater numbers can have no type.
pub const OBJECT_MAX: u32 = (1 << 27) - 1;

impl TypeId {
    /// The type of this kind that belongs to an object of the catalog; `None` beyond [`OBJECT_MAX`].
    pub const fn user(kind: UserKind, object: u32) -> Option<TypeId> {
        if object > OBJECT_MAX {
            return None;
        }
        Some(TypeId(USER | (kind as u32) << KIND_SHIFT | object << 1))
    }

    /// Is it, or its elements, a type that a user has defined?
    pub const fn is_user_defined(self) -> bool {
        self.0 >> 30 == 1
    }

    /// What kind of user's type it is; `None` for built-in types and for arrays.
    pub const fn user_kind(self) -> Option<UserKind> {
        if !self.is_user_defined() || self.0 & ARRAY != 0 {
            return None;
        }
        match self.0 >> KIND_SHIFT & 3 {
            0 => Some(UserKind::Enum),
            1 => Some(UserKind::Domain),
            2 => Some(UserKind::Composite),
            _ => None,
        }
    }

    /// The catalog's object that a user's type, or the type of its elements, belongs to.
    pub const fn object(self) -> Option<u32> {
        if self.is_user_defined() { Some((self.0 >> 1) & OBJECT_MAX) } else { None }
    }

    /// A composite type or `record`.
    pub const fn is_record(self) -> bool {
        self.0 == TypeId::RECORD.0 || matches!(self.user_kind(), Some(UserKind::Composite))
    }

    /// An enum.
    pub const fn is_enum(self) -> bool {
        matches!(self.user_kind(), Some(UserKind::Enum))
    }

    /// A domain, or an array of one: the type of no value.
    pub const fn is_domain(self) -> bool {
        self.is_user_defined() && self.0 >> KIND_SHIFT & 3 == UserKind::Domain as u32
    }

    pub(crate) const fn user_array(self) -> TypeId {
        TypeId(self.0 | ARRAY)
    }

    pub(crate) const fn is_user_array(self) -> bool {
        self.is_user_defined() && self.0 & ARRAY != 0
    }

    pub(crate) const fn user_element(self) -> TypeId {
        TypeId(self.0 & !ARRAY)
    }
}

/// A type as the catalog has it.
#[derive(Clone, Debug, PartialEq)]
pub struct UserType {
    /// Its number.
    pub id: TypeId,
    /// The OID of its schema.
    pub schema: u32,
    /// Its name.
    pub name: Arc<str>,
    /// What it is.
    pub form: Form,
}

/// What a user's type consists of.
#[derive(Clone, Debug, PartialEq)]
pub enum Form {
    /// An enum.
    Enum(Labels),
    /// A domain.
    Domain(Domain),
    /// A composite type.
    Composite(Vec<Attribute>),
}

/// A domain: another type with rules.
#[derive(Clone, Debug, PartialEq)]
pub struct Domain {
    /// The type of its values, never a domain itself.
    pub base: Type,
    /// The domain (or array of one) that it was made of, whose rules hold, too.
    pub parent: Option<TypeId>,
    /// NOT NULL
    pub not_null: bool,
    /// DEFAULT as SQL text.
    pub default: Option<Arc<str>>,
    /// CHECK constraints.
    pub checks: Vec<DomainCheck>,
    /// COLLATE: its number in `pg_collation`; 0: that of the base type. All text is ordered alike.
    pub collation: u32,
}

/// CHECK (expression over VALUE).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DomainCheck {
    /// Identity.
    pub oid: u32,
    /// Name.
    pub name: Arc<str>,
    /// The expression as SQL text.
    pub expression: Arc<str>,
    /// Values that were there before were not looked at: NOT VALID.
    pub not_valid: bool,
}

/// An attribute of a composite type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attribute {
    /// Name.
    pub name: Arc<str>,
    /// Type of its values, with modifier.
    pub ty: Type,
    /// The domain that it was declared with.
    pub domain: Option<TypeId>,
}

/// One label of an enum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Label {
    /// `pg_enum.oid`
    pub oid: u32,
    /// Its place in the order; what values store.
    pub rank: i64,
    /// Its text.
    pub text: Arc<str>,
    /// Added by the running transaction: 55P04 for who uses it.
    pub fresh: bool,
}

impl Label {
    /// 55P04 for a label that may still go, while rows with it would stay.
    pub(crate) fn check_committed(&self, ty: TypeId) -> Result<(), SqlError> {
        if !self.fresh {
            return Ok(());
        }
        let message = format!("unsafe use of new value \"{}\" of enum type {}", self.text, ty.sql_name());
        let hint = "New enum values must be committed before they can be used.";
        Err(SqlError::new(SqlState::of(b"55P04"), message).hint(hint))
    }
}

/// An enum's labels.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Labels {
    /// By rank.
    sorted: Vec<Label>,
    /// Positions in `sorted`, by text.
    by_text: Vec<u32>,
}

/// Greatest distance between the ranks of a new enum's labels.
const STEP: i64 = 1 << 56;
/// Distance of a label that is added at an end.
const END_STEP: i64 = 1 << 40;

impl Labels {
    /// Labels in any order.
    pub fn new(mut labels: Vec<Label>) -> Self {
        labels.sort_by_key(|label| label.rank);
        let mut by_text: Vec<u32> = (0..labels.len() as u32).collect();
        by_text.sort_by(|a, b| labels[*a as usize].text.cmp(&labels[*b as usize].text));
        Self { sorted: labels, by_text }
    }

    /// In the declared order.
    pub fn iter(&self) -> std::slice::Iter<'_, Label> {
        self.sorted.iter()
    }

    /// The label of this text.
    pub fn by_text(&self, text: &str) -> Option<&Label> {
        let found = self.by_text.binary_search_by(|at| (*self.sorted[*at as usize].text).cmp(text)).ok()?;
        Some(&self.sorted[self.by_text[found] as usize])
    }

    /// The label of this rank.
    pub fn by_rank(&self, rank: i64) -> Option<&Label> {
        self.sorted.binary_search_by_key(&rank, |label| label.rank).ok().map(|at| &self.sorted[at])
    }

    /// Ranks for the labels of a new enum.
    pub fn ranks(count: usize) -> impl Iterator<Item = i64> {
        let count = count as i64;
        let step = STEP.min(i64::MAX / 2 / (count + 1));
        (0..count).map(move |at| at * step)
    }

    /// The rank of a new label behind the one at position `after` (`None`: before all). `None`: no room is left there, which takes
    /// hundreds of labels at one place.
    pub fn rank_behind(&self, after: Option<usize>) -> Option<i64> {
        let low = after.map(|at| &self.sorted[at]);
        let high = self.sorted.get(after.map_or(0, |at| at + 1));
        match (low, high) {
            (None, None) => Some(0),
            (Some(low), None) => low.rank.checked_add(END_STEP),
            (None, Some(high)) => high.rank.checked_sub(END_STEP),
            (Some(low), Some(high)) => {
                // The next label will most likely stand beside this one, on the side of the older neighbour: leave the room there.
                let room = high.rank.saturating_sub(low.rank);
                let near = (room / 8).max(1);
                (room > 1).then(|| if low.oid > high.oid { low.rank + near } else { high.rank - near })
            }
        }
    }
}

impl UserType {
    /// The labels of an enum.
    pub fn labels(&self) -> Option<&Labels> {
        match &self.form {
            Form::Enum(labels) => Some(labels),
            _ => None,
        }
    }

    /// The attributes of a composite type.
    pub fn attributes(&self) -> Option<&[Attribute]> {
        match &self.form {
            Form::Composite(attributes) => Some(attributes),
            _ => None,
        }
    }

    /// The rules of a domain.
    pub fn domain(&self) -> Option<&Domain> {
        match &self.form {
            Form::Domain(domain) => Some(domain),
            _ => None,
        }
    }
}

/// The types of a row's fields.
pub fn types_of(attributes: &[Attribute]) -> Vec<TypeId> {
    attributes.iter().map(|attribute| attribute.ty.id).collect()
}

/// The type behind a number. XX000 when it has gone: statements are bound again when the catalog changes.
pub fn lookup(context: &EvalContext<'_>, ty: TypeId) -> Result<Arc<UserType>, SqlError> {
    context.host.user_type(ty).ok_or_else(|| SqlError::internal(format!("cache lookup failed for type {}", ty.0)))
}

/// `enum_in`
pub(crate) fn enum_input(context: &EvalContext<'_>, ty: TypeId, text: &str) -> Result<Datum, SqlError> {
    let found = lookup(context, ty)?;
    // A stored definition names a label by its rank, so that it survives a rename.
    let label = match text.strip_prefix(MARK).and_then(|rest| rest.strip_suffix(MARK)) {
        Some(marked) => {
            let rank = marked.rsplit_once(':').and_then(|(_, rank)| rank.parse().ok());
            rank.and_then(|rank| found.labels()?.by_rank(rank))
        }
        None => found.labels().and_then(|labels| labels.by_text(text)),
    };
    match label {
        Some(label) => label.check_committed(ty).map(|()| Datum::Enum(ty, label.rank)),
        None => {
            let message = format!("invalid input value for enum {}: \"{text}\"", ty.sql_name());
            Err(SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message))
        }
    }
}

/// `enum_out`; the rank where the label is unknown.
pub(crate) fn enum_output(context: &EvalContext<'_>, ty: TypeId, rank: i64, out: &mut Vec<u8>) {
    let found = context.host.user_type(ty);
    match found.as_ref().and_then(|found| found.labels()?.by_rank(rank)) {
        Some(label) => out.extend_from_slice(label.text.as_bytes()),
        None => out.extend_from_slice(format!("{MARK}{}:{rank}{MARK}", ty.0).as_bytes()),
    }
}

/// Stands around the number of a user's type (`number`) or of an enum's label (`number:rank`) in texts that are written without a
/// catalog in sight. No name and no literal contains it in practice: it is the control character SUBSTITUTE.
pub const MARK: char = '\u{1a}';

/// A type's name for such a text.
pub fn marked(ty: TypeId) -> String {
    format!("{MARK}{}{MARK}", ty.0)
}

/// The text with names instead of marks. What `name` does not know stays.
pub fn with_names<'t>(text: &'t str, name: &dyn Fn(TypeId, Option<i64>) -> Option<String>) -> Cow<'t, str> {
    if !text.contains(MARK) {
        return Cow::Borrowed(text);
    }
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(start) = rest.find(MARK) {
        out.push_str(&rest[..start]);
        let inside = &rest[start + 1..];
        let Some(end) = inside.find(MARK) else {
            rest = &rest[start..];
            break;
        };
        let (number, rank) = match inside[..end].split_once(':') {
            Some((number, rank)) => (number, rank.parse().ok()),
            None => (&inside[..end], None),
        };
        match number.parse().ok().and_then(|number| name(TypeId(number), rank)) {
            Some(found) => out.push_str(&found),
            None => out.push_str(&rest[start..start + end + 2]),
        }
        rest = &inside[end + 1..];
    }
    out.push_str(rest);
    Cow::Owned(out)
}

/// The types that a stored text uses, with repetitions.
pub fn named_types(text: &str) -> impl Iterator<Item = TypeId> + '_ {
    let marked = text.split(MARK).skip(1).step_by(2);
    marked.filter_map(|part| part.split(':').next()?.parse().ok().map(TypeId)).filter(|ty| ty.is_user_defined())
}

/// Does a stored text use this type or an array of it?
pub fn is_named(text: &str, ty: TypeId) -> bool {
    let Some(start) = text.find(MARK) else { return false };
    let number = ty.0.to_string();
    text[start..].split(MARK).any(|part| part.split(':').next() == Some(&number))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(texts: &[&str]) -> Labels {
        let ranks = Labels::ranks(texts.len());
        Labels::new(
            texts
                .iter()
                .zip(ranks)
                .zip(1..)
                .map(|((text, rank), oid)| Label { oid, rank, text: (*text).into(), fresh: false })
                .collect(),
        )
    }

    fn with(labels: &Labels, after: Option<usize>, text: &str) -> Labels {
        let rank = labels.rank_behind(after).expect("room");
        let oid = labels.sorted.len() as u32 + 1;
        Labels::new(labels.iter().cloned().chain([Label { oid, rank, text: text.into(), fresh: false }]).collect())
    }

    #[test]
    fn numbers_tell_kinds_and_arrays() {
        let ty = TypeId::user(UserKind::Composite, 16_385).unwrap();
        let array = ty.array().unwrap();
        assert_eq!((ty.user_kind(), array.user_kind()), (Some(UserKind::Composite), None));
        assert_eq!((array.element(), ty.element(), array.array()), (Some(ty), None, None));
        assert_eq!((ty.object(), array.object(), TypeId::INT4.object()), (Some(16_385), Some(16_385), None));
        assert!(ty.is_record() && !array.is_record() && !ty.is_domain());
        assert!(TypeId::user(UserKind::Enum, OBJECT_MAX + 1).is_none());
    }

    #[test]
    fn labels_find_room_wherever_they_are_added() {
        // Always before the last, always behind the newest, always behind the first, always before the newest; at either end.
        let places: [fn(usize) -> Option<usize>; 4] =
            [|count| Some(count - 2), |_| Some(0), |count| Some(count - 1), |_| None];
        for (case, place) in places.into_iter().enumerate() {
            let mut grown = labels(&["first", "last"]);
            for number in 0..200 {
                let after = place(grown.sorted.len());
                grown = with(&grown, after, &number.to_string());
                let at = after.map_or(0, |at| at + 1);
                assert_eq!(*grown.sorted[at].text, number.to_string(), "case {case}");
            }
        }
    }

    #[test]
    fn labels_are_found_by_text_and_rank() {
        let labels = labels(&["sad", "ok", "happy"]);
        let texts: Vec<&str> = labels.iter().map(|label| &*label.text).collect();
        assert_eq!(texts, ["sad", "ok", "happy"]);
        assert_eq!(&*labels.by_rank(labels.by_text("ok").unwrap().rank).unwrap().text, "ok");
        assert!(labels.by_text("no").is_none() && labels.by_rank(1).is_none());
    }

    #[test]
    fn marks_become_names() {
        let ty = TypeId::user(UserKind::Enum, 16_384).unwrap();
        let text = format!("'{MARK}{}:5{MARK}'::{}[] {MARK}9{MARK}", ty.0, marked(ty));
        let name = |found: TypeId, rank: Option<i64>| {
            (found == ty).then(|| rank.map_or("mood".to_owned(), |rank| format!("label {rank}")))
        };
        assert_eq!(with_names(&text, &name), format!("'label 5'::mood[] {MARK}9{MARK}"));
        assert!(is_named(&text, ty) && !is_named(&text, TypeId(7)) && !is_named("9", TypeId(9)));
    }
}
