/**
 * Connect's hook between a request's headers and its body. It refuses calls that the dispatcher rejected. It also
 * intercepts `abort`, to which Connect passes its own errors (undecodable, too large, too late), so that they can be
 * described like ours.
 */
import { ConnectError, type HandlerContext } from "@connectrpc/connect";
import { CALL_ENDED, callKey, type Call } from "./call.ts";
import { toConnectError } from "./errors.ts";

/** Fields of Connect's context that its type does not declare. */
type CallController = HandlerContext & { abort(reason?: unknown): void };

export function gateCall(context: HandlerContext): void {
  const call = context.values.get(callKey);
  if (call === undefined) return;
  describeFailures(context as CallController, call);
  if (call.refusal !== undefined) throw toConnectError(call.refusal.error);
  // A deadline of zero has already passed.
  if (context.signal.aborted) throw toConnectError(context.signal.reason);
}

function describeFailures(context: CallController, call: Call): void {
  const abort = context.abort.bind(context);
  context.abort = (reason?: unknown): void => {
    const failure = reason instanceof ConnectError ? toConnectError(reason) : undefined;
    call.failure ??= failure;
    // Without a reason, each call would create an error with its stack.
    abort(reason ?? CALL_ENDED);
  };
  const onAbort = (): void => {
    const reason: unknown = context.signal.reason;
    // The signal is also aborted, without a reason, when a call ends normally.
    const isOver = reason instanceof ConnectError || call.abort.signal.aborted;
    if (!isOver) return;
    call.failure ??= toConnectError(reason);
    // The caller's deadline also applies to reading the request.
    call.abort.abort(call.failure);
  };
  if (context.signal.aborted) onAbort();
  else context.signal.addEventListener("abort", onAbort, { once: true });
}
