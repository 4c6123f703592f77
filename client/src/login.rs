//! The startup packet and authentication.

use bytes::BytesMut;
use fallible_iterator::FallibleIterator;
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{ChannelBinding, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256};
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;

use crate::config::ChannelBindingMode;
use crate::{Config, Connection, Diagnostic, Error, Result};

/// Logs in, and returns the backend's process ID and its secret for cancel requests.
pub(crate) fn run(connection: &mut Connection, config: &Config, binding: Option<Vec<u8>>) -> Result<(i32, i32)> {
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
    let binding = binding.filter(|_| config.channel_binding != ChannelBindingMode::Disable);
    let mut needs_binding = config.channel_binding == ChannelBindingMode::Require;
    let unbound = || Error::new("28000", "channel binding is required, but the server does not offer SCRAM with it");
    loop {
        connection.send(&output.split())?;
        match (connection.receive()?, scram.as_mut()) {
            (Message::ErrorResponse(body), _) => return Err(Error::server(Diagnostic::parse(body.fields()))),
            (
                Message::AuthenticationOk
                | Message::AuthenticationCleartextPassword
                | Message::AuthenticationMd5Password(_)
                | Message::ReadyForQuery(_),
                _,
            ) if needs_binding => return Err(unbound()),
            (Message::NoticeResponse(_), _) | (Message::AuthenticationOk, None) => {}
            (Message::AuthenticationCleartextPassword, None) => {
                frontend::password_message(password()?, &mut output).map_err(Error::unsendable)?;
            }
            (Message::AuthenticationMd5Password(body), None) => {
                let hash = md5_hash(config.user.as_bytes(), password()?, body.salt());
                frontend::password_message(hash.as_bytes(), &mut output).map_err(Error::unsendable)?;
            }
            (Message::AuthenticationSasl(body), None) => {
                let offered: Vec<&str> = body.mechanisms().collect().map_err(Error::protocol)?;
                let (mechanism, channel) = match binding.clone() {
                    Some(hash) if offered.contains(&SCRAM_SHA_256_PLUS) => {
                        (SCRAM_SHA_256_PLUS, ChannelBinding::tls_server_end_point(hash))
                    }
                    _ if needs_binding => return Err(unbound()),
                    _ if !offered.contains(&SCRAM_SHA_256) => {
                        return Err(Error::new("0A000", "the server's SASL mechanisms are not supported"));
                    }
                    Some(_) => (SCRAM_SHA_256, ChannelBinding::unrequested()),
                    None => (SCRAM_SHA_256, ChannelBinding::unsupported()),
                };
                let started = ScramSha256::new(password()?, channel);
                frontend::sasl_initial_response(mechanism, started.message(), &mut output)
                    .map_err(Error::unsendable)?;
                scram = Some(started);
            }
            (Message::AuthenticationSaslContinue(body), Some(exchange)) => {
                exchange.update(body.data()).map_err(scram_failed)?;
                frontend::sasl_response(exchange.message(), &mut output).map_err(Error::unsendable)?;
            }
            (Message::AuthenticationSaslFinal(body), Some(exchange)) => {
                exchange.finish(body.data()).map_err(scram_failed)?;
                (scram, needs_binding) = (None, false);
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
