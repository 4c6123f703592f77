// A table's rows, now or at a past time, with editing and CSV import.

import { useEffect, useRef, useState } from "preact/hooks";
import { Card } from "../components/basics";
import { type Column, DataTable } from "../components/data-table";
import { Empty, ErrorNote, Loading } from "../components/states";
import { useAction } from "../data/action";
import { READ_ONLY, toError, useClient } from "../data/client";
import { clip, plural } from "../data/format";
import { type Cells, insertRows, PAGE_ROWS, primaryKey, selectPage, type Table } from "../data/table";
import { RowDialog } from "./row-dialog";

interface Selection {
  condition: string;
  asOf: string;
  page: number;
}

/** Reads the rows once for each selection. It does not poll, because the user's condition may be expensive. */
function useRows(table: Table, selection: Selection) {
  const client = useClient();
  const [state, setState] = useState<{ rows?: Cells[]; error?: Error }>({});
  useEffect(() => {
    const stop = new AbortController();
    setState({});
    const statements = [READ_ONLY, selectPage(table, selection.condition, selection.page)];
    client.transaction(statements, selection.asOf, stop.signal).then(
      ([, result]) => stop.signal.aborted || setState({ rows: result?.rows as Cells[] }),
      (thrown: unknown) => stop.signal.aborted || setState({ error: toError(thrown) }),
    );
    return () => stop.abort();
  }, [client, selection]);
  return state;
}

function Filter({ onApply }: { onApply: (selection: Selection) => void }) {
  const [condition, setCondition] = useState("");
  const [asOf, setAsOf] = useState("");
  const apply = (event: Event) => {
    event.preventDefault();
    onApply({ condition: condition.trim(), asOf: asOf.trim(), page: 0 });
  };
  return (
    <form class="toolbar" onSubmit={apply}>
      <label class="inline grow">
        Where
        <input
          class="grow"
          placeholder="a condition in SQL"
          value={condition}
          onInput={(event) => setCondition(event.currentTarget.value)}
        />
      </label>
      <label class="inline">
        As of
        <input
          size={28}
          placeholder="a timestamp, or -5 minutes"
          value={asOf}
          onInput={(event) => setAsOf(event.currentTarget.value)}
        />
      </label>
      <button>Apply</button>
    </form>
  );
}

export function TableRows({ table }: { table: Table }) {
  const client = useClient();
  const [selection, setSelection] = useState<Selection>({ condition: "", asOf: "", page: 0 });
  const { rows, error } = useRows(table, selection);
  const [edited, setEdited] = useState<{ row?: Cells }>();
  const picker = useRef<HTMLInputElement>(null);
  const upload = useAction<{ count: number; notices: string[] }>();
  const { asOf, page } = selection;
  const reload = () => setSelection((old) => ({ ...old }));
  const importFile = (input: HTMLInputElement) => {
    const file = input.files?.[0];
    input.value = "";
    if (!file) return;
    upload.start(async () => {
      const { columns, rows, notices } = await client.readCsv(
        file,
        table.columns.map((it) => [it.name, it.category]),
      );
      const results = await client.write(insertRows(table, columns, rows));
      reload();
      return { count: results.reduce((sum, it) => sum + it.row_count, 0), notices };
    });
  };

  const fixed = asOf ? `as of ${asOf}` : table.query !== null && "materialized view";
  const readOnly = fixed || (primaryKey(table).length === 0 && "editing needs a primary key");
  const cell = (text?: string | null) => (typeof text === "string" ? clip(text, 200) : <i class="muted">NULL</i>);
  const columns = table.columns.map((it, index): Column<Cells> => ({
    title: it.name,
    note: it.type,
    render: (row) => cell(row[index]),
  }));
  if (!readOnly) {
    columns.push({
      title: "Actions",
      kind: "actions",
      render: (row) => <button onClick={() => setEdited({ row })}>Edit…</button>,
    });
  }
  const actions = !fixed && (
    <>
      <input
        ref={picker}
        hidden
        type="file"
        accept=".csv,.tsv,.txt,text/csv"
        onChange={(event) => importFile(event.currentTarget)}
      />
      <button disabled={upload.isRunning} onClick={() => picker.current?.click()}>
        Import CSV…
      </button>
      <button onClick={() => setEdited({})}>Add a row…</button>
    </>
  );

  return (
    <>
      <Filter onApply={setSelection} />
      {error && <ErrorNote error={error} />}
      {upload.error && <ErrorNote error={upload.error} />}
      {upload.result !== undefined && (
        <p class="note good" role="status">
          Imported {plural(upload.result.count, "row")}.{upload.result.notices.map((notice) => ` Note: ${notice}.`)}
        </p>
      )}
      <Card title="Rows" note={readOnly} actions={actions}>
        {rows ? <DataTable label="Rows" columns={columns} rows={rows.slice(0, PAGE_ROWS)} /> : !error && <Loading />}
        {rows?.length === 0 && <Empty icon="tables" title="No rows" />}
        <footer class="pager">
          <span class="muted grow">Page {page + 1}</span>
          <button disabled={page === 0} onClick={() => setSelection({ ...selection, page: page - 1 })}>
            Previous
          </button>
          <button disabled={!rows?.[PAGE_ROWS]} onClick={() => setSelection({ ...selection, page: page + 1 })}>
            Next
          </button>
        </footer>
      </Card>
      {edited && <RowDialog table={table} row={edited.row} onWritten={reload} onClose={() => setEdited(undefined)} />}
    </>
  );
}
