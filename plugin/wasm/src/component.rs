//! The component of a plugin.

use cairn_plugin::Result;
use cairn_plugin::messages::{Event, Reply};
use cairn_plugin::runtime::WIT;
use wasmtime::component::{Component, Linker};
use wasmtime::{Engine, Store};
use wit_component::{ComponentEncoder, StringEncoding, embed_component_metadata};

use crate::bindings::{Convert, Plugin, PluginPre, wit};
use crate::call::{Program, SLICE_TICKS};
use crate::memory::Account;
use crate::{invalid, wasi};

const CORE_MODULE_HEADER: &[u8] = b"\0asm\x01\0\0\0";

pub(crate) fn compile(engine: &Engine, bytes: &[u8]) -> Result<PluginPre<Account>> {
    let bytes = wat::parse_bytes(bytes).map_err(invalid)?.into_owned();
    let bytes = if bytes.starts_with(CORE_MODULE_HEADER) { wrap_module(engine, bytes)? } else { bytes };
    link(engine, &bytes).map_err(invalid)
}

/// Turns a core module, as the targets `wasm32-wasip1` and `wasm32-unknown-unknown` produce it, into a component.
fn wrap_module(engine: &Engine, module: Vec<u8>) -> Result<Vec<u8>> {
    // The encoder panics if a section ends beyond the module.
    wasmtime::Module::validate(engine, &module).map_err(invalid)?;
    let encoder = ComponentEncoder::default().module(&embed_world(module, WIT)?).map_err(invalid)?;
    encoder.adapter(wasi::MODULE, &wasi::adapter()?).and_then(|mut encoder| encoder.encode()).map_err(invalid)
}

/// Declares that a core module implements the only world in `wit`.
pub(crate) fn embed_world(mut module: Vec<u8>, wit: &str) -> Result<Vec<u8>> {
    let mut resolve = wit_parser::Resolve::new();
    let package = resolve.push_str("plugin.wit", wit).map_err(invalid)?;
    let world = resolve.select_world(&[package], None).map_err(invalid)?;
    embed_component_metadata(&mut module, &resolve, world, StringEncoding::UTF8).map_err(invalid)?;
    Ok(module)
}

fn link(engine: &Engine, bytes: &[u8]) -> wasmtime::Result<PluginPre<Account>> {
    let mut linker = Linker::<Account>::new(engine);
    linker.instance("cairn:plugin/host@0.1.0")?.func_wrap_async("ask", |mut store, (request,): (wit::Request,)| {
        store.data().mailbox.send(request.convert());
        Box::new(async move {
            let reply: Result<wit::Reply, wit::Error> = store.data().mailbox.receive().await.convert();
            store.set_epoch_deadline(SLICE_TICKS);
            Ok((reply,))
        })
    })?;
    wasi::link(&mut linker)?;
    PluginPre::new(linker.instantiate_pre(&Component::new(engine, bytes)?)?)
}

impl Program for PluginPre<Account> {
    type Exports = Plugin;

    async fn instantiate(&self, store: &mut Store<Account>) -> wasmtime::Result<Plugin> {
        self.instantiate_async(store).await
    }

    async fn handle(
        &self,
        store: &mut Store<Account>,
        exports: &Plugin,
        name: &str,
        event: Event,
    ) -> wasmtime::Result<Result<Reply>> {
        let reply = exports.call_handle(&mut *store, name, &event.convert()).await?;
        for is_error in [false, true] {
            if !store.data().unfinished_lines[usize::from(is_error)].is_empty() {
                Box::pin(wasi::flush(store.data_mut(), is_error)).await;
            }
        }
        Ok(reply.convert())
    }
}
