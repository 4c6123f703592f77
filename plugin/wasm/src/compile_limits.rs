//! Limits on compiling the module of a `LANGUAGE wasm` function, which any role can submit.
//!
//! wasmtime limits only running code. Cranelift reports the start of each pass to a profiler, which serves as a
//! checkpoint of the statement's guard. A pass itself cannot be stopped, so the size of one function is limited.

use std::any::Any;

use cairn_plugin::{Error, Result};
use cairn_sql_types::guard;
use cranelift_codegen::timing::{Pass, Profiler, set_thread_profiler};
use wasmparser::{FunctionBody, Operator, Parser, Payload};

use crate::invalid;

/// The maximum cost of one function, in plain instructions.
const COST_MAX: usize = 200_000;

/// The compiler's estimated memory for one plain instruction.
const BYTES_PER_COST: usize = 300;

/// The cost of a basic block. A loop has several, because it checks the epoch.
const BLOCK_COST: usize = 10;

struct Checkpoints;

impl Profiler for Checkpoints {
    fn start_pass(&self, _: Pass) -> Box<dyn Any> {
        guard::work(100_000);
        Box::new(())
    }
}

/// Fails with 54000 if a function is too large. Otherwise makes this thread's compiler stop with its statement.
pub(crate) fn prepare(module: &[u8]) -> Result<()> {
    for payload in Parser::new(0).parse_all(module) {
        let Payload::CodeSectionEntry(body) = payload.map_err(invalid)? else { continue };
        let cost = cost(&body).map_err(invalid)?;
        if cost > COST_MAX {
            return Err(Error::new("54000", "a function of the WebAssembly module is too large to compile"));
        }
        guard::reserve(cost * BYTES_PER_COST);
    }
    set_thread_profiler(Box::new(Checkpoints));
    Ok(())
}

fn cost(body: &FunctionBody<'_>) -> wasmparser::Result<usize> {
    let (mut locals, mut instructions, mut blocks) = (0_usize, 0, 0);
    for group in body.get_locals_reader()? {
        locals += group?.0 as usize;
    }
    for operator in body.get_operators_reader()? {
        instructions += 1;
        blocks += match operator? {
            Operator::Loop { .. } => 8,
            Operator::CallIndirect { .. } | Operator::MemoryCopy { .. } | Operator::MemoryFill { .. } => 4,
            Operator::TableGet { .. } | Operator::TableCopy { .. } | Operator::TableFill { .. } => 4,
            Operator::If { .. } => 2,
            Operator::Block { .. } | Operator::BrIf { .. } | Operator::Call { .. } => 1,
            Operator::BrTable { targets } => 1 + targets.len() as usize / 4,
            _ => 0,
        };
    }
    // SSA construction keeps a definition for each local in each block.
    Ok(instructions + locals + blocks * BLOCK_COST + locals.saturating_mul(blocks) / 16)
}
