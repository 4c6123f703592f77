//! Orders definitions so that each follows the objects that it uses.
//!
//! The dependencies come from the text, in which the server has qualified every name; `pg_depend` lacks those of
//! function bodies and of some constants. A qualified name that denotes one object is a *hard* dependency. A name in a
//! string, or one that several objects share, is *soft*: it may be no reference at all, so it gives way in a cycle.
//! A view or a routine in a cycle is first created as a placeholder, and gets its body later.

use std::collections::{BTreeSet, HashMap};

use cairn_client::scanner::{Quote, Token, tokens, unquote};
use cairn_client::{Error, Result};

use crate::rules::Stage;
use crate::schema::Entry;

/// An occurrence of a name.
struct Mention {
    schema: Option<String>,
    name: String,
    /// The number of strings around it.
    depth: usize,
}

/// Returns the qualified names in `text`, and all names in its strings.
fn mentions(text: &str, depth: usize) -> Vec<Mention> {
    let (mut found, mut previous, mut schema) = (Vec::new(), None, None);
    for (token, at, word) in tokens(text) {
        let name = match token {
            Token::Word => word.to_ascii_lowercase(),
            Token::Quoted(Quote::Identifier) => unquote(word, "\""),
            other => {
                // The first character of an operator stands for its name.
                if matches!(other, Token::Symbol(_)) && schema.is_some() {
                    found.push(Mention { schema: schema.take(), name: word.to_owned(), depth });
                }
                schema = previous.take().filter(|_| other == Token::Symbol(b'.'));
                match other {
                    // A constant in a function's body is the deepest string that can name an object.
                    _ if depth == 2 => {}
                    Token::Quoted(Quote::Dollar(tag)) => {
                        let body = &word[tag.len()..];
                        found.extend(mentions(body.strip_suffix(&tag).unwrap_or(body), depth + 1));
                    }
                    Token::Quoted(Quote::String { .. }) if !text[at + word.len()..].starts_with("::text") => {
                        found.extend(mentions(&unquote(word, "'"), depth + 1));
                    }
                    _ => {}
                }
                continue;
            }
        };
        if schema.is_some() || depth > 0 {
            found.push(Mention { schema: schema.take(), name: name.clone(), depth });
        }
        previous = Some(name);
    }
    found
}

/// The entries that define each name, with their schemas.
pub(crate) struct Definitions<'a> {
    entries: &'a [Entry],
    by_name: HashMap<String, Vec<(Option<String>, usize)>>,
    /// The entries that add a validated constraint, by the name of their domain.
    domain_constraints: HashMap<&'a str, Vec<usize>>,
}

impl<'a> Definitions<'a> {
    pub(crate) fn new(entries: &'a [Entry]) -> Self {
        let mut by_name = HashMap::<_, Vec<_>>::new();
        let mut domain_constraints = HashMap::<_, Vec<_>>::new();
        for (at, entry) in entries.iter().enumerate() {
            if let Some(domain) = entry.parent.as_deref().filter(|_| entry.stage == Stage::Types)
                && entry.sql.starts_with(&format!("ALTER DOMAIN {domain} ADD CONSTRAINT"))
            {
                domain_constraints.entry(domain).or_default().push(at);
            }
            for Mention { schema, name, .. } in mentions(entry.name.as_deref().unwrap_or_default(), 0) {
                by_name.entry(name).or_default().push((schema, at));
            }
        }
        Self { entries, by_name, domain_constraints }
    }

    fn find(&self, mention: &Mention) -> Vec<usize> {
        let named = self.by_name.get(&mention.name).into_iter().flatten();
        named.filter(|(schema, _)| mention.schema.is_none() || *schema == mention.schema).map(|(_, at)| *at).collect()
    }

    fn is_routine(&self, at: usize) -> bool {
        self.entries[at].stage == Stage::Routines
    }

    /// Returns whether running an entry may resolve the names in a routine's body.
    pub(crate) fn calls_routine(&self, entry: &Entry) -> bool {
        let mut used = mentions(&entry.uses, 0).into_iter().flat_map(|mention| self.find(&mention));
        !matches!(entry.stage, Stage::Views | Stage::Routines) && used.any(|at| self.is_routine(at))
    }

    /// Returns the dependencies of the entry at `at` or of its placeholder, and whether each is hard.
    fn dependencies(&self, at: usize, entry: &Entry) -> HashMap<usize, bool> {
        let mut found = HashMap::new();
        let mut used = mentions(&entry.uses, 0);
        // A definition mentions its own name before it uses any other object of that name.
        if let Some(own) = used.iter().position(|mention| mention.depth == 0 && self.find(mention).contains(&at)) {
            used.remove(own);
        }
        for mention in used.iter().filter(|mention| mention.schema.is_some() || self.is_routine(at)) {
            let candidates = self.find(mention);
            for candidate in &candidates {
                *found.entry(*candidate).or_default() |= mention.depth == 0 && candidates.len() == 1;
            }
        }
        for parent in mentions(entry.parent.as_deref().unwrap_or_default(), 0) {
            found.extend(self.find(&parent).into_iter().filter(|at| !self.is_routine(*at)).map(|at| (at, true)));
        }
        // A domain cannot get a constraint once a table stores it inside a composite value.
        if entry.name.is_some() && !self.is_routine(at) && self.entries[at].placeholder.is_none() {
            let used = found.keys().filter(|needed| **needed != at && !self.is_routine(**needed));
            let domains = used.filter_map(|needed| self.domain_constraints.get(self.entries[*needed].name.as_deref()?));
            for constraint in domains.flatten().copied().collect::<Vec<usize>>() {
                found.entry(constraint).or_default();
            }
        }
        // Only the parsed body of a view or a routine needs the object itself to exist.
        found.retain(|needed, is_hard| *needed != at || *is_hard && entry.placeholder.is_some());
        found
    }

    /// Sorts the entries topologically, and otherwise keeps their order.
    pub(crate) fn sorted(&self) -> Result<Vec<Entry>> {
        let count = self.entries.len();
        let (mut dependents, mut waits) = (vec![Vec::new(); count], vec![Waits::default(); count]);
        for (at, waits) in waits.iter_mut().enumerate() {
            for (needed, is_hard) in self.dependencies(at, &self.entries[at]) {
                dependents[needed].push((at, is_hard));
                *waits.count(is_hard) += 1;
            }
        }
        let mut queue: BTreeSet<_> = (0..count).map(|at| (waits[at].rank(&self.entries[at]), at)).collect();
        let (mut sorted, mut exists) = (Vec::with_capacity(count), vec![false; count]);
        while let Some(&(_, first)) = queue.first() {
            let break_cycle = |at: usize| {
                let placeholder = self.entries[at].without_body()?;
                let is_ready = self.dependencies(at, &placeholder).keys().all(|needed| exists[*needed]);
                (is_ready && is_in_cycle(&dependents, at)).then_some((at, placeholder))
            };
            let is_blocked = waits[first].hard + waits[first].soft > 0;
            let placeholder = if is_blocked { queue.iter().find_map(|(_, at)| break_cycle(*at)) } else { None };
            let (at, entry) = match placeholder {
                Some(placeholder) => placeholder,
                None if waits[first].hard > 0 => {
                    let statement = self.entries[first].sql.lines().next().unwrap_or_default();
                    return Err(Error::new(
                        "0A000",
                        format!("cannot dump objects that depend on each other: {statement}"),
                    ));
                }
                None => {
                    queue.pop_first();
                    (first, if exists[first] { self.entries[first].replacement() } else { self.entries[first].clone() })
                }
            };
            sorted.push(entry);
            exists[at] = true;
            for (dependent, is_hard) in std::mem::take(&mut dependents[at]) {
                let (waits, entry) = (&mut waits[dependent], &self.entries[dependent]);
                if queue.remove(&(waits.rank(entry), dependent)) {
                    *waits.count(is_hard) -= 1;
                    queue.insert((waits.rank(entry), dependent));
                }
            }
        }
        Ok(sorted)
    }
}

/// Returns whether an entry is among its own direct or indirect dependents.
fn is_in_cycle(dependents: &[Vec<(usize, bool)>], start: usize) -> bool {
    let (mut seen, mut pending) = (BTreeSet::new(), vec![start]);
    while let Some(at) = pending.pop() {
        pending.extend(dependents[at].iter().map(|(dependent, _)| *dependent).filter(|next| seen.insert(*next)));
    }
    seen.contains(&start)
}

/// The numbers of an entry's dependencies that are not yet in the output.
#[derive(Clone, Copy, Default)]
struct Waits {
    hard: usize,
    soft: usize,
}

impl Waits {
    fn count(&mut self, is_hard: bool) -> &mut usize {
        if is_hard { &mut self.hard } else { &mut self.soft }
    }

    /// The entry with the lowest rank is written next. Stages after the rows wait for all stages before them.
    fn rank(self, entry: &Entry) -> (bool, bool, bool) {
        (entry.stage >= Stage::Constraints, self.hard > 0, self.soft > 0)
    }
}
