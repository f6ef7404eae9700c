import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { maskConsole } from "#guardian/mask-output.ts";
import { namesSecret } from "#model/secret/vm-secrets.ts";
import { MAXIMUM_VARIABLES } from "#model/vm/vm-field-kinds.ts";
import { parseVmSpec, type VmSpecInput } from "#model/vm/vm-spec.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { hiddenValuesOf, maskOf } from "./hidden-values.ts";

function guestWith(spec: VmSpecInput, secrets: Record<string, string> = {}) {
  const values = Object.entries(secrets).map(([target, value]) => [target, Buffer.from(value)] as const);
  return { vmName: "shop-web", spec: parseVmSpec({ image: "app", ...spec }), secrets: Object.fromEntries(values) };
}

/** Exactly what stands between « and » must become stars, also if the console delivers one byte after the other. */
async function expectStars(guest: ReturnType<typeof guestWith>, lines: string): Promise<void> {
  const printed = Buffer.from(`${lines.replaceAll(/[«»]/g, "")}\n`);
  const shown = `${lines.replaceAll(/«([^»]*)»/g, (_, value: string) => "*".repeat(Buffer.byteLength(value)))}\n`;
  const mask = maskOf(guest);
  assert.equal(String(mask.apply(printed)), shown);
  const bytes = Readable.from(Array.from(printed, (byte) => Buffer.of(byte)));
  assert.equal(await text(maskConsole(bytes, mask, createSystemClock())), shown);
}

test("a password is hidden everywhere, and the other variables stay", () =>
  expectStars(
    guestWith({
      environment: ["URL=postgres://app:tulip-Tree7@database:5432/orders", "NODE_ENV=production", "DEBUG=true"],
      command: ["server", "--token", "rosebush", "--root", "/srv/orders"],
    }),
    `cannot reach postgres://app:«tulip-Tree7»@database:5432/orders in production (debug: true)
    «tulip-Tree7» and «rosebush» were refused for /srv/orders`,
  ));

test("an ordinary password is hidden only where it stands as one", async () => {
  for (const word of ["postgres", "app", "1234"]) {
    const lines = String.raw`W://W:«W»@W:5432/W and W:«W»@tcp(W)
    user=W password=«W» dbname=W PGPASSWORD=«W» POSTGRES_USER=W Pwd=«W»;
    {"user":"W","password":"«W»"} {\"password\": \"«W»\"} { password: '«W»', host: 'W' }
    + mysql -uW -p«W» W; redis-cli -h W -a «W»; W --requirepass «W»; curl -u W:«W» http://W:80/W
    ['W', '--password', '«W»']; ALTER USER W PASSWORD '«W»'
    FATAL: password authentication failed for user "W"; starting W: W is ready at /var/lib/W, cache key=W`;
    await expectStars(guestWith({ environment: [`DB_PASSWORD=${word}`] }), lines.replaceAll(/(?<![A-Z])W/g, word));
  }
});

test("an ordinary password is hidden in an attribute of OTLP with the name of one", () => {
  const attribute = (key: string, value: string): string =>
    `\n${String.fromCodePoint(key.length)}${key}\x12\x05\n\x03${value}`;
  const mask = maskOf(guestWith({ environment: ["DB_PASSWORD=app"] }));
  const masked = mask.applyToText(attribute("db.password", "app") + attribute("db.user", "app"));
  assert.equal(masked, attribute("db.password", "***") + attribute("db.user", "app"));
});

test("a password is hidden in the forms that it has inside and outside a URL", async () => {
  const printed = String.raw`«tü@lip's tree!» «t%C3%BC%40lip's%20tree!» «t%C3%BC%40lip%27s%20tree%21» «t%C3%BC%40lip%27s+tree%21»`;
  await expectStars(guestWith({ environment: ["DB_PASSWORD=tü@lip's tree!"] }), printed);
  await expectStars(guestWith({ environment: ["URL=db://app:t%C3%BC%40lip%27s%20tree%21@db"] }), printed);
  await expectStars(guestWith({}, { ANY: "tü@lip's tree!" }), printed);
});

test("a short secret, the password inside a secret, and one in compressed user data are hidden", async () => {
  const userData = gzipSync("#cloud-config\npassword: rosebush\n").toString("base64");
  const guest = guestWith({ userData }, { PIN: "abc", URL: "db://app:tuliptree@db", BINARY: "a\0" });
  await expectStars(guest, "abc: password=«abc», «tuliptree», «rosebush»");
  assert.ok(!hiddenValuesOf(guest).words.join().includes("\0"), "a guardian refuses a text with a zero");
});

test("each variable of a VM can have a password of its own", () => {
  const kinds = [
    (id: string) => `tulip"tree@${id}`,
    (id: string) => `p${id}`,
    (id: string) => `${"long".repeat(7)}${id}`,
  ];
  for (const passwordOf of kinds) {
    const passwords = Array.from({ length: MAXIMUM_VARIABLES / 2 }, (_, index) => passwordOf(String(1000 + index)));
    // A password that is also the name of a user is an ordinary word.
    const others = passwords.map((password, index) =>
      password.startsWith("long") ? `A${index}_USER=${password}` : `A${index}_TOKEN=${password.replace("1", "2")}`,
    );
    const environment = [...others, ...passwords.map((password, index) => `B${index}_PASSWORD=${password}`)];
    const mask = maskOf(guestWith({ environment }));
    for (const form of passwords.flatMap((password) => [password, encodeURIComponent(password)]))
      assert.equal(mask.applyToText(`password=${form}`), `password=${"*".repeat(form.length)}`);
  }
});

test("no guest gets the values that are only there to be hidden", () => {
  const { values } = hiddenValuesOf(guestWith({ environment: ["DB_PASSWORD=tuliptree"] }, { KEY: "rosebush" }));
  assert.deepEqual(
    Object.keys(values).filter((target) => !namesSecret(target)),
    ["KEY"],
  );
});
