//! Named time zones. They are loaded from the system's TZif files (RFC 8536), so updating the `tzdata` package also
//! updates Cairn. If a file is missing, Cairn uses the tables compiled into `chrono-tz`.
//!
//! A file is read on first use and cached for the life of the process. Names are first checked against a listing of the
//! directory, so an invalid name costs only a hash lookup.

use std::fmt;
use std::path::Path;
use std::sync::{Mutex, OnceLock, PoisonError};

use chrono::{DateTime, Offset as _, TimeZone as _};
use chrono_tz::{OffsetName as _, TZ_VARIANTS, Tz};
use rustc_hash::FxHashMap;

use super::calendar::Civil;
use super::posix::{LocalTimeType, Rules, ZoneAbbreviation};
use super::zones::{DisplayOffset, Offset};
use super::{UNIX_EPOCH_DAYS, UNIX_EPOCH_SECONDS};

/// The system's time zone directory.
const DIRECTORY: &str = "/usr/share/zoneinfo";
/// Size limit for a TZif file, far above that of any real one.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The transitions of one time zone.
pub struct ZoneTable {
    name: &'static str,
    /// Transition times in seconds since 1970, in ascending order, each with an index into `seasons`.
    transitions: &'static [(i64, u8)],
    /// The local time types. The first one applies before the first transition.
    seasons: &'static [LocalTimeType],
    after: AfterLastTransition,
}

/// The rule for times after the last transition.
enum AfterLastTransition {
    /// The last local time type stays in effect.
    Same,
    Rules(Rules),
    /// Use a year in the table that has the same calendar.
    Repeats,
}

/// The UTC zone.
pub(super) static UTC: ZoneTable = ZoneTable {
    name: "UTC",
    transitions: &[],
    seasons: &[LocalTimeType {
        offset: 0,
        daylight: false,
        letters: match ZoneAbbreviation::new("UTC") {
            Some(letters) => letters,
            None => unreachable!(),
        },
    }],
    after: AfterLastTransition::Same,
};

impl PartialEq for ZoneTable {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl fmt::Debug for ZoneTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl ZoneTable {
    /// Returns the zone's name, such as `Europe/Berlin`.
    pub fn name(&self) -> &'static str {
        self.name
    }

    pub(super) fn is_always_utc(&self) -> bool {
        self.seasons.iter().all(|season| season.offset == 0) && !matches!(self.after, AfterLastTransition::Rules(_))
    }

    /// Returns the local time type in effect at `instant`, given in seconds since 1970.
    pub fn at(&self, instant: i64) -> &LocalTimeType {
        let next = self.transitions.partition_point(|(from, _)| *from <= instant);
        match &self.after {
            AfterLastTransition::Rules(rules) if next == self.transitions.len() => rules.at(instant),
            AfterLastTransition::Repeats if instant > REPEATS_FROM => self.at(repeated(instant)),
            _ => self.season(next),
        }
    }

    /// Returns the local time type in effect before transition number `next`.
    fn season(&self, next: usize) -> &LocalTimeType {
        let at = next.checked_sub(1).map_or(0, |last| usize::from(self.transitions[last].1));
        &self.seasons[at]
    }

    /// Returns an abbreviation's offset at an instant, from its latest use up to then or else its first later use.
    /// Returns `None` if the zone never used it.
    pub(super) fn meaning(&self, letters: &str, instant: i64) -> Option<Offset> {
        let uses = |season: &&LocalTimeType| season.letters.as_str().eq_ignore_ascii_case(letters);
        let next = self.transitions.partition_point(|(from, _)| *from <= instant);
        if let (AfterLastTransition::Rules(rules), true) = (&self.after, next == self.transitions.len())
            && let Some(season) = rules.seasons().find(uses)
        {
            return Some(season.offset);
        }
        let season = |(_, season): &(i64, u8)| &self.seasons[usize::from(*season)];
        let before = self.transitions[..next].iter().rev().map(season).find(uses);
        let found = before.or_else(|| self.transitions[next..].iter().map(season).find(uses));
        found.or_else(|| self.seasons.first().filter(uses)).map(|season| season.offset)
    }

    /// Returns whether the zone has only ever had one offset.
    pub(super) fn is_constant(&self) -> bool {
        let offset = self.seasons[0].offset;
        let rules = match &self.after {
            AfterLastTransition::Rules(rules) => rules.seasons().all(|season| season.offset == offset),
            AfterLastTransition::Same | AfterLastTransition::Repeats => true,
        };
        rules && self.seasons.iter().all(|season| season.offset == offset)
    }
}

struct Registry {
    /// Maps lower-case zone names to their canonical spelling.
    names: FxHashMap<String, &'static str>,
    loaded: Mutex<FxHashMap<&'static str, Option<&'static ZoneTable>>>,
}

fn registry() -> &'static Registry {
    static REGISTRY: OnceLock<Registry> = OnceLock::new();
    REGISTRY.get_or_init(|| {
        let mut names: FxHashMap<String, &'static str> =
            TZ_VARIANTS.iter().map(|zone| (zone.name().to_ascii_lowercase(), zone.name())).collect();
        find_names(Path::new(DIRECTORY), "", &mut names);
        Registry { names, loaded: Mutex::default() }
    })
}

/// Adds the zone names under a directory. Skips `right`, whose zones have leap seconds; PostgreSQL rejects those too.
fn find_names(directory: &Path, prefix: &str, names: &mut FxHashMap<String, &'static str>) {
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        let file = entry.file_name();
        let (Some(file), Ok(kind)) = (file.to_str(), entry.file_type()) else { continue };
        let name = format!("{prefix}{file}");
        if kind.is_dir() && name != "right" && name.matches('/').count() < 3 {
            find_names(&entry.path(), &format!("{name}/"), names);
        } else if !kind.is_dir() && !file.contains('.') {
            names.entry(name.to_ascii_lowercase()).or_insert_with(|| name.leak());
        }
    }
}

/// Returns the names of all zones.
pub fn names() -> impl Iterator<Item = &'static str> {
    registry().names.values().copied()
}

/// Looks up a zone by its case-insensitive name, loading it on first use.
pub(super) fn find(name: &str) -> Option<&'static ZoneTable> {
    if name.eq_ignore_ascii_case("UTC") {
        return Some(&UTC);
    }
    let registry = registry();
    let name = *registry.names.get(&name.to_ascii_lowercase())?;
    let mut loaded = registry.loaded.lock().unwrap_or_else(PoisonError::into_inner);
    *loaded
        .entry(name)
        .or_insert_with(|| load(name).or_else(|| compiled(name)).map(|table| &*Box::leak(Box::new(table))))
}

fn load(name: &'static str) -> Option<ZoneTable> {
    let path = Path::new(DIRECTORY).join(name);
    std::fs::metadata(&path).ok().filter(|file| file.is_file() && file.len() <= FILE_BYTES_MAX)?;
    read(name, &std::fs::read(path).ok()?)
}

/// The counts in a TZif header.
struct Counts {
    in_utc: usize,
    in_standard: usize,
    leaps: usize,
    transitions: usize,
    seasons: usize,
    letters: usize,
}

/// Parses a TZif file of version 2 or later: a block with 32-bit times, a block with 64-bit times, and a POSIX rule.
fn read(name: &'static str, file: &[u8]) -> Option<ZoneTable> {
    let mut reader = Reader(file);
    let old = reader.header()?;
    reader.take(old.transitions * 5 + old.seasons * 6 + old.letters + old.leaps * 8 + old.in_standard + old.in_utc)?;
    let counts = reader.header()?;
    let times = reader.take(counts.transitions * 8)?;
    let which = reader.take(counts.transitions)?;
    let seasons = reader.take(counts.seasons * 6)?;
    let letters = reader.take(counts.letters)?;
    reader.take(counts.leaps * 12 + counts.in_standard + counts.in_utc)?;
    let rule = std::str::from_utf8(reader.0).ok()?.strip_prefix('\n')?.strip_suffix('\n')?;
    if counts.leaps > 0 || counts.seasons == 0 || which.iter().any(|season| usize::from(*season) >= counts.seasons) {
        return None;
    }
    let times = times.chunks_exact(8).map(|time| i64::from_be_bytes(time.try_into().unwrap_or_default()));
    let transitions: Vec<(i64, u8)> = times.zip(which.iter().copied()).collect();
    if !transitions.is_sorted_by(|a, b| a.0 < b.0) {
        return None;
    }
    let season = |bytes: &[u8]| {
        let [a, b, c, d, daylight, first] = *bytes else { return None };
        let letters = letters.get(usize::from(first)..)?;
        let letters = std::str::from_utf8(letters.split(|byte| *byte == 0).next()?).ok()?;
        Some(LocalTimeType {
            offset: i32::from_be_bytes([a, b, c, d]),
            daylight: daylight != 0,
            letters: ZoneAbbreviation::new(letters)?,
        })
    };
    let seasons: Vec<LocalTimeType> = seasons.chunks_exact(6).map(season).collect::<Option<_>>()?;
    let after =
        if rule.is_empty() { AfterLastTransition::Same } else { AfterLastTransition::Rules(Rules::parse(rule)?) };
    Some(ZoneTable { name, transitions: transitions.leak(), seasons: seasons.leak(), after })
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(taken)
    }

    fn count(&mut self) -> Option<usize> {
        let count = u32::from_be_bytes(self.take(4)?.try_into().ok()?) as usize;
        (count as u64 <= FILE_BYTES_MAX).then_some(count)
    }

    fn header(&mut self) -> Option<Counts> {
        let version = *self.take(5)?.strip_prefix(b"TZif")?.first()?;
        self.take(15)?;
        let (in_utc, in_standard, leaps) = (self.count()?, self.count()?, self.count()?);
        let (transitions, seasons, letters) = (self.count()?, self.count()?, self.count()?);
        (version >= b'2').then_some(Counts { in_utc, in_standard, leaps, transitions, seasons, letters })
    }
}

/// The compiled-in tables list explicit transitions up to 2100. Times after this year are mapped to an earlier year.
const REPEATS_AFTER_YEAR: i32 = 2090;
const REPEATS_FROM: i64 = 3_818_448_000; // 2091-01-01

/// Maps an instant beyond the tables to a year within them that has the same length and starts on the same weekday.
/// Rules such as "last Sunday of March" fall on the same dates in both years.
fn repeated(instant: i64) -> i64 {
    const DAY_SECONDS: i64 = 86_400;
    let days = instant.div_euclid(DAY_SECONDS) - i64::from(UNIX_EPOCH_DAYS);
    let year = Civil::from_days(days.min(i64::from(i32::MAX) / 2) as i32).year;
    let start = |year| Civil { year, month: 1, day: 1 }.to_days();
    let same = |other: &i32| {
        (start(*other) - start(year)) % 7 == 0 && start(other + 1) - start(*other) == start(year + 1) - start(year)
    };
    let other = (REPEATS_AFTER_YEAR - 40..=REPEATS_AFTER_YEAR).find(same).unwrap_or(REPEATS_AFTER_YEAR);
    (days - start(year) + start(other)) * DAY_SECONDS + UNIX_EPOCH_SECONDS + instant.rem_euclid(DAY_SECONDS)
}

/// Builds a zone from the `chrono-tz` tables by sampling it weekly and bisecting to find each transition.
fn compiled(name: &'static str) -> Option<ZoneTable> {
    const WEEK_SECONDS: i64 = 7 * 86_400;
    const FIRST: i64 = -4_102_444_800; // 1840
    let zone: Tz = name.parse().ok()?;
    let season = |instant: i64| {
        let offset = zone.offset_from_utc_datetime(&DateTime::from_timestamp(instant, 0)?.naive_utc());
        let seconds = offset.fix().local_minus_utc();
        // A zone without an abbreviation uses its offset, such as `+0545`.
        let letters =
            offset.abbreviation().map_or_else(|| DisplayOffset(seconds).to_string().replace(':', ""), str::to_owned);
        let daylight = chrono_tz::OffsetComponents::dst_offset(&offset).num_seconds() != 0;
        Some(LocalTimeType { offset: seconds, daylight, letters: ZoneAbbreviation::new(&letters)? })
    };
    let mut seasons = vec![season(FIRST)?];
    let (mut transitions, mut current) = (Vec::new(), seasons[0]);
    for end in (FIRST + WEEK_SECONDS..REPEATS_FROM + WEEK_SECONDS).step_by(WEEK_SECONDS as usize) {
        let next = season(end)?;
        if next == current {
            continue;
        }
        let (mut low, mut high) = (end - WEEK_SECONDS, end);
        while high - low > 1 {
            let middle = low + (high - low) / 2;
            *if season(middle)? == current { &mut low } else { &mut high } = middle;
        }
        current = next;
        let at = seasons.iter().position(|known| *known == next).unwrap_or(seasons.len());
        if at == seasons.len() {
            seasons.push(next);
        }
        transitions.push((high, u8::try_from(at).ok()?));
    }
    Some(ZoneTable {
        name,
        transitions: transitions.leak(),
        seasons: seasons.leak(),
        after: AfterLastTransition::Repeats,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compiled_tables_and_files_agree_on_old_times() {
        for name in ["Europe/Berlin", "America/New_York", "Asia/Kathmandu", "Europe/Moscow"] {
            let (Some(file), Some(compiled)) = (load(name), compiled(name)) else { continue };
            for instant in (0..1_600_000_000).step_by(777_777) {
                assert_eq!(file.at(instant), compiled.at(instant), "{name} {instant}");
            }
        }
    }

    #[test]
    fn damaged_zone_files_do_not_panic() {
        let mut file = std::fs::read(Path::new(DIRECTORY).join("Europe/Berlin")).unwrap_or_default();
        for at in 0..file.len() {
            file[at] ^= 0xff;
            let _ = read("x", &file).map(|table| table.at(1_600_000_000).offset);
            file[at] ^= 0xff;
            assert!(read("x", &file[..at]).is_none());
        }
    }

    #[test]
    fn abbreviations_resolve_by_date() {
        let moscow = find("europe/moscow").unwrap();
        assert_eq!(moscow.meaning("msk", 1_414_270_800), Some(4 * 3600)); // 2014-10-25 21:00 UTC
        assert_eq!(moscow.meaning("msk", 1_500_000_000), Some(3 * 3600));
        assert_eq!(moscow.meaning("nosuch", 0), None);
        assert!(find("Nowhere/At_All").is_none() && find("../../../etc/passwd").is_none());
    }
}
