"""Reads the figures that a finished step has printed or written to its result file."""

import json
import re
from functools import cached_property
from pathlib import Path
from statistics import median
from typing import Any

ERROR_METRICS = {"wrong answers", "wrong rows", "violations", "lost rows", "lost"}


class NoFigure(Exception):
    """A figure is missing, or must not be published."""


class Output:
    def __init__(self, directory: Path) -> None:
        if not (directory / "done").exists():
            raise NoFigure(f"step {directory.name} has not finished")
        self.name = directory.name
        self.log = (directory / "log").read_text()
        self.result_file = next(directory.glob("*.json"), None)

    @cached_property
    def result(self) -> Any:
        if not self.result_file:
            raise NoFigure(f"step {self.name} wrote no result file")
        result = json.loads(self.result_file.read_text())
        for series in result["series"]:
            metric = series["metric"]["name"]
            if series["subject"].startswith("cairn") and metric in ERROR_METRICS and any(series["samples"]):
                raise NoFigure(f"step {self.name} reports {metric} for {series['case']}")
        return result

    def samples(self, subject: str, metric: str) -> dict[str, list[float]]:
        """Returns the samples of each case. A case is named by its values, separated by spaces."""
        return {
            " ".join(value for _, value in series["case"]): series["samples"]
            for series in self.result["series"]
            if (series["subject"], series["metric"]["name"]) == (subject, metric)
        }

    def series(self, subject: str, metric: str, case: str = ".*") -> list[float]:
        """Returns the samples of the only case that matches a pattern."""
        found = [samples for name, samples in self.samples(subject, metric).items() if re.fullmatch(case, name)]
        if len(found) != 1:
            raise NoFigure(f"step {self.name} has {len(found)} series of {metric} for {subject} and {case}")
        return found[0]

    def median(self, subject: str, metric: str, case: str = ".*") -> float:
        return median(self.series(subject, metric, case))

    def find(self, pattern: str) -> list[Any]:
        """Returns the groups of each match in the log. `#` stands for a group with a number."""
        found = re.findall(pattern.replace("#", r" *(-?\d+(?:\.\d+)?)"), self.log, re.MULTILINE)
        if not found:
            raise NoFigure(f"step {self.name} did not print {pattern!r}")
        return found

    def numbers(self, pattern: str) -> list[float]:
        return [float(text) for text in self.find(pattern)]

    def format(self, pattern: str, template: str = "{}") -> str:
        """Fills a template with the groups of the last match."""
        groups = self.find(pattern)[-1]
        return template.format(*([groups] if isinstance(groups, str) else groups))
