//! The errors of the protocol. A driver decides by their code whether to retry a request.

use cairn_sql_types::SqlError;

use crate::frame::{Opcode, Writer};
use crate::response::Response;

pub type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Clone, Debug)]
pub enum Error {
    Protocol(String),
    BadCredentials(String),
    /// The request had no effect, and another instance may be able to serve it.
    Unavailable(String),
    Syntax(String),
    Invalid(String),
    Configuration(String),
    /// The table is empty if the keyspace exists.
    AlreadyExists {
        keyspace: String,
        table: String,
    },
    Unprepared(Vec<u8>),
    Sql(SqlError),
}

/// Returns from the function with [`Error::Invalid`].
#[doc(hidden)]
#[macro_export]
macro_rules! invalid {
    ($($message:tt)*) => {
        return Err($crate::error::Error::Invalid(format!($($message)*)))
    };
}

impl From<SqlError> for Error {
    fn from(error: SqlError) -> Self {
        Self::Sql(error)
    }
}

const SERVER_ERROR: i32 = 0x0000;
const PROTOCOL_ERROR: i32 = 0x000A;
const BAD_CREDENTIALS: i32 = 0x0100;
const OVERLOADED: i32 = 0x1001;
const IS_BOOTSTRAPPING: i32 = 0x1002;
const WRITE_TIMEOUT: i32 = 0x1100;
const READ_TIMEOUT: i32 = 0x1200;
const SYNTAX_ERROR: i32 = 0x2000;
const UNAUTHORIZED: i32 = 0x2100;
const INVALID: i32 = 0x2200;
const CONFIG_ERROR: i32 = 0x2300;
const ALREADY_EXISTS: i32 = 0x2400;
const UNPREPARED: i32 = 0x2500;
const QUORUM: u16 = 4;
const MESSAGE_BYTES_MAX: usize = 2000;

impl Error {
    pub fn unsupported(feature: impl std::fmt::Display) -> Self {
        SqlError::unsupported(feature).into()
    }

    /// Returns the SQLSTATE, or an empty string for an error of the protocol.
    pub fn state(&self) -> &str {
        match self {
            Self::Sql(error) => error.fields().state.as_str(),
            _ => "",
        }
    }

    fn code(&self, is_write: bool) -> i32 {
        match self {
            Self::Protocol(_) => PROTOCOL_ERROR,
            Self::BadCredentials(_) => BAD_CREDENTIALS,
            Self::Unavailable(_) => IS_BOOTSTRAPPING,
            Self::Syntax(_) => SYNTAX_ERROR,
            Self::Invalid(_) => INVALID,
            Self::Configuration(_) => CONFIG_ERROR,
            Self::AlreadyExists { .. } => ALREADY_EXISTS,
            Self::Unprepared(_) => UNPREPARED,
            Self::Sql(_) => match self.state().split_at(2) {
                ("42", "501") | ("28", _) => UNAUTHORIZED,
                ("40", "001" | "P01") | ("53", _) => OVERLOADED,
                // Drivers repeat a request after the other server errors, which could apply a write twice.
                ("08" | "40" | "57" | "58" | "XX", _) | ("55", "P03") if is_write => WRITE_TIMEOUT,
                ("57", "014") | ("55", "P03") => READ_TIMEOUT,
                ("08" | "40" | "57", _) => IS_BOOTSTRAPPING,
                ("58" | "XX", _) => SERVER_ERROR,
                _ => INVALID,
            },
        }
    }

    pub fn to_response(&self, is_write: bool) -> Response {
        let (code, message, mut body) = (self.code(is_write), self.to_string(), Vec::new());
        body.put_int(code);
        body.put_string(&message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)]);
        match self {
            Self::AlreadyExists { keyspace, table } => {
                body.put_string(keyspace);
                body.put_string(table);
            }
            Self::Unprepared(id) => body.put_short_bytes(id),
            _ if code == WRITE_TIMEOUT || code == READ_TIMEOUT => {
                // Zero of the one required replica have answered.
                body.put_short(QUORUM);
                body.put_int(0);
                body.put_int(1);
                if is_write { body.put_string("SIMPLE") } else { body.push(0) }
            }
            _ => {}
        }
        Response::new(Opcode::Error, body)
    }
}

impl std::fmt::Display for Error {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Protocol(message)
            | Self::BadCredentials(message)
            | Self::Unavailable(message)
            | Self::Syntax(message)
            | Self::Invalid(message)
            | Self::Configuration(message) => out.write_str(message),
            Self::AlreadyExists { keyspace, table } if table.is_empty() => {
                write!(out, "Keyspace {keyspace} already exists")
            }
            Self::AlreadyExists { keyspace, table } => write!(out, "Table {keyspace}.{table} already exists"),
            Self::Unprepared(id) => write!(out, "Prepared query with ID {} not found", hex::encode(id)),
            Self::Sql(error) => write!(out, "{} (SQLSTATE {})", error.fields().message, self.state()),
        }
    }
}
