//! Unions, intersections and differences of sets and sorted sets.

use std::collections::HashMap;

use bytes::Bytes;
use tokio::task::coop::consume_budget;

use super::members::{self, LOOKUP_COST};
use crate::args::{Args, float};
use crate::error::{Result, SYNTAX, ensure, fail, wrong_type};
use crate::keyspace::{Entry, Keyspace, Kind};
use crate::reply::Reply;
use crate::store::Member;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    Union,
    Intersection,
    Difference,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Output {
    Members,
    Count,
    Store,
}

struct Input {
    /// An empty set if the key does not exist.
    entry: Entry,
    weight: f64,
}

type Scores = HashMap<Bytes, f64>;

impl Input {
    /// Returns the weighted members. If only a few `candidates` matter, it looks up just those.
    async fn read(&self, db: &mut Keyspace, candidates: Option<&Scores>) -> Result<Scores> {
        let (mut found, mut scores) = (Vec::<Member>::new(), Scores::new());
        if let Some(candidates) = candidates.filter(|names| names.len() as i64 * LOOKUP_COST < self.entry.count) {
            for name in candidates.keys() {
                found.extend(self.entry.get(db, name).await?);
            }
        } else if self.entry.count > 0 {
            found = self.entry.all(db).await?;
        }
        for member in found {
            scores.insert(member.name, self.weight * if self.entry.kind == Kind::Set { 1.0 } else { member.score });
            consume_budget().await;
        }
        Ok(scores)
    }
}

fn zero_if_nan(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

fn sum(left: f64, right: f64) -> f64 {
    zero_if_nan(left + right)
}

pub(super) async fn combine(
    db: &mut Keyspace,
    mut args: Args<'_>,
    kind: Kind,
    operation: Operation,
    output: Output,
) -> Result<Reply> {
    let target = if output == Output::Store { args.optional() } else { None };
    let mut inputs = Vec::new();
    for key in input_keys(&mut args, kind, output)? {
        let entry = db.find_any(key).await?.unwrap_or_else(|| Entry::new(key, kind));
        inputs.push(Input { entry, weight: 1.0 });
    }
    // Redis checks the types of sorted sets before the options, and those of sets after them.
    let has_wrong_type = inputs.iter().any(|input| ![kind, Kind::Set].contains(&input.entry.kind));
    if has_wrong_type && kind == Kind::SortedSet {
        return wrong_type();
    }
    let (mut aggregate, mut with_scores, mut limit): (fn(f64, f64) -> f64, _, _) = (sum, false, 0);
    let merges_scores = operation != Operation::Difference && output != Output::Count;
    while let Some(option) = args.keyword() {
        match option.as_str() {
            "WEIGHTS" if merges_scores => {
                for (weight, input) in args.take(inputs.len())?.iter().zip(&mut inputs) {
                    input.weight = float(weight).or_else(|_| fail("weight value is not a float"))?;
                }
            }
            "AGGREGATE" if merges_scores && args.accept("SUM") => aggregate = sum,
            "AGGREGATE" if merges_scores => aggregate = if args.either("MIN", "MAX")? { f64::min } else { f64::max },
            "WITHSCORES" if output == Output::Members => with_scores = true,
            "LIMIT" if output == Output::Count => limit = args.at_least(0, "LIMIT can't be negative")? as usize,
            _ => return fail(SYNTAX),
        }
    }
    if has_wrong_type {
        return wrong_type();
    }
    let mut members: Vec<_> = evaluate(db, inputs, operation, aggregate).await?.into_iter().collect();
    if let Some(target) = target {
        return members::store(db, Entry::new(target, kind), members, args.command).await;
    }
    if output == Output::Count {
        return Ok(if limit > 0 { members.len().min(limit) } else { members.len() }.into());
    }
    if kind == Kind::Set {
        // Redis returns small sets of integers in numeric order.
        if members.len() <= 512 {
            members.sort_by_cached_key(|(name, _)| crate::args::integer(name).ok());
        }
        return Ok(Reply::Set(members.into_iter().map(|(name, _)| name.into()).collect()));
    }
    // Adding zero makes a negative zero equal to the positive one.
    members
        .sort_unstable_by(|left, right| (left.1 + 0.0).total_cmp(&(right.1 + 0.0)).then_with(|| left.0.cmp(&right.0)));
    Ok(match with_scores {
        true => Reply::Pairs(members.into_iter().flat_map(|(name, score)| [name.into(), score.into()]).collect()),
        false => Reply::array(members.into_iter().map(|(name, _)| name)),
    })
}

fn input_keys<'a>(args: &mut Args<'a>, kind: Kind, output: Output) -> Result<&'a [Bytes]> {
    let count = match (kind, output) {
        (Kind::Set, Output::Count) => {
            let count = args.at_least(1, "numkeys should be greater than 0")? as usize;
            ensure(count <= args.rest.len(), "Number of keys can't be greater than number of args")?;
            count
        }
        (Kind::Set, _) => args.rest.len(),
        _ => match args.integer()? {
            ..1 => return fail(format!("at least 1 input key is needed for '{}' command", args.command)),
            count => count as usize,
        },
    };
    args.take(count)
}

async fn evaluate(
    db: &mut Keyspace,
    mut inputs: Vec<Input>,
    operation: Operation,
    aggregate: fn(f64, f64) -> f64,
) -> Result<Scores> {
    if operation != Operation::Difference {
        inputs.sort_by_key(|input| input.entry.count);
    }
    let mut result = Scores::new();
    for (index, input) in inputs.iter().enumerate() {
        let operation = if index == 0 { Operation::Union } else { operation };
        let members = input.read(db, (operation != Operation::Union).then_some(&result)).await?;
        let previous = if operation == Operation::Intersection { std::mem::take(&mut result) } else { Scores::new() };
        for (name, score) in members {
            match operation {
                Operation::Union => {
                    let score = zero_if_nan(score);
                    result.entry(name).and_modify(|old| *old = aggregate(*old, score)).or_insert(score);
                }
                Operation::Intersection => result.extend(previous.get(&name).map(|old| (name, aggregate(*old, score)))),
                Operation::Difference => drop(result.remove(&name)),
            }
            consume_budget().await;
        }
    }
    Ok(result)
}
