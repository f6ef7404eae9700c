/**
 * Trace rules. Each has its own lease, so that the store deletes it when it ends. A rule also contains its end time,
 * because a new etcd leader renews every lease for its full time.
 */
import { BlixardError } from "#base/errors.ts";
import { isWithinShare } from "#base/shares.ts";
import { tooManyTraceRules, traceRuleLimits, type TraceRule } from "#model/telemetry/trace-rule.ts";
import { DEFAULT_PROJECT } from "#model/project.ts";
import { kindPrefix, traceRuleGuardKey, traceRuleKey } from "../kv/keys.ts";
import type { CallOptions, KeyValueStore } from "../kv/key-value-store.ts";
import { changeOnce, type OncePart, type Operation, settleOnce } from "../writes/operations.ts";
import { traceRuleCodec } from "../records/trace-rule-codec.ts";
import { type GrantLease, withLease } from "../kv/with-lease.ts";
import { deleteKey, putRecord, unchanged } from "../writes/transaction-parts.ts";

export interface TraceRuleWritten {
  readonly rule: TraceRule;
  readonly revision: bigint;
}

export interface TraceRuleRepository {
  /**
   * `plan` creates the rule, or throws to refuse it.
   * @throws BlixardError TOO_MANY_REQUESTS, OPERATION_ID_REUSED, STORE_*; errors of `plan`
   */
  create(operation: Operation, plan: () => TraceRule, options?: CallOptions): Promise<TraceRuleWritten>;
  /** Returns the revision. @throws BlixardError TRACE_RULE_NOT_FOUND, OPERATION_ID_REUSED, STORE_* */
  delete(operation: Operation, ruleId: string, options?: CallOptions): Promise<bigint>;
}

export function createTraceRuleRepository(store: KeyValueStore): TraceRuleRepository {
  async function tryCreate(
    plan: () => TraceRule,
    once: OncePart<TraceRule>,
    grant: GrantLease,
    options?: CallOptions,
  ): Promise<TraceRuleWritten | undefined> {
    const rule = plan();
    const guard = await store.get(traceRuleGuardKey, options);
    const { entries } = await store.range(kindPrefix("trace-rules"), { ...options, limit: traceRuleLimits.rules });
    const own = entries.filter((entry) => traceRuleCodec.decode(entry).value.project === rule.project).length;
    if (!isWithinShare(own, traceRuleLimits.rules - entries.length)) throw tooManyTraceRules(own);
    const lease = await grant(rule.expireTimeMs - rule.createTimeMs);
    const result = await store.transact(
      {
        compare: [once.compare, unchanged(traceRuleGuardKey, guard)],
        success: [
          putRecord(traceRuleKey(rule.id), traceRuleCodec, rule, lease.id),
          { kind: "put", key: traceRuleGuardKey, value: new TextEncoder().encode(rule.id) },
          once.record(rule),
        ],
      },
      options,
    );
    return result.succeeded ? { rule, revision: result.revision } : undefined;
  }

  return {
    create: (operation, plan, options) =>
      withLease(store, options, (grant) =>
        settleOnce<TraceRule, TraceRuleWritten>(store, options, {
          what: "create a trace rule",
          operation,
          codec: traceRuleCodec,
          attempt: (once) => tryCreate(plan, once, grant, options),
          repeat: (rule, revision) => ({ rule, revision }),
        }),
      ),
    async delete(operation, ruleId, options) {
      const key = traceRuleKey(ruleId);
      let leaseId: string | undefined;
      const revision = await changeOnce(store, options, {
        what: `delete trace rule ${ruleId}`,
        operation,
        async attempt(once) {
          const entry = await store.get(key, options);
          const { project = DEFAULT_PROJECT } = operation;
          if (entry === undefined || traceRuleCodec.decode(entry).value.project !== project)
            throw traceRuleNotFound(ruleId);
          leaseId = entry.leaseId;
          const result = await store.transact(
            { compare: [once.compare, { kind: "exists", key }], success: [deleteKey(key), once.record] },
            options,
          );
          return result.succeeded ? result.revision : undefined;
        },
      });
      // The lease has no more keys. If revoking it fails, it expires.
      if (leaseId !== undefined) await store.revokeLease(leaseId, options).catch(() => undefined);
      return revision;
    },
  };
}

function traceRuleNotFound(ruleId: string): BlixardError {
  return new BlixardError("TRACE_RULE_NOT_FOUND", `there is no rule ${ruleId}`, {
    field: "ruleId",
    hint: "The rule may have ended; `blixard telemetry trace --list` shows the active rules.",
  });
}
