//! Objects that are no relations, as DROP, COMMENT ON and GRANT name them.

use super::{Name, ObjectName, TypeName};

/// An object by its kind (in PostgreSQL's words) and name.
#[derive(Clone, Debug)]
pub enum ObjectSpec {
    /// `ROLE r`, `EXTENSION e`, `COLLATION s.c`
    Named(&'static str, ObjectName),
    /// `FUNCTION f(int)`; without arguments: the only one of its name. `AGGREGATE a(*)` has none.
    Routine { kind: &'static str, name: ObjectName, args: Option<Vec<TypeName>> },
    /// `TRIGGER t ON table`
    On { kind: &'static str, name: Name, table: ObjectName },
    /// `CAST (a AS b)`
    Cast(TypeName, TypeName),
    /// `OPERATOR +(int, int)`; `None`: NONE.
    Operator(Box<str>, [Option<TypeName>; 2]),
    /// `OPERATOR CLASS c USING btree`
    OfMethod { kind: &'static str, name: ObjectName, method: Name },
    /// `TRANSFORM FOR type LANGUAGE l`
    Transform(TypeName, Name),
    /// `USER MAPPING FOR u SERVER s`
    Mapping(Name),
}

/// What `COMMENT ON` is about.
#[derive(Clone, Debug)]
pub enum CommentOn {
    /// `TABLE t`, `INDEX i`...: the kind in PostgreSQL's words.
    Relation(&'static str, ObjectName),
    /// `COLUMN t.c`
    Column(ObjectName),
    /// `CONSTRAINT c ON t`
    Constraint(Name, ObjectName),
    /// `CONSTRAINT c ON DOMAIN d`
    DomainConstraint(Name, TypeName),
    Schema(Name),
    /// `TYPE t`, `DOMAIN d`
    Type(TypeName),
    LargeObject(i64),
    Thing(ObjectSpec),
}

/// GRANT, REVOKE, ALTER DEFAULT PRIVILEGES
#[derive(Clone, Debug)]
pub struct Grant {
    pub revoke: bool,
    /// WITH GRANT OPTION; GRANT OPTION FOR
    pub option: bool,
    /// With the columns that they are about, if any.
    pub privileges: Vec<(Name, Vec<Name>)>,
    pub on: GrantOn,
    pub roles: Vec<Name>,
    /// GRANTED BY
    pub by: Option<Name>,
    pub cascade: bool,
    pub tag: &'static str,
}

/// What GRANT and REVOKE are about.
#[derive(Clone, Debug)]
pub enum GrantOn {
    /// `TABLE t`
    Relations(Vec<ObjectName>),
    Sequences(Vec<ObjectName>),
    /// `ALL TABLES IN SCHEMA s`
    AllIn(Name, Vec<Name>),
    /// Objects of this kind that these roles will make in these schemas.
    Defaults {
        kind: &'static str,
        of: Vec<Name>,
        schemas: Vec<Name>,
    },
    Schemas(Vec<Name>),
    Types(Vec<TypeName>),
    Things(Vec<ObjectSpec>),
    LargeObjects(Vec<i64>),
}
