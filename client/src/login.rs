//! The startup packet and authentication.

use bytes::BytesMut;
use fallible_iterator::FallibleIterator;
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{ChannelBinding, SCRAM_SHA_256, ScramSha256};
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;

use crate::{Config, Connection, Diagnostic, Error, Result};

/// Logs in, and returns the backend's process ID and its secret for cancel requests.
pub(crate) fn run(connection: &mut Connection, config: &Config) -> Result<(i32, i32)> {
    let mut parameters = vec![("user", config.user.as_str()), ("client_encoding", "UTF8")];
    parameters.extend(config.database.as_deref().map(|database| ("database", database)));
    parameters.extend(config.parameters.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    let mut output = BytesMut::new();
    frontend::startup_message(parameters, &mut output).map_err(Error::unsendable)?;
    let password = || {
        let missing = || Error::new("28P01", format!("the server requires a password for user \"{}\"", config.user));
        config.password.as_deref().map(str::as_bytes).ok_or_else(missing)
    };
    let scram_failed = |error| Error::io("28000", "SCRAM authentication failed", error);
    // Set until the server has proved that it knows the password too.
    let mut scram: Option<ScramSha256> = None;
    let mut key = (0, 0);
    loop {
        connection.send(&output.split())?;
        match (connection.receive()?, scram.as_mut()) {
            (Message::ErrorResponse(body), _) => return Err(Error::server(Diagnostic::parse(body.fields()))),
            (Message::NoticeResponse(_), _) | (Message::AuthenticationOk, None) => {}
            (Message::AuthenticationCleartextPassword, None) => {
                frontend::password_message(password()?, &mut output).map_err(Error::unsendable)?;
            }
            (Message::AuthenticationMd5Password(body), None) => {
                let hash = md5_hash(config.user.as_bytes(), password()?, body.salt());
                frontend::password_message(hash.as_bytes(), &mut output).map_err(Error::unsendable)?;
            }
            (Message::AuthenticationSasl(body), None) => {
                if !body.mechanisms().any(|name| Ok(name == SCRAM_SHA_256)).map_err(Error::protocol)? {
                    return Err(Error::new("0A000", "the server's SASL mechanisms are not supported"));
                }
                let started = ScramSha256::new(password()?, ChannelBinding::unsupported());
                frontend::sasl_initial_response(SCRAM_SHA_256, started.message(), &mut output)
                    .map_err(Error::unsendable)?;
                scram = Some(started);
            }
            (Message::AuthenticationSaslContinue(body), Some(exchange)) => {
                exchange.update(body.data()).map_err(scram_failed)?;
                frontend::sasl_response(exchange.message(), &mut output).map_err(Error::unsendable)?;
            }
            (Message::AuthenticationSaslFinal(body), Some(exchange)) => {
                exchange.finish(body.data()).map_err(scram_failed)?;
                scram = None;
            }
            (Message::AuthenticationGss | Message::AuthenticationSspi, None) => {
                return Err(Error::new("0A000", "GSSAPI authentication is not supported"));
            }
            (Message::BackendKeyData(body), None) => key = (body.process_id(), body.secret_key()),
            (Message::ReadyForQuery(_), None) => return Ok(key),
            _ => return Err(Error::protocol("unexpected message during login")),
        }
    }
}
