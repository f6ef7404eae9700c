import assert from "node:assert/strict";
import { test } from "node:test";
import { pathOfCommand } from "./command-paths.ts";

test("a command that shows something leads to its page, in its project", () => {
  assert.equal(pathOfCommand("blixard group history web 7 --project shop"), "/groups/web/7?project=shop");
  assert.equal(pathOfCommand("blixard logs group/web"), "/groups/web");
  assert.equal(pathOfCommand("blixard vm logs db"), "/vms/db/logs");
  assert.equal(pathOfCommand("blixard explain certificate shop"), "/certificates/shop");
  assert.equal(pathOfCommand("blixard backup target get offsite"), "/backup-targets/offsite");
});

test("changes, placeholders and other programs lead nowhere", () => {
  for (const command of [
    "blixard vm delete db",
    "blixard vm get NAME",
    "blixard config get x",
    "blixard vm get //x",
    "ls",
  ])
    assert.equal(pathOfCommand(command), undefined, command);
});
