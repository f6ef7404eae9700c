/** The real steps for volumes, from the settings to the files that a program sees. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { describe, it } from "node:test";
import type { VmSpec } from "#model/vm/vm.ts";
import { planAttach, planDetach } from "#runtime/guest/plan-mounts.ts";
import { planCarriage } from "#runtime/guest/plan-work.ts";
import { encodeSteps } from "#runtime/guest/root-steps.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { HostGuest } from "#test/support/host-guest.ts";
import { anImage, boot, bootSteps, planOf, replace, specOf } from "#test/support/roots-scene.ts";

const MAIN = "/container";
const IMAGE = `mkdir -p etc data/logs var; echo seed >data/.seed; ln data/.seed data/same; ln -s /etc data/link
  echo first >data/logs/first; chown 5:6 data/logs; chmod 770 data/logs; chown 999:77 data; chmod 2750 data
  ln -s /data/../data a; ln -s ../run var/run; echo web:x:1000:1001::/:/bin/sh >etc/passwd`;
const NEW_DATA = "ls /run/agent/programs/main";

async function startGuest(...volumes: readonly string[]): Promise<HostGuest> {
  const guest = await HostGuest.start();
  guest.onDisk("vda", IMAGE);
  for (const name of volumes) guest.onDisk(name, "mkdir lost+found");
  return guest;
}

const diskOf = (spec: VmSpec, name: string) => spec.disks.find((disk) => disk.name === name) ?? assert.fail(name);

function attach(guest: HostGuest, name: string, ...volumes: readonly string[]): string {
  const spec = specOf({ settings: { volumes } });
  return guest.attempt(planAttach(spec, diskOf(spec, name), 0)).stderr.trim();
}

describe("a volume", { skip: skipWithoutRoot() }, () => {
  it("gets the files, owners and modes of the image's folder once, and never again", async () => {
    using guest = await startGuest("data");
    const container = { settings: { volumes: ["data:/data"] } };
    boot(guest, container);
    assert.equal(
      guest.onDisk("data", "ls -A | xargs; cat .seed; readlink link; stat -c %h same; stat -c '%u:%g %a' . logs"),
      ".seed link logs same\nseed\n/etc\n2\n999:77 2750\n5:6 770",
    );
    assert.equal(guest.shell("", NEW_DATA), "has-new-data");

    guest.shell(MAIN, "echo mine >/data/.seed; chmod 700 /data");
    boot(guest, container);
    assert.equal(guest.shell(MAIN, "cat /data/.seed; stat -c %a /data"), "mine\n700");
    assert.equal(guest.shell("", NEW_DATA), "");
    guest.shell(MAIN, "rm -r /data/* /data/.seed");
    boot(guest, container);
    assert.equal(guest.shell(MAIN, "ls -A /data"), "");
  });

  it("counts as new for the program that gets it after the one that only holds it", async () => {
    using guest = await startGuest("data");
    guest.onDisk("own", IMAGE);
    const container = {
      settings: { volumes: ["data:/.volumes/data"], programs: [{ name: "db", volumes: ["data:/db"] }] },
    };
    boot(guest, container);
    assert.equal(guest.shell("", "ls /run/agent/programs/db"), "has-new-data");
    boot(guest, container);
    assert.equal(guest.shell("", "ls /run/agent/programs/db"), "");
  });

  it("that is empty is filled once if two programs get new roots at the same time", async () => {
    using guest = await startGuest("data");
    guest.onDisk("own", "mkdir media");
    guest.onDisk("two", "mkdir media; seq 300 | sed 's|^|media/|' | xargs touch");
    const programs = ["web", "worker"].map((name) => ({ name, volumes: ["data:/media"] }));
    const settings = { volumes: ["data:/.volumes/data"], programs };
    boot(guest, { settings });
    const next = planOf({ settings, images: { web: anImage("two"), worker: anImage("two") } });
    guest.perform(next.prepare);
    for (const [name, { steps }] of next.programs) writeFileSync(guest.pathOf(`guest/run/${name}`), encodeSteps(steps));
    assert.equal(guest.shell("", "for name in web worker; do /bin/blixard-agent steps </run/$name & done; wait"), "");
    assert.equal(guest.onDisk("data", "ls -A | wc -l"), "300");
  });

  it("keeps what fsck has found, and belongs to the program's user if the image has no such folder", async () => {
    using guest = await startGuest("data", "more");
    guest.onDisk("data", "touch lost+found/17");
    boot(guest, { settings: { volumes: ["data:/data", "more:/srv/more"], user: "web" } });
    assert.equal(
      guest.shell(MAIN, "find /data /srv/more -mindepth 1 -type f; stat -c %u:%g /srv/more"),
      "/data/lost+found/17\n1000:1001",
    );
  });

  it("is filled completely after a crash during the copy, or while its files were moved into place", async () => {
    using guest = await startGuest("data", "logs");
    guest.onDisk("data", "mkdir .blixard-partial; touch .blixard-partial/half");
    guest.onDisk("logs", "mkdir -m 1777 .blixard-complete; touch moved .blixard-complete/waiting");
    boot(guest, { settings: { volumes: ["data:/data", "logs:/logs"] } });
    assert.equal(
      guest.shell(MAIN, "ls -A /data | xargs; ls -A /logs | xargs; stat -c %a /logs"),
      ".seed link logs same\nmoved waiting\n1777",
    );
  });

  it("says when the image's files do not fit, and does not count as filled", async () => {
    using guest = await startGuest();
    guest.onDisk("vda", "head -c 2000000 /dev/zero >data/large");
    guest.onDisk("data", "mkdir lost+found", "1m");
    const { stderr } = guest.attempt(bootSteps(guest, { settings: { volumes: ["data:/data"] } }));
    assert.equal(stderr, "the files of /data cannot be copied to data: No space left on device\n");
    assert.equal(guest.onDisk("data", "ls"), "lost+found");
  });

  it("from Windows or macOS goes to the program's user, or for root to the owner of the image's folder", async () => {
    using guest = await startGuest();
    for (const [user, owner] of [
      ["web", "1000:1001"],
      ["root", "999:77"],
    ] as const) {
      guest.onDisk("data", "touch rows .blixard-unowned; chown -R 0:0 .");
      boot(guest, { settings: { volumes: ["data:/data"], user } });
      assert.equal(guest.shell(MAIN, "ls -A /data; stat -c %u:%g /data /data/rows"), `rows\n${owner}\n${owner}`);
    }
  });

  it("comes after the volume that its path leads through, also if only a link says so", async () => {
    using guest = await startGuest("data", "logs");
    guest.onDisk("vda", "ln -s /data/logs short");
    boot(guest, { settings: { volumes: ["data:/data", "logs:/short"] } });
    guest.shell(MAIN, "touch /data/logs/second");
    assert.equal(guest.onDisk("logs", "ls | xargs"), "first second");
    guest.onDisk("vda", "mkdir -p srv/deep; ln -s /data srv/deep/data");
    boot(guest, { settings: { volumes: ["data:/srv/deep/data", "logs:/short"] } });
    assert.equal(guest.shell(MAIN, "ls /data/logs | xargs"), "first second");
  });

  it("is read-only for the program that says so, while another one writes to it", async () => {
    using guest = await startGuest("data", "logs");
    guest.onDisk("own", IMAGE);
    const programs = [{ name: "writer", volumes: ["data:/out"] }, { name: "heir" }];
    boot(guest, { settings: { volumes: ["data:/data:ro", "logs:/data/inner"], programs } });
    assert.equal(guest.shell("/roots/writer", "echo written >/out/file"), "");
    for (const root of [MAIN, "/roots/heir"])
      assert.match(
        guest.shell(root, "cat /data/file; touch /data/inner/x /data/file"),
        /^written\n[^\n]*Read-only file system$/,
      );
  });

  it("gives each program only its subpath, which may be missing, a file, or a link that stays inside", async () => {
    using guest = await startGuest("data");
    guest.onDisk("own", IMAGE);
    const programs = [{ name: "whole", volumes: ["data:/data"] }];
    const volumes = [
      "data:/x:subpath=logs,ro",
      "data:/y:subpath=new/deep",
      "data:/etc/seed:subpath=.seed",
      "data:/z:subpath=link",
    ];
    boot(guest, { settings: { volumes, programs, user: "web" } });
    const seen = guest.shell(MAIN, "ls /x /z | xargs; cat /etc/seed; touch /y/file; stat -c %u /y; touch /x/file");
    assert.match(seen, /^\/x: first \/z:\nseed\n1000\n.*Read-only file system$/);
    assert.equal(guest.onDisk("data", "ls new/deep; ls -d etc"), "file\netc");
  });

  it("comes and goes while a program runs, in its own namespace too, and hides nothing that is in use", async () => {
    using guest = await startGuest("data", "logs", "more");
    boot(guest, { settings: { volumes: ["logs:/a/logs"] } });
    const program = "echo $$ >/tmp/pid; echo >/started; exec /run/blixard/busybox sleep 600";
    guest.shell(
      "",
      `mkdir ${MAIN}/held; mkfifo ${MAIN}/started; /bin/busybox unshare -m --propagation slave /bin/busybox chroot ${MAIN} /run/blixard/busybox sh -c '${program}' >${MAIN}/held/open 2>&1 & cat ${MAIN}/started`,
    );
    const inProgram = (script: string): string => guest.shell("", `cd /proc/$(cat ${MAIN}/tmp/pid)/root; ${script}`);

    assert.equal(attach(guest, "logs", "logs:/a/logs"), "");
    assert.match(
      attach(guest, "data", "data:/data", "logs:/a/logs"),
      /^at \/data, it would hide logs at \/a\/logs\. It is mounted when/,
    );
    for (const [path, reason] of [
      ["/data/logs", /is the same folder as that of logs/],
      ["/var/run", /leads to \/run, which the guest itself needs/],
      ["/etc/passwd", /is not a folder/],
      ["/held", /would hide \/held\/open, which a program uses/],
    ] as const)
      assert.match(attach(guest, "more", `more:${path}`, "logs:/a/logs"), reason);

    assert.equal(attach(guest, "more", "more:/data/logs/more:ro", "logs:/a/logs"), "");
    assert.match(inProgram("touch data/logs/more/file"), /Read-only file system/);
    const spec = specOf({ settings: { volumes: ["more:/data/logs/more:ro", "logs:/a/logs"] } });
    const detach = (name: string): string => guest.attempt(planDetach(spec, diskOf(spec, name), 0)).stderr;
    assert.match(detach("logs"), /^more at \/data\/logs\/more is inside \/a\/logs\. Detach that first/);
    assert.equal(detach("more") + detach("more") + detach("logs"), "");
    assert.equal(
      guest.shell("", `grep -chE "/dev/(logs|more) " /proc/mounts /proc/$(cat ${MAIN}/tmp/pid)/mounts`),
      "0\n0",
    );
  });

  it("stays with all programs while one of them uses it", async () => {
    using guest = await startGuest("data");
    guest.onDisk("own", IMAGE);
    const container = { settings: { volumes: ["data:/data"], programs: [{ name: "other" }] } };
    boot(guest, container);
    guest.shell(MAIN, "cd /data/logs; /run/blixard/busybox sleep 600 >/dev/null 2>&1 &");
    const spec = specOf(container);
    assert.match(
      guest.attempt(planDetach(spec, diskOf(spec, "data"), 0)).stderr,
      /^a program in the guest uses \/data\./,
    );
    assert.equal(guest.shell("/roots/other", "grep -c ' /data ' /proc/mounts"), "1");
  });
});

describe("a folder that an image declares with VOLUME", { skip: skipWithoutRoot() }, () => {
  const version = (name: string): string =>
    `mkdir -p var/data new; ln -s /var link; echo ${name} | tee version var/data/rows new/rows`;

  it("stays where Blixard 0.2.0 has kept it for a further program, and moves into a volume that is added", async () => {
    using guest = await startGuest("data");
    guest.onDisk("own", "mkdir -p var/data");
    const kept = ".blixard/program-volumes/db/$(echo /var/data | md5sum | cut -c 1-32)";
    guest.onDisk(
      "vda",
      `mkdir -p ${kept} .blixard/programs/db/own/files; echo old | tee ${kept}/rows .blixard/programs/db/own/files/changed`,
    );
    const rootImage = anImage("vda", { volumes: ["/var/data"] });
    boot(guest, { rootImage, settings: { programs: [{ name: "db" }] } });
    assert.equal(guest.shell("/roots/db", "cat /var/data/rows /changed"), "old\nold");
    boot(guest, {
      rootImage,
      settings: { volumes: ["data:/.volumes/data"], programs: [{ name: "db", volumes: ["data:/var"] }] },
    });
    assert.equal(guest.onDisk("data", "cat data/rows"), "old");
  });

  it("moves into a volume that is added inside mounted files", async () => {
    using guest = await startGuest("data");
    guest.onDisk("own", "mkdir -p app/uploads");
    const rootImage = anImage("vda", { volumes: ["/app/uploads"] });
    const entries = [{ name: "", kind: "folder", mode: 0o755, content: "" }] as const;
    const files = [{ path: "web:/app", readOnly: true, entries }];
    boot(guest, { rootImage, settings: { files, programs: [{ name: "web" }] } });
    guest.shell("/roots/web", "echo mine >/app/uploads/photo");
    const programs = [{ name: "web", volumes: ["data:/app/uploads"] }];
    boot(guest, { rootImage, settings: { files, programs, volumes: ["data:/.volumes/data"] } });
    assert.equal(guest.onDisk("data", "cat photo"), "mine");
  });

  it("follows the main program to another image without a boot, through a boot, back, and to a new root disk", async () => {
    using guest = await HostGuest.start();
    for (const name of ["vda", "two", "vdb"]) guest.onDisk(name, version(name));
    const rootImage = anImage("vda", { volumes: ["/link/data"] });
    const second = { rootImage, images: { main: anImage("two", { volumes: ["/new", "/var/data"] }) } };
    const facts = (): string => guest.shell(MAIN, "cat /version /var/data/rows /new/rows /note 2>/dev/null | xargs");
    boot(guest, { rootImage });
    guest.shell(MAIN, "echo 1 >>/var/data/rows; echo first >/note");
    replace(guest, second, "main");
    assert.equal(facts(), "two vda 1 two");
    guest.shell(MAIN, "echo 2 | tee -a /var/data/rows /new/rows; echo second >/note");
    boot(guest, second);
    assert.equal(facts(), "two vda 1 2 two 2 second");
    replace(guest, { rootImage }, "main");
    assert.equal(facts(), "vda vda 1 2 vda first");

    guest.reboot();
    const next = ["/new", "/var/data"];
    assert.equal(guest.perform(planCarriage({ former: ["/link/data"], next, main: next, returns: false })), "");
    assert.equal(
      guest.onDisk("vdb", "cat version var/data/rows new/rows | xargs; ls .blixard/program-volumes/main"),
      "vdb vda 1 2 two 2",
    );
  });

  it("is set aside with a note if the image of a new root disk does not declare it", async () => {
    using guest = await HostGuest.start();
    for (const name of ["vda", "vdb"]) guest.onDisk(name, version(name));
    const notes = guest.perform(planCarriage({ former: ["/link/data", "/run/x"], next: [], main: [], returns: false }));
    assert.equal(notes, "blixard-work: note: /link/data\n");
    assert.equal(guest.onDisk("vdb", "cat var/data/rows .blixard/former-volumes/var/data/rows"), "vdb\nvda");
  });
});
