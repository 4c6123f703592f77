#!/usr/bin/env node
// The `cairn` command.

import { main } from "./native.js";

const all = ["cairn", ...process.argv.slice(2)];
main(all.length, all);
