/** The release of a single VM, with a real guest, a volume and the check of a service. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { applyAt, vmTable } from "#test/support/apply-scene.ts";
import { writeContainerImage } from "#test/support/container-image.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

const SHARED = `[[image]]\nname = "app"\nsource = "layers"
[[volume]]\nname = "data"\nsize = "64MiB"
[[network]]\nname = "shop"
[[service]]\nname = "db"\nnetwork = "shop"\nselect = "app=db"\nport = 8000\ncheck = "http:/history"
`;

/** Another host name needs a new root disk, as another image does. Each start leaves a line on both disks. */
function fileOf(version: string, afterwards: string): string {
  const script = `trap exit QUIT; hostname | tee -a /starts >>/data/history; sync; httpd -f -p 8000 -h /data & ${afterwards}; sleep 9999 & wait`;
  const values = {
    hostname: version,
    user: "0",
    memory: "128MiB",
    network: "shop",
    volumes: ["data:/data"],
    command: ["-c", script],
  };
  const lines = Object.entries(values).map(([key, value]) => `${key} = ${JSON.stringify(value)}`);
  return SHARED + vmTable("db", ...lines, 'labels = { app = "db" }');
}

test("a version that crashes or stops serving after ten seconds goes back, and the apply fails", async () => {
  await using node = await TestNode.start();
  await writeContainerImage(node.directory);
  const { apply } = applyAt(node);
  const read = async (path: string) => (await node.cli(["vm", "exec", "db", "--", "sh", "-c", `uniq ${path}`])).stdout;
  async function expectApply(version: string, afterwards: string, exitCode: number): Promise<string> {
    const result = await apply(fileOf(version, afterwards), "--restart", "--wait");
    assert.equal(result.exitCode, exitCode, result.stderr);
    return result.stderr;
  }

  await expectApply("one", "true", 0);
  await waitFor("the first version serves", async () =>
    (await node.cli(["service", "list"])).stdout.includes("1 of 1"),
  );
  assert.match(await expectApply("two", "sleep 10; exit 7", 1), /has failed and gone back: VM db: .*exit code 7/);
  assert.match(await expectApply("three", "sleep 10; kill $!", 1), /has failed and gone back: VM db: .*check fails/);
  assert.match((await node.cli(["explain", "vm", "db"])).stdout, /gave db its earlier settings again\s.*check fails/s);
  await waitFor("the third start from the first root disk", async () => (await read("-c /starts")).trim() === "3 one");
  await expectApply("four", "true", 0);
  assert.equal(await read("/data/history"), "one\ntwo\none\nthree\none\nfour\n");
  assert.doesNotMatch((await node.cli(["vm", "get", "db"])).stdout, /earlier/);
});
