// Queries the node that libpq's variables name.
import assert from "node:assert/strict";
import pg from "pg";

const pool = new pg.Pool();
const first = async (text, ...values) => (await pool.query({ text, values, rowMode: "array" })).rows.map(([one]) => one);

assert.deepEqual(await first("select item from sales where id = any($1) order by id", [1, 2]), ["tea", "jam"]);
assert.deepEqual(await first("select price from sales where item = any($1) limit $2", ["tea", 'a,"b'], 5), [1.5]);
assert.deepEqual(await first("select key from objects where size > $1 and modified > $2", 5, new Date(0)), ["sales.csv"]);
assert.deepEqual(await first("select $1 + 1", 41), [42]);
await assert.rejects(first("select $1 + 1", 2.5), { code: "22P02" });
assert.deepEqual(await first("select $1::bytea", Buffer.from("abc")), [Buffer.from("abc")]);
const results = await pool.query("begin; select 1 as a; select 2 as b; commit");
assert.deepEqual(results.map(({ rows }) => rows), [[], [{ a: 1 }], [{ b: 2 }], []]);
await pool.end();
