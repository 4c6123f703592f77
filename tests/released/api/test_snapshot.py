import tempfile
import unittest
from pathlib import Path

from crates import Crates
from snapshot import all_facts, new_facts

RELEASED = """
mod inner {
    #[derive(Clone)] pub struct Open { pub a: u8 }
    pub struct Opaque { pub b: u8, hidden: u8, #[doc(hidden)] pub sibling: u8 }
    pub enum Kind { One(u8) }
    pub trait Engine { fn get(&self); fn scan(&self) {} }
}
mod methods { use crate::Open; impl Open { pub fn run(&self, path: &Path) -> u32 { 1 } } }
pub use inner::{Engine, Kind as Alias, Kind, Opaque, Open};
"""


def crate(source):
    with tempfile.TemporaryDirectory() as directory:
        file = Path(directory, "lib.rs")
        file.write_text(source)
        return Crates({"demo": file})


def broken_paths(old, new):
    assert old in RELEASED
    return {path for path, _ in new_facts(crate(RELEASED), set()) - all_facts(crate(RELEASED.replace(old, new)))}


class Comparison(unittest.TestCase):
    def test_breaking_changes_are_found(self):
        for old, new, name in [
            ("pub a: u8", "pub a: u8, c: u8", "Open"),
            ("#[derive(Clone)]", "", "Open"),
            ("-> u32", "-> u64", "Open"),
            ("pub fn run", "pub(crate) fn run", "Open"),
            ("pub b: u8", "pub b: u16", "Opaque"),
            ("One(u8)", "One(u8), Two", "Kind"),
            ("One(u8)", "One(u8, u8)", "Kind"),
            ("pub enum", "#[non_exhaustive] pub enum", "Kind"),
            ("fn scan(&self) {}", "fn scan(&self);", "Engine"),
            ("Kind as Alias,", "", "Alias"),
        ]:
            self.assertEqual(broken_paths(old, new), {f"demo::{name}"}, new)

    def test_compatible_changes_pass(self):
        for old, new in [
            ("inner", "moved"),
            ("hidden: u8", "hidden: u16, pub more: u8"),
            (", #[doc(hidden)] pub sibling: u8", ""),
            ("path: &Path", "\n mut file: &std::path::Path,\n"),
            ("fn get(&self);", "fn get(&self); fn more(&self) {}"),
            ("Opaque, Open}", "*}"),
        ]:
            self.assertEqual(broken_paths(old, new), set(), new)
