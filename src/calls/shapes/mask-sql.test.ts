import assert from "node:assert/strict";
import { test } from "node:test";
import { LONGEST_SHAPE } from "./fold-sql.ts";
import { maskSql, SqlMasker } from "./mask-sql.ts";
import type { Backslashes, SqlDialect } from "./scrub-sql.ts";
import { ShapeCache } from "./shape-cache.ts";

function assertShapes(dialect: SqlDialect, cases: readonly (readonly [string, string])[]): void {
  assert.deepEqual(
    cases.map(([text]) => maskSql(text, dialect).text),
    cases.map(([, shape]) => shape),
  );
}

function inSession(dialect: SqlDialect, backslashes: Backslashes, text: string, encoding?: BufferEncoding): string {
  const masker = new SqlMasker(dialect, new ShapeCache());
  masker.backslashes = backslashes;
  const bytes = Buffer.from(text, encoding);
  return masker.shapeOf(bytes, 0, bytes.length, false).text;
}

test("each kind of PostgreSQL's literals, parameters and comments disappears", () => {
  assertShapes("postgresql", [
    ["SELECT * FROM customers\n\tWHERE id = 42;", "SELECT * FROM customers WHERE id = ?"],
    ["SELECT a FROM t WHERE b = $1 AND c > -1.5e-3 AND d = .5", "SELECT a FROM t WHERE b = ? AND c > ? AND d = ?"],
    ["SELECT 'it''s', E'a\\'b', X'1f', 0x1f, 1_000", "SELECT ?, ?, ?, ?, ?"],
    ["DO $$ BEGIN RAISE 'x'; END $$", "DO ?"],
    ["SELECT $a$ one $$ two $b$ $a$ FROM t", "SELECT ? FROM t"],
    ["SELECT /* one /* two */ three */ a -- four\nFROM t", "SELECT a FROM t"],
    ['SELECT "t"."a", "two words" FROM "t"', 'SELECT "t"."a", ? FROM "t"'],
    ["UPDATE t SET a = true, b = NULL WHERE c IS NOT NULL", "UPDATE t SET a = ?, b = ? WHERE c IS NOT NULL"],
    ["SELECT größe FROM bücher WHERE a = 'one'\n'two'", "SELECT größe FROM bücher WHERE a = ?"],
    ["SELECT a - 1, md5(b), sha256(c), t1.d FROM t1", "SELECT a - ?, md5(b), sha256(c), t1.d FROM t1"],
    ["-- ping", "(empty)"],
  ]);
});

test("each kind of MySQL's literals and comments disappears", () => {
  assertShapes("mysql", [
    ['SELECT `a` FROM `t` WHERE b = "text" # note', "SELECT `a` FROM `t` WHERE b = ?"],
    ["SELECT _utf8mb4'x', b'01', N'y', 0xff -- note", "SELECT ?, ?, ?, ?"],
    ["SELECT 1--'one\ntwo'", "SELECT ?--?"],
    ["SELECT /*!40001 SQL_NO_CACHE */ a FROM t LIMIT 0, 10", "SELECT a FROM t LIMIT ?, ?"],
    ["SET NAMES utf8mb4 COLLATE utf8mb4_unicode_520_ci", "SET NAMES utf8mb4 COLLATE utf8mb4_unicode_520_ci"],
  ]);
});

test("what is not understood is dropped", () => {
  assertShapes("postgresql", [
    ["correct horse battery", "(not understood)"],
    ["COPY t FROM stdin; alice likes bob", "COPY t FROM stdin …"],
    ["SELECT a FROM t WHERE b = 'O'Brien of Cork'", "SELECT a FROM t WHERE b = …"],
    ["SELECT a FROM t WHERE b = 'the dogs' owner is bob'", "SELECT a FROM t WHERE b = …"],
    ["SELECT a FROM t WHERE b = “my own words”", "SELECT a FROM t WHERE b = …"],
    ["SELECT $tag$ never closed", "SELECT …"],
    ["SELECT a /* never closed", "SELECT a …"],
  ]);
  assertShapes("mysql", [["SELECT /*! 'one */ two' */ a", "SELECT …"]]);
});

test("a backslash before a quote is read as the session says, and ends the shape if nobody knows", () => {
  assert.equal(inSession("mysql", "escape", "SELECT 'a\\' hidden ', b"), "SELECT ?, b");
  assert.equal(inSession("mysql", "literal", "SELECT 'a\\', ' hidden ', b"), "SELECT ?, ?, b");
  assert.equal(inSession("postgresql", "escape", "SELECT 'a\\' hidden ', b"), "SELECT ?, b");
  assert.equal(inSession("mysql", "unknown", "SELECT 'a\\' hidden ', b"), "SELECT …");
  assert.equal(inSession("mysql", "unknown", "SELECT 'a\\\\', b"), "SELECT ?, b");
  assert.equal(inSession("postgresql", "literal", "SELECT E'a'\n'\\' hidden \\'', b"), "SELECT ? …");
  assert.equal(inSession("mysql", "escape", "SELECT '\x95\\', ' hidden ', '\x95\\'", "latin1"), "SELECT …");
});

test("values without quotes are masked where SQL allows them", () => {
  assertShapes("postgresql", [
    ["SET app.token = swordfish", "SET app.token = ?"],
    ['SET LOCAL search_path TO "acme", public', "SET LOCAL search_path TO ?"],
    ['CREATE ROLE bob LOGIN PASSWORD "swordfish"', "CREATE ROLE bob LOGIN PASSWORD ?"],
    ["ALTER SYSTEM SET app.key = swordfish", "ALTER SYSTEM SET app.key = ?"],
    ["NOTIFY swordfish, 'x'", "NOTIFY ?, ?"],
    ["SELECT password FROM users", "SELECT password FROM users"],
  ]);
  assertShapes("mysql", [["CREATE USER bob IDENTIFIED BY swordfish", "CREATE USER bob IDENTIFIED BY ?"]]);
});

test("lists of any length, and generated names, give one shape", () => {
  assertShapes("postgresql", [
    ["SELECT a FROM t WHERE b IN (1, -2,3)", "SELECT a FROM t WHERE b IN (?)"],
    ["SELECT a FROM t WHERE b IN ('x'::uuid, 'y'::uuid)", "SELECT a FROM t WHERE b IN (?)"],
    ["SELECT a FROM t WHERE (b, c) IN ((1, 2), (3, 4))", "SELECT a FROM t WHERE (b, c) IN ((?))"],
    ["SELECT a FROM t WHERE b = ANY(ARRAY[1,2])", "SELECT a FROM t WHERE b = ANY(ARRAY[?])"],
    [
      "INSERT INTO t (a, b) VALUES (1, NULL), (DEFAULT, 'x') RETURNING a",
      "INSERT INTO t (a, b) VALUES (?) RETURNING a",
    ],
    ["INSERT INTO t VALUES (1, now()), (2, now())", "INSERT INTO t VALUES (?, now())"],
    [
      "UPDATE t SET a = CASE WHEN (b = 1) THEN 2 WHEN (b = 3) THEN 4 END",
      "UPDATE t SET a = CASE WHEN (b = ?) THEN ? END",
    ],
    ["INSERT INTO t VALUES (1); INSERT INTO t VALUES (2);", "INSERT INTO t VALUES (?)"],
    ['SAVEPOINT "s140234_x1"', "SAVEPOINT ?"],
    ["RELEASE SAVEPOINT active_record_1", "RELEASE SAVEPOINT ?"],
    ["ROLLBACK TO SAVEPOINT trans2", "ROLLBACK TO SAVEPOINT ?"],
    ['DECLARE "_django_curs_1402_sync_1" NO SCROLL CURSOR FOR SELECT 1', "DECLARE ? NO SCROLL CURSOR FOR SELECT ?"],
    ['FETCH FORWARD 2000 FROM "c1"', "FETCH FORWARD ? FROM ?"],
    ["DEALLOCATE pdo_stmt_0000001a", "DEALLOCATE ?"],
    ["EXECUTE plan17(1)", "EXECUTE plan?(?)"],
    ["SELECT a FROM events_2027_01, tmp_9f8a7c1e_x", "SELECT a FROM events_?, tmp_?"],
  ]);
});

test("a statement that is cut anywhere in a list has few shapes, and shows no value", () => {
  for (const [head, item] of [
    ["INSERT INTO t (a, b) VALUES ", "(17, 'hidden words')"],
    ["INSERT INTO t (a, b) VALUES ", "(now(), 'hidden words')"],
    ["SELECT a FROM t WHERE b IN (", "'hidden words'"],
  ] as const) {
    const text = head + Array.from({ length: 6 }, () => item).join(", ");
    const shapes = new Set<string>();
    for (let end = head.length + 2 * item.length; end < text.length; end++)
      shapes.add(maskSql(text.slice(0, end), "postgresql", { isCut: true }).text);
    assert.equal(shapes.size, 1, [...shapes].join("\n"));
    assert.doesNotMatch([...shapes].join(), /hid|17/);
  }
});

test("a long statement keeps its beginning and its conditions", () => {
  const { text } = maskSql(`SELECT ${"t.name, ".repeat(1_000)}a FROM t WHERE b = 1`, "postgresql");
  assert.equal(text.length, LONGEST_SHAPE);
  assert.match(text, /^SELECT t\.name, .* … .* FROM t WHERE b = \?$/);
});

test("the summary names the operation and the first table", () => {
  const cases = [
    ['SELECT (SELECT 1 FROM b), extract(year FROM c) FROM "shop"."orders" FOR UPDATE', "SELECT shop.orders"],
    ["select count(*) from (select 1 from orders) x", "SELECT orders"],
    ["WITH old AS (SELECT 1 FROM b) DELETE FROM orders", "DELETE orders"],
    ["BEGIN; UPDATE ONLY orders SET a = 1; COMMIT", "UPDATE orders"],
    ["LOCK TABLE customers IN ACCESS EXCLUSIVE MODE", "LOCK customers"],
    ["INSERT INTO orders(a) SELECT a FROM b", "INSERT orders"],
    ["SELECT pg_sleep(5)", "SELECT"],
    ["commit", "COMMIT"],
  ] as const;
  assert.deepEqual(
    cases.map(([text]) => maskSql(text, "postgresql").summary),
    cases.map(([, summary]) => summary),
  );
});

test("equal shapes are one object, also while other shapes pass through a small cache", () => {
  const masker = new SqlMasker("mysql", new ShapeCache(8_192));
  const shapeOf = (text: string) => masker.shapeOf(Buffer.from(text), 0, text.length, false);
  const first = shapeOf("SELECT a FROM t WHERE b IN (1)");
  for (let count = 0; count < 200; count++) {
    shapeOf(`SELECT c${count} FROM t`);
    assert.equal(shapeOf("SELECT a FROM t WHERE b IN (2, 3)"), first);
  }
});
