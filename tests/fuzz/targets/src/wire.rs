//! Fuzzes the wire protocol: startup packets, messages, parameter values and COPY data.
//!
//! The input is a connection's byte stream. Decoding must not depend on how it is split, re-encoding a message must
//! restore its bytes, and responses that echo client text must be well framed.

mod copy;
mod encode;

use cairn_sql_protocol::backend::{self, ColumnDescription};
use cairn_sql_protocol::frontend::{self, Frame, Frontend, ProtocolError, Startup, sasl_initial};
use cairn_sql_types::io::{input, output_string, receive_built_in as receive, send_built_in as send};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, Type, TypeId};

use cairn_sql_testkit::{NoHost, settings};

/// The parameter types under test.
const TYPES: &[TypeId] = &[
    TypeId::BOOL,
    TypeId::INT4,
    TypeId::FLOAT8,
    TypeId::NUMERIC,
    TypeId::TEXT,
    TypeId::BYTEA,
    TypeId::TIMESTAMPTZ,
    TypeId::INTERVAL,
    TypeId::UUID,
    TypeId::JSONB,
];

/// Decodes the bytes of a connection.
///
/// # Panics
/// Panics if splitting the input changes the result, or if decoding loses information.
pub fn run(bytes: &[u8]) {
    let rest = start(bytes);
    let mut copied: Vec<&[u8]> = Vec::new();
    messages(rest, &mut copied);
    copy::check(&copied);
    // Also treat the input as messages after startup, and as a parameter value.
    messages(bytes, &mut Vec::new());
    value(bytes);
}

/// Consumes the handshake, which is any encryption requests followed by the startup message, and returns the rest.
fn start(bytes: &[u8]) -> &[u8] {
    let mut rest = bytes;
    loop {
        let found = frontend::startup(rest);
        let Ok(Some((packet, length))) = found else { return rest };
        assert!((8..=rest.len()).contains(&length));
        for cut in [0, 3, 4, length - 1] {
            assert_eq!(frontend::startup(&rest[..cut]), Ok(None), "an incomplete packet was decoded");
        }
        rest = &rest[length..];
        match packet {
            Startup::Tls | Startup::Gss => {}
            Startup::Cancel { secret, .. } => {
                assert!(secret.len() <= length);
                return rest;
            }
            Startup::Session { parameters, .. } => {
                answers(parameters.iter().flat_map(|(name, value)| [name.as_str(), value]));
                return rest;
            }
        }
    }
}

/// Decodes messages up to the first invalid frame and collects the COPY data.
fn messages<'a>(bytes: &'a [u8], copied: &mut Vec<&'a [u8]>) {
    let mut rest = bytes;
    while let Ok(Some(frame)) = frontend::next(rest) {
        let (whole, behind) = rest.split_at(frame.length);
        for cut in [0, 1, 4, frame.length - 1] {
            assert_eq!(frontend::next(&whole[..cut]), Ok(None), "an incomplete message was decoded");
        }
        assert_eq!(frontend::next(whole), Ok(Some(frame)), "the following bytes changed a message");
        if let Some(message) = message(&frame, whole)
            && let Frontend::CopyData(data) = message
        {
            copied.push(data);
        }
        rest = behind;
    }
}

/// Decodes a message and checks that it encodes back to the same bytes.
fn message<'a>(frame: &Frame<'a>, whole: &[u8]) -> Option<Frontend<'a>> {
    let message = match frame.decode() {
        Ok(message) => message,
        Err(error) => {
            refusal(&error);
            return None;
        }
    };
    if let Some(again) = encode::message(&message) {
        assert_eq!(again, whole, "{message:?}");
    }
    match &message {
        Frontend::Query(text) | Frontend::CopyFail(text) => answers([*text].into_iter()),
        Frontend::Parse { name, query, types } => {
            assert_eq!(types.iter().count(), types.len());
            answers([*name, *query].into_iter());
        }
        Frontend::Bind(bind) => {
            assert_eq!(bind.parameters.iter().count(), bind.parameters.len());
            bind.parameters.iter().flatten().for_each(value);
        }
        Frontend::Password(body) => {
            if let Ok((mechanism, data)) = sasl_initial(body) {
                assert!(mechanism.len() + data.len() < body.len());
            }
        }
        _ => {}
    }
    Some(message)
}

fn refusal(error: &ProtocolError) {
    let mut out = Vec::new();
    backend::error(&mut out, &SqlError::new(error.state(), error.to_string()));
    whole_messages(&out);
}

/// Parses the bytes as a value of each type. An accepted value must survive a round trip.
fn value(bytes: &[u8]) {
    let settings = settings();
    let context = EvalContext { settings: &settings, host: &NoHost };
    for ty in TYPES {
        if let Ok(datum) = receive(*ty, bytes) {
            let sent = sent(*ty, &datum);
            let again = receive(*ty, &sent).unwrap_or_else(|error| panic!("{ty:?} {datum:?}: {error}"));
            assert_eq!(self::sent(*ty, &again), sent, "{ty:?} {datum:?}");
        }
        let Ok(text) = std::str::from_utf8(bytes) else { continue };
        if let Ok(datum) = input(&context, Type::plain(*ty), text) {
            let shown = output_string(&context, *ty, &datum);
            let again = input(&context, Type::plain(*ty), &shown);
            let again = again.unwrap_or_else(|error| panic!("{ty:?} {text:?} is shown as {shown:?}: {error}"));
            assert_eq!(output_string(&context, *ty, &again), shown, "{ty:?} {text:?}");
        }
    }
}

fn sent(ty: TypeId, datum: &Datum) -> Vec<u8> {
    let mut out = Vec::new();
    send(ty, datum, &mut out);
    out
}

/// Encodes responses that echo client text and checks their framing.
fn answers<'a>(texts: impl Iterator<Item = &'a str>) {
    let mut out = Vec::new();
    for text in texts {
        let error = SqlError::unsupported(text).detail(text.to_owned()).hint(text.to_owned());
        backend::error(&mut out, &error);
        backend::notice(&mut out, "NOTICE", &error);
        backend::parameter_status(&mut out, text, text);
        backend::command_complete(&mut out, "SELECT", Some(1));
        backend::copy_data(&mut out, text.as_bytes());
        let column = ColumnDescription {
            name: text.as_bytes(),
            source: (0, 0),
            type_oid: 25,
            type_size: -1,
            modifier: -1,
            format: 0,
        };
        backend::row_description(&mut out, [column].into_iter());
    }
    whole_messages(&out);
}

/// Asserts that the bytes are a sequence of complete messages.
fn whole_messages(mut out: &[u8]) {
    while let [_, a, b, c, d, ..] = *out {
        let length = 1 + u32::from_be_bytes([a, b, c, d]) as usize;
        assert!((5..=out.len()).contains(&length), "a response of {length} bytes, but only {} remain", out.len());
        out = &out[length..];
    }
    assert!(out.is_empty(), "trailing bytes after the responses");
}
