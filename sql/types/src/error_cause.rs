//! The data behind an error. Code that reacts to an error tests its SQLSTATE or its [`Cause`], never its wording.
//!
//! A participant sends the cause to its coordinator as JSON, so the names of variants and fields never change.

use serde::{Deserialize, Serialize};

/// The code of the ErrorResponse field that carries a cause. Only coordinators receive it.
pub const CAUSE_FIELD: u8 = b'x';

/// The code of the field that carries a [`ConflictingTable`]. Only coordinators receive it.
pub const CONFLICT_FIELD: u8 = b'y';

/// The startup parameter with which a coordinator asks for causes. It is a custom one, which every release accepts.
pub const CAUSE_PARAMETER: &str = "cairn_coordinator.error_causes";

/// What the SQLSTATE does not show.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Cause {
    /// Cairn lacks a feature that PostgreSQL may have.
    MissingFeature,
    /// The statement conflicts with another transaction, and may succeed with a newer snapshot.
    Conflict,
    /// DETAIL shows values of a row, and the user's privileges on them have not been checked.
    Violation(Violation),
    /// The same, after the check for the role that ran the innermost statement.
    CheckedViolation(Violation),
    /// `Failure::Move`, in a function that can only return an error.
    #[serde(skip)]
    Move,
    /// `Failure::RetryOnPrimary`, in such a function.
    #[serde(skip)]
    RetryOnPrimary,
}

impl Cause {
    /// Returns the value of [`CAUSE_FIELD`].
    pub fn encode(&self) -> Option<String> {
        serde_json::to_string(self).ok()
    }

    /// Parses the value of [`CAUSE_FIELD`].
    pub fn decode(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }

    /// Returns a participant's cause as its coordinator must treat it. A participant knows no privileges.
    #[must_use]
    pub fn for_coordinator(self) -> Self {
        match self {
            Self::CheckedViolation(violation) => Self::Violation(violation),
            other => other,
        }
    }
}

/// The table behind a serialization failure. The user's privileges on `key` have not been checked.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ConflictingTable {
    /// The name of its schema.
    pub schema: String,
    /// Its name.
    pub table: String,
    /// The index, if the conflict is on one of its entries.
    pub index: Option<String>,
    /// The primary key of the row. It is empty if that is unknown.
    pub key: Vec<ShownValue>,
    /// Whether a serializable read has become invalid. Otherwise a write, a lock or a constraint check has failed.
    pub is_read: bool,
}

impl ConflictingTable {
    /// Returns the value of [`CONFLICT_FIELD`].
    pub fn encode(&self) -> Option<String> {
        serde_json::to_string(self).ok()
    }

    /// Parses the value of [`CONFLICT_FIELD`].
    pub fn decode(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }
}

/// The values that violate a constraint.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Violation {
    /// What is wrong with them.
    pub kind: ViolationKind,
    /// The row or key. It is empty if the user may not see it.
    pub values: Vec<ShownValue>,
}

/// One value of a row or key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ShownValue {
    /// The name of its column, or `None` for an expression.
    pub column: Option<String>,
    /// The column or expression as DETAIL prints it.
    pub label: String,
    /// The value as DETAIL prints it.
    pub text: String,
}

/// The sentence of a [`Violation`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ViolationKind {
    /// A row fails a check.
    Row,
    /// The same, with only some of its columns.
    PartialRow,
    /// No partition accepts a key.
    PartitionKey,
    /// A unique key exists already.
    Duplicate,
    /// A new unique index finds a key twice.
    DuplicateInBuild,
    /// An exclusion constraint finds this other key.
    Exclusion(Vec<String>),
    /// The same, for a new constraint.
    ExclusionInBuild(Vec<String>),
    /// This referenced table lacks a key.
    NotPresent(String),
    /// This table still references a key.
    StillReferenced(String),
    /// A key under MATCH FULL is partly null.
    MixedNulls,
    /// A participant of an earlier release has sent only the text.
    Unknown,
}

impl Violation {
    /// Formats DETAIL.
    pub fn detail(&self) -> Option<String> {
        use ViolationKind as Kind;
        let labels = self.values.iter().map(|value| value.label.as_str()).collect::<Vec<_>>().join(", ");
        let texts = self.values.iter().map(|value| value.text.as_str()).collect::<Vec<_>>().join(", ");
        let is_hidden = self.values.is_empty();
        let key_of = |texts: &str| if is_hidden { String::new() } else { format!(" ({labels})=({texts})") };
        let key = key_of(&texts);
        Some(match &self.kind {
            Kind::Unknown => return None,
            Kind::PartialRow | Kind::PartitionKey | Kind::Duplicate if is_hidden => return None,
            Kind::DuplicateInBuild if is_hidden => "Duplicate keys exist.".to_owned(),
            Kind::ExclusionInBuild(_) if is_hidden => "Key conflicts exist.".to_owned(),
            Kind::MixedNulls => "MATCH FULL does not allow mixing of null and nonnull key values.".to_owned(),
            Kind::Row => format!("Failing row contains ({texts})."),
            Kind::PartialRow => format!("Failing row contains ({labels}) = ({texts})."),
            Kind::PartitionKey => format!("Partition key of the failing row contains ({labels}) = ({texts})."),
            Kind::Duplicate => format!("Key{key} already exists."),
            Kind::DuplicateInBuild => format!("Key{key} is duplicated."),
            Kind::Exclusion(other) => format!("Key{key} conflicts with existing key{}.", key_of(&other.join(", "))),
            Kind::ExclusionInBuild(other) => format!("Key{key} conflicts with key{}.", key_of(&other.join(", "))),
            Kind::NotPresent(table) => format!("Key{key} is not present in table \"{table}\"."),
            Kind::StillReferenced(table) => format!("Key{key} is still referenced from table \"{table}\"."),
        })
    }

    /// Removes the values of a key, or those of a row whose columns are not `shown`.
    pub fn redact(&mut self, shown: impl Fn(&str) -> bool) {
        match &mut self.kind {
            ViolationKind::Row => self.kind = ViolationKind::PartialRow,
            ViolationKind::Exclusion(other) | ViolationKind::ExclusionInBuild(other) => other.clear(),
            _ => {}
        }
        let is_row = self.kind == ViolationKind::PartialRow;
        self.values.retain(|value| is_row && value.column.as_deref().is_some_and(&shown));
    }
}
