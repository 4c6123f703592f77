//! The governor's choice of voters. It aims for as many voting replicas as the replication factor, in different failure
//! domains, plus an arbiter if that number is even. It proposes one membership change at a time.
//!
//! ```text
//!   voting replicas      1    2 + arbiter    3    4 + arbiter    5
//!   failures tolerated   0    1              1    2              2
//! ```

/// The liveness of a member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Presence {
    /// It responds.
    Here,
    /// It has not responded recently, but may return.
    Away,
    /// It has been unreachable for so long that a spare member should replace it as a voter.
    Lost,
}

/// The properties of a member that the governor considers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Candidate<'a> {
    /// Its id.
    pub id: u64,
    /// Whether it is a voter.
    pub votes: bool,
    /// Whether it is an arbiter, which stores no rows.
    pub arbiter: bool,
    /// Its liveness.
    pub presence: Presence,
    /// Whether its log is nearly up to date.
    pub near: bool,
    /// Its failure domain, as keys and values.
    pub domain: &'a [(String, String)],
}

/// The next membership change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// Make this member a voter.
    Promote(u64),
    /// Make this member a learner, which serves as a spare.
    Demote(u64),
}

impl Candidate<'_> {
    /// Counts the failure domain values that it shares with `others`.
    fn crowding<'a>(&self, others: impl IntoIterator<Item = &'a Candidate<'a>>) -> usize {
        others.into_iter().filter(|other| other.id != self.id).map(|other| self.shared(other)).sum()
    }

    /// Counts the failure domain keys that have the same value in both members.
    fn shared(&self, other: &Candidate<'_>) -> usize {
        self.domain.iter().filter(|place| other.domain.contains(place)).count()
    }
}

/// Returns the next step towards `wanted` voting replicas. A spare is promoted before a voter is demoted, so the number
/// of voters never dips. The leader is never demoted.
pub fn next_step(wanted: usize, leader: u64, members: &[Candidate<'_>]) -> Option<Step> {
    let (arbiters, copies): (Vec<_>, Vec<_>) = members.iter().copied().partition(|member| member.arbiter);
    let voting = copies.iter().filter(|copy| copy.votes).count();
    match next_of_replicas(wanted, leader, &copies) {
        None => next_of_arbiters(voting.is_multiple_of(2), &copies, &arbiters),
        Some(demotion @ Step::Demote(_)) if !voting.is_multiple_of(2) => {
            next_of_arbiters(true, &copies, &arbiters).or(Some(demotion))
        }
        step => step,
    }
}

/// Returns the next step towards one voting arbiter if it is `needed`, and none otherwise.
fn next_of_arbiters(needed: bool, copies: &[Candidate<'_>], arbiters: &[Candidate<'_>]) -> Option<Step> {
    let voters = || arbiters.iter().filter(|arbiter| arbiter.votes);
    if voters().count() > usize::from(needed) {
        let worst = voters().max_by_key(|voter| (voter.presence, voter.crowding(copies), voter.id));
        return worst.map(|voter| Step::Demote(voter.id));
    }
    if !needed || voters().any(|voter| voter.presence != Presence::Lost) {
        return None;
    }
    let spares = arbiters.iter().filter(|spare| !spare.votes && spare.near && spare.presence == Presence::Here);
    spares.min_by_key(|spare| (spare.crowding(copies), spare.id)).map(|spare| Step::Promote(spare.id))
}

fn next_of_replicas(wanted: usize, leader: u64, members: &[Candidate<'_>]) -> Option<Step> {
    let voters: Vec<&Candidate<'_>> = members.iter().filter(|member| member.votes).collect();
    let others = || voters.iter().copied().filter(|voter| voter.id != leader);
    if voters.len() > wanted {
        let needless = others().max_by_key(|voter| (voter.presence, voter.crowding(voters.iter().copied()), voter.id));
        return needless.map(|voter| Step::Demote(voter.id));
    }
    let spares = || members.iter().filter(|member| !member.votes && member.near && member.presence == Presence::Here);
    let staying = || voters.iter().copied().filter(|voter| voter.presence != Presence::Lost);
    if voters.len() < wanted || staying().count() < voters.len() {
        let best = spares().min_by_key(|spare| (spare.crowding(staying()), spare.id));
        return best.map(|spare| Step::Promote(spare.id));
    }
    if voters.iter().any(|voter| voter.presence != Presence::Here) {
        return None;
    }
    // Promote a spare if replacing a voter with it would spread the replicas over more failure domains.
    let crowding = |member: &Candidate<'_>| member.crowding(voters.iter().copied());
    let better = |spare: &&Candidate<'_>| others().any(|voter| crowding(spare) < crowding(voter) + spare.shared(voter));
    spares().filter(better).min_by_key(|spare| (crowding(spare), spare.id)).map(|spare| Step::Promote(spare.id))
}

#[cfg(test)]
mod tests {
    use super::Presence::{Away, Here, Lost};
    use super::*;

    /// The data centre name that marks a member as an arbiter in these tests.
    const ARBITER: &str = "arbiter";

    /// Returns the next step for members 1, 2, ..., each given as its vote, liveness and data centre.
    fn next(wanted: usize, members: &[(bool, Presence, &str)]) -> Option<Step> {
        let domain = |dc: &str| vec![("dc".to_owned(), dc.to_owned())];
        let domains: Vec<_> = members.iter().map(|(.., dc)| domain(dc)).collect();
        let candidate = |(nth, (votes, presence, dc)): (usize, &(bool, Presence, &str))| Candidate {
            id: nth as u64 + 1,
            votes: *votes,
            arbiter: *dc == ARBITER,
            presence: *presence,
            near: true,
            domain: &domains[nth],
        };
        let members: Vec<_> = members.iter().enumerate().map(candidate).collect();
        next_step(wanted, 1, &members)
    }

    #[test]
    fn as_many_vote_as_are_wanted() {
        let (voter, spare) = ((true, Here, "a"), (false, Here, "a"));
        assert_eq!(next(3, &[voter, spare, spare]), Some(Step::Promote(2)));
        assert_eq!(next(3, &[voter, voter, voter, spare]), None);
        assert_eq!(next(1, &[voter, voter, voter]), Some(Step::Demote(3)));
        assert_eq!(next(1, &[voter, spare, spare]), None);
        assert_eq!(next(3, &[voter, (false, Away, "a")]), None, "no member is available to promote");
    }

    #[test]
    fn who_lacks_much_gets_no_vote() {
        let member = |id, votes, near| Candidate { id, votes, near, arbiter: false, presence: Here, domain: &[] };
        assert_eq!(next_step(3, 1, &[member(1, true, true), member(2, false, false)]), None);
    }

    #[test]
    fn a_spare_votes_in_the_place_of_one_that_is_lost() {
        let (voter, spare) = ((true, Here, "a"), (false, Here, "a"));
        assert_eq!(next(3, &[voter, (true, Away, "a"), voter, spare]), None, "it may come back");
        assert_eq!(next(3, &[voter, (true, Lost, "a"), voter, spare]), Some(Step::Promote(4)));
        assert_eq!(next(3, &[voter, (true, Lost, "a"), voter, voter]), Some(Step::Demote(2)));
        assert_eq!(next(3, &[voter, (true, Lost, "a"), voter]), None, "a lost copy is better than none");
        assert_eq!(next(2, &[voter, (true, Away, "a"), voter]), Some(Step::Demote(2)), "who is away goes first");
    }

    #[test]
    fn copies_stand_apart() {
        let (voter, spare) = (|dc| (true, Here, dc), |dc| (false, Here, dc));
        assert_eq!(next(2, &[voter("a"), spare("a"), spare("b")]), Some(Step::Promote(3)));
        assert_eq!(next(2, &[voter("a"), voter("b"), voter("a")]), Some(Step::Demote(3)));
        assert_eq!(next(2, &[voter("a"), voter("a"), spare("b")]), Some(Step::Promote(3)), "instead of 2");
        assert_eq!(next(2, &[voter("a"), voter("a"), voter("b")]), Some(Step::Demote(2)));
        assert_eq!(next(2, &[voter("a"), voter("b"), spare("b"), spare("c")]), None, "no better than what is");
    }

    #[test]
    fn an_arbiter_votes_if_the_replica_count_is_even() {
        let (voter, spare, away) = ((true, Here, "a"), (false, Here, "a"), (true, Lost, "a"));
        let (votes, waits, lost) = ((true, Here, ARBITER), (false, Here, ARBITER), (true, Lost, ARBITER));
        assert_eq!(next(2, &[voter, voter, waits]), Some(Step::Promote(3)));
        assert_eq!(next(2, &[voter, waits]), None, "one copy and one vote are two that must be there");
        assert_eq!(next(3, &[voter, voter, votes, spare]), Some(Step::Promote(4)));
        assert_eq!(next(3, &[voter, voter, votes, voter]), Some(Step::Demote(3)));
        assert_eq!(next(2, &[voter, voter, voter, waits]), Some(Step::Promote(4)), "before a copy loses its vote");
        assert_eq!(next(2, &[voter, voter, voter, votes]), Some(Step::Demote(3)));
        assert_eq!(next(2, &[voter, away, votes]), None, "now it is needed most");
        assert_eq!(next(2, &[voter, away, votes, spare]), Some(Step::Promote(4)));
        assert_eq!(next(2, &[voter, away, votes, voter]), Some(Step::Demote(2)));
        assert_eq!(next(2, &[voter, voter, lost, waits]), Some(Step::Promote(4)));
        assert_eq!(next(2, &[voter, voter, lost, votes]), Some(Step::Demote(3)));
    }

    /// For any membership the governor converges, with as many voters as possible.
    #[test]
    fn it_comes_to_rest() {
        let places = ["a", "b", "c", ARBITER];
        for case in 0..8_u32.pow(4) * 4 {
            let mut rest = case / 4;
            let mut members = vec![(true, Here, "a")];
            for _ in 0..4 {
                members.push((rest % 2 == 0, Here, places[(rest / 2 % 4) as usize]));
                rest /= 8;
            }
            let wanted = case as usize % 4 + 1;
            for step in 0.. {
                assert!(step < 20, "{wanted} of {members:?}");
                match next(wanted, &members) {
                    Some(Step::Promote(id)) => members[id as usize - 1].0 = true,
                    Some(Step::Demote(id)) => members[id as usize - 1].0 = false,
                    None => break,
                }
            }
            let (arbiters, copies): (Vec<_>, Vec<_>) = members.iter().copied().partition(|member| member.2 == ARBITER);
            let voting = copies.iter().filter(|copy| copy.0).count();
            assert_eq!(voting, wanted.min(copies.len()));
            let helps = voting.is_multiple_of(2) && !arbiters.is_empty();
            assert_eq!(arbiters.iter().filter(|arbiter| arbiter.0).count(), usize::from(helps));
        }
    }
}
