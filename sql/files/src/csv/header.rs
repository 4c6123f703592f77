//! Header detection: compares each field of the first line with the values below it.
//!
//! Only [`Header::Yes`] is reported without a notice, because any other verdict can lose a row or add a false one.

use super::form::{Evidence, Kind};
use super::layout::Line;
use super::value::is_null_marker;

/// Whether the first line is a header.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Header {
    /// It has names above numbers, dates or booleans.
    Yes,
    /// It differs from the rows, but some of its fields look like values: years or dates as column names.
    Likely,
    /// Every column is text, and the fields are usable as names.
    Perhaps,
    /// It looks like the other rows.
    No,
}

impl Header {
    pub(super) fn is_header(self) -> bool {
        self != Header::No
    }

    /// Returns whether the types of the columns support the verdict.
    pub(super) fn has_evidence(self) -> bool {
        matches!(self, Header::Yes | Header::Likely)
    }

    /// Judges the first of `lines`. `null` is the option of that name.
    pub(super) fn detect(lines: &[&Line], width: usize, null: Option<&str>) -> Self {
        let Some((first, rest)) = lines.split_first() else { return Header::No };
        let is_value = |text: &&str| Some(*text) != null && !is_null_marker(text);
        // Concatenated files repeat their header.
        let rest: Vec<&Line> = rest.iter().copied().filter(|line| line.fields != first.fields).collect();
        // Columns whose first field is a name, is unlike the values below it, is a year above others, or is a value.
        let (mut names, mut unlike, mut years, mut values) = (0, 0, 0, 0);
        let (mut is_repeated, mut scratch) = (false, String::new());
        for column in 0..width {
            let Some(name) = first.text(column).filter(is_value) else { continue };
            let (mut own, mut below) = (Evidence::default(), Evidence::default());
            own.see(name, &mut scratch);
            let (mut count, mut years_below) = (0, 0);
            for value in rest.iter().filter_map(|line| line.text(column)).filter(is_value) {
                below.see(value, &mut scratch);
                is_repeated |= value == name;
                count += 1;
                years_below += usize::from(is_year(value));
            }
            let name = name.trim();
            // A postal code or a telephone number is text, but not a name.
            let is_code = name.len() > 3 && name.parse::<u64>().is_ok();
            match (own.kind(), below.kind()) {
                (Kind::Text, _) if is_code => values += 1,
                (Kind::Text, Kind::Text) => {}
                (Kind::Text, _) if name.starts_with(|letter: char| letter.is_ascii_digit()) => unlike += 1,
                (Kind::Text, _) => names += 1,
                (_, Kind::Text) => values += 1,
                (own, below) if own != below => unlike += 1,
                _ if is_year(name) && years_below * 2 < count => years += 1,
                _ => values += 1,
            }
        }
        // A single year may be an ordinary number.
        if years == 1 && names + unlike == 0 {
            return Header::No;
        }
        match (names, unlike + years, values) {
            (0, 0, 0) if !is_repeated && first.filled() == width && is_distinct(first) => Header::Perhaps,
            (1.., _, 0) => Header::Yes,
            (names, weak, values) if names + weak > values => Header::Likely,
            _ => Header::No,
        }
    }
}

fn is_year(text: &str) -> bool {
    text.trim().parse::<u16>().is_ok_and(|year| (1900..2100).contains(&year))
}

fn is_distinct(line: &Line) -> bool {
    let mut names: Vec<&str> = line.fields.iter().map(|(name, _)| name.trim()).collect();
    names.sort_unstable();
    names.windows(2).all(|pair| pair[0] != pair[1])
}
