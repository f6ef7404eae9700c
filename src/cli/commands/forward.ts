/** `blixard forward` carries each local connection in a call of its own, so it goes on after a restart of a VM or a node. */
import { once } from "node:events";
import { type AddressInfo, createServer, type Server, type Socket } from "node:net";
import { GuestService } from "#gen/api/blixard/v1/guest_pb.ts";
import { BlixardError, messageWithHint } from "#base/errors.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { defineCommand } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { connectionOptions } from "../node-options.ts";
import { printable } from "../output/text.ts";
import { usageError } from "../usage-error.ts";

/** Whoever reaches the port acts with the user's rights, so only this machine does. */
const LOOPBACK = "127.0.0.1";
const LAST_PORT = 65_535;

interface Target {
  readonly vm: string;
  readonly port: number;
}

export const forward = defineCommand({
  summary: "Forwards local ports to a VM, a group or a service.",
  description:
    "Programs on this machine connect to 127.0.0.1, and reach the TCP port in the guest, until Ctrl-C. The connections go through the API and the VM's own channel, so nothing is published, and the VM needs no network. It needs the role operator.",
  arguments: {
    name: { description: "Name of a VM, a group or a service, or a further name in a network.", complete: "vm" },
    ports: { description: "PORT, or LOCAL:PORT. With 0 as LOCAL, a free port is chosen.", variadic: true },
  },
  options: connectionOptions,
  examples: {
    "Let `psql -h 127.0.0.1` reach the database": "blixard forward db 5432",
    "Use another local port": "blixard forward db 15432:5432",
  },
  readOnly: true,
  runsUntilSignal: true,
  run: async (context, { name: vm, ports }) => {
    const { node, io, signal } = context;
    const pairs = ports.map(parsePorts);
    using listeners = new DisposableStack();
    const lines: string[] = [];
    for (const { localPort, port } of pairs) {
      await Array.fromAsync(node.client(GuestService).connectPort(requestsOf({ vm, port, checkOnly: true }, [])));
      const server = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => {
        carry(context, { vm, port }, socket).catch(() => socket.destroy());
      });
      listeners.defer(() => void server.close());
      lines.push(`Forwarding ${LOOPBACK}:${await listen(server, localPort, { vm, port })} to ${vm}:${port}`);
    }
    await io.stdout.write(`${lines.join("\n")}\nCtrl-C ends it.\n`);
    if (!signal.aborted) await once(signal, "abort");
  },
});

function parsePorts(text: string): { readonly localPort: number; readonly port: number } {
  const [, local, remote] = /^(?:(\d*):)?(\d+)(?:\/tcp)?$/.exec(text.trim()) ?? [];
  const [localPort, port] = [Number(local ?? remote), Number(remote)];
  if (port >= 1 && Math.max(port, localPort) <= LAST_PORT) return { localPort, port };
  return usageError(`"${text}" is not PORT or LOCAL:PORT`, `Use TCP ports up to ${LAST_PORT}, as in 15432:5432.`);
}

/** Resolves with the port. @throws BlixardError PORT_TAKEN */
async function listen(server: Server, localPort: number, { vm, port }: Target): Promise<number> {
  try {
    await once(server.listen(localPort, LOOPBACK), "listening");
  } catch (cause) {
    const why = systemCodeOf(cause) === "EADDRINUSE" ? "is in use" : "cannot be opened";
    const hint = `Choose another local port, or let the system do that: \`blixard forward ${vm} 0:${port}\`.`;
    throw new BlixardError("PORT_TAKEN", `port ${localPort} of this machine ${why}`, { cause, hint });
  }
  return (server.address() as AddressInfo).port;
}

async function* requestsOf(
  start: Target & { readonly checkOnly?: boolean },
  data: AsyncIterable<Buffer> | readonly Buffer[],
) {
  yield { message: { case: "start", value: start } } as const;
  for await (const value of data) yield { message: { case: "data", value } } as const;
}

/** A failure resets the connection, so that its program does not take a part of an answer for all of it. */
async function carry({ node, printer, signal }: CommandContext, target: Target, socket: Socket): Promise<void> {
  const failed = new AbortController();
  const until = AbortSignal.any([signal, failed.signal]);
  socket.on("error", (error) => failed.abort(error));
  const requests = requestsOf(target, socket.iterator({ destroyOnReturn: false }));
  try {
    for await (const { event } of node.client(GuestService).connectPort(requests, { signal: until, timeoutMs: 0 })) {
      if (event.case === "end") socket.end();
      if (event.case === "data" && !socket.write(event.value)) await once(socket, "drain", { signal: until });
    }
  } catch (error) {
    const isOurs = until.aborted;
    // A socket cannot be reset while it closes its direction.
    if (socket.writableEnded) socket.destroy();
    else socket.resetAndDestroy();
    if (isOurs) return;
    const warning = `a connection to ${target.vm}:${target.port} has failed: ${messageWithHint(fromRpcError(error))}`;
    await printer.warn(printable(warning));
  }
}
