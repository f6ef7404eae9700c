import assert from "node:assert/strict";
import { test } from "node:test";
import { programOfCommand } from "./shell-words.ts";

test("the program of a command has no argument, also if it was written as for a shell", () => {
  assert.equal(programOfCommand(["/usr/bin/mysql", "-phunter2"]), "/usr/bin/mysql");
  assert.equal(programOfCommand([" mysql -phunter2"]), "mysql");
  assert.equal(programOfCommand(["PGPASSWORD=hunter2", "psql"]), "PGPASSWORD");
  assert.equal(programOfCommand([]), "");
});
