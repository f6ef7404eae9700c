/** Certificates through commands and files. No leader runs, so nothing is ordered. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { inspect } from "node:util";
import { certificateKind, certificateOf } from "#kinds/declared/certificate/certificate.ts";
import { STORE_PREFIX } from "#store/kv/keys.ts";
import { createApplyScene } from "#test/support/apply-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { makeCertificate, privatePartOf, type TestCertificateOptions } from "#test/support/web-certificates.ts";

const DAY_MS = 86_400_000;
const FILE = '[[certificate]]\nname = "shop"\nchain = "${file:both.pem}"\nkey = "${file:both.pem}"\n';

async function prepare(context: TestContext) {
  const scene = await createApplyScene(context);
  const succeed = (line: string): Promise<string> => scene.succeed(...line.split(" "));
  await succeed("network create shop");
  await succeed("service create web --network shop --select app=web --port 80");
  return {
    ...scene,
    succeed,
    async refuse(line: string, reason: RegExp): Promise<void> {
      const { exitCode, errors } = await scene.run(...line.split(" "));
      assert.notEqual(exitCode, 0, line);
      assert.match(errors, reason);
    },
    /** Writes the key and the chain into one file, and returns them with the options that name it. */
    async issue(options: TestCertificateOptions = {}) {
      const certificate = await makeCertificate({ names: ["shop.example.com"], ...options });
      const path = await scene.write("both.pem", certificate.keyPem + certificate.chainPem);
      return { ...certificate, files: `--chain-file ${path} --key-file ${path}` };
    },
    served: () =>
      certificateOf(scene.api.cache.snapshot().object(certificateKind, "default", "shop") ?? assert.fail()).issued,
  };
}

test("a given certificate can be replaced, and only its own record has its key", async (context) => {
  const { api, succeed, issue, served, apply, diff } = await prepare(context);
  const first = await issue();
  const shown: unknown[] = [await succeed(`certificate create shop ${first.files} -o json`)];
  assert.partialDeepStrictEqual(served(), { chainPem: first.chainPem, keyPem: first.keyPem });
  assert.match((await apply(FILE)).output, /1 unchanged/);

  const second = await issue();
  assert.match((await diff(FILE)).output, /chain: changed[^]*key: changed, not shown/);
  shown.push(await diff(FILE, "-o", "json"), await apply(FILE, "-o", "json"));
  assert.equal(served()?.keyPem, second.keyPem);
  assert.match(await succeed("certificate list"), /^shop +shop.example.com +given +valid +2120-01-01/m);
  for (const line of ["certificate get shop", "certificate list -o yaml", "explain certificate shop", "export"])
    shown.push(await succeed(line));
  shown.push(await succeed("certificate delete shop -o json"), api.telemetry.logs, api.telemetry.spans);
  const stored = async () =>
    (await api.store.range(STORE_PREFIX)).entries.map(({ value }) => Buffer.from(value).toString("latin1")).join();
  await waitFor(
    "the apply to forget the first key",
    async () => !(await stored()).includes(privatePartOf(first.keyPem)),
  );
  shown.push(await stored());
  const text = inspect(shown, { depth: null, maxArrayLength: null, maxStringLength: null });
  assert.match(text, /BEGIN CERTIFICATE/);
  for (const { keyPem } of [first, second]) assert.ok(!text.includes(privatePartOf(keyPem)));
});

test("a bad replacement is refused, also by diff, and the certificate stays", async (context) => {
  const { succeed, refuse, issue, served, diff, write } = await prepare(context);
  const good = await issue();
  await succeed(`certificate create shop ${good.files}`);
  const update = "certificate update shop";
  await refuse(`${update} --key-file ${await write("key.pem", (await issue()).keyPem)}`, /does not match/);
  await refuse(
    `${update} --chain-file ${await write("chain.der", new Uint8Array([48, 130, 0, 255]))}`,
    /no certificate in PEM/,
  );
  await refuse(`${update} --reset key-file`, /needs its key/);
  await refuse(`${update} --host www.example.com`, /does not cover www.example.com/);
  await refuse(`${update} ${(await issue({ startTimeMs: Date.now() + DAY_MS })).files}`, /not valid before/);
  await refuse(`${update} ${(await issue({ expiryTimeMs: Date.UTC(2021, 0) })).files}`, /expired at 2021-01-01/);
  assert.match((await diff(FILE)).errors, /expired at 2021-01-01/);
  await refuse("certificate renew shop", /was given/);
  assert.equal(served()?.keyPem, good.keyPem);

  await succeed(`${update} ${(await issue({ expiryTimeMs: Date.now() + DAY_MS })).files}`);
  assert.match(await succeed("explain certificate shop"), /Warning:\s+It\s+expires\s+at/);
});

test("a project can order only plain names that no other project has", async (context) => {
  const { succeed, refuse } = await prepare(context);
  await succeed("project create other");
  await succeed("route create shop --host shop.example.com --service web");
  await refuse("certificate create shop --host Shop.Example.com --project other", /belongs to one project/);
  await succeed("certificate create shop --host shop.example.com");
  await succeed("certificate create blog --host blog.example.com --project other");
  await refuse("route create blog --host blog.example.com --service web", /belongs to one project/);
  await refuse("certificate create all --host *.example.org", /cannot be ordered/);
  await refuse("certificate create none", /needs host names or a chain/);

  const hosts = (prefix: string, length: number): string =>
    Array.from({ length }, (_, index) => `--host www.${prefix}${index}.example`).join(" ");
  await succeed(`certificate create many ${hosts("a", 25)}`);
  await succeed(`certificate update many ${hosts("b", 25)}`);
  await refuse(`certificate update many ${hosts("c", 26)}`, /too many/);
});

test("a certificate always covers the hosts of its routes", async (context) => {
  const { succeed, refuse, issue } = await prepare(context);
  await succeed(`certificate create shop ${(await issue({ names: ["*.example.com"] })).files}`);
  const create = "route create shop --service web --certificate shop --host";
  for (const host of ["example.com", "a.b.example.com"]) await refuse(`${create} ${host}`, /does not cover/);
  await succeed(`${create} shop.example.com`);
  assert.match(await succeed("route list"), /https:\/\/shop.example.com/);
  await refuse("route update shop --host shop.example.org", /does not cover/);
  await refuse(`certificate update shop ${(await issue({ names: ["www.example.com"] })).files}`, /route shop/);
  await succeed(`certificate update shop ${(await issue()).files}`);
  await refuse("certificate update shop --reset chain-file --reset key-file --host www.example.com", /route shop/);
  await refuse("certificate delete shop", /route shop/);
});

test("one apply moves a route and its certificate to another name", async (context) => {
  const { apply, succeed } = await prepare(context);
  for (const host of ["old.example.com", "new.example.com"]) {
    const route = `[[route]]\nname = "shop"\nhost = "${host}"\nservice = "web"\ncertificate = "shop"\n`;
    const { exitCode, errors } = await apply(`${route}[[certificate]]\nname = "shop"\nhosts = ["${host}"]\n`);
    assert.equal(exitCode, 0, errors);
  }
  assert.match(await succeed("certificate list"), /^shop +new.example.com +ACME +pending +shop/m);
});

test("an ordered certificate serves the one that it replaces until it is issued", async (context) => {
  const { apply, succeed, issue, served } = await prepare(context);
  const route = (name: string) =>
    `[[route]]\nname = "shop"\nhost = "shop.example.com"\nservice = "web"\ncertificate = "${name}"\n`;
  const { keyPem } = await issue();
  await apply(FILE.replace("shop", "old") + route("old"));
  const ordered = '[[certificate]]\nname = "shop"\nhosts = ["shop.example.com", "www.example.com"]\n';
  assert.match((await apply(ordered + route("shop"), "--prune")).output, /certificate old/);
  assert.equal(served()?.keyPem, keyPem);
  assert.match(await succeed("certificate list"), /ACME +pending/);
  assert.doesNotMatch(await succeed("route get shop"), /not\s+issued/);
  await succeed("route create www --host www.example.com --service web --certificate shop");
  assert.match(await succeed("route get www"), /not\s+issued/);
});
