// knex: two migrations up and down, the query builder, a transaction that is rolled back.
'use strict';

const { assert, connection, main, sqlstate } = require('./checks');

const migrations = {
  '1_shop': {
    async up(knex) {
      await knex.schema.createTable('kx_customer', (table) => {
        table.increments('id');
        table.string('name', 60).notNullable().unique();
        table.enu('kind', ['private', 'company'], { useNative: true, enumName: 'kx_kind' }).defaultTo('private');
        table.jsonb('notes').defaultTo('{}');
        table.timestamps(true, true);
      });
      await knex.schema.createTable('kx_order', (table) => {
        table.bigIncrements('id');
        table.integer('customer_id').notNullable().references('kx_customer.id').onDelete('CASCADE').index();
        table.decimal('total', 10, 2).notNullable().checkPositive('kx_total');
        table.specificType('tags', 'text[]');
      });
    },
    async down(knex) {
      await knex.schema.dropTable('kx_order').dropTable('kx_customer');
      await knex.raw('drop type kx_kind');
    },
  },
  '2_states': {
    async up(knex) {
      await knex.schema.alterTable('kx_order', (table) => {
        table.string('state', 10).notNullable().defaultTo('new').comment('where it stands');
        table.index(['state'], 'kx_open', { predicate: knex.whereNotNull('state') });
      });
      await knex.schema.alterTable('kx_customer', (table) => {
        table.text('name').notNullable().alter();
        table.renameColumn('notes', 'remarks');
      });
    },
    async down(knex) {
      await knex.schema.alterTable('kx_customer', (table) => table.renameColumn('remarks', 'notes'));
      await knex.schema.alterTable('kx_order', (table) => {
        table.dropIndex(['state'], 'kx_open');
        table.dropColumn('state');
      });
    },
  },
};

const migrationSource = {
  getMigrations: async () => Object.keys(migrations),
  getMigrationName: (name) => name,
  getMigration: async (name) => migrations[name],
};
const knex = require('knex')({ client: 'pg', connection, migrations: { migrationSource, tableName: 'kx_migrations' } });

main(
  'knex',
  {
    async 'migrates in two steps'() {
      assert.equal((await knex.migrate.up())[1].length, 1);
      assert.deepEqual((await knex.migrate.latest())[1], ['2_states']);
      const columns = await knex('kx_order').columnInfo();
      assert.equal(columns.state.maxLength, 10);
    },
    async 'writes and reads'() {
      const [ada] = await knex('kx_customer').insert({ name: 'Ada', remarks: { vip: true } }).returning('*');
      assert.equal(ada.kind, 'private');
      await knex('kx_order').insert([
        { customer_id: ada.id, total: 10.5, tags: ['a', 'b'] },
        { customer_id: ada.id, total: 4, state: 'done' },
      ]);
      const again = knex('kx_customer').insert({ name: 'Ada', kind: 'company' }).onConflict('name').merge(['kind']);
      assert.equal((await again.returning('kind'))[0].kind, 'company');
      const sums = await knex('kx_order as o')
        .join('kx_customer as c', 'c.id', 'o.customer_id')
        .groupBy('c.name')
        .select('c.name')
        .sum('total as total');
      assert.deepEqual(sums, [{ name: 'Ada', total: '14.50' }]);
    },
    async 'rolls back'() {
      const failing = knex.transaction(async (trx) => {
        await trx('kx_order').del();
        await trx('kx_order').insert({ customer_id: 1, total: -1 });
      });
      assert.equal(await sqlstate(failing), '23514');
      assert.equal((await knex('kx_order').count('* as n'))[0].n, '2');
    },
    async 'migrates back'() {
      await knex.migrate.rollback(undefined, true);
      assert.equal(await knex.schema.hasTable('kx_customer'), false);
    },
  },
  () => knex.destroy(),
);
