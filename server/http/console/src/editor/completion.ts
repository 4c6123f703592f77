// The SQL language for CodeMirror, with completion of keywords and of the names that the role can use.

import type { Completion, CompletionSource } from "@codemirror/autocomplete";
import { PostgreSQL, sql, type SQLNamespace } from "@codemirror/lang-sql";
import { syntaxTree } from "@codemirror/language";
import type { Extension } from "@codemirror/state";
import { groupBy } from "../data/group";
import type { Load } from "../data/poll";
import { quoteIdentifier } from "../data/values";

export interface Relation {
  schema: string;
  name: string;
  columns: string[];
  types: string[];
}

export const loadRelations: Load<Relation[]> = (client, signal) =>
  client.select<Relation>(
    `SELECT nspname AS schema, relname AS name, array_agg(attname::text ORDER BY attnum) AS columns,
        array_agg(format_type(atttypid, NULL) ORDER BY attnum) AS types
      FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace JOIN pg_attribute ON attrelid = c.oid
      WHERE relkind IN ('r', 'p', 'v', 'm', 'f') AND attnum > 0 AND NOT attisdropped
        AND has_schema_privilege(n.oid, 'USAGE') AND has_any_column_privilege(c.oid, 'SELECT, INSERT, UPDATE')
      GROUP BY 1, 2`,
    [],
    signal,
  );

function completionOf(name: string, type: string, detail?: string): Completion {
  return { label: name, type, detail, apply: /^[a-z_][a-z\d_]*$/.test(name) ? name : quoteIdentifier(name) };
}

function columnsOf({ columns, types }: Relation): Completion[] {
  return columns.map((name, index) => ({ ...completionOf(name, "property", types[index]), boost: 2 }));
}

/** The library splits keys at dots that are not escaped. */
const keyOf = (name: string) => name.replaceAll(".", "\\.");

function namespaceOf(relations: Relation[]): SQLNamespace {
  const tables = (members: Relation[]) =>
    members.map((it): [string, SQLNamespace] => [
      keyOf(it.name),
      { self: completionOf(it.name, "class", it.schema), children: columnsOf(it) },
    ]);
  const schemas = groupBy(relations, (it) => it.schema).map(([schema, members]): [string, SQLNamespace] => [
    keyOf(schema),
    { self: completionOf(schema, "namespace", "schema"), children: Object.fromEntries(tables(members)) },
  ]);
  return Object.fromEntries([...tables(relations.filter((it) => it.schema === "pg_catalog")), ...schemas]);
}

/** Completes unqualified columns of the tables that the text mentions. The library completes only qualified ones. */
function mentionedColumns(relations: Relation[]): CompletionSource {
  return (context) => {
    const word = context.matchBefore(/[\w.]*/);
    const isInText = /String|Comment|Quoted/.test(syntaxTree(context.state).resolveInner(context.pos, -1).name);
    if (!word || word.text.includes(".") || isInText || (word.text === "" && !context.explicit)) return null;
    const nearby = context.state.sliceDoc(Math.max(context.pos - 5000, 0), context.pos + 5000);
    const words = new Set(nearby.toLowerCase().match(/\w+/g));
    const options = relations.filter((it) => words.has(it.name.toLowerCase())).flatMap(columnsOf);
    return { from: word.from, options, validFor: /^\w*$/ };
  };
}

export function sqlLanguage(relations: Relation[]): Extension {
  return [
    sql({ dialect: PostgreSQL, schema: namespaceOf(relations), defaultSchema: "public", upperCaseKeywords: true }),
    PostgreSQL.language.data.of({ autocomplete: mentionedColumns(relations) }),
  ];
}
