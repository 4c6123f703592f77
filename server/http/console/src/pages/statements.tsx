// The statements that took the most time, and those with conflicts.

import { useState } from "preact/hooks";
import { Badge, Card, matches, Meter, Search } from "../components/basics";
import { type Column, DataTable, numberColumn } from "../components/data-table";
import { StatementLink } from "../components/statement";
import { Empty, Loaded } from "../components/states";
import { MARKER } from "../data/client";
import { formatCount, formatSeconds } from "../data/format";
import { usePoll } from "../data/poll";
import { loadStatements, reasonsOf, type Statement } from "../data/statements";
import { Conflicts } from "./conflicts";
import { StatementDetails } from "./statement-details";

/** The HTTP listener resets its session with DISCARD ALL after each request. */
const isFromConsole = ({ query }: Statement) => query.startsWith(MARKER) || query === "DISCARD ALL";

const leavesShard = (statement: Statement) => reasonsOf(statement).length > 0;

function columnsOf(statements: Statement[], open: (statement: Statement) => void): Column<Statement>[] {
  const longest = Math.max(...statements.map((it) => it.total));
  const reasons: Column<Statement> = {
    title: "Leaves its shard",
    render: (it) =>
      reasonsOf(it).map(([, label]) => (
        <Badge key={label} tone="warning">
          {label}
        </Badge>
      )),
  };
  return [
    {
      title: "Statement",
      kind: "wide",
      value: (it) => it.query,
      render: (it) => <StatementLink sql={it.query} onClick={() => open(it)} />,
    },
    ...(statements.some(leavesShard) ? [reasons] : []),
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
    numberColumn("Calls", formatCount, (it) => it.calls),
    numberColumn("Mean", formatSeconds, (it) => it.mean),
    numberColumn("p99", formatSeconds, (it) => it.p99),
    numberColumn("Rows", formatCount, (it) => it.rows),
  ];
}

export function Statements({ filter, onEdit }: { filter?: string; onEdit: (sql: string) => void }) {
  const polled = usePoll(loadStatements, { intervalMs: 10_000 });
  const [search, setSearch] = useState("");
  const [showsConsole, setShowsConsole] = useState(false);
  const [onlyDistributed, setOnlyDistributed] = useState(filter === "distributed");
  const [chosen, setChosen] = useState<Statement>();
  const shown = (polled.data ?? []).filter(
    (it) =>
      (showsConsole || !isFromConsole(it)) &&
      (!onlyDistributed || leavesShard(it)) &&
      matches(search, it.query, it.role, it.database),
  );
  const controls = (
    <>
      <label class="inline">
        <input type="checkbox" checked={onlyDistributed} onChange={() => setOnlyDistributed(!onlyDistributed)} />
        Only those that leave their shard
      </label>
      <label class="inline">
        <input type="checkbox" checked={showsConsole} onChange={() => setShowsConsole(!showsConsole)} />
        Include the console's own
      </label>
      <Search label="Filter statements" value={search} onInput={setSearch} />
    </>
  );

  return (
    <>
      <Conflicts />
      <Loaded from={polled}>
        {() => (
          <Card title="Top statements" note="by total time" actions={controls}>
            {shown.length > 0 ? (
              <DataTable
                label="Top statements"
                columns={columnsOf(shown, setChosen)}
                rows={shown}
                keyOf={(it) => it.key ?? shown.indexOf(it)}
                sortBy="Total time"
              />
            ) : (
              <Empty icon="statements" title={search || onlyDistributed ? "No statement matches" : "No statements yet"}>
                A statement appears here after it has completed.
              </Empty>
            )}
          </Card>
        )}
      </Loaded>
      {chosen && <StatementDetails statement={chosen} onEdit={onEdit} onClose={() => setChosen(undefined)} />}
    </>
  );
}
