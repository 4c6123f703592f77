//! The registration of handlers.

use std::rc::Rc;

use serde::de::DeserializeOwned;

use crate::host::unexpected;
use crate::messages::{Event, Reply};
use crate::runtime::{Call, HandlerFuture};
use crate::{Error, Host, HttpRequest, HttpResponse, Result, Row, Trigger, Value};

type Handler = Box<dyn Fn(Host, Event) -> HandlerFuture>;

/// A change in the life of a service on one instance.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ServiceEvent {
    /// The service is about to get requests and jobs. If the handler fails, it does not get them.
    Start,
    /// The service gets no more requests or jobs. A crash skips this event.
    Stop,
    /// Its configuration has changed.
    ConfigChanged,
    /// The instance's replica set or the primary replica set has another leader.
    LeaderChanged,
}

/// The handlers of a plugin.
pub struct Plugin {
    /// Each handler with its kind and name.
    handlers: Vec<(&'static str, String, Handler)>,
}

impl Plugin {
    /// Collects the handlers that `register` adds.
    pub fn new(register: fn(&mut Self)) -> Self {
        let mut plugin = Self { handlers: Vec::new() };
        register(&mut plugin);
        plugin
    }

    /// Adds the body of a SQL function or procedure that is declared `LANGUAGE plugin AS 'PLUGIN.name'`. It returns
    /// `()`, a value, a [`Row`] or a vector of rows.
    pub fn function<T: Into<Reply>>(
        &mut self,
        name: &str,
        handler: impl AsyncFn(&mut Host, Row) -> Result<T> + 'static,
    ) {
        self.add("function", name, async move |host, event| match event {
            Event::Call(args) => handler(host, Row(args)).await.map(T::into),
            _ => Err(unexpected()),
        });
    }

    /// Adds the body of a trigger function. A BEFORE ROW trigger returns the row to write or delete, or `None` to skip
    /// it.
    pub fn trigger(
        &mut self,
        name: &str,
        handler: impl AsyncFn(&mut Host, Trigger) -> Result<Option<Vec<Value>>> + 'static,
    ) {
        self.add("trigger", name, async move |host, event| match event {
            Event::Trigger(trigger) => Ok(Reply::Rows(handler(host, trigger).await?.into_iter().collect())),
            _ => Err(unexpected()),
        });
    }

    /// Adds a check that a service's configuration must pass before it is stored or enabled.
    pub fn check<T: DeserializeOwned>(&mut self, service: &str, check: impl Fn(T) -> Result<()> + 'static) {
        let invalid = |error: serde_json::Error| Error::new("22023", format!("invalid configuration: {error}"));
        self.add("check", service, async move |_, event| match event {
            Event::Check(json) => check(serde_json::from_str(&json).map_err(invalid)?).map(Reply::from),
            _ => Err(unexpected()),
        });
    }

    /// Adds the handler of a service's life cycle.
    pub fn service(&mut self, service: &str, handler: impl AsyncFn(&mut Host, ServiceEvent) -> Result<()> + 'static) {
        self.add("service", service, async move |host, event| {
            let event = match event {
                Event::Start => ServiceEvent::Start,
                Event::Stop => ServiceEvent::Stop,
                Event::ConfigChanged => ServiceEvent::ConfigChanged,
                Event::LeaderChanged => ServiceEvent::LeaderChanged,
                _ => return Err(unexpected()),
            };
            handler(host, event).await.map(Reply::from)
        });
    }

    /// Adds the handler of a job that the manifest schedules.
    pub fn job(&mut self, name: &str, handler: impl AsyncFn(&mut Host) -> Result<()> + 'static) {
        self.add("job", name, async move |host, _| handler(host).await.map(Reply::from));
    }

    /// Adds the handler of the HTTP requests that the manifest routes to a service.
    pub fn http(
        &mut self,
        service: &str,
        handler: impl AsyncFn(&mut Host, HttpRequest) -> Result<HttpResponse> + 'static,
    ) {
        self.add("HTTP", service, async move |host, event| match event {
            Event::Http(request) => handler(host, request).await.map(Reply::Http),
            _ => Err(unexpected()),
        });
    }

    /// Adds a method for [`Host::rpc`].
    pub fn rpc(&mut self, method: &str, handler: impl AsyncFn(&mut Host, Vec<u8>) -> Result<Vec<u8>> + 'static) {
        self.add("RPC", method, async move |host, event| match event {
            Event::Rpc(payload) => handler(host, payload).await.map(Reply::from),
            _ => Err(unexpected()),
        });
    }

    /// Returns whether the body of a function or of a trigger function is registered.
    #[doc(hidden)]
    pub fn has_routine(&self, name: &str, is_trigger: bool) -> bool {
        let kind = if is_trigger { "trigger" } else { "function" };
        self.handlers.iter().any(|known| known.0 == kind && known.1 == name)
    }

    /// Starts the handler of an event.
    pub fn call(&self, name: &str, event: Event) -> Call {
        let (kind, is_optional) = match event {
            Event::Call(_) => ("function", false),
            Event::Trigger(_) => ("trigger", false),
            Event::Check(_) => ("check", true),
            Event::Start | Event::Stop | Event::ConfigChanged | Event::LeaderChanged => ("service", true),
            Event::Job => ("job", false),
            Event::Http(_) => ("HTTP", false),
            Event::Rpc(_) => ("RPC", false),
        };
        let result = match self.handlers.iter().rfind(|known| known.0 == kind && known.1 == name) {
            Some((.., handler)) => return Call::new(|host| handler(host, event)),
            None if is_optional => Ok(Reply::Nothing),
            None => Err(Error::new("42883", format!("{kind} handler \"{name}\" is not registered"))),
        };
        Call::new(|_| Box::pin(std::future::ready(result)))
    }

    fn add(
        &mut self,
        kind: &'static str,
        name: &str,
        handler: impl AsyncFn(&mut Host, Event) -> Result<Reply> + 'static,
    ) {
        let handler = Rc::new(handler);
        let start = move |mut host: Host, event| -> HandlerFuture {
            let handler = handler.clone();
            Box::pin(async move { handler(&mut host, event).await })
        };
        self.handlers.push((kind, name.to_owned(), Box::new(start)));
    }
}
