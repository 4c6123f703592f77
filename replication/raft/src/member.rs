//! Who belongs to a group.

use std::collections::BTreeMap;

use crate::codec::{Malformed, Reader, put_sized};

/// One instance, as all others know it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Member {
    /// Its number in the group. Never used again, not even after the instance has gone.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// Where other instances reach it.
    pub peer: String,
    /// Where PostgreSQL clients reach it.
    pub clients: String,
    /// Its tier.
    pub tier: String,
    /// Where it stands: key and value, in the order of the keys.
    pub failure_domain: Vec<(String, String)>,
    /// It may vote, and has no rows.
    pub arbiter: bool,
}

/// How an arbiter is written: a word among the places of its failure domain.
const ARBITER: &str = "arbiter";

/// What a member does for the group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// It counts for the quorum and may lead.
    Voter,
    /// It gets everything, and has no say (yet).
    Learner,
    /// It has left.
    Expelled,
}

/// All members, those that have left included.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Members {
    by_id: BTreeMap<u64, (Member, bool)>,
    copies: u32,
}

impl Members {
    /// Those that belong to the group.
    pub fn present(&self) -> impl Iterator<Item = &Member> {
        self.by_id.values().filter(|(_, expelled)| !expelled).map(|(member, _)| member)
    }

    /// The member with this number, whether it is still here or not.
    pub fn get(&self, id: u64) -> Option<&Member> {
        self.by_id.get(&id).map(|(member, _)| member)
    }

    /// Has this member been sent away?
    pub fn is_expelled(&self, id: u64) -> bool {
        self.by_id.get(&id).is_some_and(|(_, expelled)| *expelled)
    }

    /// Does this member have no rows?
    pub fn is_arbiter(&self, id: u64) -> bool {
        self.get(id).is_some_and(|member| member.arbiter)
    }

    /// A present member by name.
    pub fn named(&self, name: &str) -> Option<&Member> {
        self.present().find(|member| member.name == name)
    }

    /// A number that no member ever had.
    pub fn next_id(&self) -> u64 {
        self.by_id.last_key_value().map_or(1, |(last, _)| last + 1)
    }

    /// How many copies are to vote: so many can't all be lost at once.
    pub fn copies(&self) -> usize {
        self.copies as usize
    }

    /// So many copies are to vote.
    pub fn want(&mut self, copies: u32) {
        self.copies = copies;
    }

    /// A new member, or a new description of a present one. Who has left stays away.
    pub fn describe(&mut self, member: Member) {
        let known = self.by_id.entry(member.id).or_insert_with(|| (member.clone(), false));
        if !known.1 {
            known.0 = member;
        }
    }

    pub(crate) fn expel(&mut self, id: u64) {
        if let Some((_, expelled)) = self.by_id.get_mut(&id) {
            *expelled = true;
        }
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        let count = u32::try_from(self.by_id.len()).expect("fewer members than that");
        out.extend_from_slice(&count.to_le_bytes());
        for (member, expelled) in self.by_id.values() {
            out.push(u8::from(*expelled));
            member.put(out);
        }
        out.extend_from_slice(&self.copies.to_le_bytes());
    }

    pub(crate) fn take(from: &mut Reader) -> Result<Self, Malformed> {
        let mut members = Self::default();
        for _ in 0..from.u32()? {
            let expelled = from.u8()? != 0;
            let member = Member::take(from)?;
            members.by_id.insert(member.id, (member, expelled));
        }
        members.copies = from.u32()?;
        Ok(members)
    }
}

impl Member {
    /// Appends the description.
    pub fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.id.to_le_bytes());
        for text in [&self.name, &self.peer, &self.clients, &self.tier] {
            put_sized(out, text.as_bytes());
        }
        let places = self.failure_domain.iter().map(|(key, value)| format!("{key}={value}"));
        let domain: Vec<String> = self.arbiter.then(|| ARBITER.to_owned()).into_iter().chain(places).collect();
        put_sized(out, domain.join(",").as_bytes());
    }

    /// Reads a description.
    pub fn take(from: &mut Reader) -> Result<Self, Malformed> {
        let id = from.u64()?;
        let (name, peer, clients, tier) = (from.text()?, from.text()?, from.text()?, from.text()?);
        let domain = from.text()?;
        let pair = |pair: &str| pair.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned()));
        let failure_domain = domain.split(',').filter_map(pair).collect();
        let arbiter = domain.split(',').any(|word| word == ARBITER);
        Ok(Self { id, name, peer, clients, tier, failure_domain, arbiter })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64) -> Member {
        let failure_domain = vec![("dc".to_owned(), "a".to_owned()), ("rack".to_owned(), "2".to_owned())];
        Member {
            id,
            name: format!("i{id}"),
            peer: "a:1".into(),
            clients: "a:2".into(),
            tier: "hot".into(),
            failure_domain,
            arbiter: id == 2,
        }
    }

    #[test]
    fn who_has_left_stays_away_and_its_number_too() {
        let mut members = Members::default();
        members.describe(member(1));
        members.describe(member(2));
        members.want(3);
        members.expel(2);
        members.describe(Member { name: "again".into(), ..member(2) });
        assert!(members.is_expelled(2) && members.named("again").is_none());
        assert_eq!((members.present().count(), members.next_id()), (1, 3));
        let mut bytes = Vec::new();
        members.put(&mut bytes);
        assert_eq!(Members::take(&mut Reader::new(bytes.into(), "members")), Ok(members));
    }
}
