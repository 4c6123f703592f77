//! `SORT` and `SORT_RO`.

use bytes::Bytes;

use super::{compute, members, ranges};
use crate::args::{Args, float};
use crate::error::{Result, SYNTAX, fail, wrong_type};
use crate::keyspace::{Entry, Keyspace, Kind};
use crate::reply::Reply;
use crate::store::{End, Member};

/// The steps that sorting takes for each element.
const SORTING_COST: usize = 100;

#[derive(Default)]
struct Sort<'a> {
    by: Option<&'a Bytes>,
    outputs: Vec<&'a Bytes>,
    offset: i64,
    limit: i64,
    is_descending: bool,
    is_alphabetic: bool,
    target: Option<&'a Bytes>,
}

impl<'a> Sort<'a> {
    fn parse(mut args: Args<'a>) -> Result<Self> {
        let mut sort = Self { limit: -1, ..Self::default() };
        while let Some(option) = args.keyword() {
            match option.as_str() {
                "ASC" | "DESC" => sort.is_descending = option == "DESC",
                "ALPHA" => sort.is_alphabetic = true,
                "LIMIT" if args.rest.len() >= 2 => {
                    (sort.offset, sort.limit) = (args.integer()?.max(0), args.integer()?)
                }
                "BY" => sort.by = Some(args.next()?),
                "GET" => sort.outputs.push(args.next()?),
                "STORE" if args.command == "sort" => sort.target = Some(args.next()?),
                _ => return fail(SYNTAX),
            }
        }
        Ok(sort)
    }

    /// Returns the selected elements in order.
    async fn run(&self, db: &mut Keyspace, entry: &Entry) -> Result<Vec<Bytes>> {
        let element = |member: Member| if entry.kind == Kind::List { member.value } else { member.name };
        // A pattern without a star keeps the collection's order. A set has none, so it is sorted as text.
        let keeps_order = self.by.is_some_and(|pattern| !pattern.contains(&b'*'));
        if keeps_order && entry.kind != Kind::Set {
            let from = End::head_if(!self.is_descending);
            let ranks = ranges::window(0..entry.count, from, self.offset, self.limit);
            return Ok(ranges::read(db, entry, ranks, from).await?.into_iter().map(element).collect());
        }
        let mut items: Vec<(f64, Option<Bytes>, Bytes)> = Vec::new();
        for element in entry.all(db).await?.into_iter().map(element) {
            let weight = match self.by {
                Some(pattern) => look_up(db, pattern, &element).await?,
                None => Some(element.clone()),
            };
            items.push(match weight {
                _ if self.is_alphabetic || keeps_order => (0.0, weight, element),
                Some(text) if !text.is_empty() => {
                    let number = float(text.trim_ascii_start())
                        .or_else(|_| fail("One or more scores can't be converted into double"))?;
                    (number, None, element)
                }
                _ => (0.0, None, element),
            });
            tokio::task::coop::consume_budget().await;
        }
        let (is_descending, offset, limit) =
            (self.is_descending, self.offset as usize, usize::try_from(self.limit).unwrap_or(usize::MAX));
        compute(items.len() * SORTING_COST, move || {
            items.sort_unstable_by(|left, right| left.partial_cmp(right).expect("no weight is NaN"));
            if is_descending {
                items.reverse();
            }
            items.into_iter().skip(offset).take(limit).map(|item| item.2).collect()
        })
        .await
    }
}

/// Reads the string `prefix*suffix` or the hash field `prefix*suffix->field`, with the element in place of the star.
async fn look_up(db: &mut Keyspace, pattern: &[u8], element: &Bytes) -> Result<Option<Bytes>> {
    let Some(star) = memchr::memchr(b'*', pattern) else { return Ok((pattern == b"#").then(|| element.clone())) };
    let rest = &pattern[star + 1..];
    let arrow = memchr::memmem::find(rest, b"->").filter(|arrow| arrow + 2 < rest.len());
    let key = Bytes::from([&pattern[..star], &element[..], &rest[..arrow.unwrap_or(rest.len())]].concat());
    Ok(match (db.find_any(&key).await?, arrow) {
        (Some(entry), None) if entry.kind == Kind::String => Some(entry.value),
        (Some(entry), Some(arrow)) if entry.kind == Kind::Hash => {
            entry.get(db, &rest[arrow + 2..]).await?.map(|field| field.value)
        }
        _ => None,
    })
}

pub(super) async fn sort(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, sort) = (args.next()?, Sort::parse(args)?);
    let elements = match db.find_any(key).await? {
        None => Vec::new(),
        Some(entry) if matches!(entry.kind, Kind::List | Kind::Set | Kind::SortedSet) => sort.run(db, &entry).await?,
        Some(_) => return wrong_type(),
    };
    let (mut values, mut bytes) = (Vec::new(), 0);
    for element in elements {
        for pattern in &sort.outputs {
            let value = look_up(db, pattern, &element).await?;
            bytes += 2 * size_of::<Reply>() + value.as_ref().map_or(0, Bytes::len);
            if bytes > db.sql.quota.bytes_max {
                return fail("out of memory: the result of SORT is too large (SQLSTATE 53200)");
            }
            values.push(value);
            tokio::task::coop::consume_budget().await;
        }
        if sort.outputs.is_empty() {
            values.push(Some(element));
        }
    }
    let Some(target) = sort.target else { return Ok(Reply::array(values)) };
    let values: Vec<Bytes> = values.into_iter().map(Option::unwrap_or_default).collect();
    if let Some(mut entry) = members::replace(db, Entry::new(target, Kind::List), values.len()).await? {
        entry.push(db, End::Tail, &values).await?;
        db.save(&entry, "sortstore");
    }
    Ok(values.len().into())
}
