/**
 * Trace rules export all traces of one VM. They are validated and stored here. Each node's recorder reads them from the
 * watch cache and applies them.
 */
import { parseVmReference } from "#model/names.ts";
import { projectOrDefault } from "#model/project.ts";
import { checkTraceRuleDuration, parseTraceRuleId, type TraceRule } from "#model/telemetry/trace-rule.ts";
import { findVm } from "#store/cache/find.ts";
import { readBack } from "#store/cache/read-back.ts";
import type { TraceRuleRepository } from "#store/repositories/trace-rule-repository.ts";
import type { Tracing } from "#telemetry/port.ts";
import type { AdmissionOptions } from "./admission.ts";
import { beginOperation, type RequestOptions } from "./request.ts";

export interface TraceRules {
  /** @throws BlixardError INVALID_ARGUMENT, VM_NOT_FOUND, TOO_MANY_REQUESTS, STORE_* */
  create(input: { readonly vm: string; readonly durationMs: number }, options?: RequestOptions): Promise<TraceRule>;
  /** Active rules, sorted by end time. */
  list(): readonly TraceRule[];
  /** @throws BlixardError INVALID_ARGUMENT, TRACE_RULE_NOT_FOUND, STORE_* */
  delete(ruleId: string, options?: RequestOptions): Promise<void>;
}

export interface TraceRulesOptions extends Omit<AdmissionOptions, "telemetry"> {
  readonly repository: TraceRuleRepository;
  readonly newRuleId: () => string;
  readonly tracing: Pick<Tracing, "active">;
}

export function createTraceRules(options: TraceRulesOptions): TraceRules {
  const { repository, cache, clock, newRuleId, tracing } = options;
  const begin = (request: RequestOptions | undefined, kind: string, content: object) => ({
    ...beginOperation(options, request?.operationId, kind, content),
    project: projectOrDefault(request?.project),
  });

  return {
    async create({ vm, durationMs }, request) {
      const reference = parseVmReference(vm);
      const lifetimeMs = checkTraceRuleDuration(durationMs);
      const operation = begin(request, "create trace rule", { vm, durationMs });
      const traceId = tracing.active()?.traceId;
      const planRule = (): TraceRule => {
        const { id: vmId, name: vmName, project } = findVm(cache.snapshot(), reference, operation.project).intent;
        const createTimeMs = operation.timeMs;
        const expireTimeMs = createTimeMs + lifetimeMs;
        return { id: newRuleId(), project, vmId, vmName, createTimeMs, expireTimeMs, traceId };
      };
      const { answer, revision } = await repository.create(operation, planRule, request);
      await readBack(cache, clock, revision, request?.signal);
      return answer;
    },
    list() {
      const nowMs = clock.now();
      return [...cache.snapshot().traceRules.values()]
        .filter((rule) => rule.expireTimeMs > nowMs)
        .toSorted((left, right) => left.expireTimeMs - right.expireTimeMs);
    },
    async delete(ruleId, request) {
      const id = parseTraceRuleId(ruleId);
      const operation = begin(request, "delete trace rule", { id });
      await readBack(cache, clock, await repository.delete(operation, id, request), request?.signal);
    },
  };
}
