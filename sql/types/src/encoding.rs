//! Character set conversion. The server encoding is always UTF8, but clients and files may use other encodings.

mod multibyte;

use std::borrow::Cow;
use std::sync::OnceLock;

use rustc_hash::FxHashMap;

use self::multibyte::Next;
use crate::error::{SqlError, SqlState};

/// One of PostgreSQL's encodings.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Encoding(u8);

/// Encoding names, indexed by the values of PostgreSQL's `pg_enc`.
const NAMES: [&str; 42] = [
    "SQL_ASCII",
    "EUC_JP",
    "EUC_CN",
    "EUC_KR",
    "EUC_TW",
    "EUC_JIS_2004",
    "UTF8",
    "MULE_INTERNAL",
    "LATIN1",
    "LATIN2",
    "LATIN3",
    "LATIN4",
    "LATIN5",
    "LATIN6",
    "LATIN7",
    "LATIN8",
    "LATIN9",
    "LATIN10",
    "WIN1256",
    "WIN1258",
    "WIN866",
    "WIN874",
    "KOI8R",
    "WIN1251",
    "WIN1252",
    "ISO_8859_5",
    "ISO_8859_6",
    "ISO_8859_7",
    "ISO_8859_8",
    "WIN1250",
    "WIN1253",
    "WIN1254",
    "WIN1255",
    "WIN1257",
    "KOI8U",
    "SJIS",
    "BIG5",
    "GBK",
    "UHC",
    "GB18030",
    "JOHAB",
    "SHIFT_JIS_2004",
];

/// Aliases, in lower case and without punctuation.
const ALIASES: [(&str, &str); 43] = [
    ("abc", "WIN1258"),
    ("alt", "WIN866"),
    ("iso88591", "LATIN1"),
    ("iso885910", "LATIN6"),
    ("iso885913", "LATIN7"),
    ("iso885914", "LATIN8"),
    ("iso885915", "LATIN9"),
    ("iso885916", "LATIN10"),
    ("iso88592", "LATIN2"),
    ("iso88593", "LATIN3"),
    ("iso88594", "LATIN4"),
    ("iso88599", "LATIN5"),
    ("koi8", "KOI8R"),
    ("mskanji", "SJIS"),
    ("shiftjis", "SJIS"),
    ("tcvn", "WIN1258"),
    ("tcvn5712", "WIN1258"),
    ("unicode", "UTF8"),
    ("vscii", "WIN1258"),
    ("win", "WIN1251"),
    ("win932", "SJIS"),
    ("win936", "GBK"),
    ("win949", "UHC"),
    ("win950", "BIG5"),
    ("windows1250", "WIN1250"),
    ("windows1251", "WIN1251"),
    ("windows1252", "WIN1252"),
    ("windows1253", "WIN1253"),
    ("windows1254", "WIN1254"),
    ("windows1255", "WIN1255"),
    ("windows1256", "WIN1256"),
    ("windows1257", "WIN1257"),
    ("windows1258", "WIN1258"),
    ("windows866", "WIN866"),
    ("windows874", "WIN874"),
    ("windows932", "SJIS"),
    ("windows936", "GBK"),
    ("windows949", "UHC"),
    ("windows950", "BIG5"),
    ("iso88595", "ISO_8859_5"),
    ("iso88596", "ISO_8859_6"),
    ("iso88597", "ISO_8859_7"),
    ("iso88598", "ISO_8859_8"),
];

/// The mapping between bytes 128..=255 of a single-byte encoding and Unicode, in both directions.
struct Page {
    letters: Vec<Option<char>>,
    bytes: FxHashMap<char, u8>,
}

fn pages() -> &'static FxHashMap<&'static str, Page> {
    static PAGES: OnceLock<FxHashMap<&'static str, Page>> = OnceLock::new();
    PAGES.get_or_init(|| {
        let page = |line: &'static str| {
            let (name, codes) = line.split_once('\t').expect("a name and its codes");
            let letter = |code: &str| u32::from_str_radix(code, 16).ok().and_then(char::from_u32);
            let letters: Vec<Option<char>> = codes.split(' ').map(letter).collect();
            let bytes =
                letters.iter().zip(128..=u8::MAX).filter_map(|(letter, byte)| Some(((*letter)?, byte))).collect();
            (name, Page { letters, bytes })
        };
        include_str!("encoding/single.tsv").lines().map(page).collect()
    })
}

impl Encoding {
    /// The server encoding.
    pub const UTF8: Self = Self(6);
    /// No conversion. Unlike in PostgreSQL, the bytes must still be valid UTF-8.
    pub const SQL_ASCII: Self = Self(0);

    /// Looks up an encoding by name or alias, ignoring case and punctuation: `UTF-8`, `latin1`, `ISO-8859-1`,
    /// `windows-1252`.
    pub fn named(name: &str) -> Option<Self> {
        let plain = |name: &str| {
            name.chars()
                .filter(char::is_ascii_alphanumeric)
                .map(|letter| letter.to_ascii_lowercase())
                .collect::<String>()
        };
        let wanted = plain(name);
        let own = ALIASES.iter().find(|(alias, _)| *alias == wanted).map_or(wanted, |(_, name)| plain(name));
        NAMES.iter().position(|name| plain(name) == own).map(|number| Self(number as u8))
    }

    /// Looks up an encoding by PostgreSQL's encoding number.
    pub fn numbered(number: i32) -> Option<Self> {
        let number = u8::try_from(number).ok().filter(|number| usize::from(*number) < NAMES.len())?;
        Some(Self(number))
    }

    /// Returns the canonical name.
    pub fn name(self) -> &'static str {
        NAMES[usize::from(self.0)]
    }

    /// Returns PostgreSQL's encoding number.
    pub fn number(self) -> i32 {
        self.0.into()
    }

    /// Returns whether text in this encoding needs no conversion.
    pub fn is_plain(self) -> bool {
        matches!(self, Self::UTF8 | Self::SQL_ASCII)
    }

    /// Returns whether Cairn can convert to and from this encoding.
    pub fn is_supported(self) -> bool {
        self.is_plain() || multibyte::is_known(self.name()) || pages().contains_key(self.name())
    }

    fn page(self) -> Result<&'static Page, SqlError> {
        pages().get(self.name()).ok_or_else(|| SqlError::unsupported(format!("text in encoding {}", self.name())))
    }

    /// Converts bytes in this encoding to UTF-8. Fails with 22021 for an invalid byte sequence and 22P05 for a
    /// character without an equivalent.
    pub fn decode(self, bytes: &[u8]) -> Result<Cow<'_, str>, SqlError> {
        if self.is_plain() {
            return crate::io::utf8(bytes).map(Cow::Borrowed);
        }
        if let (true, Ok(text)) = (bytes.is_ascii() && !bytes.contains(&0), std::str::from_utf8(bytes)) {
            return Ok(Cow::Borrowed(text));
        }
        let mut text = String::with_capacity(bytes.len());
        match self.decode_part(bytes, &mut text)? {
            read if read == bytes.len() => Ok(Cow::Owned(text)),
            read => Err(self.invalid(&bytes[read..])),
        }
    }

    /// Converts bytes that may end in the middle of a character, appends the result to `text` and returns the number of
    /// bytes consumed. On an error, `text` includes the characters before the invalid one.
    pub fn decode_part(self, bytes: &[u8], text: &mut String) -> Result<usize, SqlError> {
        let Some(multibyte) = multibyte::named(self.name()) else {
            let page = self.page()?;
            for byte in bytes {
                text.push(match byte {
                    0 => return Err(self.invalid(&[0])),
                    1..128 => char::from(*byte),
                    _ => page.letters[usize::from(*byte) - 128]
                        .ok_or_else(|| no_equivalent(&[*byte], self, Self::UTF8))?,
                });
            }
            return Ok(bytes.len());
        };
        let mut at = 0;
        while at < bytes.len() {
            let length = match multibyte.next(&bytes[at..]) {
                Next::Character(length) => length,
                Next::Incomplete => break,
                Next::Invalid(length) => return Err(self.invalid(&bytes[at..at + length])),
            };
            let character = &bytes[at..at + length];
            text.push(multibyte.letter(character).ok_or_else(|| no_equivalent(character, self, Self::UTF8))?);
            at += length;
        }
        Ok(at)
    }

    /// Returns error 22021 for an invalid byte sequence.
    pub fn invalid(self, bytes: &[u8]) -> SqlError {
        let message = format!("invalid byte sequence for encoding \"{}\": {}", self.name(), shown(bytes));
        SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, message)
    }

    /// Converts text to this encoding. Fails with 22P05 for a character without an equivalent.
    pub fn encode(self, text: &str) -> Result<Cow<'_, [u8]>, SqlError> {
        if self.is_plain() || text.is_ascii() {
            return Ok(Cow::Borrowed(text.as_bytes()));
        }
        if let Some(multibyte) = multibyte::named(self.name()) {
            let mut out = Vec::with_capacity(text.len());
            for letter in text.chars() {
                if !multibyte.write(letter, &mut out) {
                    return Err(no_equivalent(letter.encode_utf8(&mut [0; 4]).as_bytes(), Self::UTF8, self));
                }
            }
            return Ok(Cow::Owned(out));
        }
        let page = self.page()?;
        let byte = |letter: char| match u8::try_from(letter).ok().filter(u8::is_ascii) {
            Some(byte) => Ok(byte),
            None => page
                .bytes
                .get(&letter)
                .copied()
                .ok_or_else(|| no_equivalent(letter.encode_utf8(&mut [0; 4]).as_bytes(), Self::UTF8, self)),
        };
        text.chars().map(byte).collect::<Result<Vec<u8>, _>>().map(Cow::Owned)
    }
}

/// Formats bytes as `0xe2 0x82`.
fn shown(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("0x{byte:02x}")).collect::<Vec<_>>().join(" ")
}

fn no_equivalent(bytes: &[u8], from: Encoding, to: Encoding) -> SqlError {
    let message = format!(
        "character with byte sequence {} in encoding \"{}\" has no equivalent in encoding \"{}\"",
        shown(bytes),
        from.name(),
        to.name()
    );
    SqlError::new(SqlState::UNTRANSLATABLE_CHARACTER, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_found_however_they_are_written() {
        for (name, own) in
            [("utf-8", "UTF8"), ("Latin1", "LATIN1"), ("ISO-8859-15", "LATIN9"), ("windows-1252", "WIN1252")]
        {
            assert_eq!(Encoding::named(name).map(Encoding::name), Some(own));
        }
        assert_eq!(Encoding::named("xx"), None);
    }

    #[test]
    fn text_round_trips() {
        let windows = Encoding::named("WIN1252").unwrap();
        assert_eq!(&*windows.encode("a€é").unwrap(), b"a\x80\xe9");
        assert_eq!(windows.decode(b"a\x80\xe9").unwrap(), "a€é");
        assert_eq!(windows.encode("Ж").unwrap_err().state().as_str(), "22P05");
        assert_eq!(windows.decode(b"\x81").unwrap_err().state().as_str(), "22P05");
    }

    #[test]
    fn characters_have_several_bytes() {
        let sjis = Encoding::named("SJIS").unwrap();
        assert_eq!(&*sjis.encode("a表ｱ").unwrap(), b"a\x95\x5c\xb1");
        assert_eq!(sjis.decode(b"a\x95\x5c\xb1").unwrap(), "a表ｱ");
        let mut text = String::new();
        assert_eq!(sjis.decode_part(b"\x95\x5c\x95", &mut text).unwrap(), 2);
        assert_eq!(text, "表");
        let error = sjis.decode(b"\x95\x20").unwrap_err();
        assert_eq!(error.fields().message, "invalid byte sequence for encoding \"SJIS\": 0x95 0x20");
        assert_eq!(Encoding::named("GB18030").unwrap().decode(b"\x81\x30\x84\x36").unwrap(), "¥");
    }
}
