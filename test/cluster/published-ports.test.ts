/** The published ports of real guests answer on every machine, without any daemon. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { appendFile } from "node:fs/promises";
import { createInterface } from "node:readline";
import { test, type TestContext } from "node:test";
import { importDemoImage } from "#test/support/demo-image.ts";
import { createNetworkLab } from "#test/support/network-lab.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { type ClusterMachine, type TestCluster, withCluster } from "./support/test-cluster.ts";

const GUEST = "--image demo --memory 128MiB";

/** Returns the name of the guest that answers at this port of the machine, or undefined. */
async function nameAt(machine: ClusterMachine, port: number | string, host = "127.0.0.1"): Promise<string | undefined> {
  return /<h1>(.*?)</.exec(await machine.fetch(`http://${host}:${port}/`).catch(() => ""))?.[1];
}

function waitForName(machine: ClusterMachine, port: number | string, name: string | undefined) {
  return waitFor(
    `${name ?? "nobody"} at port ${port} of ${machine.id}`,
    async () => (await nameAt(machine, port)) === name,
  );
}

/** Connects to a port that echoes. Returns a function that checks whether the connection still works. */
async function holdConnection(context: TestContext, { network }: TestCluster, machine: number, port: string) {
  const script = `exec 3<>/dev/tcp/127.0.0.1/${port}; while read line && echo $line >&3 && read -t 120 line <&3; do echo $line; done`;
  const [program, ...args] = [...network.prefix(machine), "bash", "-c", script];
  const client = spawn(program, args);
  context.after(() => client.kill());
  const lines = createInterface(client.stdout)[Symbol.asyncIterator]();
  async function use(): Promise<void> {
    client.stdin.write("hello\n");
    assert.equal((await lines.next()).value, "hello", `the connection to port ${port} of machine ${machine}`);
  }
  await use();
  return use;
}

async function prepare(cluster: TestCluster) {
  const [first, second] = [cluster.machine(1), cluster.machine(2)];
  await importDemoImage(first.node);
  async function run(line: string, ...more: string[]): Promise<string> {
    const { exitCode, stdout, stderr } = await first.node.cli([...line.split(" "), ...more]);
    assert.equal(exitCode, 0, `${line}: ${stdout}${stderr}`);
    return stdout;
  }
  const vmOf = async (name: string) => (await first.vms()).find((vm) => vm.name === name) ?? assert.fail(name);
  return {
    first,
    second,
    run,
    exec: (name: string, script: string) => run(`vm exec ${name} -- sh -c`, script),
    homeOf: async (name: string) => cluster.machineOf((await vmOf(name)).status?.nodeId ?? ""),
    lastPortOf: async (name: string) => (await vmOf(name)).status?.publishedPorts.at(-1)?.hostPort ?? 0,
  };
}

test("ports answer on every node, with and without a private network, after a move, and while no daemon runs", (context) =>
  withCluster(context, { nodes: 2, driver: "qemu" }, async (cluster) => {
    const { first, second, run, exec, homeOf, lastPortOf } = await prepare(cluster);
    await run("network create shop");
    const vms = [
      { name: "inside", port: 8080, options: "--network shop" },
      { name: "alone", port: 8081, options: "--ready-port 80" },
    ];
    const connections: (() => Promise<void>)[] = [];
    for (const { name, port, options } of vms) {
      await run(
        `vm create ${name} ${GUEST} ${options} --publish ${port}:80 --publish ${port}:9/udp --publish 1${port}:7 --publish 80 --wait`,
      );
      const home = await homeOf(name);
      const other = home === first ? second : first;
      const chosen = await lastPortOf(name);
      assert.equal(await nameAt(home, port), name);
      await waitForName(other, port, name);
      assert.deepEqual([await nameAt(home, chosen), await nameAt(other, chosen)], [name, undefined]);
      assert.equal(await nameAt(other, port, cluster.network.address(home.number)), undefined, "it stays on loopback");
      assert.match(
        await run(`vm get ${name}`),
        new RegExp(`on every node, but 127.0.0.1:${chosen}->80 only on ${home.id}`),
      );

      const counted = new RegExp(`^blixard_edge_connections_total.*"vm/${name}".* [1-9]`, "m");
      await waitFor("the edge to count the connections", async () => counted.test(await home.scrape()));

      // Nothing listens at the guest's UDP port, so its kernel counts the datagram.
      const readUnheard = () => exec(name, "awk '/^Udp: [0-9]/ { print $3 }' /proc/net/snmp");
      const before = await readUnheard();
      await waitFor("a datagram to reach the guest", async () => {
        await cluster.network.run(other.number, "bash", "-c", `echo > /dev/udp/127.0.0.1/${port}`);
        return (await readUnheard()) !== before;
      });

      await exec(
        name,
        "setsid nc -ll -p 7 -e cat </dev/null >/dev/null 2>&1 & until netstat -ltn | grep -q ':7 '; do :; done",
      );
      for (const { number } of cluster.machines)
        connections.push(await holdConnection(context, cluster, number, `1${port}`));
      await run(`vm migrate ${name} --wait`);
      for (const machine of cluster.machines) await waitForName(machine, port, name);
      await waitForName(other, await lastPortOf(name), name);
      await waitForName(home, chosen, undefined);
    }

    async function assertAllAnswer(): Promise<void> {
      for (const { name, port } of vms)
        for (const machine of cluster.machines) assert.equal(await nameAt(machine, port), name);
    }
    for (const machine of [second, first]) await machine.node.endDaemon();
    await assertAllAnswer();
    for (const machine of [first, second]) await machine.start();
    await assertAllAnswer();
    for (const use of connections) await use();

    await run("vm update inside --publish 8090:80");
    await run("vm restart inside --wait");
    assert.equal(await nameAt(await homeOf("inside"), 8090), "inside");
    await run("vm stop alone --wait");
    for (const { number } of cluster.machines) {
      const isRefused = (port: number) =>
        cluster.network.run(number, "bash", "-c", `: < /dev/tcp/127.0.0.1/${port}`).then(
          () => false,
          () => true,
        );
      for (const { port } of vms) await waitFor(`port ${port} to close`, () => isRefused(port));
    }
  }));

test("a guest finishes its connections before a restart gives it another network, in which its port answers", (context) =>
  withCluster(context, { nodes: 2, driver: "qemu" }, async (cluster) => {
    const { first, run, exec, homeOf } = await prepare(cluster);
    await run("network create shop");
    await run("network create office");
    await run("service create echo --network shop --select app=web --port 7 --publish 7007 --drain-timeout 15s");
    await run(`vm create web ${GUEST} --network shop --label app=web --publish 8080:80 --wait`);
    await exec(
      "web",
      "setsid nc -ll -p 7 -e cat </dev/null >/dev/null 2>&1 & until netstat -ltn | grep -q ':7 '; do :; done",
    );
    const home = await homeOf("web");
    const other = cluster.machines.find((machine) => machine !== home) ?? assert.fail();
    await waitForName(other, 8080, "web");
    const use = await holdConnection(context, cluster, other.number, "7007");
    const web = async () => (await first.vms())[0] ?? assert.fail();

    /** With `--wait`, the command would also wait a minute for the verdict on the new settings. */
    async function restartWith(options: string, meanwhile?: () => Promise<void>): Promise<void> {
      const { startTime } = (await web()).status ?? {};
      await run(`vm update web ${options}`);
      await run("vm restart web");
      await meanwhile?.();
      await waitFor("the next guest", async () => {
        const { status } = await web();
        return status?.reason === "guest_ready" && status.startTime?.seconds !== startTime?.seconds;
      });
    }

    await restartWith("--network office --publish 8080:80", async () => {
      await waitFor("the drain", async () => (await web()).status?.reason === "draining");
      await use();
    });
    assert.ok((await exec("web", "ip -4 address")).includes(`inet ${(await web()).address}/`));
    await waitForName(other, 8080, "web");
    await restartWith("--network user --publish 8080:80");
    await waitForName(other, 8080, "web");
    await restartWith("--network shop --publish 8081:80");
    await waitForName(other, 8081, "web");
  }));

/** With its tunnel on loopback, the second node lets QEMU forward ports, as a node without root does. */
async function withSimpleSecondNode({ number, node }: ClusterMachine): Promise<void> {
  if (number === 2) await appendFile(node.configFile, '\n[network]\ntunnel_address = "127.0.0.1"\n');
}

test("a guest continues whether QEMU or the proxy forwards its ports, and a port of another program is an error", (context) =>
  withCluster(context, { nodes: 2, driver: "qemu", prepare: withSimpleSecondNode }, async (cluster) => {
    const { first, second, run, exec, lastPortOf } = await prepare(cluster);
    await run("node cordon node-2");
    await run(`template create plain ${GUEST} --network user`);
    await run("vm create web --template plain --publish 8080:80 --egress --wait");
    assert.equal(await nameAt(first, 8080), "web");
    assert.match(
      await exec("web", "ping -c 1 10.0.2.2 && nslookup -type=a web.web.vm.internal"),
      /Server:\s+10\.0\.2\.3[^]*10\.0\.2\.15/,
    );
    await run(`vm create booted ${GUEST} --publish 8081:80 --wait`);
    await run("template create proxied --vm booted");
    await run("vm create clone --template proxied --publish 80 --wait");
    assert.equal(await nameAt(first, await lastPortOf("clone")), "clone");

    await using lab = await createNetworkLab();
    const program = await lab.enter(`/proc/${first.node.daemonPid}/ns/net`);
    await program.call("pour", { address: "127.0.0.1", port: 8082 });
    const taken = await first.node.cli("vm create late --template plain --publish 8082:80 --wait".split(" "));
    assert.match(taken.stderr, /cannot publish 127\.0\.0\.1:8082\/tcp on this host/);

    const readBootId = () => exec("booted", "cat /proc/sys/kernel/random/boot_id");
    const bootId = await readBootId();
    await run("vm suspend booted --wait");
    await run("vm start booted --wait");
    assert.equal(await nameAt(first, 8081), "booted");
    await run("node uncordon node-2");
    for (const [machine, place] of [
      [second, /answer +only on node-2/],
      [first, /answer +on every node/],
    ] as const) {
      await run(`vm migrate booted --to ${machine.id} --wait`);
      await waitForName(machine, 8081, "booted");
      assert.match(await run("vm get booted"), place);
    }
    assert.equal(await readBootId(), bootId);
  }));
