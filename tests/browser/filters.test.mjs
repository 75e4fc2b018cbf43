// Compares the programs after a `|` in the terminal with those of this machine.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { test } from "node:test";

const source = readFileSync(new URL("../../www/filters.js", import.meta.url), "base64");
const { default: filter } = await import(`data:text/javascript;base64,${source}`);
const TEXT = '{"revision":12,"a+b":1}\n\nlease 7f granted (60s)\nWarn: a|b\nc, started, node2\nwarning\n';
const COMMANDS = String.raw`grep warn;grep -iw warn;grep -v ^$;grep -c x;grep a+b;grep a|b;grep (60s)
grep lease\|node;grep -E lease|node;grep -Eo "revision":[0-9]*;grep -o [[:digit:]]\+;grep -F .
grep -n -A1 lease;grep -B 1 -e lease -e warning;grep -m1 a;grep -q a;grep -x warning;grep []{]
grep -oP node\K\d;head -2;head -n -2;head -n 0;head -c 5;head;tail -1;tail -n +3;tail -n 0;tail
wc;wc -l;wc -c;wc -lw;cut -d, -f1,3;cut -c2-4;cut -d: -f2-;awk {print$2};awk -F, /node/{print$1,$NF}`;

test("each filter prints what the real program prints", () => {
  for (const input of [TEXT, ""]) {
    for (const words of COMMANDS.split(/[;\n]/).map((line) => line.split(" "))) {
      const { stdout, status } = spawnSync(words[0], words.slice(1), { input, encoding: "utf8" });
      const ours = JSON.parse(filter(JSON.stringify([[words], input, true])));
      assert.deepEqual(ours, [stdout, "", status], words.join(" "));
    }
  }
});
