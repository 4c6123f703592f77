"""Reads the module trees of crates and follows their re-exports, to find every public path."""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import tree_sitter_rust
from tree_sitter import Language, Node, Parser

from declarations import facts, impl_facts, is_public, members, name_of, text

PARSER = Parser(Language(tree_sitter_rust.language()))
DECLARATIONS = {f"{kind}_item" for kind in ("const", "enum", "function", "static", "struct", "trait", "type")}
# Macros are not expanded. These define constants of the given type, as `NAME = ...;`.
CONSTANT_MACROS = {"states": "SqlState", "type_ids": "TypeId"}


@dataclass(eq=False)
class Item:
    """A declaration. A module also has bindings, under "*" for its glob imports."""

    facts: set[str]
    parent: "Item | None" = None
    is_hidden: bool = False
    name: str = ""
    bindings: "dict[str, list[Binding]]" = field(default_factory=dict)

    def bind(self, name: str, target: "Item | list[str]", is_offered: bool) -> None:
        self.bindings.setdefault(name, []).append(Binding(target, is_offered))

    def root(self) -> "Item":
        return self.parent.root() if self.parent else self


@dataclass(eq=False)
class Binding:
    """A name in a module: a declaration, or the path of an import."""

    target: Item | list[str]
    is_offered: bool


def segments(node: Node | None) -> list[str]:
    return re.findall(r"\w+", text(node).split("<")[0])


def imports(node: Node, prefix: list[str]) -> Iterator[tuple[str, list[str]]]:
    """Yields each name that a `use` tree binds, with its path."""
    if node.type == "use_list":
        for child, _ in members(node):
            yield from imports(child, prefix)
    elif node.type == "scoped_use_list":
        yield from imports(node.children[-1], prefix + segments(node.child_by_field_name("path")))
    elif node.type == "use_as_clause":
        yield text(node.children[-1]), prefix + segments(node.children[0])
    else:
        path = prefix if text(node) == "self" else prefix + segments(node)
        yield "*" if node.type == "use_wildcard" else path[-1], path


class Crates:
    def __init__(self, roots: dict[str, Path]) -> None:
        self.roots = {name: Item({"mod"}) for name in roots}
        self.impls: list[tuple[Item, list[str], set[str]]] = []
        self.resolving: set[tuple[Item, str]] = set()
        for name, file in roots.items():
            source = file.read_bytes()
            if b"#![doc(hidden)]" not in source.splitlines():
                self.read(self.roots[name], PARSER.parse(source).root_node, file.parent)
        for module, path, found in self.impls:
            for item in self.resolve(module, path):
                item.facts |= found

    def read(self, module: Item, body: Node, directory: Path) -> None:
        for node, attributes in members(body):
            name, is_hidden = name_of(node), "doc(hidden)" in attributes
            if node.type in DECLARATIONS and is_public(node):
                module.bind(name, Item(set(facts(node, attributes)), module, is_hidden, name), True)
            elif node.type == "mod_item":
                child = Item({"mod"}, module, is_hidden)
                module.bind(name, child, is_public(node))
                self.read(child, node.child_by_field_name("body") or module_file(directory / name), directory / name)
            elif node.type == "use_declaration":
                for alias, path in imports(node.children[-2], []):
                    module.bind(alias, path, is_public(node) and not is_hidden)
            elif node.type == "impl_item" and not is_hidden:
                self.impls.append((module, segments(node.child_by_field_name("type")), set(impl_facts(node))))
            elif node.type == "macro_definition" and "macro_export" in attributes:
                module.root().bind(name, Item({"macro"}, module, is_hidden), True)
            elif node.type == "macro_invocation" and (owner := CONSTANT_MACROS.get(text(node.children[0]))):
                constants = {f"const {constant}: {owner}" for constant in re.findall(r"(\w+) =", text(node))}
                self.impls.append((module, [owner], constants))

    def resolve(self, module: Item, target: Item | list[str]) -> list[Item]:
        """Returns what a path means in a module. A function and a module can share a name."""
        if isinstance(target, Item):
            return [target]
        found = [module] if target else []
        for name in target:
            found = [item for scope in found for item in self.look_up(scope, name)]
        return found

    def look_up(self, module: Item, name: str) -> list[Item]:
        if fixed := {"self": module, "super": module.parent, "crate": module.root()}.get(name, self.roots.get(name)):
            return [fixed]
        bindings = module.bindings.get(name, [])
        if (module, name) in self.resolving:
            return [binding.target for binding in bindings if isinstance(binding.target, Item)]
        self.resolving.add((module, name))
        found = [item for binding in bindings for item in self.resolve(module, binding.target)]
        for glob in [] if bindings else module.bindings.get("*", []):
            found += [item for scope in self.resolve(module, glob.target) for item in self.look_up(scope, name)]
        self.resolving.remove((module, name))
        return found

    def exports(self, module: Item, prefix: str) -> Iterator[tuple[str, Item]]:
        for name, bindings in module.bindings.items():
            for binding in filter(lambda binding: binding.is_offered, bindings):
                for item in self.resolve(module, binding.target) or [Item({"use"})]:
                    if name == "*":
                        yield from self.exports(item, prefix)
                    elif not item.is_hidden and not is_private_module(item):
                        yield f"{prefix}::{name}", item
                        yield from self.exports(item, f"{prefix}::{name}")

    def public_items(self) -> list[tuple[str, Item]]:
        return [export for name, root in sorted(self.roots.items()) for export in self.exports(root, name)]


def is_private_module(item: Item) -> bool:
    """Returns whether `pub use` skips the item, when it re-exports a function of the same name."""
    siblings = item.parent.bindings.values() if item.parent and "mod" in item.facts else []
    return any(binding.target is item and not binding.is_offered for bindings in siblings for binding in bindings)


def module_file(path: Path) -> Node:
    file = path.with_suffix(".rs")
    return PARSER.parse((file if file.exists() else path / "mod.rs").read_bytes()).root_node
