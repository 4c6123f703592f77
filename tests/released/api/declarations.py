"""Describes one Rust declaration by the facts that other crates can rely on, one line each."""

import re
from collections.abc import Iterator

from tree_sitter import Node

COMMENTS = ("line_comment", "block_comment")
# Starts the line of a hidden field. No new snapshot records one, but it still satisfies a snapshot that has it.
HIDDEN = "hidden "


def text(node: Node | None) -> str:
    return node.text.decode() if node and node.text else ""


def name_of(node: Node) -> str:
    return text(node.child_by_field_name("name"))


def is_public(node: Node) -> bool:
    return any(child.type == "visibility_modifier" and text(child) == "pub" for child in node.children)


def members(body: Node | None) -> Iterator[tuple[Node, str]]:
    """Yields the declarations of a body with their attributes, except those that exist only in tests."""
    attributes = ""
    for node in body.named_children if body else []:
        if node.type == "attribute_item":
            attributes += text(node)
        elif node.type not in COMMENTS:
            if "cfg(test)" not in attributes:
                yield node, attributes
            attributes = ""


def tokens(node: Node) -> str:
    """Returns the source without comments, attributes and the names of parameters."""
    if node.type in (*COMMENTS, "attribute_item", "visibility_modifier"):
        return ""
    if node.type == "parameter":
        return ("self: " if text(node.children[0]) == "self" else "") + tokens(node.children[-1])
    if node.type == "self_parameter":
        return text(node).removeprefix("mut ")
    if node.type in ("lifetime", "string_literal") or not node.children:
        return text(node)
    return " ".join(map(tokens, node.children))


def normalized(*nodes: Node) -> str:
    """Prints nodes so that neither their layout nor the module paths of their types matter."""
    line = " ".join(" ".join(map(tokens, nodes)).split())
    line = re.sub(r"\b[a-z_][a-z_0-9]* :: ", "", line)
    line = re.sub(r" ,(?= [)>}])|( [,;=])+$", "", line)
    return re.sub(r"(?<=[(<\[&]) |(?<=::) | (?=[,;:)>\]])|(?<=\w) (?=[(<])", "", line)


def signature(node: Node) -> str:
    """Returns a declaration without its body or value."""
    omitted = (node.child_by_field_name("body"), node.child_by_field_name("value"))
    return normalized(*(child for child in node.children if child not in omitted))


def facts(node: Node, attributes: str) -> Iterator[str]:
    """Yields the signature and the members. A line that starts with "only" states that there are no others."""
    yield re.sub(rf" {name_of(node)}\b", "", signature(node), count=1)
    for traits in re.findall(r"#\[derive\(([^)]*)\)", attributes):
        yield from (f"impl {name}" for name in re.findall(r"(\w+)\s*(?:,|$)", traits))
    body = node.child_by_field_name("body")
    parts = [part for part, _ in members(body)]
    closed: list[Node] | None = None
    if node.type == "enum_item":
        yield from (f"variant {normalized(part)}" for part in parts)
        closed = parts
    elif node.type == "trait_item":
        yield from (signature(part) for part, marks in members(body) if "doc(hidden)" not in marks)
        closed = [part for part in parts if not (part.child_by_field_name("body") or part.child_by_field_name("value"))]
    elif node.type == "struct_item" and body and body.type == "ordered_field_declaration_list":
        if is_public(body):
            yield f"fields {normalized(body)}"
    elif node.type == "struct_item":
        for part, marks in members(body):
            if is_public(part):
                yield f"{HIDDEN if 'doc(hidden)' in marks else ''}field {normalized(part)}"
        closed = parts if all(map(is_public, parts)) else None
    if closed is not None and "non_exhaustive" not in attributes:
        yield " ".join(["only", *sorted(map(name_of, closed))])


def impl_facts(node: Node) -> Iterator[str]:
    if trait := node.child_by_field_name("trait"):
        yield f"impl {normalized(trait)}"
    for member, attributes in members(node.child_by_field_name("body")):
        if is_public(member) and "doc(hidden)" not in attributes:
            yield signature(member)
