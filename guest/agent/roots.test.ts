/** The real steps for roots, from the settings to the files that a program sees. */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { MountedEntry } from "#model/vm/file-listing.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { HostGuest } from "#test/support/host-guest.ts";
import { anImage, boot, bootSteps, planOf, replace } from "#test/support/roots-scene.ts";

const MAIN = "/container";

const file = (name: string, text: string, more: Partial<MountedEntry> = {}): MountedEntry => ({
  ...{ name, kind: "file", mode: 0o600, content: btoa(text) },
  ...more,
});
const FOLDER = { name: "", kind: "folder", mode: 0o755, content: "" } as const;

/** It echoes at 127.0.0.2, and prints what comes back through 127.0.0.11. */
const ASK = `import { createSocket } from "node:dgram"; import { once } from "node:events"; import net from "node:net";
const [server, client] = [createSocket("udp4"), createSocket("udp4")];
await once(server.on("message", (data, from) => server.send("to " + data, from.port, from.address)).bind(53, "127.0.0.2"), "listening");
await once(net.createServer((socket) => socket.pipe(socket)).listen(53, "127.0.0.2"), "listening");
await once((client.connect(53, "127.0.0.11"), client), "connect");
client.send("a datagram query");
const stream = net.connect(53, "127.0.0.11");
stream.write("a stream");
for (const [data] of await Promise.all([once(client, "message"), once(stream, "data")])) console.log(String(data));
process.exit();`;

describe("the root of a program", { skip: skipWithoutRoot() }, () => {
  it("has the system folders, names, accounts and limits that images expect", async () => {
    using guest = await HostGuest.start();
    guest.onDisk(
      "vda",
      `mkdir -p etc run/db; chown 0:77 run; chmod 775 run; chown 7 run/db; ln -s /nowhere etc/hostname
      printf '192.0.2.1 partner' >etc/hosts; printf web:x:1:1::/:/bin/sh >etc/passwd`,
    );
    guest.onDisk("own", "true");
    const settings = { user: "5:6", shmSizeBytes: 2 ** 27, workingDir: "/it's $HOME", programs: [{ name: "other" }] };
    boot(guest, { settings: { ...settings, extraHosts: ["old=192.0.2.2"] } });
    guest.shell(MAIN, "touch /run/stale");
    boot(guest, { settings: { ...settings, extraHosts: ["new=192.0.2.3"] } });
    const hosts = ["10.0.2.15 app", "192.0.2.1 partner", "127.0.0.1 localhost", "::1 localhost", "192.0.2.3 new"];
    for (const root of [MAIN, "/roots/other"])
      assert.deepEqual(guest.shell(root, "cat /etc/hostname; sed 's/ #.*//' /etc/hosts").split("\n"), [
        "app",
        ...hosts,
      ]);
    assert.equal(guest.shell(MAIN, "cut -d : -f 1,3,4 /etc/passwd | xargs"), "web:1:1 root:0:0 user5:5:6");
    assert.equal(
      guest.shell(
        MAIN,
        "stat -c '%u:%g %a' /tmp /run /run/db; ls /run | xargs; stat -fc %b /dev/shm; ls -d /it*; readlink /dev/stdout",
      ),
      "0:0 1777\n0:77 775\n7:0 755\nblixard db\n32768\n/it's $HOME\nfd/1",
    );
    assert.equal(guest.shell("", "cat /proc/sys/vm/max_map_count"), "1048576");
    assert.equal(guest.shell(MAIN, "ls /.blixard/programs"), "");
  });

  it("has its tmpfs with their options, also inside a volume and at /run", async () => {
    using guest = await HostGuest.start();
    guest.onDisk("vda", "true");
    guest.onDisk("data", "mkdir lost+found");
    boot(guest, {
      settings: { volumes: ["data:/data"], tmpfs: ["/data/cache:exec,size=1m,mode=700", "/run:size=2m", "/sealed:ro"] },
    });
    const options = (path: string): string => guest.shell(MAIN, `grep ' ${path} ' /proc/mounts | cut -d ' ' -f 4`);
    assert.match(options("/data/cache"), /^rw,nosuid,nodev,relatime,size=1024k,mode=700/);
    assert.match(options("/run"), /^rw,nosuid,nodev,noexec,relatime,size=2048k/);
    assert.match(options("/sealed"), /^ro,/);
  });

  it("has mounted files with their owners. Those of their sender go to a program that is not root", async () => {
    using guest = await HostGuest.start();
    guest.onDisk("vda", "mkdir db; chown 70:71 db");
    const entries = [FOLDER, file("key", "", { owner: "999:998" }), file("own", "", { owner: "1000:1000" })];
    const files = [
      { path: "/linux", readOnly: true, sender: "1000:1000", entries },
      { path: "/mac", readOnly: true, sender: "unknown", entries: [file("", "")] },
      { path: "/plain", readOnly: true, entries: [file("", "")] },
    ];
    for (const [user, owners] of [
      ["root", "999:998 1000:1000 70:71 0:0"],
      ["5:6", "999:998 5:6 5:6 5:6"],
    ] as const) {
      boot(guest, { rootImage: anImage("vda", { volumes: ["/db"] }), settings: { files, user } });
      assert.equal(guest.shell(MAIN, "stat -c %u:%g /linux/key /linux/own /mac /plain | xargs"), owners);
    }
  });

  it("has its data inside mounted folders, and the image's files again when a mount is removed", async () => {
    using guest = await HostGuest.start();
    guest.onDisk(
      "vda",
      "mkdir -p app/modules app/uploads etc; echo image | tee app/modules/file app/uploads/file etc/app.conf; ln -s /app www",
    );
    guest.onDisk("modules", "mkdir lost+found");
    const rootImage = anImage("vda", { volumes: ["/app/uploads"] });
    const files = [
      {
        path: "/www",
        readOnly: true,
        entries: [FOLDER, { ...FOLDER, name: "modules" }, file("modules/file", "local\n")],
      },
      { path: "/etc/app.conf", readOnly: true, entries: [file("", "mounted\n")] },
      { path: "/etc/app.d/new.conf", readOnly: false, entries: [file("", "")] },
    ];
    for (const round of [1, 2]) {
      boot(guest, { rootImage, settings: { files, volumes: ["modules:/app/modules"] } });
      assert.equal(
        guest.shell(MAIN, "cat /app/modules/file /etc/app.conf /etc/app.d/*; head -n 1 /app/uploads/file"),
        "image\nmounted\nimage",
      );
      assert.match(
        guest.shell(MAIN, `echo ${round} | tee -a /app/uploads/file >/etc/app.d/new.conf; touch /app/x`),
        /^[^\n]*Read-only/,
      );
    }
    boot(guest, { rootImage });
    assert.equal(guest.shell(MAIN, "cat /etc/app.conf /app/uploads/file; ls /etc/app.d"), "image\nimage\n1\n2");
    const { stderr } = guest.attempt(
      bootSteps(guest, { settings: { files: [{ path: "/app", readOnly: true, entries: [file("", "")] }] } }),
    );
    assert.equal(stderr, "the files cannot be mounted at /app: the image has a folder there\n");
  });

  it("gets a mounted folder where it had a mounted file", async () => {
    using guest = await HostGuest.start();
    guest.onDisk("vda", "true");
    boot(guest, { settings: { files: [{ path: "/app/config", readOnly: true, entries: [file("", "one")] }] } });
    boot(guest, {
      settings: { files: [{ path: "/app/config", readOnly: true, entries: [FOLDER, file("a", "two")] }] },
    });
    assert.equal(guest.shell(MAIN, "cat /app/config/a"), "two");
  });

  it("is replaced while the others stay, finds its changes after a rollback, and leaves nothing when it goes", async () => {
    using guest = await HostGuest.start();
    for (const name of ["vda", "one", "two", "three"]) guest.onDisk(name, `echo ${name} >version`);
    guest.onDisk("data", "mkdir lost+found");
    const withImage = (name: string) => ({
      settings: {
        volumes: ["data:/data"],
        programs: [{ name: "web" }],
        files: [{ path: "web:/conf", readOnly: true, entries: [file("", `${name}\n`)] }],
      },
      images: { web: anImage(name) },
    });
    const facts = (): string => guest.shell("/roots/web", "cat /version /conf /note /data/rows 2>/dev/null | xargs");
    boot(guest, withImage("one"));
    guest.shell("/roots/web", "echo changed >/note; echo rows >/data/rows");
    guest.shell(MAIN, "echo running >/run/state");
    replace(guest, withImage("two"), "web");
    assert.equal(facts(), "two two rows");
    replace(guest, withImage("one"), "web");
    assert.equal(facts(), "one one changed rows");
    for (const name of ["two", "three", "one"]) replace(guest, withImage(name), "web");
    assert.equal(facts(), "one one rows");

    replace(guest, { settings: { volumes: ["data:/data"] } });
    assert.equal(guest.shell(MAIN, "cat /run/state /data/rows"), "running\nrows");
    assert.equal(
      guest.shell("", "find /roots /layers /images /files /root-disk/.blixard/programs -mindepth 1; ls /tools"),
      "main",
    );
  });

  it("gets a secret with its user as the owner, once", async () => {
    using guest = await HostGuest.start();
    guest.onDisk("vda", "true");
    boot(guest);
    const secret = (user: string, mode: string) => [
      ["write-bytes", "/run/key", "6869"],
      ["mount-secret", MAIN, "/run/key", "/run/secrets/key", user, mode],
    ];
    for (const [user, mode, facts] of [
      ["root", "", "0 444"],
      ["5", "", "5 600"],
      ["5", "0440", "5 440"],
    ] as const) {
      guest.perform(secret(user, mode));
      assert.equal(
        guest.shell(MAIN, "cat /run/secrets/key; stat -c '%u %a' /run/secrets/key; grep -c secrets /proc/mounts"),
        `hi${facts}\n1`,
      );
    }
  });

  it("reaches the guest's name server at Docker's address, with UDP and TCP", async () => {
    using guest = await HostGuest.start();
    guest.onDisk("vda", "true");
    boot(guest);
    guest.shell("", "printf 'nameserver 127.0.0.11\\nnameserver 127.0.0.2\\n' >/etc/resolv.conf");
    const { stdout, stderr } = guest.enter([process.execPath, "--input-type=module", "-e", ASK]);
    assert.equal(stdout + stderr, "to a datagram query\na stream\n");
  });
});

it("a name server of the user gets the port", () => {
  const serves = (port: number): boolean =>
    planOf({ rootImage: anImage("vda", { exposedPorts: [{ port, protocol: "udp" }] }) }).boot.some(
      ([verb]) => verb === "serve-names",
    );
  assert.deepEqual([serves(53), serves(80)], [false, true]);
});

it("a root keeps its identity when a volume of the VM comes, or the files of another program change", () => {
  const identityOf = (volumes: readonly string[], own: string, other: string) => {
    const files = [
      { path: "/conf", readOnly: true, entries: [file("", other)] },
      { path: "web:/conf", readOnly: true, entries: [file("", own)] },
    ];
    return planOf({ settings: { volumes, files, programs: [{ name: "web" }] } }).programs.get("web")?.identity;
  };
  assert.equal(identityOf([], "a", "b"), identityOf(["data:/data"], "a", "b".repeat(1000)));
  assert.notEqual(identityOf([], "a", "b"), identityOf([], "c", "b"));
});
