//! Geospatial commands on sorted sets.

use bytes::Bytes;

use super::geohash::{Point, Shape};
use super::{members, sorted_sets};
use crate::args::{Args, float};
use crate::error::{Result, SYNTAX, ensure, fail};
use crate::keyspace::{Entry, Keyspace, Kind};
use crate::reply::Reply;
use crate::store::Member;

/// How many candidates a search reads at a time.
const PAGE_MEMBERS: i64 = 1024;

fn point(args: &mut Args<'_>) -> Result<Point> {
    Point::new(float(args.next()?)?, float(args.next()?)?)
}

/// Returns the meters of a unit.
fn unit(args: &mut Args<'_>) -> Result<f64> {
    match args.keyword().as_deref() {
        Some("M") => Ok(1.0),
        Some("KM") => Ok(1000.0),
        Some("FT") => Ok(0.3048),
        Some("MI") => Ok(1609.34),
        _ => fail("unsupported unit provided. please use M, KM, FT, MI"),
    }
}

/// Returns the shape and its unit.
fn shape(args: &mut Args<'_>, is_box: bool) -> Result<(Shape, f64)> {
    let mut length =
        |name: &str| -> Result<f64> { float(args.next()?).or_else(|_| fail(format!("need numeric {name}"))) };
    let [east, north] = if is_box { [length("width")? / 2.0, length("height")? / 2.0] } else { [length("radius")?; 2] };
    ensure(
        east.min(north) >= 0.0,
        if is_box { "height or width cannot be negative" } else { "radius cannot be negative" },
    )?;
    unit(args).map(|unit| (Shape { east: east * unit, north: north * unit, is_box }, unit))
}

pub(super) fn position(member: Option<Member>) -> Reply {
    let Some(point) = member.map(|member| Point::of_score(member.score)) else { return Reply::NullArray };
    let show = |degrees: f64| format!("{degrees:.17}").trim_end_matches('0').trim_end_matches('.').to_owned();
    Reply::array([point.longitude, point.latitude].map(|degrees| Reply::Decimal(show(degrees).into())))
}

pub(super) fn hash(member: Option<Member>) -> Reply {
    member.map(|member| Point::of_score(member.score).geohash()).into()
}

pub(super) async fn geoadd(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (all, _key, [nx, xx, _]) = (args.rest, args.next()?, args.flags(["NX", "XX", "CH"]));
    ensure(args.rest.len().is_multiple_of(3) && !(nx && xx), SYNTAX)?;
    let mut words = all[..all.len() - args.rest.len()].to_vec();
    while !args.rest.is_empty() {
        words.extend([Bytes::from(point(&mut args)?.score().to_string()), args.next()?.clone()]);
    }
    sorted_sets::zadd(db, Args { command: "zadd", rest: &words }).await
}

pub(super) async fn geodist(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, from, to) = (args.next()?, args.next()?, args.next()?);
    let unit = if args.rest.len() == 1 { unit(&mut args)? } else { 1.0 };
    args.end()?;
    let Some(entry) = db.find(key, Kind::SortedSet).await? else { return Ok(Reply::Null) };
    let (Some(from), Some(to)) = (entry.get(db, from).await?, entry.get(db, to).await?) else { return Ok(Reply::Null) };
    Ok(format!("{:.4}", Point::of_score(from.score).distance(Point::of_score(to.score)) / unit).into())
}

/// The arguments of `GEOSEARCH`, `GEORADIUS` and their variants.
#[derive(Default)]
struct Search<'a> {
    center: Option<Point>,
    center_member: Option<&'a Bytes>,
    shape: Option<(Shape, f64)>,
    is_descending: Option<bool>,
    count: Option<i64>,
    takes_any: bool,
    with_distance: bool,
    with_hash: bool,
    with_position: bool,
    target: Option<&'a Bytes>,
    stores_distance: bool,
}

impl<'a> Search<'a> {
    fn parse(mut args: Args<'a>, target: Option<&'a Bytes>) -> Result<Self> {
        let (mut search, is_positional) = (Self { target, ..Self::default() }, args.command.starts_with("georadius"));
        if is_positional {
            match args.command.contains("bymember") {
                true => search.center_member = args.optional(),
                false => search.center = Some(point(&mut args)?),
            }
            search.shape = Some(shape(&mut args, false)?);
        }
        while let Some(option) = args.keyword() {
            let lacks_center = search.center.is_none() && search.center_member.is_none();
            match (option.as_str(), args.rest.len()) {
                ("WITHDIST", _) => search.with_distance = true,
                ("WITHHASH", _) => search.with_hash = true,
                ("WITHCOORD", _) => search.with_position = true,
                ("ANY", _) => search.takes_any = true,
                ("ASC" | "DESC", _) => search.is_descending = Some(option == "DESC"),
                ("COUNT", _) => search.count = Some(args.integer()?),
                ("STORE" | "STOREDIST", 1..) if is_positional && !args.command.ends_with("_ro") => {
                    (search.target, search.stores_distance) = (args.optional(), option == "STOREDIST");
                }
                ("STOREDIST", _) if target.is_some() => search.stores_distance = true,
                ("FROMMEMBER", 1..) if lacks_center => search.center_member = args.optional(),
                ("FROMLONLAT", 2..) if lacks_center => search.center = Some(point(&mut args)?),
                ("BYRADIUS", 2..) | ("BYBOX", 3..) if search.shape.is_none() => {
                    search.shape = Some(shape(&mut args, option == "BYBOX")?);
                }
                _ => return fail(SYNTAX),
            }
            ensure(search.count.is_none_or(|count| count > 0), "COUNT must be > 0")?;
        }
        if search.target.is_some() && search.has_details() {
            let subject = if is_positional { "STORE option in GEORADIUS" } else { "GEOSEARCHSTORE" };
            return fail(format!("{subject} is not compatible with WITHDIST, WITHHASH and WITHCOORD options"));
        }
        if search.center.is_none() && search.center_member.is_none() {
            return fail(format!("exactly one of FROMMEMBER or FROMLONLAT can be specified for {}", args.command));
        }
        if search.shape.is_none() {
            return fail(format!("exactly one of BYRADIUS and BYBOX can be specified for {}", args.command));
        }
        ensure(!search.takes_any || search.count.is_some(), "the ANY argument requires COUNT argument").map(|()| search)
    }

    fn has_details(&self) -> bool {
        self.with_distance || self.with_hash || self.with_position
    }

    /// Returns the members with their distances.
    async fn run(&self, db: &mut Keyspace, entry: Option<Entry>) -> Result<Vec<(Member, f64)>> {
        let (Some(entry), Some((shape, unit))) = (entry, self.shape) else { return Ok(Vec::new()) };
        let center = match self.center_member {
            Some(name) => entry.get(db, name).await?.map(|member| Point::of_score(member.score)),
            None => self.center,
        };
        let Some(center) = center else { return fail("could not decode requested zset member") };
        let (count, mut found) = (self.count.map_or(usize::MAX, |count| count as usize), Vec::<(Member, f64)>::new());
        'cells: for scores in shape.cover(center) {
            let start = entry.rank_of_score(db, scores.start as f64, false).await?;
            let end = entry.rank_of_score(db, scores.end as f64, false).await?;
            for page in (start..end).step_by(PAGE_MEMBERS as usize) {
                for member in entry.range(db, page..end.min(page + PAGE_MEMBERS)).await? {
                    let point = Point::of_score(member.score);
                    found.extend(shape.contains(center, point).then(|| (member, center.distance(point) / unit)));
                    if self.takes_any && found.len() == count {
                        break 'cells;
                    }
                    tokio::task::coop::consume_budget().await;
                }
            }
        }
        if self.is_descending.is_some() || self.count.is_some() && !self.takes_any {
            let sign = if self.is_descending == Some(true) { -1.0 } else { 1.0 };
            found.sort_by(|left, right| f64::total_cmp(&(sign * left.1), &(sign * right.1)));
        }
        found.truncate(count);
        Ok(found)
    }

    fn describe(&self, (member, distance): (Member, f64)) -> Reply {
        if !self.has_details() {
            return member.name.into();
        }
        let mut parts = vec![Reply::from(&member.name)];
        parts.extend(self.with_distance.then(|| Reply::from(format!("{distance:.4}"))));
        parts.extend(self.with_hash.then_some(Reply::Integer(member.score as i64)));
        parts.extend(self.with_position.then(|| position(Some(member))));
        Reply::Array(parts)
    }
}

pub(super) async fn search(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let target = if args.command == "geosearchstore" { args.optional() } else { None };
    let entry = db.find(args.next()?, Kind::SortedSet).await?;
    let search = Search::parse(args, target)?;
    let found = search.run(db, entry).await?.into_iter();
    let Some(key) = search.target else { return Ok(Reply::array(found.map(|found| search.describe(found)))) };
    let scored =
        found.map(|(member, distance)| (member.name, if search.stores_distance { distance } else { member.score }));
    let event = if target.is_some() { args.command } else { "georadiusstore" };
    members::store(db, Entry::new(key, Kind::SortedSet), scored.collect(), event).await
}
