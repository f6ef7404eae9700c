/** Gives handlers stored objects as their caller may read them, so that no sentence or page is made of anything else. */
import type { DescMessage } from "@bufbuild/protobuf";
import type { HandlerContext } from "@connectrpc/connect";
import type { Kind, KindMessage, ObjectOf } from "#kinds/kind.ts";
import { withStatus } from "#kinds/plan-object.ts";
import { projectDirectoryOf } from "#store/cache/project-directory.ts";
import { callKey } from "../call/call.ts";
import { hideDetails, readerOf } from "../call/hide-details.ts";
import type { ServerPorts } from "../ports.ts";

export interface Showing {
  message<T>(schema: DescMessage, message: T): T;
  /** Adds the status first, because it compares the true values. */
  object<T extends KindMessage>(kind: Kind<T>, object: ObjectOf<T>): ObjectOf<T>;
}

export function showTo(
  { values }: Pick<HandlerContext, "values">,
  { cache, clock }: Pick<ServerPorts, "cache" | "clock">,
): Showing {
  const message: Showing["message"] = (schema, given) =>
    hideDetails(schema, given, readerOf(values.get(callKey), projectDirectoryOf(cache.snapshot())));
  return {
    message,
    object: (kind, object) => message(kind.schema, withStatus(cache.snapshot(), kind, object, clock.now())),
  };
}
