//! Group membership.

use std::collections::BTreeMap;

use crate::codec::{Malformed, Reader, put_sized};

/// The replicated description of one instance.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Member {
    /// Its id in the group. Ids are never reused.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// Its address for other instances.
    pub peer: String,
    /// Its address for PostgreSQL clients.
    pub clients: String,
    /// Its tier.
    pub tier: String,
    /// Its failure domain, as keys and values sorted by key.
    pub failure_domain: Vec<(String, String)>,
    /// Whether it is an arbiter, which may vote but stores no rows.
    pub arbiter: bool,
}

/// The stored form of the arbiter flag: a word in the failure domain list.
const ARBITER: &str = "arbiter";

/// A member's role in the group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// It counts for the quorum and may lead.
    Voter,
    /// It receives all entries but does not vote.
    Learner,
    /// It was permanently removed.
    Expelled,
}

/// All members, including expelled ones.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Members {
    by_id: BTreeMap<u64, (Member, bool)>,
    copies: u32,
}

impl Members {
    /// Iterates over the members that have not been expelled.
    pub fn present(&self) -> impl Iterator<Item = &Member> {
        self.by_id.values().filter(|(_, expelled)| !expelled).map(|(member, _)| member)
    }

    /// Returns the member with this id, even if it was expelled.
    pub fn get(&self, id: u64) -> Option<&Member> {
        self.by_id.get(&id).map(|(member, _)| member)
    }

    /// Returns whether this member was expelled.
    pub fn is_expelled(&self, id: u64) -> bool {
        self.by_id.get(&id).is_some_and(|(_, expelled)| *expelled)
    }

    /// Returns whether this member is an arbiter.
    pub fn is_arbiter(&self, id: u64) -> bool {
        self.get(id).is_some_and(|member| member.arbiter)
    }

    /// Returns the member with this name, unless it was expelled.
    pub fn named(&self, name: &str) -> Option<&Member> {
        self.present().find(|member| member.name == name)
    }

    /// Returns an id that has never been used.
    pub fn next_id(&self) -> u64 {
        self.by_id.last_key_value().map_or(1, |(last, _)| last + 1)
    }

    /// Returns the replication factor: the target number of voting replicas.
    pub fn replication_factor(&self) -> usize {
        self.copies as usize
    }

    /// Sets the replication factor.
    pub fn set_replication_factor(&mut self, copies: u32) {
        self.copies = copies;
    }

    /// Adds a member or updates its description. Has no effect on an expelled member.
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
    /// Appends the encoded member.
    pub fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.id.to_le_bytes());
        for text in [&self.name, &self.peer, &self.clients, &self.tier] {
            put_sized(out, text.as_bytes());
        }
        let places = self.failure_domain.iter().map(|(key, value)| format!("{key}={value}"));
        let domain: Vec<String> = self.arbiter.then(|| ARBITER.to_owned()).into_iter().chain(places).collect();
        put_sized(out, domain.join(",").as_bytes());
    }

    /// Decodes a member.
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
        members.set_replication_factor(3);
        members.expel(2);
        members.describe(Member { name: "again".into(), ..member(2) });
        assert!(members.is_expelled(2) && members.named("again").is_none());
        assert_eq!((members.present().count(), members.next_id()), (1, 3));
        let mut bytes = Vec::new();
        members.put(&mut bytes);
        assert_eq!(Members::take(&mut Reader::new(bytes.into(), "members")), Ok(members));
    }
}
