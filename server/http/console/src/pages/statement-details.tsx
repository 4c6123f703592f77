// One statement's times, retries, reasons for leaving its shard, and plan.

import { useState } from "preact/hooks";
import { Badge } from "../components/basics";
import { Dialog, Facts } from "../components/dialog";
import { HIDDEN_STATEMENT, StatementBlock } from "../components/statement";
import { ErrorNote } from "../components/states";
import { useAction } from "../data/action";
import { Client, MARKER, READ_ONLY, useClient } from "../data/client";
import { formatCount, formatPercent, formatSeconds } from "../data/format";
import { type Plan, planOf } from "../data/plan";
import { reasonsOf, type Statement } from "../data/statements";
import { PlanTree } from "../editor/plan-tree";

const HAS_PLAN = /^(\/\*.*?\*\/)?[\s(]*(select|insert|update|delete|merge|with|values|table)\b/i;

/** The statistics keep no constants, so the user supplies values for the plan. */
function StatementPlan({ statement: { query, database } }: { statement: Statement }) {
  const { login } = useClient();
  const count = Math.max(0, ...Array.from(query.matchAll(/\$(\d{1,3})\b/g), (match) => Number(match[1])));
  const [params, setParams] = useState(() => Array<string>(count).fill("1"));
  const { isRunning, result, error, start } = useAction<Plan | undefined>();
  const explain = async () => {
    const [, plan] = await new Client({ ...login, database: database ?? login.database }).transaction([
      READ_ONLY,
      { sql: `${MARKER} EXPLAIN (FORMAT JSON) ${query}`, params },
    ]);
    return plan && planOf(plan);
  };
  return (
    <>
      <div class="toolbar">
        {params.map((value, index) => (
          <label key={index} class="inline">
            ${index + 1}
            <input
              size={8}
              value={value}
              onInput={(event) => setParams(params.with(index, event.currentTarget.value))}
            />
          </label>
        ))}
        <button disabled={isRunning} onClick={() => start(explain)}>
          Show the plan
        </button>
      </div>
      {error && <ErrorNote error={error} />}
      {result && <PlanTree plan={result} />}
    </>
  );
}

interface Props {
  statement: Statement;
  onEdit: (sql: string) => void;
  onClose: () => void;
}

export function StatementDetails({ statement, onEdit, onClose }: Props) {
  const { query, calls } = statement;
  const edit = (
    <button class="primary" disabled={query === HIDDEN_STATEMENT} onClick={() => onEdit(query)}>
      Open in the editor
    </button>
  );
  return (
    <Dialog title="Statement" onClose={onClose} actions={edit}>
      <StatementBlock sql={query} />
      <Facts
        items={[
          ["Role", statement.role ?? "–"],
          ["Database", statement.database ?? "–"],
          ["Calls", formatCount(calls)],
          ["Total time", formatSeconds(statement.total)],
          ["Mean time", formatSeconds(statement.mean)],
          ["Maximum", formatSeconds(statement.max)],
          ["Median", formatSeconds(statement.p50)],
          ["p95", formatSeconds(statement.p95)],
          ["p99", formatSeconds(statement.p99)],
          ["Rows per call", formatCount(statement.rows / calls)],
          ["Retried after a conflict", formatCount(statement.retried)],
        ]}
      />
      {reasonsOf(statement).map(([column, label, explanation]) => (
        <p key={column}>
          <Badge tone="warning">{label}</Badge> {formatPercent(statement[column] / calls)} of calls. {explanation}
        </p>
      ))}
      {HAS_PLAN.test(query) && <StatementPlan statement={statement} />}
    </Dialog>
  );
}
