/** `blixard ui` */
import { once } from "node:events";
import { type DescMethod, getOption, type Message } from "@bufbuild/protobuf";
import { type CallOptions, createContextValues } from "@connectrpc/connect";
import { rules } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { type CreateVmRequest, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { type BlixardError, toBlixardError } from "#base/errors.ts";
import { CONSOLE_PORT } from "#model/notifier.ts";
import { startConsoleServer } from "#web/server/console-server.ts";
import type { CalledNode } from "#web/server/forwarded-calls.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { sendSpans } from "../client/send-spans.ts";
import { defineCommand, option } from "../command.ts";
import { readPages } from "../console/read-pages.ts";
import { readVmForm } from "../console/read-vm-form.ts";
import type { CommandContext } from "../context.ts";
import { exitCodeOf, exitCodes } from "../failure.ts";
import { connectionOptions } from "../node-options.ts";
import { CommandTrace, traceOfCall } from "../trace/command-trace.ts";
import { usageError } from "../usage-error.ts";
import { wholeNumber } from "../values.ts";
import { withKnownImage } from "./vm/create.ts";

export const ui = defineCommand({
  summary: "Opens the web console.",
  description:
    "Serves the web console to browsers on this machine until Ctrl-C. It calls the cluster as you do in the terminal, with your role, and opens no port on any node. The link works once; then the command prints another one. From another machine, forward the port: `ssh -L 7099:127.0.0.1:7099 HOST`.",
  options: {
    port: option("PORT", `Port on 127.0.0.1 (default: ${CONSOLE_PORT}, or a free one if it is in use).`, portNumber),
    ...connectionOptions,
  },
  examples: {
    "Open the web console of the current context": "blixard ui",
    "Open another cluster on port 8000": "blixard ui --context staging --port 8000",
  },
  readOnly: true,
  runsUntilSignal: true,
  run: async (context, _arguments, { port }) => {
    const { node, io, signal } = context;
    // Fails now if there is no node, or if the user may not call it.
    await node.client(ProjectService).listProjects({ pageSize: 1 });
    const project = node.address?.project;
    const inProject = (link: string): string =>
      project === undefined ? link : link.replace("#", `?${new URLSearchParams({ project }).toString()}#`);

    await using calls = callAsCommand(context);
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
    await using server = await startConsoleServer({ ...options, port: port ?? CONSOLE_PORT }).catch(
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

/** A method of any client. The console has checked that it exists. */
type Call<R> = (request: Message | AsyncIterable<object>, options: CallOptions) => R;

/** Each change in the console has a trace of its own, which begins here. Dispose of the result before the connection. */
function callAsCommand(context: CommandContext): CalledNode & AsyncDisposable {
  const { node, io } = context;
  const unsent = new Set<Promise<unknown>>();

  function methodOf<R>({ parent, localName }: DescMethod): Call<R> {
    const client: object = node.client(parent);
    return (client as Record<string, Call<R>>)[localName] as Call<R>;
  }

  async function change(method: DescMethod, request: Message, options: CallOptions): Promise<Message> {
    const call = methodOf<Promise<Message>>(method);
    const sources = {
      environment: {},
      startTimeMs: io.now(),
      now: () => io.now(),
      randomHex: (bytes: number) => io.randomHex(bytes),
    };
    const trace = new CommandTrace("ui", sources, true);
    const finish = (outcome: { readonly exitCode: number; readonly failure?: BlixardError }): void => {
      const sent = sendSpans(node, trace, { ...outcome, processId: io.processId }).finally(() => unsent.delete(sent));
      unsent.add(sent);
    };
    try {
      const contextValues = createContextValues().set(traceOfCall, trace);
      const response = await call(request, { ...options, contextValues });
      finish({ exitCode: exitCodes.done });
      return response;
    } catch (error) {
      const failure = fromRpcError(error);
      finish({ exitCode: exitCodeOf(failure), failure });
      throw error;
    }
  }

  async function createVm(request: CreateVmRequest, options: CallOptions): Promise<Message> {
    await using own = request.project === "" ? undefined : node.inProject(request.project);
    return await withKnownImage({ ...context, node: own ?? node }, request.spec?.image ?? "", () =>
      change(VmService.method.createVm, request, options),
    );
  }

  return {
    async unary(method, request, given) {
      const { audited, slow } = getOption(method, rules);
      const options = slow ? { ...given, timeoutMs: 0 } : given;
      if (method === VmService.method.createVm) return createVm(request as CreateVmRequest, options);
      return audited ? change(method, request, options) : methodOf<Promise<Message>>(method)(request, options);
    },
    stream: (method, request, signal) => methodOf<AsyncIterable<Message>>(method)(request, { signal, timeoutMs: 0 }),
    [Symbol.asyncDispose]: async () => void (await Promise.all(unsent)),
  };
}
