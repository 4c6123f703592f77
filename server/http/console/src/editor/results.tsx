// The results of a run: as a table, a chart or a plan, and as a CSV file.

import { useMemo, useState } from "preact/hooks";
import { Card, Segments } from "../components/basics";
import { type Column, DataTable } from "../components/data-table";
import { Icon } from "../components/icon";
import { Empty } from "../components/states";
import type { Result } from "../data/client";
import { toCsv } from "../data/csv";
import { clip, formatCount, formatSeconds, plural } from "../data/format";
import { planOf } from "../data/plan";
import { cellNumber, cellText, isNumeric } from "../data/values";
import { PlanTree } from "./plan-tree";
import { ResultChart } from "./result-chart";

const NOTICES_MAX = 100;
const COUNTS_ROWS = /^(SELECT|INSERT|UPDATE|DELETE|MERGE|COPY)$/;
const VIEWS: [boolean, string][] = [
  [false, "Table"],
  [true, "Chart"],
];

function download(result: Result) {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([toCsv(result)], { type: "text/csv;charset=utf-8" }));
  link.download = "result.csv";
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

function ResultTable({ result }: { result: Result }) {
  const columns = useMemo(
    () =>
      result.columns.map((title, index): Column<unknown[]> => {
        const type = result.types[index];
        return {
          title,
          note: type,
          kind: isNumeric(type) ? "number" : undefined,
          value: (row) => (isNumeric(type) ? cellNumber : cellText)(row[index], type),
          render: (row) => {
            const text = cellText(row[index], type);
            return text === null ? <span class="null">NULL</span> : clip(text);
          },
        };
      }),
    [result],
  );
  return (
    <div class="result">
      <DataTable label="Result" columns={columns} rows={result.rows} />
      {result.rows.length === 0 && <Empty icon="tables" title="No rows" />}
    </div>
  );
}

function summaryOf({ command, row_count, columns, rows }: Result): string {
  if (columns.length > 0 && rows.length < row_count)
    return `the first ${formatCount(rows.length)} of ${plural(row_count, "row")}`;
  if (columns.length > 0) return plural(row_count, "row");
  return COUNTS_ROWS.test(command) ? `${command}, ${plural(row_count, "row")}` : command;
}

export function Results({ results, seconds }: { results: Result[]; seconds: number }) {
  const [index, setIndex] = useState(results.length - 1);
  const [isChart, setChart] = useState(false);
  const result = results[index];
  const plan = useMemo(() => result && planOf(result), [result]);
  if (!result) return null;
  const hasRows = result.columns.length > 0 && !plan;
  const actions = (
    <>
      {results.length > 1 && (
        <select aria-label="Statement" value={index} onChange={(event) => setIndex(Number(event.currentTarget.value))}>
          {results.map(({ command }, position) => (
            <option key={position} value={position}>
              {position + 1} of {results.length}: {command}
            </option>
          ))}
        </select>
      )}
      {hasRows && <Segments label="View" options={VIEWS} value={isChart} onChange={setChart} />}
      {hasRows && (
        <button onClick={() => download(result)}>
          <Icon name="download" /> Export CSV
        </button>
      )}
    </>
  );
  const note = (
    <span role="status">{[!plan && summaryOf(result), formatSeconds(seconds)].filter(Boolean).join(" · ")}</span>
  );
  const notices = results.flatMap((it) => it.notices ?? []);

  return (
    <Card title={plan ? "Plan" : "Result"} note={note} actions={actions}>
      {notices.length > 0 && (
        <ul class="notices" aria-label="Notices">
          {notices.slice(0, NOTICES_MAX).map((notice, position) => (
            <li key={position}>{clip(notice)}</li>
          ))}
          {notices.length > NOTICES_MAX && <li>and {plural(notices.length - NOTICES_MAX, "more notice")}</li>}
        </ul>
      )}
      {plan && <PlanTree plan={plan} />}
      {hasRows && (isChart ? <ResultChart key={index} result={result} /> : <ResultTable key={index} result={result} />)}
      {!plan && !hasRows && <Empty icon="check" title={`${result.command} succeeded`} />}
    </Card>
  );
}
