//! Multibyte encodings. Character lengths and validity follow PostgreSQL's `wchar.c`. The mappings to Unicode come from
//! `encoding_rs`, with overrides in `multibyte.tsv` where PostgreSQL differs.

use std::sync::OnceLock;

use rustc_hash::FxHashMap;

/// The rule that determines a character's length.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Shape {
    /// Two bytes of 0xa1 or more. If `true`, 0x8e also starts a two-byte character and 0x8f a three-byte one.
    Euc(bool),
    /// Two bytes, except for the single-byte characters 0xa1..=0xdf.
    Sjis,
    /// Two bytes, of which the second may be any nonzero value.
    Double,
    /// Two bytes, or four if the second one is a digit.
    Gb18030,
}

/// The result of scanning the first character of a byte string.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Next {
    /// A valid character of this length.
    Character(usize),
    /// The input ends in the middle of a character.
    Incomplete,
    /// An invalid sequence of this length.
    Invalid(usize),
}

/// The conversion tables of one multibyte encoding.
pub(super) struct Multibyte {
    shape: Shape,
    library: &'static encoding_rs::Encoding,
    letters: FxHashMap<u32, char>,
    codes: FxHashMap<char, u32>,
}

/// Each supported encoding's name, length rule and `encoding_rs` equivalent.
static KNOWN: [(&str, Shape, &encoding_rs::Encoding); 8] = [
    ("EUC_JP", Shape::Euc(true), encoding_rs::EUC_JP),
    ("EUC_CN", Shape::Euc(false), encoding_rs::GBK),
    ("EUC_KR", Shape::Euc(false), encoding_rs::EUC_KR),
    ("SJIS", Shape::Sjis, encoding_rs::SHIFT_JIS),
    ("BIG5", Shape::Double, encoding_rs::BIG5),
    ("GBK", Shape::Double, encoding_rs::GBK),
    ("UHC", Shape::Double, encoding_rs::EUC_KR),
    ("GB18030", Shape::Gb18030, encoding_rs::GB18030),
];

/// Looks up an encoding by name, building its tables on first use.
pub(super) fn named(name: &str) -> Option<&'static Multibyte> {
    static READY: [OnceLock<Multibyte>; 8] = [const { OnceLock::new() }; 8];
    let at = KNOWN.iter().position(|(known, ..)| *known == name)?;
    Some(READY[at].get_or_init(|| Multibyte::new(KNOWN[at])))
}

pub(super) fn is_known(name: &str) -> bool {
    KNOWN.iter().any(|(known, ..)| *known == name)
}

impl Multibyte {
    fn new((name, shape, library): (&str, Shape, &'static encoding_rs::Encoding)) -> Self {
        let mut new = Self { shape, library, letters: FxHashMap::default(), codes: FxHashMap::default() };
        for code in (0x80..0x100).chain(0x8000..0x1_0000).chain(0x8f_a1a1..0x8f_ffff) {
            let bytes = bytes_of(code);
            if new.next(&bytes) == Next::Character(bytes.len())
                && let Some(letter) = new.library_char(&bytes)
            {
                new.letters.insert(code, letter);
                new.codes.entry(letter).or_insert(code);
            }
        }
        // Each line has the encoding, the first and last code, the first code's character, and the direction: `=` both
        // ways, `<` decoding only, `>` encoding only, `-` neither.
        for line in include_str!("multibyte.tsv").lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix('\t'))
        {
            let mut fields = line.split('\t');
            let mut number = || fields.next().and_then(|field| u32::from_str_radix(field, 16).ok()).unwrap_or_default();
            let (first, last, start) = (number(), number(), number());
            let way = fields.next().unwrap_or_default();
            if way == "-" {
                new.letters.retain(|code, _| !(first..=last).contains(code));
                new.codes.retain(|_, code| !(first..=last).contains(code));
            }
            for (code, letter) in (first..=last).zip(start..).filter(|_| way != "-") {
                let letter = char::from_u32(letter).unwrap_or_default();
                if way != ">"
                    && let Some(before) = new.letters.insert(code, letter)
                    && new.codes.get(&before) == Some(&code)
                {
                    new.codes.remove(&before);
                }
                if way != "<" {
                    new.codes.insert(letter, code);
                }
            }
        }
        new
    }

    /// Decodes one character with `encoding_rs`.
    fn library_char(&self, bytes: &[u8]) -> Option<char> {
        let text = self.library.decode_without_bom_handling_and_without_replacement(bytes)?;
        let mut letters = text.chars();
        letters.next().filter(|_| letters.next().is_none())
    }

    /// Decodes one character.
    pub(super) fn letter(&self, bytes: &[u8]) -> Option<char> {
        if bytes.len() == 4 {
            return self.library_char(bytes);
        }
        let code = bytes.iter().fold(0, |code, byte| code << 8 | u32::from(*byte));
        if code < 0x80 { char::from_u32(code) } else { self.letters.get(&code).copied() }
    }

    /// Appends a character's bytes. Returns `false` if the encoding lacks the character.
    pub(super) fn write(&self, letter: char, out: &mut Vec<u8>) -> bool {
        if letter.is_ascii() {
            out.push(letter as u8);
            return true;
        }
        if let Some(code) = self.codes.get(&letter) {
            out.extend(bytes_of(*code));
            return true;
        }
        if self.shape != Shape::Gb18030 {
            return false;
        }
        let mut buffer = [0; 4];
        let (bytes, _, missing) = self.library.encode(letter.encode_utf8(&mut buffer));
        out.extend_from_slice(&bytes);
        !missing
    }

    /// Scans the first character. `bytes` must not be empty.
    pub(super) fn next(&self, bytes: &[u8]) -> Next {
        let euc = |byte: u8| (0xa1..0xff).contains(&byte);
        let first = bytes[0];
        let length = match (self.shape, first) {
            (_, 1..0x80) => return Next::Character(1),
            (_, 0) => return Next::Invalid(1),
            (Shape::Sjis, 0xa1..0xe0) => 1,
            (Shape::Euc(true), 0x8f) => 3,
            (Shape::Gb18030, _) if bytes.get(1).is_some_and(u8::is_ascii_digit) => 4,
            _ => 2,
        };
        let Some(rest) = bytes.get(1..length) else { return Next::Incomplete };
        let valid = match self.shape {
            Shape::Euc(true) if first == 0x8e => (0xa1..0xe0).contains(&rest[0]),
            Shape::Euc(true) if first == 0x8f => rest.iter().copied().all(euc),
            Shape::Euc(_) => euc(first) && euc(rest[0]),
            Shape::Sjis if length == 1 => true,
            Shape::Sjis => matches!(first, 0x81..=0x9f | 0xe0..=0xfc) && matches!(rest[0], 0x40..=0x7e | 0x80..=0xfc),
            Shape::Double => rest[0] != 0,
            Shape::Gb18030 if length == 4 => {
                let lead = |byte: u8| (0x81..0xff).contains(&byte);
                lead(first) && lead(rest[1]) && rest[2].is_ascii_digit()
            }
            Shape::Gb18030 => (0x81..0xff).contains(&first) && matches!(rest[0], 0x40..=0x7e | 0x80..=0xfe),
        };
        if valid { Next::Character(length) } else { Next::Invalid(length) }
    }
}

/// Returns a code's big-endian bytes without leading zeros.
fn bytes_of(code: u32) -> Vec<u8> {
    let bytes = code.to_be_bytes();
    let start = bytes.iter().position(|byte| *byte != 0).unwrap_or(3);
    bytes[start..].to_vec()
}
