/**
 * Apt installs, upgrades and removes the package on minimal systems, each with its own systemd.
 * Needs root, mmdebstrap and lintian.
 */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { copyFile, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { after, before, describe, test } from "node:test";
import { buildInCache } from "#test/support/debian-tree.ts";
import { startEdgeClient } from "#test/support/edge-client.ts";
import { SystemdMachine } from "#test/support/systemd-machine.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { makeCertificate } from "#test/support/web-certificates.ts";
import { buildPackage, listDependencies } from "../../scripts/package/build-package.ts";
import { runCommand } from "../../scripts/setup/run-command.mjs";

// The machines have no network, so the dependencies wait in apt's cache.
const BUILD = String.raw`
mmdebstrap --quiet --variant=apt --include=systemd-sysv,procps,man-db,needrestart \
	--skip=cleanup/apt/lists,cleanup/apt/cache \
	--customize-hook="chroot \"\$1\" apt-get install --quiet=2 --download-only --no-install-recommends $2" "$1" root
`;

const outDir = mkdtempSync(join(tmpdir(), "blixard-debs-"));
after(() => rmSync(outDir, { recursive: true }));
const first = await buildPackage({ outDir, compression: "zstd" });
const upgrade = await buildPackage({ outDir, revision: 2, compression: "zstd" });

const HOST = "shop.example.com";
const authority = await makeCertificate();
const site = { host: HOST, authorityPem: authority.pem, urls: ["https://127.0.0.1", "http://127.0.0.1:8080"] };

test("lintian finds no errors and has no warnings", async () => {
  await runCommand(["lintian", "--fail-on", "error,warning", await buildPackage({ outDir: join(outDir, "release") })]);
});

for (const release of ["bookworm", "trixie"]) {
  describe(`on Debian ${release}`, () => {
    let machine: SystemdMachine;
    before(async () => {
      const folder = await buildInCache(`package-${release}`, BUILD, [release, listDependencies().join(" ")]);
      machine = await SystemdMachine.create("/usr/lib/systemd/systemd", join(folder, "root"));
      for (const path of [first, upgrade]) await copyFile(path, machine.path(`/srv/${basename(path)}`));
      await machine.boot();
    });
    after(() => machine[Symbol.asyncDispose]());

    const sh = async (script: string): Promise<string> => (await machine.run("bash", "-ec", script)).trim();
    const install = (path: string, options = "--no-install-recommends"): Promise<string> =>
      sh(`cd /srv; DEBIAN_FRONTEND=noninteractive apt-get install --yes ${options} ./${basename(path)}`);
    const stateOf = (unit: string): Promise<string> =>
      sh(`echo $(systemctl is-enabled ${unit}) $(systemctl is-active ${unit})`);
    const pidOf = (unit: string): Promise<string> => sh(`systemctl show --value --property=MainPID ${unit}`);
    const findGuests = (): Promise<string> => sh("pgrep qemu-system || true");
    const lookUpName = (): Promise<string> => sh("blixard vm exec db -- nslookup -type=a db.shop.internal");
    const waitForGuest = (): Promise<unknown> =>
      waitFor(
        "the guest",
        async () => (await machine.tryRun("blixard", "vm", "exec", "web", "--", "true")).exitCode === 0,
      );

    test("it installs neither a kernel nor Node.js, also with recommended packages", async () => {
      const plan = await install(first, "--simulate");
      assert.match(plan, /^Inst wireguard-tools/m);
      assert.doesNotMatch(plan, /^Inst (linux-image|nodejs|npm|dkms)/m);
    });

    test("the installation starts a node, but not the service of etcd-server", async () => {
      await install(first);
      assert.match(await sh("blixard node list"), /\bready\b/);
      assert.deepEqual(await Promise.all(["blixard", "blixard-guardian", "etcd"].map(stateOf)), [
        "enabled active",
        "enabled active",
        "disabled inactive",
      ]);
    });

    test("the demo image runs with egress, and with nothing but the dependencies", async () => {
      await sh("blixard vm create web --image demo --egress --disk name=data,size=16MiB,persistent --wait");
      await sh("blixard vm exec web -- sh -c 'echo kept | dd of=/dev/sda conv=fsync'");
    });

    test("a guest in a private network gets its address and finds its name, under the restrictions of the units", async () => {
      await sh(
        "blixard network create shop --egress; blixard vm create db --image demo --network shop --label app=db --wait",
      );
      assert.match(await lookUpName(), /db\.shop\.internal\nAddress/);
      const warnings = await sh("journalctl --unit blixard --identifier blixard --priority warning");
      assert.doesNotMatch(warnings, /not permitted|denied|read-only/i);
    });

    test("a route with HTTPS and a published port reach a checked guest, with the HAProxy of this release", async () => {
      const { chainPem, keyPem } = await makeCertificate({ names: [HOST], issuer: authority });
      await writeFile(machine.path("/srv/chain.pem"), chainPem);
      await writeFile(machine.path("/srv/key.pem"), keyPem, { mode: 0o600 });
      await sh(`blixard service create site --network shop --select app=db --port 80 --publish 8080 --check tcp
        blixard certificate create site --chain-file /srv/chain.pem --key-file /srv/key.pem
        blixard route create site --host ${HOST} --service site --certificate site`);
      await using client = startEdgeClient(machine.networkPrefix, site);
      await client.hears("db");
    });

    test("the manual page, the completion and the licences are where programs look for them", async () => {
      assert.match(await sh("man blixard"), /blixard vm create\n[^]*--publish/);
      const complete =
        'COMP_LINE="blixard vm get w" COMP_POINT=16 COMP_WORDS=(blixard vm get w) COMP_CWORD=3; _blixard';
      assert.equal(await sh(`. /usr/share/bash-completion/completions/blixard; ${complete}; echo $COMPREPLY`), "web");
      const copyright = readFileSync(machine.path("/usr/share/doc/blixard/copyright"), "utf8");
      for (const part of ["Node.js", "commander", "preact", "busybox", "linux-image", "dropbear"])
        assert.match(copyright, new RegExp(`^=+\n${part}`, "m"));
    });

    test("an upgrade restarts the node but no guest, loses no request, and keeps the configuration", async () => {
      await sh("echo '# mine' >>/etc/blixard/blixard.toml");
      const [daemon, guardian, guests] = await Promise.all([pidOf("blixard"), pidOf("blixard-guardian"), findGuests()]);
      await using client = startEdgeClient(machine.networkPrefix, site);
      await client.hears("db");
      await install(upgrade);
      assert.notEqual(await pidOf("blixard"), daemon);
      // Some systems run this after each upgrade. The guardian still uses the old Node.js.
      assert.match(await sh("needrestart -r a 2>&1"), /deferred[^]*blixard-guardian/);
      await waitForGuest();
      assert.deepEqual([await pidOf("blixard-guardian"), await findGuests()], [guardian, guests]);
      await lookUpName();
      assert.equal(await sh("tail -n 1 /etc/blixard/blixard.toml"), "# mine");

      // The node takes this for an upgrade of HAProxy.
      const proxy = await sh("pgrep --newest --full '^/usr/sbin/haproxy .*/proxy/haproxy/processes'");
      await sh("touch /usr/sbin/haproxy");
      await waitFor("the end of the old proxy", async () => (await machine.tryRun("ps", proxy)).exitCode !== 0);
      await client.hears("db");
      assert.deepEqual(
        client.answers.filter((line) => !line.endsWith(" db")),
        [],
      );
    });

    test("a removal shuts the guests down, and even a purge keeps their disks for the next installation", async () => {
      await sh("apt-get remove --yes blixard");
      assert.equal(await sh("ps -eo cgroup:80,args | grep '/blixard[^ ]*[.]servic[e]' || true"), "");
      assert.match(await sh("apt-get purge --yes blixard"), /kept in \/var\/lib\/blixard/);
      assert.equal(await sh("find /etc /usr /var/cache -name '*blixard*' -not -path '/var/cache/man/*'"), "");
      await install(upgrade);
      await waitForGuest();
      assert.equal(await sh("blixard vm exec web -- head -c 4 /dev/sda"), "kept");
      assert.match(await sh("blixard vm logs web"), /reboot: Power down/);
    });

    test("a node that the operator has disabled stays off in an upgrade", async () => {
      await sh("systemctl disable --now blixard");
      await install(upgrade, "--reinstall");
      assert.equal(await stateOf("blixard"), "disabled inactive");
    });
  });
}
