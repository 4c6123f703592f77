"""Compares the public Rust items with the snapshots of all releases. With an argument, records a new release."""

import json
import subprocess
import sys
from itertools import groupby
from pathlib import Path

from crates import Crates, Item
from declarations import HIDDEN

HERE = Path(__file__).resolve().parent
NOT_OFFERED = ("tests", "bench-suite")

# A public path, and one line of its description.
Fact = tuple[str, str]


def libraries(workspace: Path) -> dict[str, Path]:
    command = ["cargo", "metadata", "--no-deps", "--offline", "--format-version=1"]
    packages = json.loads(subprocess.check_output(command, cwd=workspace))["packages"]
    targets = [target for package in packages for target in package["targets"] if "lib" in target["kind"]]
    roots = {target["name"]: Path(target["src_path"]) for target in targets}
    return {name: file for name, file in roots.items() if file.relative_to(workspace).parts[0] not in NOT_OFFERED}


def all_facts(crates: Crates) -> set[Fact]:
    items = crates.public_items()
    return {(path, line.removeprefix(HIDDEN)) for path, item in items for line in ("", *item.facts)}


def new_facts(crates: Crates, released: set[Fact]) -> set[Fact]:
    """Lists every new path, and describes each item only under its shortest path in its own crate."""
    paths: dict[Item, list[str]] = {}
    for path, item in crates.public_items():
        paths.setdefault(item, []).append(path)
    found = {(path, "") for aliases in paths.values() for path in aliases}
    for item, aliases in paths.items():
        *_, best = min(
            (crates.roots[path.split("::")[0]] is not item.root(), not path.endswith(f"::{item.name}"), len(path), path)
            for path in aliases
        )
        found |= {(best, line) for line in item.facts if not line.startswith(HIDDEN)}
    return found - released


def read(file: Path) -> set[Fact]:
    found, path = set(), ""
    for line in file.read_text().splitlines():
        if line.startswith("  "):
            found.add((path, line.strip()))
        elif line and not line.startswith("#"):
            path = line
            found.add((path, ""))
    return found


def printed(facts: set[Fact]) -> str:
    groups = groupby(sorted(facts), key=lambda fact: fact[0])
    return "".join(f"{path}\n" + "".join(f"  {line}\n" for _, line in group if line) for path, group in groups)


def main() -> None:
    crates = Crates(libraries(HERE.parents[2]))
    released = {fact for file in HERE.parent.glob("*/api.txt") for fact in read(file)}
    if not released:
        sys.exit("no snapshot of a release was found")
    excepted = {(path, line) for path, line in read(HERE / "exceptions.txt") if line}
    if broken := released - excepted - all_facts(crates):
        sys.exit(f"These released declarations have changed; see tests/released/README.md.\n\n{printed(broken)}")
    print(f"cairn: {len(released - excepted)} released declarations are unchanged")
    for release in sys.argv[1:]:
        (HERE.parent / release).mkdir(exist_ok=True)
        with (HERE.parent / release / "api.txt").open("a") as file:
            file.write(printed(new_facts(crates, released)))


if __name__ == "__main__":
    main()
