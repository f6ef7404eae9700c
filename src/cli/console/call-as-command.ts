/** Calls of the web console, on the command's connection. Each change has a trace of its own, which begins here. */
import { type DescMethod, getOption, type Message } from "@bufbuild/protobuf";
import { type CallOptions, createContextValues } from "@connectrpc/connect";
import { rules } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { type CreateVmRequest, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import type { BlixardError } from "#base/errors.ts";
import type { CalledNode } from "#web/server/forwarded-calls.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { sendSpans } from "../client/send-spans.ts";
import type { CommandContext } from "../context.ts";
import { exitCodeOf, exitCodes } from "../failure.ts";
import { CommandTrace, traceOfCall } from "../trace/command-trace.ts";

/** A method of any client. The console has checked that it exists. */
type Call<R> = (request: Message | AsyncIterable<object>, options: CallOptions) => R;

/** Creates a VM as `vm create` does, which imports the demo image when it is needed. */
type WithImage = <T>(context: CommandContext, image: string, create: () => Promise<T>) => Promise<T>;

/** Dispose of the result before the connection. */
export function callAsCommand(context: CommandContext, withImage: WithImage): CalledNode & AsyncDisposable {
  const { node, io } = context;
  const unsent = new Set<Promise<void>>();

  async function methodOf<R>({ parent, localName }: DescMethod): Promise<Call<R>> {
    const client: object = await node.client(parent);
    return (client as Record<string, Call<R>>)[localName] as Call<R>;
  }

  async function change(method: DescMethod, request: Message, options: CallOptions): Promise<Message> {
    const call = await methodOf<Promise<Message>>(method);
    const sources = {
      environment: {},
      startTimeMs: io.now(),
      now: () => io.now(),
      randomHex: (bytes: number) => io.randomHex(bytes),
    };
    const trace = new CommandTrace("ui", sources, true);
    const finish = (outcome: { readonly exitCode: number; readonly error?: BlixardError }): void => {
      const spans = trace.finish({ ...outcome, processId: io.processId });
      const sent = sendSpans(node, spans, trace.context.sampled, outcome.error).finally(() => unsent.delete(sent));
      unsent.add(sent);
    };
    try {
      const response = await call(request, {
        ...options,
        contextValues: createContextValues().set(traceOfCall, trace),
      });
      finish({ exitCode: exitCodes.done });
      return response;
    } catch (error) {
      const failure = fromRpcError(error);
      finish({ exitCode: exitCodeOf(failure), error: failure });
      throw error;
    }
  }

  async function createVm(request: CreateVmRequest, options: CallOptions): Promise<Message> {
    await using own = request.project === "" ? undefined : node.inProject(request.project);
    return await withImage({ ...context, node: own ?? node }, request.spec?.image ?? "", () =>
      change(VmService.method.createVm, request, options),
    );
  }

  return {
    async unary(method, request, given) {
      const { audited, slow } = getOption(method, rules);
      const options = slow ? { ...given, timeoutMs: 0 } : given;
      if (method === VmService.method.createVm) return createVm(request as CreateVmRequest, options);
      return audited ? change(method, request, options) : (await methodOf<Promise<Message>>(method))(request, options);
    },
    stream: async function* (method, request, signal) {
      const call = await methodOf<AsyncIterable<Message>>(method);
      yield* call(request, { signal, timeoutMs: 0 });
    },
    [Symbol.asyncDispose]: async () => void (await Promise.all(unsent)),
  };
}
