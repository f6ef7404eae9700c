/** Who uses the console. The pages offer only the calls that the cluster accepts from this person, by the API's own rules. */
import type { DescMethod } from "@bufbuild/protobuf";
import { createContext } from "preact";
import { useContext } from "preact/hooks";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { rulesOf } from "#api/call/method-rules.ts";
import { defaultProjectOf, hasRole, isUserRole, mayCall, type Principal } from "#model/access/principal.ts";
import { grantsFromMessage } from "#wire/enum-codec.ts";
import { projectOfAddress } from "./address.ts";
import { type Loading, usePolled } from "./live-data.ts";

/** Roles seldom change. */
const INTERVAL_MS = 15_000;

export interface Caller {
  readonly principal: Principal;
  readonly clusterHasOneNode: boolean;
}

export const UNKNOWN_CALLER: Caller = { principal: { kind: "anonymous" }, clusterHasOneNode: false };
export const CallerContext = createContext(UNKNOWN_CALLER);

export function useLoadedCaller(): Loading<Caller> {
  return usePolled(
    async ({ access }, call): Promise<Caller> => {
      const { user: name, grants, clusterHasOneNode } = await access.getCaller({}, call);
      const isUser = name !== "" && grants !== undefined;
      const principal: Principal = isUser ? { kind: "user", name, ...grantsFromMessage(grants) } : { kind: "owner" };
      return { principal, clusterHasOneNode };
    },
    { intervalMs: INTERVAL_MS },
  );
}

export function useCaller(): Caller {
  return useContext(CallerContext);
}

/** A project is given if the call is about one that the address does not name. An empty one means the cluster. */
export type May = (method: DescMethod, project?: string) => boolean;

export function useMay(): May {
  const { principal } = useCaller();
  return (method, project) => {
    const { requiredRole, scope } = rulesOf(method);
    const isOfProject = scope === "project" || (scope === "any-project" && project !== undefined);
    if (!isOfProject || !isUserRole(requiredRole)) return mayCall(principal, requiredRole, scope);
    return hasRole(principal, requiredRole, project ?? (projectOfAddress() || defaultProjectOf(principal)));
  };
}

/** Users of single projects know the names of nodes, but may not open their pages. */
export function useSeesNodes(): boolean {
  return useMay()(ClusterService.method.getClusterStatus);
}
