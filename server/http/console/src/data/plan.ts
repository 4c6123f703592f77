// The output of EXPLAIN (FORMAT JSON), reduced to what the plan tree shows.

import type { Result } from "./client";
import { cellNumber, cellText } from "./values";

type Fields = Record<string, unknown>;

export interface PlanNode {
  title: string;
  /** The table, index or subplan. */
  subject: string;
  estimatedRows: number | null;
  cost: number | null;
  actualRows: number | null;
  seconds: number | null;
  details: [string, string][];
  children: PlanNode[];
}

export interface Plan {
  root: PlanNode;
  /** The executor and the times. */
  summary: [string, string][];
}

/** Fields that have a place of their own in the tree, or no meaning in Cairn. */
const NOT_DETAILS = new RegExp(
  "^(Node Type|Operation|Join Type|Strategy|Alias|Parent Relationship|(Relation|Index|Subplan|CTE) Name|Plans?" +
    "|Plan (Rows|Width)|(Startup|Total) Cost|Actual (Rows|(Startup|Total) Time))$",
);
const DEFAULTS = new Set(["false", "Actual Loops=1", "Scan Direction=Forward", "", "Planning Time=0.00"]);

function detailsOf(fields: Fields): [string, string][] {
  const text = (value: unknown): string =>
    Array.isArray(value) ? value.map(text).join(", ") : (cellText(value) ?? "");
  return Object.entries(fields)
    .map(([name, value]): [string, string] => [name, text(value)])
    .filter(([name, value]) => !NOT_DETAILS.test(name) && !DEFAULTS.has(value) && !DEFAULTS.has(`${name}=${value}`))
    .map(([name, value]) => [name, name.endsWith(" Time") ? `${value} ms` : value]);
}

function nodeOf(fields: Fields): PlanNode {
  const text = (name: string) => cellText(fields[name]) ?? "";
  const relation = text("Relation Name") || text("CTE Name");
  const milliseconds = cellNumber(fields["Actual Total Time"]);
  const variant = text("Join Type") || text("Strategy").replace("Plain", "");
  return {
    title: (text("Operation") || text("Node Type")) + (variant && ` (${variant.toLowerCase()})`),
    subject: [
      relation && `on ${relation}`,
      text("Alias") && text("Alias") !== relation && text("Alias"),
      text("Index Name") && `using ${text("Index Name")}`,
      text("Subplan Name"),
    ]
      .filter(Boolean)
      .join(" "),
    estimatedRows: cellNumber(fields["Plan Rows"]),
    cost: cellNumber(fields["Total Cost"]),
    actualRows: cellNumber(fields["Actual Rows"]),
    seconds: milliseconds === null ? null : milliseconds / 1000,
    details: detailsOf(fields),
    children: Array.isArray(fields.Plans) ? fields.Plans.filter(isFields).map(nodeOf) : [],
  };
}

function isFields(value: unknown): value is Fields {
  return typeof value === "object" && value !== null;
}

/** Returns the plan if the result is that of EXPLAIN (FORMAT JSON). */
export function planOf({ columns, rows }: Result): Plan | undefined {
  const value = columns[0] === "QUERY PLAN" ? rows[0]?.[0] : undefined;
  const top: unknown = Array.isArray(value) ? value[0] : undefined;
  return isFields(top) && isFields(top.Plan) ? { root: nodeOf(top.Plan), summary: detailsOf(top) } : undefined;
}
