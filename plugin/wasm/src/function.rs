//! `LANGUAGE wasm`: one exported function over numbers, in a core module without imports.

use cairn_plugin::messages::{Event, Reply};
use cairn_plugin::{Error, Result, Value};
use wasmtime::{Engine, ExternType, Func, Instance, Module, Store, Val, ValType, bail, format_err};

use crate::call::Program;
use crate::memory::Account;
use crate::{compile_limits, invalid};

pub(crate) struct Function {
    module: Module,
    export: String,
    params: Vec<ValType>,
    has_result: bool,
}

pub(crate) fn compile(engine: &Engine, bytes: &[u8], export: &str, signature: &str) -> Result<Function> {
    let refuse = |message: String| Err(Error::new("42P13", message));
    let binary = wat::parse_bytes(bytes).map_err(invalid)?;
    compile_limits::prepare(&binary)?;
    let module = Module::new(engine, binary).map_err(invalid)?;
    if let Some(import) = module.imports().next() {
        return refuse(format!("the module must have no imports, but imports {}.{}", import.module(), import.name()));
    }
    let Some(ExternType::Func(ty)) = module.get_export(export) else {
        return refuse(format!("the module does not export a function \"{export}\""));
    };
    let (params, results): (Vec<_>, Vec<_>) = (ty.params().collect(), ty.results().collect());
    let list = |types: &[ValType]| types.iter().map(ValType::to_string).collect::<Vec<_>>().join(", ");
    let actual = format!("({}) -> ({})", list(&params), list(&results));
    if actual != signature {
        return refuse(format!("the export \"{export}\" has the type {actual}, but the declaration needs {signature}"));
    }
    Ok(Function { module, export: export.to_owned(), params, has_result: !results.is_empty() })
}

impl Program for Function {
    type Exports = Func;

    async fn instantiate(&self, store: &mut Store<Account>) -> wasmtime::Result<Func> {
        let instance = Instance::new_async(&mut *store, &self.module, &[]).await?;
        instance.get_func(store, &self.export).ok_or_else(|| format_err!("the export is missing"))
    }

    async fn handle(
        &self,
        store: &mut Store<Account>,
        function: &Func,
        _: &str,
        event: Event,
    ) -> wasmtime::Result<Result<Reply>> {
        let Event::Call(args) = event else { bail!("a module handles only function calls") };
        let args = self.params.iter().zip(args).map(|pair| match pair {
            (ValType::I32, Value::Boolean(value)) => Ok(Val::I32(value.into())),
            (ValType::I32, Value::Integer(value)) => Ok(Val::I32(value.try_into()?)),
            (ValType::I64, Value::Integer(value)) => Ok(Val::I64(value)),
            (ValType::F32, Value::Float(value)) => Ok(Val::from(value as f32)),
            (ValType::F64, Value::Float(value)) => Ok(Val::from(value)),
            (ty, value) => Err(format_err!("cannot pass {value:?} as {ty}")),
        });
        let (args, mut result) =
            (args.collect::<wasmtime::Result<Vec<Val>>>()?, self.has_result.then_some(Val::I32(0)));
        function.call_async(store, &args, result.as_mut_slice()).await?;
        Ok(Ok(match result {
            Some(Val::I32(value)) => value.into(),
            Some(Val::I64(value)) => value.into(),
            Some(Val::F32(bits)) => f64::from(f32::from_bits(bits)).into(),
            Some(Val::F64(bits)) => f64::from_bits(bits).into(),
            _ => Reply::Nothing,
        }))
    }
}
