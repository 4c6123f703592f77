//! `inet` and `cidr`, `macaddr` and `macaddr8`.

use std::fmt::Write as _;

use crate::datum::Datum;
use crate::error::{SqlError, SqlState};
use crate::io::invalid_syntax;
use crate::ty::TypeId;

use super::{malformed, packed};

/// An IP address with a netmask.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Address {
    /// Whether this is an IPv6 address.
    pub v6: bool,
    /// The address; an IPv4 one in the low 32 bits.
    pub address: u128,
    /// The netmask length: at most 32 for IPv4 and 128 for IPv6.
    pub bits: u8,
}

/// `AF_INET` and `PGSQL_AF_INET6` of the binary form.
const FAMILY_V4: u8 = 2;
const FAMILY_V6: u8 = 3;

impl Address {
    /// Returns the address width in bits: 32 or 128.
    pub fn width(self) -> u8 {
        if self.v6 { 128 } else { 32 }
    }

    /// Returns a mask with all bits of the address set.
    pub fn all(self) -> u128 {
        if self.v6 { u128::MAX } else { u128::from(u32::MAX) }
    }

    /// Returns a mask with the host bits set.
    pub fn host_mask(self) -> u128 {
        let host = u32::from(self.width() - self.bits);
        if host == 128 { u128::MAX } else { (1 << host) - 1 }
    }

    /// Returns the address with its host bits cleared.
    pub fn network(self) -> Self {
        Self { address: self.address & !self.host_mask(), ..self }
    }

    /// Returns whether this network contains or equals `other`.
    pub fn covers(self, other: Self) -> bool {
        self.v6 == other.v6
            && self.bits <= other.bits
            && (self.address ^ other.address) & !self.host_mask() & self.all() == 0
    }

    fn octets(self) -> usize {
        usize::from(self.width()) / 8
    }

    fn put_address(self, address: u128, out: &mut Vec<u8>) {
        out.extend_from_slice(&address.to_be_bytes()[16 - self.octets()..]);
    }

    /// Encodes the family, network, netmask length and address, so that bytewise order matches the order of `inet`.
    pub fn to_bytes(self) -> Vec<u8> {
        let mut out = Vec::with_capacity(2 + 2 * self.octets());
        out.push(if self.v6 { 6 } else { 4 });
        let network = self.network().address;
        self.put_address(network, &mut out);
        out.push(self.bits);
        if self.address != network {
            self.put_address(self.address, &mut out);
        }
        out
    }

    /// Decodes a packed datum. Returns `None` for invalid bytes.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (family, rest) = bytes.split_first()?;
        let v6 = match family {
            4 => false,
            6 => true,
            _ => return None,
        };
        let octets = if v6 { 16 } else { 4 };
        let (network, rest) = rest.split_at_checked(octets)?;
        let (bits, own) = rest.split_first()?;
        let number = |bytes: &[u8]| bytes.iter().fold(0u128, |sum, byte| sum << 8 | u128::from(*byte));
        let address = match own.len() {
            0 => number(network),
            length if length == octets => number(own),
            _ => return None,
        };
        (usize::from(*bits) <= octets * 8).then_some(Self { v6, address, bits: *bits })
    }

    /// Formats the address without its netmask.
    pub fn host(self) -> String {
        match self.v6 {
            false => std::net::Ipv4Addr::from(self.address as u32).to_string(),
            true => {
                // Like the C library, print IPv4-compatible addresses such as `::1.2.3.4` in dotted form.
                let tail = self.address as u32;
                match self.address >> 32 == 0 && tail > 0xffff {
                    true => format!("::{}", std::net::Ipv4Addr::from(tail)),
                    false => std::net::Ipv6Addr::from(self.address).to_string(),
                }
            }
        }
    }

    /// Formats the value. `inet` omits a netmask that covers the whole address.
    pub fn show(self, is_cidr: bool) -> String {
        match !is_cidr && self.bits == self.width() {
            true => self.host(),
            false => format!("{}/{}", self.host(), self.bits),
        }
    }

    /// Implements `abbrev(cidr)`, which prints only the parts that the netmask covers.
    pub fn abbreviated(self) -> String {
        let part = if self.v6 { 16 } else { 8 };
        let count = usize::from(self.bits.div_ceil(part)).max(1);
        let shown = match (self.v6, self.bits) {
            (true, 0) => "::".to_owned(),
            (true, 113..) => self.host(),
            (true, _) => {
                let words: Vec<String> =
                    (0..count).map(|at| format!("{:x}", (self.address >> (112 - 16 * at)) as u16)).collect();
                words.join(":")
            }
            (false, _) => {
                let octets: Vec<String> =
                    (0..count).map(|at| ((self.address >> (24 - 8 * at)) as u8).to_string()).collect();
                octets.join(".")
            }
        };
        format!("{shown}/{}", self.bits)
    }

    pub(super) fn send(self, is_cidr: bool, out: &mut Vec<u8>) {
        let family = if self.v6 { FAMILY_V6 } else { FAMILY_V4 };
        out.extend_from_slice(&[family, self.bits, u8::from(is_cidr), self.octets() as u8]);
        self.put_address(self.address, out);
    }
}

pub(super) fn receive(ty: TypeId, bytes: &[u8]) -> Result<Datum, SqlError> {
    let refuse = |message: &str| SqlError::new(SqlState::INVALID_BINARY_REPRESENTATION, message);
    let [family, bits, _, length, address @ ..] = bytes else { return Err(malformed()) };
    let name = if ty == TypeId::CIDR { "cidr" } else { "inet" };
    let v6 = match *family {
        FAMILY_V4 => false,
        FAMILY_V6 => true,
        _ => return Err(refuse(&format!("invalid address family in external \"{name}\" value"))),
    };
    let octets = if v6 { 16 } else { 4 };
    if usize::from(*bits) > octets * 8 {
        return Err(refuse(&format!("invalid bits in external \"{name}\" value")));
    }
    if usize::from(*length) != octets || address.len() != octets {
        return Err(refuse(&format!("invalid length in external \"{name}\" value")));
    }
    let number = address.iter().fold(0u128, |sum, byte| sum << 8 | u128::from(*byte));
    let address = Address { v6, address: number, bits: *bits };
    if ty == TypeId::CIDR && address.network() != address {
        return Err(refuse("invalid external \"cidr\" value").detail("Value has bits set to right of mask."));
    }
    Ok(packed(ty, address.to_bytes()))
}

/// Reads an inet or cidr.
pub fn parse(text: &str, is_cidr: bool) -> Result<Address, SqlError> {
    let refuse = || invalid_syntax(if is_cidr { "cidr" } else { "inet" }, text);
    let (host, mask) = match text.split_once('/') {
        Some((host, mask)) => (host, Some(mask)),
        None => (text, None),
    };
    let v6 = text.contains(':');
    let width = if v6 { 128 } else { 32 };
    let mask = match mask {
        None => None,
        Some(digits) if !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit()) => {
            Some(digits.parse::<u8>().ok().filter(|bits| *bits <= width).ok_or_else(refuse)?)
        }
        Some(_) => return Err(refuse()),
    };
    let address = match v6 {
        true => {
            let address = host.parse::<std::net::Ipv6Addr>().map_err(|_| refuse())?;
            Address { v6, address: address.into(), bits: mask.unwrap_or(width) }
        }
        false => parse_v4(host, mask, is_cidr).ok_or_else(refuse)?,
    };
    if is_cidr && address.network() != address {
        return Err(SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, format!("invalid cidr value: \"{text}\""))
            .detail("Value has bits set to right of mask."));
    }
    Ok(address)
}

/// Parses one to four octets. A `cidr` without a netmask gets that of its classful network.
fn parse_v4(host: &str, mask: Option<u8>, is_cidr: bool) -> Option<Address> {
    let mut octets = Vec::with_capacity(4);
    for part in host.split('.') {
        let is_number = !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
        octets.push(part.parse::<u8>().ok().filter(|_| is_number)?);
    }
    let count = octets.len();
    if count > 4 {
        return None;
    }
    octets.resize(4, 0);
    let given = count as u8 * 8;
    let bits = match mask {
        Some(bits) if is_cidr || bits / 8 <= count as u8 => bits,
        Some(_) => return None,
        None if !is_cidr => (count == 4).then_some(32)?,
        None => match octets[0] {
            224 if count == 1 => 4,
            240.. => 32,
            224.. => given.max(8),
            192.. => given.max(24),
            128.. => given.max(16),
            _ => given.max(8),
        },
    };
    let address = octets.iter().fold(0u128, |sum, octet| sum << 8 | u128::from(*octet));
    Some(Address { v6: false, address, bits })
}

/// `08:00:2b:01:02:03`, `08-00-...`, `08002b:010203`, `0800.2b01.0203`, `08002b010203`
pub fn parse_mac(text: &str) -> Result<[u8; 6], SqlError> {
    let refuse = || invalid_syntax("macaddr", text);
    let trimmed = text.trim_matches(|c: char| c.is_ascii_whitespace());
    let separated = |separator: char| -> Option<Vec<&str>> {
        let parts: Vec<&str> = trimmed.split(separator).collect();
        (parts.len() == 6).then_some(parts)
    };
    let is_hex = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_hexdigit());
    if let Some(parts) = separated(':').or_else(|| separated('-')) {
        let mut bytes = [0; 6];
        for (byte, part) in bytes.iter_mut().zip(parts) {
            if !is_hex(part) {
                return Err(refuse());
            }
            *byte = u8::from_str_radix(part, 16).map_err(|_| {
                let message = format!("invalid octet value in \"macaddr\" value: \"{text}\"");
                SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message)
            })?;
        }
        return Ok(bytes);
    }
    let separator = trimmed.chars().find(|c| matches!(c, ':' | '-' | '.'));
    let parts: Vec<&str> = trimmed.split(|c| Some(c) == separator).collect();
    let lengths: &[usize] = match (separator, parts.len()) {
        (None, _) => &[12],
        (Some(':'), _) | (Some('-'), 2) => &[6, 6],
        _ => &[4, 4, 4],
    };
    let fits = parts.len() == lengths.len() && parts.iter().zip(lengths).all(|(part, length)| part.len() == *length);
    let digits = parts.concat();
    if !fits || !is_hex(&digits) {
        return Err(refuse());
    }
    let number = u64::from_str_radix(&digits, 16).map_err(|_| refuse())?;
    let mut bytes = [0; 6];
    bytes.copy_from_slice(&number.to_be_bytes()[2..]);
    Ok(bytes)
}

/// Parses eight pairs of hex digits, or six that are then widened. Separators are optional but must all be the same.
pub fn parse_mac8(text: &str) -> Result<[u8; 8], SqlError> {
    let refuse = || invalid_syntax("macaddr8", text);
    let mut rest = text.trim_matches(|c: char| c.is_ascii_whitespace());
    let (mut bytes, mut separator) = (Vec::with_capacity(8), None);
    loop {
        let pair = rest.get(..2).filter(|pair| pair.bytes().all(|byte| byte.is_ascii_hexdigit())).ok_or_else(refuse)?;
        bytes.push(u8::from_str_radix(pair, 16).map_err(|_| refuse())?);
        rest = &rest[2..];
        if rest.is_empty() {
            break;
        }
        if let Some(found) = rest.chars().next().filter(|c| matches!(c, ':' | '-' | '.')) {
            if *separator.get_or_insert(found) != found {
                return Err(refuse());
            }
            rest = &rest[1..];
        }
        if bytes.len() == 8 {
            return Err(refuse());
        }
    }
    let bytes = if bytes.len() == 6 { widen(&bytes) } else { bytes };
    bytes.try_into().map_err(|_| refuse())
}

/// Converts a 6-byte MAC address to 8 bytes by inserting `ff:fe` in the middle.
pub(crate) fn widen(mac: &[u8]) -> Vec<u8> {
    let (company, device) = mac.split_at(3);
    [company, &[0xff, 0xfe], device].concat()
}

pub(super) fn show_mac(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len() * 3);
    for (at, byte) in bytes.iter().enumerate() {
        let colon = if at == 0 { "" } else { ":" };
        write!(text, "{colon}{byte:02x}").expect("writing to memory cannot fail");
    }
    text
}
