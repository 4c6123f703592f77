//! `IN` and its kin over members that are the same all through a statement: once a few rows have gone through them, they are hashed.

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;

use cairn_sql_types::members::Members;
use cairn_sql_types::{Datum, SqlError, TypeId};

use super::code::Code;
use super::frame::Frame;

/// Members are compared one by one for the first rows: most statements have no more.
const PLAIN_ROWS: u8 = 4;

/// A search that may be hashed.
pub(crate) struct Lookup {
    /// The [`Code::InList`], [`Code::Quantified`] or [`Code::SubTest`] that has the members, and tries each.
    pub(super) plain: Code,
    /// What is looked for.
    pub(super) operands: Box<[Code]>,
    /// What that is compared with, of an element or a row.
    pub(super) members: Box<[Code]>,
    pub(super) kinds: Vec<TypeId>,
    pub(super) negated: bool,
}

/// How far a statement's lookups have come, by their places in memory.
#[derive(Default)]
pub(crate) struct Hashed(RefCell<Vec<(usize, Rc<Progress>)>>);

#[derive(Default)]
struct Progress {
    /// So many rows have tried each member.
    rows: Cell<u8>,
    /// `None`: the array is NULL.
    members: OnceCell<Option<Members>>,
}

impl Hashed {
    fn of(&self, lookup: &Lookup) -> Rc<Progress> {
        let (mut all, address) = (self.0.borrow_mut(), std::ptr::from_ref(lookup).addr());
        let at = all.iter().position(|(own, _)| *own == address).unwrap_or_else(|| {
            all.push((address, Rc::default()));
            all.len() - 1
        });
        all[at].1.clone()
    }
}

impl Lookup {
    pub(super) fn eval(&self, frame: &Frame<'_>) -> Result<Datum, SqlError> {
        let Some(progress) = frame.subs.map(|subs| subs.hashed.of(self)) else { return self.plain.eval(frame) };
        if progress.rows.get() < PLAIN_ROWS {
            progress.rows.set(progress.rows.get() + 1);
            return self.plain.eval(frame);
        }
        let members = match progress.members.get() {
            Some(members) => members,
            None => self.hash(frame).map(|members| progress.members.get_or_init(|| members))?,
        };
        let operands = values(&self.operands, frame)?;
        let found = members.as_ref().and_then(|members| members.has(operands));
        Ok(found.map_or(Datum::Null, |found| Datum::Bool(found != self.negated)))
    }

    fn hash(&self, frame: &Frame<'_>) -> Result<Option<Members>, SqlError> {
        let mut members = Members::new(self.kinds.clone());
        match &self.plain {
            Code::InList { list, .. } => values(list, frame)?.into_iter().for_each(|value| members.insert([value])),
            Code::Quantified { array, .. } => {
                let Datum::Array(array) = array.eval(frame)? else { return Ok(None) };
                for element in &array.elements {
                    members.insert(values(&self.members, &Frame { element: Some(element), ..*frame })?);
                }
            }
            Code::SubTest { sub, .. } => {
                for row in frame.sub_rows(*sub)? {
                    members.insert(values(&self.members, &Frame { sub_row: row, ..*frame })?);
                }
            }
            _ => return Err(SqlError::internal("a lookup without members")),
        }
        Ok(Some(members))
    }
}

fn values(codes: &[Code], frame: &Frame<'_>) -> Result<Vec<Datum>, SqlError> {
    codes.iter().map(|code| code.eval(frame)).collect()
}
