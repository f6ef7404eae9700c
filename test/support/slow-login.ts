/**
 * The CLI after `blixard login`, with a node whose answers come late. A proxy makes that quick: when a command opens a
 * second connection, it closes the first one, as the node does with a connection that is unused for ten seconds.
 */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { type CliResult, runCli, type TestNode } from "./test-node.ts";

export interface SlowLogin extends Disposable {
  /** Run one command at a time. */
  cli(args: readonly string[]): Promise<CliResult>;
}

const LATENCY_MS = 100;

export async function logInSlowly(node: TestNode): Promise<SlowLogin> {
  const { stdout } = await node.cli(["cluster", "token", "create", "--role", "operator"]);
  const [, token, host = "", port] = /(\S+)@(\S+):(\d+)/.exec(stdout) ?? [];
  let previous: Socket | undefined;
  const proxy = createServer((client) => {
    previous?.destroy();
    previous = client;
    const server = connect(Number(port), host);
    for (const socket of [client, server]) socket.on("error", () => client.destroy());
    client.on("close", () => server.destroy()).pipe(server);
    setTimeout(() => server.pipe(client), LATENCY_MS);
  });
  await once(proxy.listen(0, "127.0.0.1").unref(), "listening");
  const environment = { XDG_CONFIG_HOME: join(node.directory, "laptop") };
  const cli = (args: readonly string[]) => runCli(args, { environment });
  const login = await cli(["login", `${token}@127.0.0.1:${(proxy.address() as AddressInfo).port}`]);
  if (login.exitCode !== 0) throw new Error(`the login failed: ${login.stderr}`);
  return { cli, [Symbol.dispose]: () => void proxy.close() };
}
