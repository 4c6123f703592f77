// node-pg-migrate over node-postgres: two migrations up and down, rows between them.
'use strict';

const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
const { Client } = require('pg');
const { assert, connection, main, sqlstate } = require('./checks');

const steps = [
  `exports.up = (pgm) => {
    pgm.createTable('nm_item', {
      id: 'id',
      name: { type: 'varchar(50)', notNull: true },
      price: { type: 'numeric(8,2)', notNull: true, check: 'price > 0' },
      added: { type: 'timestamptz', notNull: true, default: pgm.func('current_timestamp') },
    });
    pgm.createIndex('nm_item', 'name', { unique: true });
  };`,
  `exports.up = (pgm) => {
    pgm.addColumns('nm_item', { tags: { type: 'text[]', default: '{}' } });
    pgm.createView('nm_cheap', {}, 'SELECT id, name FROM nm_item WHERE price < 10');
    pgm.sql("COMMENT ON COLUMN nm_item.tags IS 'free words'");
  };
  exports.down = (pgm) => {
    pgm.dropView('nm_cheap');
    pgm.dropColumns('nm_item', ['tags']);
  };`,
];
const dir = fs.mkdtempSync(path.join(os.tmpdir(), 'migrations-'));
steps.forEach((text, at) => fs.writeFileSync(path.join(dir, `${at + 1}_step.js`), text));
const client = new Client(connection);

async function migrate(direction, count) {
  const { runner } = await import('node-pg-migrate');
  const log = () => {};
  return runner({ dbClient: client, dir, direction, count, migrationsTable: 'nm_migrations', log });
}

main(
  'node-pg-migrate',
  {
    async 'migrates in two steps'() {
      await client.connect();
      assert.equal((await migrate('up', 1)).length, 1);
      assert.equal((await migrate('up', Infinity)).length, 1);
    },
    async 'writes and reads'() {
      const text = 'insert into nm_item (name, price, tags) values ($1, $2, $3), ($4, $5, default) returning id';
      const { rows } = await client.query(text, ['pen', 2.5, ['x', 'y'], 'desk', 99]);
      assert.equal(rows.length, 2);
      assert.deepEqual((await client.query('select name from nm_cheap')).rows, [{ name: 'pen' }]);
    },
    async 'rolls back'() {
      await client.query('begin');
      await client.query('delete from nm_item');
      assert.equal(await sqlstate(client.query('insert into nm_item (name, price) values ($1, -1)', ['x'])), '23514');
      await client.query('rollback');
      assert.equal((await client.query('select from nm_item')).rowCount, 2);
    },
    async 'migrates back'() {
      assert.equal((await migrate('down', 2)).length, 2);
      assert.equal((await client.query("select to_regclass('nm_item') as name")).rows[0].name, null);
      await client.query('drop table nm_migrations');
    },
  },
  () => client.end(),
);
