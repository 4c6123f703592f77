// Runs the checks of one client's script in order and independently. The exit status is 0 when every check passed.
// libpq's environment variables select the server.
'use strict';

const assert = require('node:assert/strict');

const connection = {
  host: process.env.PGHOST,
  port: Number(process.env.PGPORT),
  user: process.env.PGUSER,
  database: process.env.PGDATABASE,
};

/** Runs `checks`, an object of named functions, then `end`, and ends the process. */
async function main(name, checks, end) {
  let failed = 0;
  for (const [what, check] of Object.entries(checks)) {
    try {
      await check();
      console.log(`ok ${what}`);
    } catch (error) {
      failed += 1;
      console.log(`FAILED ${what}\n${error.stack}`);
    }
  }
  if (end) await end();
  const all = Object.keys(checks).length;
  console.log(`${name}: ${all - failed} of ${all} checks passed`);
  process.exit(failed || !all ? 1 : 0);
}

/** The SQLSTATE that a promise fails with; node-postgres' errors may be wrapped. */
async function sqlstate(promise) {
  try {
    await promise;
  } catch (error) {
    return error.code ?? error.driverError?.code ?? error.original?.code ?? error.cause?.code;
  }
  return 'no error';
}

module.exports = { assert, connection, main, sqlstate };
