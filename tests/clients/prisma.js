// Prisma with its WebAssembly engines and node-postgres: `migrate diff`, `migrate deploy`, `db push`, `db pull` and the
// generated client.
'use strict';

const { execFileSync } = require('node:child_process');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
const { PrismaPg } = require('@prisma/adapter-pg');
const { assert, connection, main } = require('./checks');

// The adapter rejects the types `"char"`, `name` and `name[]` in the results of the schema engine's catalog queries,
// also on PostgreSQL. This pool reports them as `text` and `text[]`. The generated client does not need it.
const config = `
import { PrismaPg } from '@prisma/adapter-pg';
import { Pool } from 'pg';

const asText = { 18: 25, 19: 25, 1003: 1009 };

class CatalogPool extends Pool {
  async query(...parameters) {
    const result = await super.query(...parameters);
    for (const field of result.fields) field.dataTypeID = asText[field.dataTypeID] ?? field.dataTypeID;
    return result;
  }
}

// The schema engine never cancels its timeouts, which would delay the exit by up to a minute.
const startTimer = setTimeout;
globalThis.setTimeout = (...parameters) => startTimer(...parameters).unref();

export default {
  experimental: { adapter: true },
  engine: 'js',
  schema: 'schema.prisma',
  adapter: async () => new PrismaPg(new CatalogPool({ allowExitOnIdle: true })),
};`;

// Prisma requires a URL, but connects through the adapter.
const header = `
generator client {
  provider = "prisma-client-js"
  output = "client"
  previewFeatures = ["relationJoins"]
  engineType = "client"
}
datasource db {
  provider = "postgresql"
  url = "postgresql://"
}`;

const firstModels = `
model Author {
  id Int @id @default(autoincrement())
  name String @unique @db.VarChar(20)
  mood Mood @default(calm)
  balance Decimal @default(0) @db.Decimal(8, 2)
  born DateTime? @db.Date
  obsolete Int?
  posts Post[]
}
model Post {
  id Int @id @default(autoincrement())
  authorId Int
  title String
  views Int @default(0)
  data Json?
  created DateTime @default(now()) @db.Timestamptz(3)
  author Author @relation(fields: [authorId], references: [id])
}
enum Mood {
  calm
  wild
}`;

// The order and spelling are those of `db pull`, so that its output can be compared.
const secondModels = `
model Author {
  id Int @id @default(autoincrement())
  name String @unique @db.VarChar(40)
  mood Mood @default(calm)
  balance Decimal @default(0) @db.Decimal(24, 4)
  born DateTime? @db.Date
  Post Post[]
}
model Post {
  id Int @id @default(autoincrement())
  authorId Int
  title String
  views BigInt @default(0)
  data Json?
  created DateTime @default(now()) @db.Timestamptz(3)
  scores Int[]
  words String[] @default(["new"])
  Author Author @relation(fields: [authorId], references: [id], onDelete: Cascade)
  Tag Tag[]
  @@unique([authorId, title])
  @@index([created(sort: Desc)])
  @@index([words], type: Gin)
}
model Tag {
  name String @id
  Post Post[]
}
enum Mood {
  calm
  wild
  tired
}`;

const project = fs.mkdtempSync(path.join(os.tmpdir(), 'prisma-'));
const write = (file, text) => fs.writeFileSync(path.join(project, file), text);
fs.symlinkSync(path.join(__dirname, 'node_modules'), path.join(project, 'node_modules'));
write('prisma.config.ts', config);

/** Runs Prisma's command line in the project, and returns its output. */
function prisma(command) {
  // Without these, Prisma asks its vendor's servers for updates and for the native schema engine.
  const env = { ...process.env, CHECKPOINT_DISABLE: '1', PRISMA_SCHEMA_ENGINE_BINARY: '/bin/false' };
  return execFileSync('node_modules/.bin/prisma', command.split(' '), { cwd: project, env, encoding: 'utf8', stdio: 'pipe' });
}

/** The lines of a schema from its first model on, without alignment. */
function modelLines(schema) {
  const lines = schema.slice(schema.indexOf('model ')).split('\n');
  return lines.map((line) => line.trim().replace(/ +/g, ' ')).filter(Boolean);
}

const born = new Date('1815-12-10');
const created = new Date('2024-02-29T12:34:56.789Z');
let db;

main(
  'Prisma',
  {
    async 'creates the schema from a migration'() {
      write('schema.prisma', header + firstModels);
      fs.mkdirSync(path.join(project, 'migrations/1_init'), { recursive: true });
      write('migrations/1_init/migration.sql', prisma('migrate diff --from-empty --to-schema-datamodel schema.prisma --script'));
      prisma('migrate deploy');
      assert.match(prisma('db push --skip-generate'), /already in sync/);
    },
    async 'changes tables that have rows'() {
      write('schema.prisma', header + secondModels);
      prisma('generate');
      const { PrismaClient } = require(path.join(project, 'client'));
      db = new PrismaClient({ adapter: new PrismaPg(connection) });
      await db.$executeRaw`insert into "Author" (name, balance, obsolete) values ('Old', 1.25, 1)`;
      await db.$executeRaw`insert into "Post" ("authorId", title, views) select id, 'Kept', 7 from "Author"`;
      assert.match(prisma('db push --skip-generate --accept-data-loss'), /now in sync/);
      assert.match(prisma('db push --skip-generate'), /already in sync/);
      const post = await db.post.findFirstOrThrow({ include: { Author: true } });
      assert.deepEqual([post.views, post.words, post.Author.balance.toString()], [7n, ['new'], '1.25']);
    },
    async 'introspects the schema'() {
      // Prisma would otherwise copy details from the existing models.
      write('schema.prisma', header);
      assert.deepEqual(modelLines(prisma('db pull --print')), modelLines(secondModels));
    },
    async 'writes and reads every type'() {
      const post = { title: 'Notes', views: 2n ** 60n, data: { a: [1, { b: 'é' }] }, created, scores: [3, 1], words: ['a,b', '"'] };
      const author = { name: 'Ada', mood: 'tired', balance: '12345678901234567890.1234', born };
      const posts = [{ ...post, Tag: { create: [{ name: 'math' }, { name: 'engines' }] } }, { title: 'Letters' }];
      await db.author.create({ data: { ...author, Post: { create: posts } } });
      for (const relationLoadStrategy of ['query', 'join']) {
        const ada = await db.author.findUniqueOrThrow({
          relationLoadStrategy,
          where: { name: 'Ada' },
          omit: { id: true },
          include: {
            Post: { orderBy: { title: 'desc' }, take: 1, omit: { id: true, authorId: true }, include: { Tag: { orderBy: { name: 'asc' } } } },
          },
        });
        const expected = { ...author, Post: [{ ...post, Tag: [{ name: 'engines' }, { name: 'math' }] }] };
        assert.deepEqual({ ...ada, balance: ada.balance.toFixed() }, expected, relationLoadStrategy);
      }
    },
    async 'filters and aggregates'() {
      const titles = async (where) => (await db.post.findMany({ where, orderBy: { title: 'asc' } })).map((post) => post.title);
      assert.deepEqual(await titles({ data: { path: ['a', '1', 'b'], equals: 'é' } }), ['Notes']);
      assert.deepEqual(await titles({ data: { path: ['a'], array_contains: [1] } }), ['Notes']);
      assert.deepEqual(await titles({ words: { has: 'new' } }), ['Kept', 'Letters']);
      assert.deepEqual(await titles({ created: { lte: created } }), ['Notes']);
      assert.deepEqual(await titles({ title: { contains: 'ETT', mode: 'insensitive' } }), ['Letters']);
      assert.deepEqual(await titles({ Tag: { none: {} }, Author: { mood: { in: ['tired', 'wild'] } } }), ['Letters']);
      const authors = await db.author.findMany({ include: { _count: true }, orderBy: { Post: { _count: 'desc' } } });
      assert.deepEqual(authors.map((author) => [author.name, author._count.Post]), [['Ada', 2], ['Old', 1]]);
      const { _sum } = await db.author.aggregate({ _sum: { balance: true } });
      assert.equal(_sum.balance.toFixed(), '12345678901234567891.3734');
      const groups = await db.post.groupBy({ by: ['authorId'], _count: true, having: { id: { _count: { gt: 1 } } } });
      assert.deepEqual(groups, [{ authorId: authors[0].id, _count: 2 }]);
    },
    async 'updates and upserts'() {
      const update = { balance: { increment: '0.0001' } };
      const old = await db.author.upsert({ where: { name: 'Old' }, create: { name: 'Old' }, update });
      assert.equal(old.balance.toFixed(), '1.2501');
      const where = { authorId_title: { authorId: old.id, title: 'Kept' } };
      const post = await db.post.update({ where, data: { words: { push: 'old' }, Tag: { connect: { name: 'math' } } }, include: { Tag: true } });
      assert.deepEqual([post.words, post.Tag], [['new', 'old'], [{ name: 'math' }]]);
      assert.deepEqual(await db.tag.createMany({ data: [{ name: 'math' }, { name: 'art' }], skipDuplicates: true }), { count: 1 });
    },
    async 'reports violated constraints'() {
      await assert.rejects(db.author.create({ data: { name: 'Ada' } }), (error) => {
        // Prisma takes the columns from the error's DETAIL field.
        assert.deepEqual([error.code, error.meta.driverAdapterError.cause.constraint], ['P2002', { fields: ['name'] }]);
        return true;
      });
      await assert.rejects(db.post.create({ data: { authorId: -1, title: 'Orphan' } }), { code: 'P2003', message: /Post_authorId_fkey/ });
      await assert.rejects(db.author.create({ data: { name: 'x'.repeat(41) } }), { code: 'P2000' });
    },
    async 'rolls back'() {
      const failing = db.$transaction(async (tx) => {
        await tx.author.delete({ where: { name: 'Ada' } });
        assert.equal(await tx.post.count(), 1);
        await tx.tag.create({ data: { name: 'art' } });
      });
      await assert.rejects(failing, { code: 'P2002' });
      await assert.rejects(db.$transaction([db.post.deleteMany(), db.tag.create({ data: { name: 'art' } })]), { code: 'P2002' });
      assert.deepEqual([await db.author.count(), await db.post.count()], [2, 3]);
    },
    async 'takes the schema down'() {
      write('schema.prisma', header);
      prisma('db push --skip-generate --accept-data-loss');
      const left = await db.$queryRaw`select to_regclass('"Author"')::text as "table", to_regtype('"Mood"')::text as type`;
      assert.deepEqual(left, [{ table: null, type: null }]);
    },
  },
  async () => {
    await db?.$disconnect();
    fs.rmSync(project, { recursive: true });
  },
);
