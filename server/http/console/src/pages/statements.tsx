// The statements that took the most time, from the view cairn_statement.

import { useState } from "preact/hooks";
import { Card, matches, Meter, Search } from "../components/basics";
import { type Column, DataTable } from "../components/data-table";
import { Dialog, Facts } from "../components/dialog";
import { HIDDEN_STATEMENT, StatementBlock, StatementLink } from "../components/statement";
import { Empty, Loaded } from "../components/states";
import { MARKER } from "../data/client";
import { formatCount, formatSeconds } from "../data/format";
import { type Load, usePoll } from "../data/poll";

const STATEMENTS_MAX = 500;

/** Times are in seconds. */
interface Statement {
  key: string | null;
  query: string;
  role: string | null;
  database: string | null;
  calls: number;
  rows: number;
  total: number;
  mean: number;
  max: number;
}

const loadStatements: Load<Statement[]> = (client, signal) =>
  client.select<Statement>(
    `SELECT queryid || ' ' || userid || ' ' || dbid || ' ' || toplevel AS key, query, rolname AS role,
        datname AS database, calls::float8, rows::float8,
        total_exec_time / 1000 AS total, mean_exec_time / 1000 AS mean, max_exec_time / 1000 AS max
      FROM cairn_statement LEFT JOIN pg_roles r ON r.oid = userid LEFT JOIN pg_database d ON d.oid = dbid
      ORDER BY total_exec_time DESC LIMIT ${STATEMENTS_MAX}`,
    [],
    signal,
  );

/** The HTTP listener resets its session with DISCARD ALL after each request. */
const isFromConsole = ({ query }: Statement) => query.startsWith(MARKER) || query === "DISCARD ALL";

function columnsOf(statements: Statement[], open: (statement: Statement) => void): Column<Statement>[] {
  const longest = Math.max(...statements.map((it) => it.total));
  return [
    {
      title: "Statement",
      kind: "wide",
      value: (it) => it.query,
      render: (it) => <StatementLink sql={it.query} onClick={() => open(it)} />,
    },
    { title: "Role", value: (it) => it.role },
    {
      title: "Total time",
      kind: "number",
      value: (it) => it.total,
      render: (it) => (
        <>
          {formatSeconds(it.total)} <Meter fraction={it.total / longest} />
        </>
      ),
    },
    { title: "Calls", kind: "number", value: (it) => it.calls, render: (it) => formatCount(it.calls) },
    { title: "Mean", kind: "number", value: (it) => it.mean, render: (it) => formatSeconds(it.mean) },
    { title: "Max", kind: "number", value: (it) => it.max, render: (it) => formatSeconds(it.max) },
    { title: "Rows", kind: "number", value: (it) => it.rows, render: (it) => formatCount(it.rows) },
  ];
}

export function Statements({ onEdit }: { onEdit: (sql: string) => void }) {
  const polled = usePoll(loadStatements, { intervalMs: 10_000 });
  const [search, setSearch] = useState("");
  const [showsConsole, setShowsConsole] = useState(false);
  const [chosen, setChosen] = useState<Statement>();
  const shown = (polled.data ?? []).filter(
    (it) => (showsConsole || !isFromConsole(it)) && matches(search, it.query, it.role, it.database),
  );
  const controls = (
    <>
      <label class="inline">
        <input type="checkbox" checked={showsConsole} onChange={() => setShowsConsole(!showsConsole)} />
        Include the console's own
      </label>
      <Search label="Filter statements" value={search} onInput={setSearch} />
    </>
  );

  return (
    <>
      <Loaded from={polled}>
        {() => (
          <Card title="Top statements" note="by total time on the current leader" actions={controls}>
            {shown.length > 0 ? (
              <DataTable
                label="Top statements"
                columns={columnsOf(shown, setChosen)}
                rows={shown}
                keyOf={(it) => it.key ?? shown.indexOf(it)}
                sortBy="Total time"
              />
            ) : (
              <Empty icon="statements" title={search ? "No statement matches" : "No statements yet"}>
                A statement appears here after it has completed.
              </Empty>
            )}
          </Card>
        )}
      </Loaded>
      {chosen && (
        <Dialog
          title="Statement"
          onClose={() => setChosen(undefined)}
          actions={
            <button class="primary" disabled={chosen.query === HIDDEN_STATEMENT} onClick={() => onEdit(chosen.query)}>
              Open in the editor
            </button>
          }
        >
          <Facts
            items={[
              ["Role", chosen.role ?? "–"],
              ["Database", chosen.database ?? "–"],
              ["Calls", formatCount(chosen.calls)],
              ["Total time", formatSeconds(chosen.total)],
              ["Mean time", formatSeconds(chosen.mean)],
              ["Rows per call", formatCount(chosen.rows / Math.max(chosen.calls, 1))],
            ]}
          />
          <StatementBlock sql={chosen.query} />
        </Dialog>
      )}
    </>
  );
}
