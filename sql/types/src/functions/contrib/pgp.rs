//! Password-based OpenPGP messages (RFC 4880), for `pgp_sym_encrypt` and `pgp_sym_decrypt`.
//!
//! ```text
//!   session key packet | encrypted packet ( random prefix | [compressed packet (] literal packet [)] | SHA-1 packet )
//! ```

use std::io::Read;

use flate2::Compression;
use flate2::read::{DeflateDecoder, DeflateEncoder, ZlibDecoder, ZlibEncoder};
use sha1::{Digest, Sha1};

use super::cipher::{Algorithm, Cipher, Direction};
use super::{crypto_error, random_bytes};
use crate::datum::Datum;
use crate::error::{SqlError, SqlState};
use crate::functions::args::{Answer, Arg};
use crate::functions::declare::{f, functions, raw};
use crate::guard;
use crate::kernel::{Body, EvalContext};

// Packet tags.
const PUBLIC_SESSION_KEY: u8 = 1;
const SESSION_KEY: u8 = 3;
const COMPRESSED: u8 = 8;
const ENCRYPTED: u8 = 9;
const MARKER: u8 = 10;
const LITERAL: u8 = 11;
const ENCRYPTED_WITH_CHECK: u8 = 18;

/// The header of the modification detection code, which is a packet with a SHA-1 digest.
const CHECK_HEADER: [u8; 2] = [0xd3, 20];

const CIPHERS: &[(&str, u8)] =
    &[("3des", 2), ("cast5", 3), ("bf", 4), ("blowfish", 4), ("aes", 7), ("aes128", 7), ("aes192", 8), ("aes256", 9)];
const DIGESTS: &[(&str, u8)] = &[("md5", 1), ("sha1", 2), ("sha-1", 2), ("sha256", 8), ("sha384", 9), ("sha512", 10)];

fn corrupt() -> SqlError {
    crypto_error("Wrong key or corrupt data")
}

/// Returns the algorithm and the key length for a cipher's number.
fn cipher_of(number: u8) -> Result<(Algorithm, usize), SqlError> {
    match number {
        2 => Ok((Algorithm::TripleDes, 24)),
        3 => Err(SqlError::unsupported("cipher \"cast5\"")),
        4 => Ok((Algorithm::Blowfish, 16)),
        7..=9 => Ok((Algorithm::Aes, 8 * usize::from(number - 5))),
        _ => Err(corrupt()),
    }
}

/// Decodes the number of bytes that key derivation hashes.
fn hashed_bytes(code: u8) -> usize {
    (16 + usize::from(code & 15)) << ((code >> 4) + 6)
}

#[derive(Default)]
struct Options {
    cipher: u8,
    key_cipher: Option<u8>,
    digest: u8,
    s2k_mode: u8,
    /// See [`hashed_bytes`].
    s2k_count: u8,
    compression: u8,
    compression_level: u32,
    converts_crlf: bool,
    omits_check: bool,
    has_session_key: bool,
    is_unicode: bool,
}

impl Options {
    fn parse(argument: Option<&Datum>) -> Result<Self, SqlError> {
        let text = <Option<&str> as Arg>::get(argument)?.unwrap_or_default().to_ascii_lowercase();
        let mut own =
            Self { cipher: 7, digest: 2, s2k_mode: 3, s2k_count: 112, compression_level: 6, ..Self::default() };
        let illegal = || crypto_error("Illegal argument to function");
        for option in text.split_terminator(',') {
            let (name, value) = option.split_once('=').ok_or_else(illegal)?;
            let find = |known: &[(&str, u8)], what: &str| {
                let found = known.iter().find(|(name, _)| *name == value.trim()).map(|(_, number)| *number);
                found.ok_or_else(|| crypto_error(format!("Unsupported {what} algorithm")))
            };
            match (name.trim(), value.trim().parse::<usize>()) {
                ("cipher-algo", _) => own.cipher = find(CIPHERS, "cipher")?,
                ("s2k-cipher-algo", _) => own.key_cipher = Some(find(CIPHERS, "cipher")?),
                ("s2k-digest-algo", _) => own.digest = find(DIGESTS, "digest")?,
                ("s2k-mode", Ok(mode @ (0 | 1 | 3))) => own.s2k_mode = mode as u8,
                ("s2k-count", Ok(count @ 1024..)) if own.s2k_mode == 3 => {
                    own.s2k_count = (0..=u8::MAX).find(|code| hashed_bytes(*code) >= count).ok_or_else(illegal)?;
                }
                ("compress-algo", Ok(algorithm @ 0..=2)) => own.compression = algorithm as u8,
                ("compress-level", Ok(level @ 0..=9)) => own.compression_level = level as u32,
                ("convert-crlf", Ok(flag)) => own.converts_crlf = flag != 0,
                ("disable-mdc", Ok(flag)) => own.omits_check = flag != 0,
                ("sess-key", Ok(flag)) => own.has_session_key = flag != 0,
                ("unicode-mode", Ok(flag)) => own.is_unicode = flag != 0,
                _ => return Err(illegal()),
            }
        }
        Ok(own)
    }
}

/// Hashes `count` bytes of a repeated seed, and more often with leading zeros if the key is longer than the digest.
fn stretch<D: Digest>(seed: &[u8], count: usize, key_bytes: usize) -> Vec<u8> {
    let (chunk, mut key, mut zeros) = (seed.repeat(1 + 4096 / seed.len()), Vec::new(), Vec::new());
    while key.len() < key_bytes {
        let (mut hash, mut left) = (D::new(), count.max(seed.len()));
        hash.update(&zeros);
        while left > 0 {
            let part = &chunk[..left.min(chunk.len())];
            guard::work(2 * part.len());
            hash.update(part);
            left -= part.len();
        }
        key.extend_from_slice(hash.finalize().as_slice());
        zeros.push(0_u8);
    }
    key.truncate(key_bytes);
    key
}

fn take<'a>(input: &mut &'a [u8], count: usize) -> Result<&'a [u8], SqlError> {
    input.split_off(..count).ok_or_else(corrupt)
}

fn take_number(input: &mut &[u8], bytes: usize) -> Result<usize, SqlError> {
    Ok(take(input, bytes)?.iter().fold(0, |number, byte| (number << 8) | usize::from(*byte)))
}

/// Returns the cipher that a session key packet and a password determine.
fn session_cipher(mut packet: &[u8], password: &str) -> Result<Cipher, SqlError> {
    let &[4, number, mode @ (0 | 1 | 3), digest] = take(&mut packet, 4)? else { return Err(corrupt()) };
    let seed = guard::concat(&[take(&mut packet, if mode == 0 { 0 } else { 8 })?, password.as_bytes()]);
    let count = if mode == 3 { hashed_bytes(take(&mut packet, 1)?[0]) } else { 0 };
    let (algorithm, key_bytes) = cipher_of(number)?;
    let key = match digest {
        _ if password.is_empty() => return Err(crypto_error("Illegal argument to function")),
        1 => stretch::<md5::Md5>(&seed, count, key_bytes),
        2 => stretch::<Sha1>(&seed, count, key_bytes),
        8 => stretch::<sha2::Sha256>(&seed, count, key_bytes),
        9 => stretch::<sha2::Sha384>(&seed, count, key_bytes),
        10 => stretch::<sha2::Sha512>(&seed, count, key_bytes),
        _ => return Err(crypto_error("Unsupported digest algorithm")),
    };
    let (cipher, mut session_key) = (Cipher::new(algorithm, &key), packet.to_vec());
    cipher.cfb(&[], &mut session_key, Direction::Decrypt);
    match session_key.split_first() {
        None => Ok(cipher),
        Some((number, key)) => Ok(Cipher::new(cipher_of(*number).map_err(|_| corrupt())?.0, key)),
    }
}

fn packet(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let mut header = vec![0xc0 | tag];
    match parts.iter().map(|part| part.len()).sum::<usize>() {
        length @ 0..192 => header.push(length as u8),
        length @ 192..8384 => header.extend((length as u16 - 192 + 0xc000).to_be_bytes()),
        length => header.extend([255].into_iter().chain((length as u32).to_be_bytes())),
    }
    guard::concat(&[&[header.as_slice()][..], parts].concat())
}

/// Reads the tag and the body of the next packet that is not a marker.
fn take_packet(input: &mut &[u8]) -> Result<(u8, Vec<u8>), SqlError> {
    loop {
        let (first, mut body, mut is_partial) = (take(input, 1)?[0], Vec::new(), true);
        while std::mem::take(&mut is_partial) {
            let length = match first {
                0..0x80 => return Err(corrupt()),
                0x80..0xc0 if first & 3 == 3 => input.len(),
                0x80..0xc0 => take_number(input, 1 << (first & 3))?,
                _ => match take_number(input, 1)? {
                    length @ 0..192 => length,
                    high @ 192..224 => ((high - 192) << 8) + take_number(input, 1)? + 192,
                    255 => take_number(input, 4)?,
                    power => {
                        is_partial = true;
                        1 << (power & 31)
                    }
                },
            };
            let part = take(input, length)?;
            guard::reserve(16 + length);
            body.extend_from_slice(part);
        }
        let tag = if first < 0xc0 { (first >> 2) & 15 } else { first & 63 };
        if tag != MARKER {
            return Ok((tag, body));
        }
    }
}

/// Reads all output of a compressor or decompressor, within the call's memory limit.
fn read_all(reader: &mut dyn Read) -> Result<Vec<u8>, SqlError> {
    let (mut out, mut buffer) = (Vec::new(), [0_u8; 8192]);
    loop {
        let count = reader.read(&mut buffer).map_err(|_| corrupt())?;
        if count == 0 {
            return Ok(out);
        }
        guard::work(20 * count);
        guard::reserve_in(out.len(), out.capacity(), count);
        out.extend_from_slice(&buffer[..count]);
    }
}

/// Builds the literal packet of a text or `bytea`, compressed if the options ask for it.
fn plain_packet(value: Option<&Datum>, options: &Options) -> Result<Vec<u8>, SqlError> {
    // The format is followed by an empty file name and a zero date.
    let literal = |format: u8, data: &[u8]| packet(LITERAL, &[&[format, 0, 0, 0, 0, 0], data]);
    let format = if options.is_unicode { b'u' } else { b't' };
    let plain = match value {
        Some(Datum::Text(text)) if options.converts_crlf => literal(format, text.replace('\n', "\r\n").as_bytes()),
        Some(Datum::Text(text)) => literal(format, text.as_bytes()),
        bytes => literal(b'b', Arg::get(bytes)?),
    };
    let level = Compression::new(options.compression_level);
    let compressed = match (options.compression, options.compression_level) {
        (0, _) | (_, 0) => return Ok(plain),
        (1, _) => read_all(&mut DeflateEncoder::new(&plain[..], level))?,
        _ => read_all(&mut ZlibEncoder::new(&plain[..], level))?,
    };
    Ok(packet(COMPRESSED, &[&[options.compression], &compressed]))
}

fn encrypt(_: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
    let options = Options::parse(args.get(2))?;
    let key_cipher = options.key_cipher.filter(|_| options.has_session_key).unwrap_or(options.cipher);
    let mut header = vec![4, key_cipher, options.s2k_mode, options.digest];
    header.extend(random_bytes(if options.s2k_mode == 0 { 0 } else { 8 })?);
    header.extend((options.s2k_mode == 3).then_some(options.s2k_count));
    let mut cipher = session_cipher(&header, Arg::get(args.get(1))?)?;
    if options.has_session_key {
        let (algorithm, key_bytes) = cipher_of(options.cipher)?;
        let (key, start) = (random_bytes(key_bytes)?, header.len());
        header.push(options.cipher);
        header.extend_from_slice(&key);
        cipher.cfb(&[], &mut header[start..], Direction::Encrypt);
        cipher = Cipher::new(algorithm, &key);
    }
    let mut prefix = random_bytes(cipher.block_bytes)?;
    prefix.extend_from_within(cipher.block_bytes - 2..);
    let mut data = plain_packet(args.first(), &options)?;
    let encrypted = if options.omits_check {
        cipher.cfb(&[], &mut prefix, Direction::Encrypt);
        cipher.cfb(&prefix[2..], &mut data, Direction::Encrypt);
        packet(ENCRYPTED, &[&prefix, &data])
    } else {
        data = guard::concat(&[&prefix, &data, &CHECK_HEADER]);
        let digest = Sha1::digest(&data);
        data.extend_from_slice(digest.as_slice());
        cipher.cfb(&[], &mut data, Direction::Encrypt);
        packet(ENCRYPTED_WITH_CHECK, &[&[1], &data])
    };
    guard::concat(&[&packet(SESSION_KEY, &[&header]), &encrypted]).answer()
}

/// Decrypts a packet in place, verifies it and returns the packets inside. All failures give the same error.
fn decrypt_packet<'a>(cipher: &Cipher, tag: u8, body: &'a mut [u8]) -> Result<&'a [u8], SqlError> {
    let size = cipher.block_bytes;
    match tag {
        ENCRYPTED_WITH_CHECK if body.len() > size + 24 && body[0] == 1 => {
            let data = &mut body[1..];
            cipher.cfb(&[], data, Direction::Decrypt);
            let (checked, digest) = data.split_at(data.len() - 20);
            let difference = Sha1::digest(checked).iter().zip(digest).fold(0_u8, |all, (a, b)| all | (a ^ b));
            checked[size + 2..].strip_suffix(&CHECK_HEADER).filter(|_| difference == 0).ok_or_else(corrupt)
        }
        ENCRYPTED if body.len() > size + 2 => {
            let (prefix, data) = body.split_at_mut(size + 2);
            cipher.cfb(&prefix[2..], data, Direction::Decrypt);
            cipher.cfb(&[], prefix, Direction::Decrypt);
            if prefix[size - 2..size] == prefix[size..] { Ok(&*data) } else { Err(corrupt()) }
        }
        _ => Err(corrupt()),
    }
}

fn decrypt<const TEXT: bool>(_: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
    let (mut message, options): (&[u8], _) = (Arg::get(args.first())?, Options::parse(args.get(2))?);
    let (SESSION_KEY, header) = take_packet(&mut message)? else { return Err(corrupt()) };
    let cipher = session_cipher(&header, Arg::get(args.get(1))?)?;
    let (tag, mut body) = take_packet(&mut message)?;
    let mut plain = take_packet(&mut decrypt_packet(&cipher, tag, &mut body)?)?;
    if plain.0 == COMPRESSED {
        let inner = match plain.1.as_slice() {
            [0, data @ ..] => data.to_vec(),
            [1, data @ ..] => read_all(&mut DeflateDecoder::new(data))?,
            [2, data @ ..] => read_all(&mut ZlibDecoder::new(data))?,
            _ => return Err(crypto_error("Unsupported compression algorithm")),
        };
        plain = take_packet(&mut inner.as_slice())?;
    }
    let (LITERAL, [format, name_bytes, rest @ ..], []) = (plain.0, plain.1.as_slice(), message) else {
        return Err(corrupt());
    };
    let data = rest.get(usize::from(*name_bytes) + 4..).ok_or_else(corrupt)?;
    if !TEXT {
        return data.to_vec().answer();
    }
    match std::str::from_utf8(data).ok().filter(|text| !text.contains('\0')) {
        _ if !matches!(format, b't' | b'u') => Err(crypto_error("Not text data")),
        Some(text) if options.converts_crlf => text.replace("\r\n", "\n").answer(),
        Some(text) => text.answer(),
        None => {
            Err(SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, "invalid byte sequence for encoding \"UTF8\""))
        }
    }
}

fn key_id(mut message: &[u8]) -> Result<String, SqlError> {
    let (tag, body) = take_packet(&mut message)?;
    match (tag, body.get(1..9)) {
        (SESSION_KEY, _) => Ok("SYMKEY".to_owned()),
        (PUBLIC_SESSION_KEY, Some([0, 0, 0, 0, 0, 0, 0, 0])) => Ok("ANYKEY".to_owned()),
        (PUBLIC_SESSION_KEY, Some(id)) => Ok(hex::encode_upper(id)),
        _ => Err(SqlError::unsupported("pgp_key_id() of anything but an encrypted message")),
    }
}

const PUBLIC_KEY: Body = raw(|_, _| Err(SqlError::unsupported("PGP public-key encryption")));

functions! {
    9201020 pgp_sym_encrypt(TEXT, TEXT) -> BYTEA [volatile] = raw(encrypt);
    9201021 pgp_sym_encrypt(TEXT, TEXT, TEXT) -> BYTEA [volatile] = raw(encrypt);
    9201022 pgp_sym_encrypt_bytea(BYTEA, TEXT) -> BYTEA [volatile] = raw(encrypt);
    9201023 pgp_sym_encrypt_bytea(BYTEA, TEXT, TEXT) -> BYTEA [volatile] = raw(encrypt);
    9201024 pgp_sym_decrypt(BYTEA, TEXT) -> TEXT = raw(decrypt::<true>);
    9201025 pgp_sym_decrypt(BYTEA, TEXT, TEXT) -> TEXT = raw(decrypt::<true>);
    9201026 pgp_sym_decrypt_bytea(BYTEA, TEXT) -> BYTEA = raw(decrypt::<false>);
    9201027 pgp_sym_decrypt_bytea(BYTEA, TEXT, TEXT) -> BYTEA = raw(decrypt::<false>);
    9201028 pgp_key_id(BYTEA) -> TEXT = f!(|message: &[u8]| key_id(message));
    9201030 pgp_pub_encrypt(TEXT, BYTEA, TEXT) -> BYTEA [volatile] = PUBLIC_KEY;
    9201031 pgp_pub_encrypt_bytea(BYTEA, BYTEA, TEXT) -> BYTEA [volatile] = PUBLIC_KEY;
    9201032 pgp_pub_decrypt(BYTEA, BYTEA, TEXT, TEXT) -> TEXT = PUBLIC_KEY;
    9201033 pgp_pub_decrypt_bytea(BYTEA, BYTEA, TEXT, TEXT) -> BYTEA = PUBLIC_KEY;
    9201034 pgp_pub_encrypt(TEXT, BYTEA) -> BYTEA [volatile] = PUBLIC_KEY;
    9201035 pgp_pub_encrypt_bytea(BYTEA, BYTEA) -> BYTEA [volatile] = PUBLIC_KEY;
    9201036 pgp_pub_decrypt(BYTEA, BYTEA) -> TEXT = PUBLIC_KEY;
    9201037 pgp_pub_decrypt(BYTEA, BYTEA, TEXT) -> TEXT = PUBLIC_KEY;
    9201038 pgp_pub_decrypt_bytea(BYTEA, BYTEA) -> BYTEA = PUBLIC_KEY;
    9201039 pgp_pub_decrypt_bytea(BYTEA, BYTEA, TEXT) -> BYTEA = PUBLIC_KEY;
}
