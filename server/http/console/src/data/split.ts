// Splits a script into statements, because the HTTP API takes them one by one. It follows psql's rules.

export interface Statement {
  sql: string;
  /** The offset of `sql` in the script. */
  from: number;
}

const WORD = /[A-Za-z_\u0080-\uffff][\w$\u0080-\uffff]*/y;
const DOLLAR_TAG = /\$(?:[A-Za-z_\u0080-\uffff][\w\u0080-\uffff]*)?\$/y;
const BLANK = /\s+|--[^\r\n]*/y;
const ROUTINE = /^create (or replace )?(function|procedure) /;

function match(pattern: RegExp, script: string, at: number): string | undefined {
  pattern.lastIndex = at;
  return pattern.exec(script)?.[0];
}

/** Returns the end of the block comment that starts at `at`. Block comments nest. */
function commentEnd(script: string, at: number): number {
  let depth = 0;
  do {
    const step = script.startsWith("/*", at) ? 1 : script.startsWith("*/", at) ? -1 : 0;
    depth += step;
    at += step === 0 ? 1 : 2;
  } while (depth > 0 && at < script.length);
  return at;
}

/** Returns the end of the string or identifier whose opening quote is at `at`. */
function quoteEnd(script: string, at: number, hasEscapes: boolean): number {
  const quote = script[at];
  for (at++; at < script.length; at++) {
    if (hasEscapes && script[at] === "\\") at++;
    else if (script[at] === quote && script[++at] !== quote) break;
  }
  return at;
}

/** Returns the end of the token that starts at `at`. An unterminated token extends to the end of the script. */
function tokenEnd(script: string, at: number): number {
  if (script[at] === "'" || script[at] === '"') return quoteEnd(script, at, false);
  if (script.slice(at, at + 2).toLowerCase() === "e'") return quoteEnd(script, at + 1, true);
  const tag = match(DOLLAR_TAG, script, at);
  if (tag === undefined) return at + (match(WORD, script, at)?.length ?? 1);
  const closing = script.indexOf(tag, at + tag.length);
  return closing < 0 ? script.length : closing + tag.length;
}

export function splitStatements(script: string): Statement[] {
  const statements: Statement[] = [];
  let tokens: string[] = []; // The first tokens of the current statement.
  let [at, from, parentheses, blocks] = [0, 0, 0, 0];
  while (at < script.length) {
    const blank = match(BLANK, script, at);
    if (blank !== undefined || script.startsWith("/*", at)) {
      at = blank === undefined ? commentEnd(script, at) : at + blank.length;
      continue;
    }
    const end = tokenEnd(script, at);
    const token = script.slice(at, Math.min(end, at + 16)).toLowerCase();
    if (token === ";" && parentheses === 0 && blocks === 0) {
      if (tokens.length > 0) statements.push({ sql: script.slice(from, at), from });
      tokens = [];
    } else {
      if (tokens.length === 0) from = at;
      if (tokens.length < 5) tokens.push(token);
      if (token === "(") parentheses++;
      if (token === ")" && parentheses > 0) parentheses--;
      // The body of a routine may be BEGIN ATOMIC ... END, in which CASE also ends with END.
      if (token === "begin" && parentheses === 0 && ROUTINE.test(tokens.join(" "))) blocks++;
      if (token === "case" && blocks > 0) blocks++;
      if (token === "end" && blocks > 0) blocks--;
    }
    at = end;
  }
  if (tokens.length > 0) statements.push({ sql: script.slice(from).trimEnd(), from });
  return statements;
}

/** Removes BEGIN and COMMIT around a whole script, because a request is one transaction anyway. Modes are kept. */
export function withoutTransactionBlock(statements: Statement[]): Statement[] {
  const [first, last] = [statements[0], statements.at(-1)];
  const begin = /^(?:begin(?:\s+(?:work|transaction))?|start\s+transaction)\b\s*(.*)$/is.exec(first?.sql ?? "");
  if (!first || !begin || !/^(commit|end)(\s+(work|transaction))?\s*$/i.test(last?.sql ?? "")) return statements;
  return [...(begin[1] ? [{ ...first, sql: `SET TRANSACTION ${begin[1]}` }] : []), ...statements.slice(1, -1)];
}

/** Returns whether a statement starts or ends a transaction. */
export function isTransactionControl({ sql }: Statement): boolean {
  return /^(begin|start|commit|end|rollback|abort|prepare\s+transaction)\b/i.test(sql);
}
