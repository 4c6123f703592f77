//! `AUTH`, `HELLO` and `RESET`. Each login opens a new SQL session.

use super::Connection;
use crate::args::{Args, integer, text};
use crate::commands::REDIS_VERSION;
use crate::error::{Error, Result, SYNTAX, fail};
use crate::keyspace::Keyspace;
use crate::reply::{OK, Reply};

const WRONG_PASSWORD: &str = "WRONGPASS invalid username-password pair or user is disabled.";

impl Connection {
    /// Logs in as the user `default` if the database asks for no password.
    pub(super) async fn log_in_without_password(&mut self) -> Result<()> {
        match self.log_in(b"default", None).await {
            Err(Error::Command(text)) if text == WRONG_PASSWORD => Ok(()),
            result => result,
        }
    }

    async fn log_in(&mut self, user: &[u8], password: Option<&[u8]>) -> Result<()> {
        let user = text(user);
        let mut session = match self.server.log_in(self.peer, &user, password).await {
            Err(error) if error.state().starts_with("28") => return Err(Error::Command(WRONG_PASSWORD.to_owned())),
            result => result?,
        };
        session.database = self.client.database.get();
        self.client.user.replace(user.into_owned());
        self.db = Some(Keyspace::new(session, self.server.clone(), self.client.clone()));
        Ok(())
    }

    pub(super) async fn auth(&mut self, args: Args<'_>) -> Result<Reply> {
        match args.rest {
            [password] => self.log_in(b"default", Some(password)).await?,
            [user, password] => self.log_in(user, Some(password)).await?,
            _ => return fail(SYNTAX),
        }
        Ok(OK)
    }

    pub(super) async fn hello(&mut self, mut args: Args<'_>) -> Result<Reply> {
        let protocol = match args.optional().map(|version| integer(version)) {
            None => 2 + i64::from(self.client.is_resp3.get()),
            Some(Ok(version @ (2 | 3))) => version,
            Some(Ok(_)) => return Err(Error::Command("NOPROTO unsupported protocol version".to_owned())),
            Some(Err(_)) => return fail("Protocol version is not an integer or out of range"),
        };
        while let Some(option) = args.keyword() {
            match (option.as_str(), args.rest.len()) {
                ("AUTH", 2..) => self.log_in(args.next()?, Some(args.next()?)).await?,
                ("SETNAME", 1..) => self.client.set_name(args.next()?)?,
                _ => return fail(format!("Syntax error in HELLO option '{option}'")),
            }
        }
        self.db()?;
        self.client.is_resp3.set(protocol == 3);
        Ok(Reply::map([
            ("server", "redis".into()),
            ("version", REDIS_VERSION.into()),
            ("proto", protocol.into()),
            ("id", self.client.id.into()),
            ("mode", self.server.settings.get().mode().into()),
            ("role", "master".into()),
            ("modules", Reply::Array(Vec::new())),
        ]))
    }

    pub(super) async fn reset(&mut self) -> Result<Reply> {
        self.unsubscribe_all();
        self.client.take_messages();
        (self.db, self.queue, self.watched) = Default::default();
        self.client.database.set(0);
        self.client.is_resp3.set(false);
        self.client.reads_replicas.set(false);
        self.client.name.take();
        self.client.reply_mode.take();
        self.log_in_without_password().await.map(|()| Reply::status("RESET"))
    }
}
