//! The `cairn` binary: the server with its built-in engines. Everything is in the library beside it.

mod allocator;

#[global_allocator]
static ALLOCATOR: allocator::Allocator = allocator::Allocator;

fn main() {
    cairn::main(&[])
}
