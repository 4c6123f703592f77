// Makes the tables that a query reads announce their changes. A trigger notifies one channel for each table.

import type { Connection } from "./connection.js";
import type { DatabaseError } from "./error.js";
import { numberPlaceholders, tokens } from "./sql-text.js";

const NAME = "cairn_live";
/** Another session may create the same trigger concurrently. */
const ATTEMPTS = 5;
const CONFLICTS = ["40001", "40P01", "23505", "42710", "42723"];

/** The tables behind the view. A statement fires only the triggers of the table that it names, so relatives count too. */
const TABLES = `
  WITH RECURSIVE edge (source, target) AS (
    SELECT ev_class, refobjid FROM pg_catalog.pg_rewrite r JOIN pg_catalog.pg_depend ON objid = r.oid
      WHERE classid = 'pg_catalog.pg_rewrite'::regclass AND refclassid = 'pg_catalog.pg_class'::regclass
    UNION SELECT inhparent, inhrelid FROM pg_catalog.pg_inherits
    UNION SELECT inhrelid, inhparent FROM pg_catalog.pg_inherits
  ), used (oid) AS (
    SELECT 'pg_temp.${NAME}'::regclass::oid UNION SELECT target FROM used JOIN edge ON source = oid
  )
  SELECT oid, oid::regclass::text, relnamespace::regnamespace::text,
    EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgrelid = c.oid AND tgname = '${NAME}'),
    to_regproc(relnamespace::regnamespace::text || '.${NAME}') IS NOT NULL
  FROM used JOIN pg_catalog.pg_class c USING (oid)
  WHERE relkind IN ('r', 'p') AND relnamespace <> 'pg_catalog'::regnamespace`;

type Table = [oid: string, name: string, schema: string, hasTrigger: boolean, hasFunction: boolean];
type Session = Pick<Connection, "query">;

/** The session's own parsers must not apply to these queries. */
async function select<R>(session: Session, sql: string): Promise<R[]> {
  const parsers = { 16: (text: string) => text === "t", 25: String, 26: String };
  return (await session.query<R>(sql, [], { rowMode: "array", parsers })).rows;
}

/** Returns a query as a subquery, with `$n` placeholders. */
export function subquery(sql: string, hasParams: boolean): string {
  const all = tokens(hasParams ? numberPlaceholders(sql) : sql);
  return `(${all.filter((token) => token !== ";").join("")}\n) AS ${NAME}`;
}

/** Finds the tables through a temporary view, in which NULL stands for each parameter. */
async function tablesOf(session: Connection, sql: string, hasParams: boolean): Promise<Table[]> {
  const query = `SELECT FROM ${subquery(sql, hasParams)}`;
  const nulls: string[] = [];
  for (const { dataTypeID } of (await session.describeQuery(query)).queryParams) {
    const [type] = await select<[string]>(session, `SELECT pg_catalog.format_type(${dataTypeID}, NULL)`);
    nulls.push(`(NULL::${type![0]})`);
  }
  const definition = tokens(query).map((token) => (/^\$\d+$/.test(token) ? nulls[Number(token.slice(1)) - 1] : token));
  return session.transaction(async (transaction) => {
    await transaction.query(`CREATE VIEW pg_temp.${NAME} AS ${definition.join("")}`);
    const tables = await select<Table>(transaction, TABLES);
    await transaction.rollback();
    return tables;
  });
}

function triggerStatements(tables: Table[]): string[] {
  const statements = tables.flatMap(([, name, schema, hasTrigger, hasFunction]) => {
    const routine = `CREATE FUNCTION ${schema}.${NAME}() RETURNS trigger LANGUAGE plpgsql
      AS $$ BEGIN PERFORM pg_catalog.pg_notify('${NAME}_' || TG_RELID, ''); RETURN NULL; END $$`;
    const trigger = `CREATE TRIGGER ${NAME} AFTER INSERT OR UPDATE OR DELETE OR TRUNCATE ON ${name}
      FOR EACH STATEMENT EXECUTE FUNCTION ${schema}.${NAME}()`;
    return hasTrigger ? [] : hasFunction ? [trigger] : [routine, trigger];
  });
  return [...new Set(statements)];
}

/** Creates the missing triggers, and returns the channels of a query's tables. */
export async function channelsOf(session: Connection, sql: string, hasParams: boolean): Promise<string[]> {
  for (let attempt = 1; ; attempt++) {
    try {
      const tables = await tablesOf(session, sql, hasParams);
      const statements = triggerStatements(tables);
      if (statements.length > 0) await session.exec(statements.join(";\n"));
      return tables.map(([oid]) => `${NAME}_${oid}`);
    } catch (error) {
      if (attempt === ATTEMPTS || !CONFLICTS.includes((error as DatabaseError).code)) throw error;
    }
  }
}
