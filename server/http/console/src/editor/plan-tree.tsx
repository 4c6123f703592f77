// A plan as a tree of operators. Rows flow from the leaves up to the root.

import { Meter } from "../components/basics";
import { clip, formatCount, formatNumber, formatSeconds, plural } from "../data/format";
import type { Plan, PlanNode } from "../data/plan";

function Details({ items }: { items: [string, string][] }) {
  return items.map(([name, value]) => (
    <p key={name} class="detail">
      <span class="muted">{name}</span> <code>{clip(value)}</code>
    </p>
  ));
}

/** An operator's bar is its time or else its cost, including its inputs, relative to the root's. */
function Operator({ node, root }: { node: PlanNode; root: PlanNode }) {
  const { title, subject, estimatedRows, actualRows, seconds, cost, details, children } = node;
  const fraction = seconds === null ? (cost ?? 0) / (root.cost ?? 0) : seconds / (root.seconds ?? 0);
  return (
    <li>
      <div class="operator">
        <div class="grow">
          <strong>{title}</strong> {subject}
          <Details items={details} />
        </div>
        <div class="measure">
          {actualRows === null
            ? estimatedRows !== null && `~${plural(estimatedRows, "row")}`
            : plural(actualRows, "row")}
          {actualRows !== null && estimatedRows !== null && <small>estimated {formatCount(estimatedRows)}</small>}
        </div>
        {(seconds ?? cost) !== null && (
          <div class="measure">
            {seconds === null ? `cost ${formatNumber(cost)}` : formatSeconds(seconds)} <Meter fraction={fraction} />
          </div>
        )}
      </div>
      {children.length > 0 && (
        <ul>
          {children.map((child, index) => (
            <Operator key={index} node={child} root={root} />
          ))}
        </ul>
      )}
    </li>
  );
}

export function PlanTree({ plan: { root, summary } }: { plan: Plan }) {
  return (
    <div class="plan scroll">
      <div class="toolbar">
        <Details items={summary} />
      </div>
      <ul aria-label="Operators">
        <Operator node={root} root={root} />
      </ul>
    </div>
  );
}
