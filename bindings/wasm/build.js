// Writes the package's scripts and its manifest.
//
//   node build.js VERSION OUTPUT
// @ts-check

import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { build } from "esbuild";

const [version, outdir = ""] = process.argv.slice(2);

/** @type {import("esbuild").BuildOptions} */
const common = { bundle: true, target: "es2022" };
const worker = await build({ ...common, entryPoints: ["js/worker.ts"], minify: true, write: false });
const define = { WORKER_SOURCE: JSON.stringify(worker.outputFiles?.[0]?.text) };
await build({ ...common, entryPoints: ["js/index.ts", "js/live.ts", "js/template.ts"], format: "esm", define, outdir });

// PGlite loads an extension's code from such a module. Here the code is built in, so the modules only have its name.
const CONTRIB = `bloom btree_gin btree_gist citext cube earthdistance fuzzystrmatch hstore intarray ltree moddatetime
  pg_stat_statements pg_trgm pgcrypto tablefunc tsm_system_rows unaccent uuid_ossp vector`;
mkdirSync(`${outdir}/contrib`);
for (const name of CONTRIB.split(/\s+/)) {
  writeFileSync(
    `${outdir}/contrib/${name}.js`,
    `export const ${name} = { name: "${name}", setup: async () => ({}) };\n`,
  );
  const type = "{ name: string; setup(): Promise<Record<never, never>> }";
  writeFileSync(`${outdir}/contrib/${name}.d.ts`, `export declare const ${name}: ${type};\n`);
}

const manifest = { ...JSON.parse(readFileSync("package.json", "utf8")), version };
delete manifest.devDependencies;
delete manifest.overrides;
delete manifest.prettier;
writeFileSync(`${outdir}/package.json`, JSON.stringify(manifest, null, 2));
