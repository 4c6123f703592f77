// Inserts, updates or deletes one row. Only the fields that the user has changed are written.

import { useState } from "preact/hooks";
import { Dialog } from "../components/dialog";
import { ErrorNote } from "../components/states";
import { useAction } from "../data/action";
import { type BoundStatement, useClient } from "../data/client";
import { type Assignment, type Cells, deleteRow, insertRows, type Table, updateRow } from "../data/table";

interface Props {
  table: Table;
  /** Absent for a new row. */
  row?: Cells;
  onWritten: () => void;
  onClose: () => void;
}

export function RowDialog({ table, row, onWritten, onClose }: Props) {
  const client = useClient();
  const [values, setValues] = useState(() => table.columns.map((_, index) => row?.[index]));
  const [confirmsDelete, setConfirmsDelete] = useState(false);
  const { isRunning, error, start } = useAction();
  const changes = table.columns.flatMap((column, index): Assignment[] =>
    values[index] === row?.[index] ? [] : [[column, values[index] ?? null]],
  );
  const write = (statements: BoundStatement[]) =>
    start(async () => {
      const [result] = await client.write(statements);
      onWritten();
      if (row && result?.row_count === 0) throw new Error("no row was written; another session may have changed it");
      onClose();
    });
  const [names, cells] = [changes.map(([column]) => column.name), changes.map(([, value]) => value)];
  const save = () => write(row ? [updateRow(table, row, changes)] : insertRows(table, names, [cells]));
  const actions = (
    <>
      {row && (
        <button
          class="danger"
          disabled={isRunning}
          onClick={() => (confirmsDelete ? write([deleteRow(table, row)]) : setConfirmsDelete(true))}
        >
          {confirmsDelete ? "Delete this row" : "Delete…"}
        </button>
      )}
      <button class="primary" disabled={isRunning || (row && changes.length === 0)} onClick={save}>
        Save
      </button>
    </>
  );

  return (
    <Dialog title={row ? "Edit a row" : "Add a row"} actions={actions} onClose={onClose}>
      {table.columns.map(({ name, type, not_null, is_generated }, index) => {
        const value = values[index];
        const set = (text: string | null) => setValues(values.with(index, text));
        return (
          <div key={name} class="field">
            <span class="wrap">
              {name}
              <small>{type}</small>
            </span>
            <textarea
              aria-label={name}
              rows={1}
              disabled={is_generated}
              value={value ?? ""}
              placeholder={value === undefined ? "DEFAULT" : value === null ? "NULL" : ""}
              onInput={(event) => set(event.currentTarget.value)}
            />
            <label class="inline" hidden={not_null || is_generated}>
              <input type="checkbox" checked={value === null} onChange={() => set(value === null ? "" : null)} />
              NULL
            </label>
          </div>
        );
      })}
      {error && <ErrorNote error={error} />}
    </Dialog>
  );
}
