/** The six calls that the service of every kind has, under the same names, for code that works with any kind. */
import type { CallOptions } from "@connectrpc/connect";
import type { Kind, ObjectOf } from "./kind.ts";
import type { ObjectChanges, ObjectInput, ObjectTarget } from "./plan-object.ts";

export interface ObjectFilter {
  readonly project?: string;
  readonly allProjects?: boolean;
  readonly labels?: Readonly<Record<string, string>>;
}

export interface ObjectPage {
  readonly items: ObjectOf[];
  readonly nextPageToken: string;
}

export type ObjectEvent =
  | { readonly case: "changed"; readonly value: ObjectOf }
  | { readonly case: "deleted"; readonly value: string }
  | { readonly case: "synced"; readonly value: boolean };

interface Repeatable {
  readonly operationId?: string;
}

/** `proto/blixard/v1/project.proto` describes the requests. */
export interface ObjectCalls<Context = CallOptions> {
  create(request: Omit<ObjectInput, "appliedFrom" | "valueSources"> & Repeatable, context: Context): Promise<ObjectOf>;
  get(request: ObjectTarget, context: Context): Promise<ObjectOf>;
  list(
    request: ObjectFilter & { pageSize?: number; pageToken?: string; hasWarnings?: boolean },
    context: Context,
  ): Promise<ObjectPage>;
  watch(request: ObjectFilter, context: Context): AsyncIterable<{ readonly event: ObjectEvent }>;
  update(
    request: Omit<ObjectChanges, "appliedFrom" | "valueSources" | "replace"> & Repeatable,
    context: Context,
  ): Promise<ObjectOf>;
  delete(request: ObjectTarget & Repeatable, context: Context): Promise<ObjectOf>;
}

/** @param client of the kind's service */
export function callsOf(kind: Kind, client: Readonly<Record<string, unknown>>): ObjectCalls {
  const calls = Object.entries(kind.methods).map(([verb, { localName }]) => [verb, client[localName]]);
  return Object.fromEntries(calls) as ObjectCalls;
}
