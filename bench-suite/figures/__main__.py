"""Measures the figures of docs/performance.md on one commit, and then rewrites the marked blocks and the plot.

`make figures` builds the programs and runs this one. A step that has finished on this commit is skipped, so an
interrupted run continues. Remove a step's directory to repeat it. steps.py has the commands.
"""

import argparse
import inspect
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import TextIO

from output import NoFigure, Output
from steps import STEPS
from tables import BLOCKS, capacity_plot

PERFORMANCE, README, RESULTS = "docs/performance.md", "README.md", "bench-suite/results"
BLOCK = re.compile(r"<!-- measured: (\w+) -->\n.*?<!-- end -->", re.DOTALL)
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", Path.home() / ".cache/cairn/target")).resolve()


def test_program(source: str) -> str:
    """Finds a test program that `make figures` has built. `cargo test` would replace the server during the run."""
    messages = TARGET / "test-programs.json"
    for message in map(json.loads, messages.read_text().splitlines() if messages.exists() else []):
        if message.get("executable") and message["target"]["src_path"].endswith(source):
            return str(message["executable"])
    return ""


# The environment can override these variables of the commands.
PROGRAMS = {
    "CAIRN_BIN": f"{TARGET}/release/cairn",
    "SUITE": f"{TARGET}/release/bench-suite",
    "PEERS": f"{TARGET}/release/bench-peers",
    "BENCH_LIBRARY": f"{TARGET}/release/bench-library",
    "E2E": test_program("tests/tests/e2e/main.rs"),
    "DIST": "dist",
    "TOOLS": os.environ.get("CAIRN_TOOLS", f"{Path.home()}/.cache/cairn/tools"),
    "POSTGRES_BIN": os.environ.get("PG_BIN", ""),
}


def capture(*command: str | Path) -> str:
    return subprocess.check_output(command, text=True).strip()


def command_of(name: str, is_tiny: bool) -> str:
    return re.sub(r"\{(.*?)\|(.*?)\}", r"\2" if is_tiny else r"\1", STEPS[name].command)


def check_setup(is_tiny: bool) -> None:
    postgres = Path(os.environ.get("PG_BIN", ""), "postgres")
    if not postgres.is_file() or " 18." not in capture(postgres, "--version"):
        sys.exit("PG_BIN must name the programs of PostgreSQL 18 with pgvector; see bench-suite/README.md")
    generated = ":!*.md", ":!*.svg", ":!bench-suite/figures", f":!{RESULTS}"
    if not is_tiny and capture("git", "status", "--porcelain", "--untracked-files=no", "--", *generated):
        sys.exit("commit the changed source files first, because the figures name their commit")


def warn_of_missing_programs() -> None:
    built = "CAIRN_BIN", "SUITE", "PEERS", "BENCH_LIBRARY", "E2E"
    installed = "redis-server", "redis-benchmark", "tarantool", "sysbench", "valgrind", "strace", "ss", "node"
    packages = "cairn_embedded-*.whl", "cairn-wasm-*.tgz"
    missing = [f"${name}" for name in built if not shutil.which(os.environ[name].split(" ")[0])]
    missing += [name for name in installed if not shutil.which(name)]
    missing += [f"$DIST/{name}" for name in packages if not any(Path(os.environ["DIST"]).glob(name))]
    if missing:
        print(f"warning: some steps need {', '.join(missing)}", flush=True)


def run_command(command: str, minutes: float, variables: dict[str, str], log: TextIO) -> int:
    """Returns a command's exit status. A timeout or an interruption ends its whole process group."""
    arguments = ["timeout", "--verbose", "--kill-after=10", f"{minutes}m", "bash", "-euc", command]
    with subprocess.Popen(arguments, env=variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log) as process:
        try:
            return process.wait()
        finally:
            process.terminate()


def measure(name: str, directory: Path, is_tiny: bool) -> bool:
    """Runs a step unless it has finished, and returns whether it has succeeded."""
    command, done = command_of(name, is_tiny), directory / "done"
    if done.exists() and done.read_text() == command:
        return True
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    print(f"{name}: ", end="", flush=True)
    began = time.monotonic()
    with tempfile.TemporaryDirectory() as data, (directory / "log").open("w") as log:
        variables = os.environ | {"OUT": str(directory), "DATA": data}
        status = run_command(command, STEPS[name].timeout_minutes, variables, log)
    print(f"{time.monotonic() - began:.0f} s" + (f", failed: see {log.name}" if status else ""), flush=True)
    if status == 0:
        done.write_text(command)
    return status == 0


def write_plot(directory: Path, root: Path) -> None:
    plots = directory / "plots.json"
    plots.write_text(json.dumps([capacity_plot(Output(directory / "machines"))]))
    (root / "docs/capacity.svg").write_text(capture(os.environ["SUITE"], "plot", plots) + "\n")


def generate(name: str, directory: Path, root: Path) -> str:
    """Returns a block's text, and writes the files that it links to."""
    runs = [Output(directory / step.replace("_", "-")) for step in inspect.signature(BLOCKS[name]).parameters]
    text, sources = BLOCKS[name](*runs), []
    if name in ("headlines", "environment"):
        return text
    if name == "capacity":
        write_plot(directory, root)
    for run in runs:
        if run.result_file:
            shutil.copy(run.result_file, root / RESULTS)
        sources.append(f"[`{run.name}`](../{RESULTS}/{run.result_file.name})" if run.result_file else f"`{run.name}`")
    return f"{text}\n\nMeasured by {', '.join(sources)} at `{directory.name[:8]}`."


def write_pages(directory: Path, root: Path) -> bool:
    """Rewrites each block whose steps have finished. Returns whether all were rewritten."""
    kept = []

    def replace(found: re.Match[str]) -> str:
        try:
            return f"<!-- measured: {found[1]} -->\n{generate(found[1], directory, root)}\n<!-- end -->"
        except NoFigure as error:
            print(f"block {found[1]} keeps its older figures: {error}")
            kept.append(found[1])
            return found[0]

    for page in (root / PERFORMANCE, root / README):
        old = page.read_text()
        new = BLOCK.sub(replace, old)
        page.write_text(new)
        for file in re.findall(rf"{RESULTS}/[\w-]+\.json", old):
            if file not in new:
                (root / file).unlink(missing_ok=True)
    capture(os.environ["SUITE"], "figures", root / PERFORMANCE)
    print(f"written: {root / PERFORMANCE}; check that its prose agrees with the figures")
    return not kept


def copy_pages(root: Path) -> Path:
    shutil.copytree(RESULTS, root / RESULTS, dirs_exist_ok=True)
    (root / "docs").mkdir(exist_ok=True)
    for page in (PERFORMANCE, README):
        shutil.copy(page, root / page)
    return root


def main() -> None:
    parser = argparse.ArgumentParser(prog="figures", description=__doc__)
    parser.add_argument("steps", nargs="*", help="measure only these steps, and write no page")
    parser.add_argument("--list", action="store_true", help="print each step's estimated minutes and command")
    parser.add_argument("--tiny", action="store_true", help="try the commands at tiny sizes, on copies of the pages")
    parser.add_argument("--write", metavar="COMMIT", help="only write the pages, from that commit's finished steps")
    options = parser.parse_args()
    if unknown := set(options.steps) - set(STEPS):
        parser.error(f"unknown steps: {', '.join(sorted(unknown))}")
    if options.list:
        for name, step in STEPS.items():
            print(f"{name:28}{step.minutes:4.1f}{' ' if step.is_default else '*'} {command_of(name, options.tiny)}")
        print(f"{sum(step.minutes for step in STEPS.values() if step.is_default):.0f} minutes; * runs only if named")
        return
    os.environ.update(PROGRAMS | os.environ)
    os.environ["PATH"] += f":{os.environ['TOOLS']}/bin"
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    commit = capture("git", "rev-parse", options.write or "HEAD")[:8]
    directory = TARGET / "figures" / ("tiny" if options.tiny else commit)
    if not options.write:
        check_setup(options.tiny)
        warn_of_missing_programs()
        names = options.steps or [name for name, step in STEPS.items() if step.is_default]
        print(f"output: {directory}")
        if failed := [name for name in names if not measure(name, directory / name, options.tiny)]:
            sys.exit(f"failed steps: {', '.join(failed)}; run again, or publish the others with --write {commit}")
    if not options.steps and not write_pages(directory, copy_pages(directory / "pages") if options.tiny else Path()):
        sys.exit(1)


main()
