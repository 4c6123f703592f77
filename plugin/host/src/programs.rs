//! The runnable code of plugins and WebAssembly functions. Each is compiled once per process, away from the cores.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use base64::Engine;
use cairn_plugin::Plugin;
use cairn_plugin::runtime::{Code, Sandbox};
use cairn_sql_catalog::routine::Routine;
use cairn_sql_types::{SqlError, TypeId, guard};
use futures::FutureExt;
use futures::future::{LocalBoxFuture, Shared};
use tokio::sync::Semaphore;

use crate::error::{Result, about, error, from_plugin};
use crate::version::{Deployment, VersionId};
use crate::{LinkedPackage, Package, Plugins};

const FUNCTIONS_MAX: usize = 256;
const FUNCTION_BYTES_MAX: usize = 4 << 20;

#[derive(Clone)]
pub(crate) enum Program {
    Sandboxed(Arc<dyn Code>),
    Linked(Rc<Plugin>),
}

/// A compilation. It is a task, so it goes on if the statement that needed it is cancelled.
type Loading = Shared<LocalBoxFuture<'static, Result<Program>>>;

pub(crate) struct Programs {
    sandbox: Option<Arc<dyn Sandbox>>,
    linked: Vec<LinkedPackage>,
    plugins: RefCell<BTreeMap<VersionId, Loading>>,
    /// Oldest first.
    functions: RefCell<Vec<(Arc<Routine>, Loading)>>,
    /// Admits one compilation at a time.
    compiler: Arc<Semaphore>,
}

impl Programs {
    pub(crate) fn new(Plugins { sandbox, linked, .. }: Plugins) -> Self {
        Self {
            sandbox,
            linked,
            plugins: RefCell::default(),
            functions: RefCell::default(),
            compiler: Arc::new(Semaphore::new(1)),
        }
    }

    /// Finds the package with this name and version in the binary.
    pub(crate) fn find_linked(&self, id: &VersionId) -> Result<Option<(Package, &LinkedPackage)>> {
        for linked in &self.linked {
            let package = linked.package()?;
            if (package.name(), package.version()) == (&id.name, &id.version) {
                return Ok(Some((package, linked)));
            }
        }
        Ok(None)
    }

    /// Returns the code of a version. `read` gets the path of its component.
    pub(crate) async fn of_plugin<F>(&self, deployment: &Deployment, read: impl FnOnce(String) -> F) -> Result<Program>
    where
        F: Future<Output = Result<Vec<u8>>> + 'static,
    {
        let id = &deployment.id;
        let known = self.plugins.borrow().get(id).filter(|known| !matches!(known.peek(), Some(Err(_)))).cloned();
        let loading = known.unwrap_or_else(|| {
            let loading = match &deployment.component {
                Some(path) => {
                    let compiled = self.compile(read(path.clone()), |sandbox, bytes| sandbox.compile_plugin(bytes));
                    in_background(compiled)
                }
                None => std::future::ready(self.link(deployment)).boxed_local().shared(),
            };
            self.plugins.borrow_mut().insert(id.clone(), loading.clone());
            loading
        });
        loading.await.map_err(|error| match error.state().as_str() {
            "42P13" => {
                about(id, error).hint("Build the component with the SDK from `cairn plugin new`, and install it again.")
            }
            _ => about(id, error),
        })
    }

    /// A package without code has no handlers.
    fn link(&self, deployment: &Deployment) -> Result<Program> {
        let missing = || {
            error(b"58P01", "it is not linked into this instance")
                .hint("Restart the instance with the binary that contains it.")
        };
        let register = if deployment.is_linked {
            self.find_linked(&deployment.id)?.ok_or_else(missing)?.1.register
        } else {
            |_: &mut Plugin| {}
        };
        Ok(Program::Linked(Rc::new(Plugin::new(register))))
    }

    /// Forgets the code of dropped versions. CREATE PLUGIN compiles a version before it exists.
    pub(crate) fn retain(&self, exists: impl Fn(&VersionId) -> bool) {
        self.plugins.borrow_mut().retain(|id, loading| exists(id) || loading.peek().is_none());
    }

    /// Returns the code of a routine in `LANGUAGE wasm`.
    pub(crate) async fn of_function(&self, routine: &Arc<Routine>) -> Result<Program> {
        let known =
            self.functions.borrow().iter().rfind(|(own, _)| Arc::ptr_eq(own, routine) || own == routine).cloned();
        if let Some((_, loading)) = known {
            return loading.await;
        }
        let loading = in_background(self.compile_function(routine, guard::Limits::default())?);
        if self.functions.borrow().len() == FUNCTIONS_MAX {
            drop(self.functions.borrow_mut().remove(0));
        }
        self.functions.borrow_mut().push((routine.clone(), loading.clone()));
        loading.await
    }

    pub(crate) fn compile_function(
        &self,
        routine: &Routine,
        limits: guard::Limits,
    ) -> Result<LocalBoxFuture<'static, Result<Program>>> {
        let (name, signature, bytes) = (routine.name.clone(), signature(routine)?, module_bytes(&routine.body));
        Ok(self.compile(std::future::ready(bytes), move |sandbox, bytes| {
            guard::run(|| limits, || Ok(sandbox.compile_function(bytes, &name, &signature))).unwrap_or_else(|error| {
                Err(cairn_plugin::Error::new(error.state().as_str(), error.fields().message.clone()))
            })
        }))
    }

    fn compile(
        &self,
        bytes: impl Future<Output = Result<Vec<u8>>> + 'static,
        compile: impl FnOnce(&dyn Sandbox, &[u8]) -> cairn_plugin::Result<Arc<dyn Code>> + Send + 'static,
    ) -> LocalBoxFuture<'static, Result<Program>> {
        let (sandbox, compiler) = (self.sandbox.clone(), self.compiler.clone());
        Box::pin(async move {
            let sandbox = sandbox.ok_or_else(|| SqlError::unsupported("WebAssembly on this server"))?;
            let (bytes, permit) = (bytes.await?, compiler.acquire_owned().await);
            let (code, _permit) = off_core(move || (compile(&*sandbox, &bytes), permit)).await?;
            code.map(Program::Sandboxed).map_err(from_plugin)
        })
    }
}

/// Runs blocking work on another thread.
pub(crate) async fn off_core<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(|error| SqlError::internal(error.to_string()))
}

fn in_background(compilation: LocalBoxFuture<'static, Result<Program>>) -> Loading {
    let loading = compilation.shared();
    tokio::task::spawn_local(loading.clone());
    loading
}

/// Returns the WebAssembly type that a routine's export must have.
fn signature(routine: &Routine) -> Result<String> {
    let name = |ty| match ty {
        TypeId::BOOL | TypeId::INT2 | TypeId::INT4 => Ok("i32"),
        TypeId::INT8 => Ok("i64"),
        TypeId::FLOAT4 => Ok("f32"),
        TypeId::FLOAT8 => Ok("f64"),
        _ => Err(SqlError::unsupported(format!("type {} in language wasm", ty.sql_name()))
            .hint("Use integer, floating-point and boolean types, or write a plugin.")),
    };
    if routine.set {
        return Err(SqlError::unsupported("a set-returning function in language wasm"));
    }
    let result = if routine.result == TypeId::VOID.0 { "" } else { name(TypeId(routine.result))? };
    Ok(format!("({}) -> ({result})", routine.signature().into_iter().map(name).collect::<Result<Vec<_>>>()?.join(", ")))
}

fn module_bytes(body: &str) -> Result<Vec<u8>> {
    if body.len() > FUNCTION_BYTES_MAX {
        return Err(error(b"54000", format!("the body exceeds {} MiB", FUNCTION_BYTES_MAX >> 20)));
    } else if body.contains('(') {
        return Ok(body.into());
    }
    let decoded = base64::engine::general_purpose::STANDARD.decode(body.split_whitespace().collect::<String>());
    decoded.map_err(|cause| error(b"42P13", format!("the body is neither base64 nor WebAssembly text: {cause}")))
}
