/** `blixard ui` */
import { once } from "node:events";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { toBlixardError } from "#base/errors.ts";
import { startConsoleServer } from "#web/server/console-server.ts";
import { defineCommand, option } from "../command.ts";
import { callAsCommand } from "../console/call-as-command.ts";
import { readPages } from "../console/read-pages.ts";
import { readVmForm } from "../console/read-vm-form.ts";
import { connectionOptions } from "../node-options.ts";
import { usageError } from "../usage-error.ts";
import { wholeNumber } from "../values.ts";
import { withKnownImage } from "./vm/create.ts";

/** The port is fixed, so that bookmarks work. */
const DEFAULT_PORT = 7_099;

export const ui = defineCommand({
  summary: "Opens the web console.",
  description:
    "Serves the web console to browsers on this machine until Ctrl-C. It calls the cluster as you do in the terminal, with your role, and opens no port on any node. The link works once; then the command prints another one. From another machine, forward the port: `ssh -L 7099:127.0.0.1:7099 HOST`.",
  options: {
    port: option("PORT", `Port on 127.0.0.1 (default: ${DEFAULT_PORT}, or a free one if it is in use).`, portNumber),
    ...connectionOptions,
  },
  examples: [
    { command: "blixard ui", explanation: "Open the web console of the current context" },
    { command: "blixard ui --context staging --port 8000", explanation: "Open another cluster on port 8000" },
  ],
  readOnly: true,
  runsUntilSignal: true,
  run: async (context, _arguments, { port }) => {
    const { node, io, signal } = context;
    // Fails now if there is no node, or if the user may not call it.
    await (await node.client(ProjectService)).listProjects({ pageSize: 1 }, { signal });
    const project = node.address?.project;
    const inProject = (link: string): string =>
      project === undefined ? link : link.replace("#", `?${new URLSearchParams({ project }).toString()}#`);

    await using calls = callAsCommand(context, withKnownImage);
    const options = {
      files: await readPages(),
      node: calls,
      readVmForm,
      sources: io,
      onSession(nextLink: string) {
        // The console works without its output.
        io.stdout.write(`A browser is connected. For another one: ${inProject(nextLink)}\n`).catch(() => undefined);
      },
    };
    await using server = await startConsoleServer({ ...options, port: port ?? DEFAULT_PORT }).catch(
      (error: unknown) => {
        if (port === undefined && toBlixardError(error).code === "PORT_TAKEN")
          return startConsoleServer({ ...options, port: 0 });
        throw error;
      },
    );
    await io.stdout.write(`Open this link in your browser: ${inProject(server.link)}\nCtrl-C ends the console.\n`);
    if (!signal.aborted) await once(signal, "abort");
  },
});

function portNumber(text: string): number {
  const port = wholeNumber(text);
  return port <= 65_535 ? port : usageError(`${text} is not a valid port`, "Ports are numbers up to 65535.");
}
