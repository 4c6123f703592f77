// The text of another session's statement, which the server may hide.

import { clip } from "../data/format";

/** What the server's views show instead of a statement that the role may not see. */
export const HIDDEN_STATEMENT = "<insufficient privilege>";

/** One line of a statement. Activating it opens the details. */
export function StatementLink({ sql, onClick }: { sql: string; onClick: () => void }) {
  return (
    <button class={sql === HIDDEN_STATEMENT || !sql ? "statement muted" : "statement"} onClick={onClick}>
      {clip(sql, 300) || "no statement yet"}
    </button>
  );
}

export function StatementBlock({ sql }: { sql: string }) {
  return sql ? <pre tabIndex={0}>{clip(sql, 100_000)}</pre> : null;
}
